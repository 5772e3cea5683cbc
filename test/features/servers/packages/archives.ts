/** Builds directories and archives for the tests of packages. */
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { Header, type HeaderData } from 'tar/header'
import { onTestFinished } from 'vitest'

/** `-> TARGET` is a symbolic link, and a name that ends in `/` is a directory. */
export type Files = Readonly<Record<string, string | Buffer>>

export function directoryWith(files: Files = {}): string {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'quorate-package-'))
  onTestFinished(() => fs.rmSync(directory, { recursive: true, force: true }))
  for (const [name, content] of Object.entries(files)) {
    const file = path.join(directory, name)
    fs.mkdirSync(name.endsWith('/') ? file : path.dirname(file), { recursive: true })
    if (typeof content === 'string' && content.startsWith('-> ')) fs.symlinkSync(content.slice(3), file)
    else if (!name.endsWith('/')) fs.writeFileSync(file, content)
  }
  return directory
}

/** The files and links of a directory, in the notation of `directoryWith`. */
export function filesOf(directory: string, below = ''): Record<string, string> {
  const files: Record<string, string> = {}
  for (const entry of fs.readdirSync(path.join(directory, below), { withFileTypes: true })) {
    const name = below + entry.name
    if (entry.isDirectory()) Object.assign(files, filesOf(directory, `${name}/`))
    else if (entry.isSymbolicLink()) files[name] = `-> ${fs.readlinkSync(path.join(directory, name))}`
    else files[name] = fs.readFileSync(path.join(directory, name), 'utf8')
  }
  return files
}

export function tarOf(members: readonly (HeaderData & { text?: string })[]): Buffer {
  const blocks = members.flatMap(({ text = '', ...member }) => {
    const block = Buffer.alloc(512)
    new Header({ type: 'File', mode: 0o644, size: text.length, mtime: new Date(0), ...member }).encode(block)
    return [block, Buffer.from(text.padEnd(Math.ceil(text.length / 512) * 512, '\0'))]
  })
  return Buffer.concat([...blocks, Buffer.alloc(1024)])
}
