/** Builds directories and archives for the tests of packages. */
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { crc32 } from 'node:zlib'
import { Header, type HeaderData } from 'tar'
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

/** A zip file without compression. `mode` is a Unix mode; an entry without one is as from Windows. */
export function zipOf(entries: readonly { path: string; text?: string; mode?: number; flags?: number }[]): Buffer {
  const words = (size: 2 | 4, ...values: number[]): Buffer =>
    Buffer.from((size === 2 ? Uint16Array.from(values) : Uint32Array.from(values)).buffer)
  const [bodies, listed]: Buffer[][] = [[], []]
  for (const { path: name, text = '', mode, flags = 0 } of entries) {
    const [offset, data] = [Buffer.concat(bodies).length, Buffer.from(text)]
    const sizes = words(4, crc32(data), data.length, data.length)
    const header = [words(2, 20, flags, 0, 0, 33), sizes, words(2, Buffer.byteLength(name), 0)]
    bodies.push(words(4, 0x04034b50), ...header, Buffer.from(name), data)
    listed.push(words(4, 0x02014b50), words(2, mode === undefined ? 20 : 0x314), ...header, words(2, 0, 0, 0))
    listed.push(words(4, (mode ?? 0) * 2 ** 16, offset), Buffer.from(name))
  }
  const [body, list] = [Buffer.concat(bodies), Buffer.concat(listed)]
  const end = [words(4, 0x06054b50), words(2, 0, 0, entries.length, entries.length), words(4, list.length, body.length)]
  return Buffer.concat([body, list, ...end, words(2, 0)])
}
