/** Changes one entry of a client's file, and proves that the rest is unchanged before it writes. */
import { isUtf8 } from 'node:buffer'
import { randomUUID } from 'node:crypto'
import * as fs from 'node:fs'
import path from 'node:path'
import { OperatingError } from '../../model/operating-error.ts'
import { isObject } from '../../std/is-object.ts'
import type { Client, Entry } from './clients.ts'
import { InvalidFile, type FileFormat } from './file-format.ts'
import { jsonFile } from './json-file.ts'
import { tomlFile } from './toml-file.ts'

export type Change = {
  readonly file: string
  readonly action: 'add' | 'replace' | 'none'
  /** Null if the file does not exist. */
  readonly before: string | null
  readonly after: string
}

type Target = { readonly client: Client; readonly name: string; readonly entry: Entry }

const formats: Readonly<Record<Client['format'], FileFormat>> = { json: jsonFile, toml: tomlFile }
const fileBytesMax = 128 * 1024 * 1024
const byteOrderMark = '\uFEFF'

/** The entry as a file of its own. */
export function entryText({ client: { format, section }, name, entry }: Target): string {
  return formats[format].withEntry('', { section, name, entry, eol: '\n' })
}

export function planChange(file: string, target: Target): Change {
  try {
    const before = readText(file)
    const mark = before?.startsWith(byteOrderMark) ? byteOrderMark : ''
    const { action, text } = edit(before?.slice(mark.length) ?? '', target)
    return { file, action, before, after: mark + text }
  } catch (error) {
    if (!(error instanceof InvalidFile))
      throw new OperatingError('bad-request', `cannot read ${file}`, { cause: error })
    throw new OperatingError(
      'bad-request',
      `${file} was not changed: ${error.message}; correct it, or add the entry from --dry-run by hand`,
    )
  }
}

function edit(text: string, { client, name, entry }: Target): { action: Change['action']; text: string } {
  const { section } = client
  const format = formats[client.format]
  const document = format.parse(text)
  if (!isObject(document)) throw new InvalidFile('it does not hold an object')
  const servers = document[section] ?? {}
  if (!isObject(servers)) throw new InvalidFile(`${section} is not an object`)
  const exists = Object.hasOwn(servers, name)
  if (exists && canonical(servers[name]) === canonical(entry)) return { action: 'none', text }
  const edited = format.withEntry(text, { section, name, entry, eol: text.includes('\r\n') ? '\r\n' : '\n' })
  if (!parsesAs(format, edited, { ...document, [section]: { ...servers, [name]: entry } }))
    throw new InvalidFile(`${section} is written in a form that cannot be edited safely, such as an inline table`)
  return { action: exists ? 'replace' : 'add', text: edited }
}

function parsesAs(format: FileFormat, text: string, expected: unknown): boolean {
  try {
    return canonical(format.parse(text)) === canonical(expected)
  } catch (error) {
    if (error instanceof InvalidFile) return false
    throw error
  }
}

/** Ignores the order of members and the prototypes that parsers choose. */
function canonical(value: unknown): string {
  return JSON.stringify(value, (_, each: unknown) => {
    if (typeof each === 'bigint') return String(each)
    return isObject(each) ? Object.fromEntries(Object.entries(each).sort(([a], [b]) => (a < b ? -1 : 1))) : each
  })
}

function readText(file: string): string | null {
  const stats = fs.statSync(file, { throwIfNoEntry: false })
  if (stats === undefined) return null
  if (!stats.isFile()) throw new InvalidFile('it is not a regular file')
  if (stats.size > fileBytesMax) throw new InvalidFile(`it is larger than ${fileBytesMax} bytes`)
  const bytes = fs.readFileSync(file)
  if (!isUtf8(bytes) || bytes.includes(0)) throw new InvalidFile('it is not UTF-8')
  return bytes.toString()
}

/** Replaces the file atomically, and keeps its link, owner and mode. A file with a key becomes private. */
export function applyChange({ file, before, after }: Change, holdsKey: boolean): void {
  let temporary: string | undefined
  try {
    const target = linkTarget(file)
    const stats = fs.statSync(target, { throwIfNoEntry: false })
    // A rename would replace a read-only file.
    if (stats !== undefined) fs.accessSync(target, fs.constants.W_OK)
    fs.mkdirSync(path.dirname(target), { recursive: true })
    temporary = `${target}.${randomUUID()}.tmp`
    fs.writeFileSync(temporary, after, { mode: 0o600, flag: 'wx', flush: true })
    if (stats !== undefined) {
      if (process.getuid?.() === 0) fs.chownSync(temporary, stats.uid, stats.gid)
      fs.chmodSync(temporary, stats.mode & (holdsKey ? 0o700 : 0o777))
    }
    if (readText(target) !== before) throw new Error('another program has just changed it; try again')
    fs.renameSync(temporary, target)
  } catch (cause) {
    if (temporary !== undefined) fs.rmSync(temporary, { force: true })
    throw new OperatingError('storage-failed', `${file} was not changed`, { cause })
  }
}

/** Also follows a link whose target does not exist yet. */
function linkTarget(file: string): string {
  if (fs.existsSync(file)) return fs.realpathSync(file)
  if (fs.lstatSync(file, { throwIfNoEntry: false }) === undefined) return file
  return linkTarget(path.resolve(fs.realpathSync(path.dirname(file)), fs.readlinkSync(file)))
}
