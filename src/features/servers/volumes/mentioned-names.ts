/**
 * The names of files and folders that a server's code mentions. A server without a sandbox shares its home and its
 * working directory with other programs, and these names tell which parts of them may be its own.
 */
import { readdir, readFile, stat } from 'node:fs/promises'
import path from 'node:path'

const filesMax = 200
const bytesMax = 8 * 2 ** 20
const cachedMax = 32

/** A whole string literal, or one segment of a path in it. */
const segment = /(?<=["'`/])[\w.@-]{2,64}(?=["'`/])/g
const relativeImport = /(?:from|import|require)\s*\(?\s*["'](\.\.?\/[^"'\n]+)["']/g
const pythonImport = /^(?:from|import) (\w+)/gm

const cache = new Map<string, Promise<ReadonlySet<string>>>()

/** Reads the script, and what it imports of its own code. `run` identifies the process, so that this happens once. */
export function mentionedNames(script: string, run: string): Promise<ReadonlySet<string>> {
  const key = `${run} ${script}`
  const names = cache.get(key) ?? readNames(script)
  cache.delete(key)
  cache.set(key, names)
  const [oldest] = cache.keys()
  if (cache.size > cachedMax && oldest !== undefined) cache.delete(oldest)
  return names
}

async function readNames(script: string): Promise<ReadonlySet<string>> {
  const names = new Set<string>()
  const files = new Set([script])
  let bytesLeft = bytesMax
  for (const file of files) {
    const stats = await stat(file).catch(() => null)
    if (stats?.isFile() !== true || stats.size > bytesLeft) continue
    bytesLeft -= stats.size
    const text = await readFile(file, 'latin1').catch(() => '')
    // A match is a slice that would keep the whole text in memory.
    for (const [name] of text.matchAll(segment)) if (!names.has(name)) names.add(Buffer.from(name).toString())
    const isPython = file.endsWith('.py') || /^#!.*python/.test(text) || text.includes("'''exec'")
    const imported = isPython ? (file === script ? await pythonModules(script, text) : []) : scriptModules(file, text)
    for (const each of imported) if (files.size < filesMax) files.add(each)
  }
  return names
}

function scriptModules(file: string, text: string): string[] {
  return [...text.matchAll(relativeImport)].flatMap(([, relative = '']) => {
    const target = path.resolve(path.dirname(file), relative)
    if (/\.[cm]?[jt]s$/.test(target)) return target
    return target.endsWith('.json') ? [] : [`${target}${path.extname(file)}`, `${target}/index${path.extname(file)}`]
  })
}

/** The modules beside the script. The script of an installed package only imports that package from its environment. */
async function pythonModules(script: string, text: string): Promise<string[]> {
  const list = (directory: string): Promise<string[]> => readdir(directory).catch(() => [])
  const beside = path.dirname(script)
  const lib = path.join(beside, '../lib')
  const pythons = path.basename(beside) === 'bin' ? (await list(lib)).filter((name) => name.startsWith('python')) : []
  const found: string[] = []
  for (const root of [beside, ...pythons.map((python) => path.join(lib, python, 'site-packages'))])
    for (const [, module = ''] of [...text.matchAll(pythonImport)].slice(0, filesMax)) {
      const files = await readdir(path.join(root, module), { recursive: true }).catch(() => [])
      const sources = files.filter((file) => file.endsWith('.py')).slice(0, filesMax)
      found.push(path.join(root, `${module}.py`), ...sources.map((file) => path.join(root, module, file)))
    }
  return found
}
