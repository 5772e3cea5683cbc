/** Lists and packs a directory for an upload, and refuses one that certainly would not work on a node. */
import fs from 'node:fs'
import path from 'node:path'
import { pipeline } from 'node:stream/promises'
import { packTree, scanDirectory, type ArchiveOptions } from '../../../features/servers/packages/archive.ts'
import type { PackageTree } from '../../../features/servers/packages/core/tree.ts'
import { contentHashOf } from '../../../features/servers/packages/upload/content-hash.ts'
import { IgnoreRules } from '../../../features/servers/packages/upload/ignore-rules.ts'
import { envFilesLeftOut, namesOf } from '../../../features/servers/packages/upload/review.ts'
import { parentOf, quotedPath } from '../../../features/servers/volumes/core/image.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { readProjectCommand } from '../../../model/server/project-command.ts'
import { isClutter, isEnvFile, programsOf, relativeWords, uploadLimits } from '../../../model/server/upload.ts'
import { realClock } from '../../../std/clock.ts'
import { isObject } from '../../../std/is-object.ts'
import { withProgressLine } from '../../printers/progress-line.ts'
import { shellWord, type Terminal } from '../../printers/terminal.ts'
import { percentages } from '../../transfer.ts'
import { requireCompleteCheckout, requireLocalDependencies } from './missing-code.ts'
import { hasExecuteBits } from '../../../std/os/platform.ts'

type Entry = Readonly<Record<string, unknown>>
export type Source = {
  readonly directory: string
  readonly include: readonly string[]
  /** How the user names an included path, for messages. Default: `--include`. */
  readonly includeOption?: '--include' | 'package.include'
  /** The paths come from the stored entry, so the user may not know of them. */
  readonly isRemembered?: boolean
  /** How a file for `apply` names the directory. */
  readonly declaredAs?: string
  /** The command that names the directory, for an error that corrects it. */
  readonly commandLine?: { readonly self: string; readonly words: readonly string[] } | undefined
  readonly entry: Entry
  /** The cluster will install the upload's dependencies. */
  readonly installs?: boolean
}

/** What an upload of a directory would contain. `notes` say what it leaves out. */
export type Scanned = {
  readonly source: Source
  readonly tree: PackageTree
  readonly notes: readonly string[]
  readonly warnings: readonly string[]
}

const optionsOf = (signal: AbortSignal): ArchiveOptions => ({ clock: realClock, signal, limits: uploadLimits })

/** `onDirectory` is told of each directory below the top that the upload contains, before it is read. */
export async function scanForUpload(
  source: Source,
  signal: AbortSignal,
  onDirectory?: (name: string) => void,
): Promise<Scanned> {
  const { directory, includeOption } = source
  const included = source.include.map((each) => includedPath(source, each))
  const rules = new IgnoreRules(directory, included)
  const outside: string[] = []
  const envFiles: string[] = []
  function leaveOut(name: string, isDirectory: boolean): boolean {
    if (isClutter(name) || rules.leavesOut(name, isDirectory)) return true
    if (!included.includes(name)) {
      if (!isDirectory && isEnvFile(name)) return envFiles.push(name) > 0
      if (isDirectory && isReplacedByInstall(source, name)) return true
    }
    if (isDirectory) onDirectory?.(name)
    return false
  }
  const tree = await scanDirectory(directory, {
    ...optionsOf(signal),
    leaveOut,
    onOutsideLink: (name, target) => outside.push(`${quotedPath(name)} -> ${quotedPath(target)}`),
  }).catch((error: unknown) => {
    if (!(error instanceof OperatingError) || error.code !== 'too-large') throw error
    throw new OperatingError('too-large', `${error.message}; list what the server does not need in .gitignore`)
  })
  requireCompleteCheckout(source, tree, rules)
  requireLocalDependencies(source)
  if (outside.length > 0)
    throw new OperatingError(
      'bad-request',
      `a link that leaves ${directory} would not work on the nodes: ${namesOf(outside)}; replace it with a copy ("npm install --install-links" does that for local dependencies), or list it in .gitignore`,
    )
  const warnings = [
    ...checkNamedFiles(source, tree, rules.ignored, envFiles),
    ...(hasExecuteBits() ? [] : markPrograms(source, tree)),
  ]
  const ignored =
    rules.ignored.length > 0 ? [`left out by Git's ignore rules: ${namesOf(rules.ignored.map(quotedPath))}`] : []
  const remembered =
    source.isRemembered && included.length > 0
      ? [`included by the server's package.include: ${source.include.map(quotedPath).join(', ')}`]
      : []
  return { source, tree, notes: [...remembered, ...ignored, ...envFilesLeftOut(envFiles, includeOption)], warnings }
}

export const contentHashOfScan = ({ source, tree }: Scanned, signal: AbortSignal): Promise<string> =>
  contentHashOf(source.directory, tree, optionsOf(signal))

export async function packForUpload(terminal: Terminal, { source, tree }: Scanned, file: string): Promise<void> {
  await withProgressLine(terminal, (show) => {
    const options = { ...optionsOf(terminal.interrupted), onProgress: percentages('packing', tree.bytes, show) }
    return pipeline(packTree(source.directory, tree, options), fs.createWriteStream(file, { mode: 0o600 }))
  })
}

/** Whether the cluster installs for the nodes' platform in place of this directory. uv does not install `node_modules`. */
function isReplacedByInstall({ directory, entry, installs }: Source, name: string): boolean {
  if (installs !== true) return false
  if (path.basename(name) === 'node_modules') return /^(?:node|npm)$/.test(String(entry['command']))
  if (!fs.existsSync(path.join(directory, name, 'pyvenv.cfg'))) return false
  // An environment with its own Python can run on a node, so the node decides whether it is used.
  return fs.lstatSync(path.join(directory, name, 'bin/python'), { throwIfNoEntry: false })?.isFile() !== true
}

/**
 * Sets the modes of the files on a system without execute bits. A file is made executable if it is the entry's command,
 * or if it starts like a script or a Linux binary. Returns warnings.
 */
function markPrograms({ directory, entry }: Source, tree: PackageTree): string[] {
  const warnings: string[] = []
  const cwd = typeof entry['cwd'] === 'string' ? entry['cwd'] : '.'
  const given = String(entry['command'])
  if (given.includes('\\'))
    throw new OperatingError('bad-request', `the nodes do not run Windows; write ${given.replaceAll('\\', '/')}`)
  const command = given.includes('/') ? pathIn(directory, `${cwd}/${given}`) : null
  const named = programsOf(entry).map((word) => pathIn(directory, word))
  for (const [name, found] of tree.entries) {
    if (found.kind === 'directory') tree.entries.set(name, { ...found, mode: 0o755 })
    if (found.kind !== 'file') continue
    const head = headOf(path.join(directory, name))
    const isProgram = name === command || head.startsWith('#!') || head.startsWith('\x7FELF')
    tree.entries.set(name, { ...found, mode: isProgram ? 0o755 : 0o644 })
    if (!/^#![^\n]*\r\n/.test(head)) continue
    const text = `${quotedPath(name)} has the line ends of Windows (CRLF), with which the nodes cannot run it; save it with LF`
    if (name === command) throw new OperatingError('bad-request', text)
    if (named.includes(name) && name.endsWith('.sh')) warnings.push(text)
  }
  return warnings
}

function headOf(file: string): string {
  const descriptor = fs.openSync(file, 'r')
  const head = Buffer.alloc(256)
  try {
    return head.toString('latin1', 0, fs.readSync(descriptor, head))
  } finally {
    fs.closeSync(descriptor)
  }
}

/** Null if the path leaves the directory. */
function pathIn(directory: string, given: string): string | null {
  const relative = path.relative(directory, path.resolve(directory, given)).replaceAll(path.sep, '/')
  return /^\.\.(?:\/|$)/.test(relative) || path.isAbsolute(relative) ? null : relative
}

/** The path from the top of the upload, with `/`. It is empty for the top itself. */
export function includedPath({ directory, includeOption = '--include' }: Source, given: string): string {
  const relative = pathIn(directory, given)
  if (relative !== null && fs.existsSync(path.join(directory, relative))) return relative
  throw new OperatingError(
    'bad-request',
    `${includeOption} ${given}: there is no such path inside ${directory}; build it first, or change ${includeOption}`,
  )
}

/**
 * Checks that the upload leaves out no file that the command needs. An ignored program or lock file is an error. For
 * any other file it returns a warning, because the server may create it.
 */
function checkNamedFiles(
  source: Source,
  tree: PackageTree,
  ignored: readonly string[],
  envFiles: readonly string[],
): string[] {
  const { directory, entry, includeOption = '--include' } = source
  const warnings: string[] = []
  const cwd = typeof entry['cwd'] === 'string' ? entry['cwd'] : '.'
  const words = [entry['command'], ...(Array.isArray(entry['args']) ? (entry['args'] as unknown[]) : [])]
  const programs = [
    ...programsOf(entry),
    ...programsOfManifest(path.resolve(directory, cwd), words, cwd),
    ...requiredLockFile(directory, words, cwd),
  ]
  const others = relativeWords(words.slice(1)).map((word) => `${cwd}/${word}`)
  const seen = new Set<string>()
  for (const word of [...programs, ...others]) {
    const name = pathIn(directory, word)
    if (name === null || seen.has(name) || !fs.existsSync(path.join(directory, name))) continue
    seen.add(name)
    const place = tree.resolve(name) ?? name
    const cause = ignored.find((each) => each === place || (each.endsWith('/') && `${place}/`.startsWith(each)))
    if (cause === undefined && !envFiles.includes(place)) continue
    const wanted = cause === undefined || isEnvFile(place) ? place : cause.replace(/\/$/, '')
    const step =
      includeOption === '--include'
        ? `add: --include ${shellWord(wanted)}`
        : `list ${quotedPath(wanted)} in ${includeOption}`
    const text = `the command needs ${quotedPath(name)}, which ${cause === undefined ? 'may hold secrets' : 'Git ignores'}; to upload it, ${step}`
    if (programs.includes(word)) throw new OperatingError('bad-request', text)
    warnings.push(text)
  }
  for (const word of words.slice(1)) {
    const name = typeof word === 'string' && path.isAbsolute(word) ? pathIn(directory, word) : null
    if (name)
      warnings.push(`${String(word)} is a path on this machine; to use the uploaded copy, write ${shellWord(name)}`)
  }
  return warnings
}

/** The lock file without which `uv run --locked` and `uv run --frozen` do not start. */
function requiredLockFile(directory: string, words: readonly unknown[], cwd: string): string[] {
  const [command = '', ...args] = words.map(String)
  const read = readProjectCommand({ command, args, cwd })
  if (typeof read === 'string' || read.staleLock === 'resolve') return []
  const upward = (folder: string): string[] => [
    path.posix.join(folder, 'uv.lock'),
    ...(folder === '' ? [] : upward(parentOf(folder))),
  ]
  const places = [
    ...(read.script === null ? [] : [`${read.script}.lock`]),
    ...(read.project === null ? [] : upward(read.project)),
  ]
  return places.filter((file) => fs.existsSync(path.join(directory, file))).slice(0, 1)
}

/** What `node .`, `npm start` and `npm run NAME` would run. */
function programsOfManifest(directory: string, [command, first, second]: readonly unknown[], cwd: string): string[] {
  let manifest: unknown
  try {
    manifest = JSON.parse(fs.readFileSync(path.join(directory, 'package.json'), 'utf8'))
  } catch {
    return []
  }
  if (!isObject(manifest)) return []
  if (command === 'node' && first === '.') return programsOf({ args: [manifest['main']], cwd })
  const { scripts } = manifest
  const script = command === 'npm' && isObject(scripts) ? scripts[String(first === 'run' ? second : first)] : null
  return typeof script === 'string' ? programsOf({ args: script.split(/\s+/), cwd }) : []
}
