/**
 * Some servers save data beside their code, so that directory lives in their volume (own-files.ts). This file replaces
 * the code there with another version's, and keeps the data.
 *
 * `code.json`, the stamp, lists what came with the package, with hashes. Another version replaces that, and never
 * destroys what the server has written: a file that the server has created, changed or deleted stays so. Only where one
 * has a file and the other a directory is the server's set aside under another name, as releases up to 0.12.0 did with
 * any file that both had changed. It returns to its place with a version that ships what the server had started from.
 * A database and its journals count as one file (volumes/core/databases.ts).
 *
 * The volume's content is the server's, so every path in it is checked for links before it is used. No process runs
 * while the code is replaced.
 */
import { createHash, randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { noFollowReadFlags, removeNoFollow } from '../../../std/os/no-follow.ts'
import { databaseOf, headerBytes, isDatabaseHeader, journalsOf } from '../volumes/core/databases.ts'
import { isPlaceholder, stampBytesMax, stampName } from '../volumes/core/placeholders.ts'
import { copyFile, filesBelow, isReal, kindOf, makeDirectory, makeParents } from './safe-paths.ts'

/**
 * `shipped` has the fingerprint of each path. It has several, and `digest` is null, while the code is being replaced.
 * `outside` is explained in copy-layout.ts. Releases up to 0.10.0 write neither that nor `setAside`.
 * `kept` has the files of the server that stay in place of other ones that this version ships.
 */
export type Stamp = {
  readonly digest: string | null
  readonly shipped: ReadonlyMap<string, readonly string[]>
  readonly setAside?: readonly SetAside[] | undefined
  readonly outside?: readonly string[] | undefined
  readonly kept?: readonly string[] | undefined
}

/** `over` has the fingerprints of what was shipped at that place when the server wrote it. Empty if nothing was. */
type SetAside = { readonly file: string; readonly savedAs: string; readonly over: readonly string[] }

/** A file of the new version at whose place the server has written its own. Without `savedAs`, the server's stays. */
export type Conflict = { readonly file: string; readonly savedAs?: string }

export type Code = { readonly from: string; readonly paths: readonly string[] }

/** May be interrupted at any point, and repeated with any version. `isRepair` brings back files that were deleted. */
export async function replaceCode(code: Code, digest: string, main: string, isRepair: boolean): Promise<Conflict[]> {
  const wanted = await fingerprintsOf(code)
  const replacement = new Replacement(main)
  await replacement.bringBack(wanted)
  await replacement.install(code.from, wanted, digest, isRepair)
  return replacement.conflicts
}

/** Puts the code in place of what a checkpoint holds for it (volumes/core/placeholders.ts). */
export async function fillPlaceholders({ from, paths }: Code, main: string): Promise<void> {
  for (const file of paths) {
    if (file.endsWith('/') || !isInside(main, file)) continue
    const stats = fs.lstatSync(path.join(main, file), { throwIfNoEntry: false })
    if (!stats?.isFile() || !isPlaceholder(stats.size, stats.mtimeMs)) continue
    await copyFile(path.join(from, file), main, file)
    // A change of mode would follow a link.
    if (fs.lstatSync(path.join(main, file)).isFile()) fs.chmodSync(path.join(main, file), stats.mode & 0o777)
  }
}

export async function fingerprintsOf({ from, paths }: Code): Promise<Stamp['shipped']> {
  const wanted = new Map<string, readonly string[]>()
  for (const entry of paths) wanted.set(entry, [(await fingerprintOf(path.join(from, entry))) ?? ''])
  return wanted
}

/** The files of the server that would stay in place of other ones that this version ships. */
export async function filesKeptOver(code: Stamp['shipped'], main: string): Promise<string[]> {
  const { shipped } = readStamp(path.dirname(main)) ?? {}
  const kept: string[] = []
  const databases = await writtenDatabases(main, shipped ?? code, code)
  for (const [file, [wanted = '']] of code) {
    const earlier = shipped?.get(file) ?? []
    if (file.endsWith('/') || earlier.includes(wanted) || !isInside(main, file)) continue
    const found = databases.has(databaseOf(file)) ? partOfDatabase : await fingerprintOf(path.join(main, file))
    if (isWritten(found, [...earlier, wanted])) kept.push(file)
  }
  return kept
}

/** Moves files that the server has written elsewhere, under a version that is not known here, into the directory. */
export function adoptFiles(from: string, files: readonly string[], main: string): Promise<void> {
  return new Replacement(main).adopt(from, files)
}

/** In place of a fingerprint. */
const placeholder = 'placeholder'

/** In place of the fingerprint of each file of a database that the server has written, also of one that is missing. */
const partOfDatabase = 'file of a database'

const isCode = (found: string | null, shipped: readonly string[]): boolean =>
  found === placeholder || shipped.includes(found ?? '')

const isWritten = (found: string | null, shipped: readonly string[]): boolean =>
  found?.startsWith('file ') === true && !isCode(found, shipped)

/**
 * The databases that the server has written and that have a journal, in the directory or in the `next` version. With a
 * journal of another database, one is corrupt.
 */
async function writtenDatabases(main: string, shipped: Stamp['shipped'], next: Stamp['shipped']): Promise<Set<string>> {
  const sizeOf = (file: string): number => {
    const stats = isInside(main, file) ? fs.lstatSync(path.join(main, file), { throwIfNoEntry: false }) : undefined
    return stats?.isFile() ? stats.size : 0
  }
  const isListed = (file: string): boolean => shipped.has(file) || next.has(file)
  const written = new Set<string>()
  for (const database of new Set([...shipped.keys(), ...next.keys()].map(databaseOf))) {
    const journals = journalsOf(database)
    // Of thousands of files, hardly any has a journal.
    const hasJournal = journals.some((each) => isListed(each) || fs.existsSync(path.join(main, each)))
    if (!hasJournal || sizeOf(database) === 0 || !isDatabase(path.join(main, database))) continue
    for (const file of [database, ...journals].filter((each) => sizeOf(each) > 0))
      if (isWritten(await fingerprintOf(path.join(main, file)), shipped.get(file) ?? [])) written.add(database)
  }
  return written
}

function isDatabase(place: string): boolean {
  const [descriptor, header] = [fs.openSync(place, noFollowReadFlags), Buffer.alloc(headerBytes)]
  try {
    fs.readSync(descriptor, header)
    return isDatabaseHeader(header)
  } finally {
    fs.closeSync(descriptor)
  }
}

const asideNameOf = (file: string): string => `${file}.replaced-${randomBytes(4).toString('hex')}`

class Replacement {
  readonly conflicts: Conflict[] = []
  readonly #main: string
  readonly #stamp: Stamp | null
  /** What the directory may hold of any version's code. */
  readonly #shipped: Map<string, readonly string[]>
  /** What it held when the server last ran. */
  readonly #before: Map<string, readonly string[]>
  #setAside: SetAside[]
  #databases: ReadonlySet<string> = new Set()

  constructor(main: string) {
    this.#main = main
    this.#stamp = readStamp(path.dirname(main))
    this.#shipped = new Map(this.#stamp?.shipped)
    this.#before = new Map(this.#shipped)
    this.#setAside = (this.#stamp?.setAside ?? []).filter(
      ({ savedAs }) => isInside(main, savedAs) && kindOf(this.#at(savedAs)) !== null,
    )
  }

  /** Returns each file that was set aside to its place, if the next version ships there what the server wrote over. */
  async bringBack(next: Stamp['shipped']): Promise<void> {
    // Of several files for one place, only the one that the server saw last can return.
    const due = new Map<string, SetAside>()
    for (const record of this.#setAside) {
      const [wanted = ''] = shippedAt(next, record.file)
      const isUnchanged = this.#stamp?.digest !== null && shippedAt(this.#before, record.file).join() === wanted
      const fits = wanted === '' ? record.over.length === 0 : record.over.includes(wanted)
      if (fits && !isUnchanged) due.set(record.file, record)
    }
    for (const record of due.values()) {
      const { file, savedAs, over } = record
      if (!isInside(this.#main, file) || !isInside(this.#main, savedAs)) continue
      const entries = [...this.#before.keys()].filter((entry) => `${entry}/`.startsWith(`${file}/`))
      await this.#removeCode(entries)
      if (kindOf(this.#at(file)) !== null) await this.#putAside(file)
      for (const known of [this.#before, this.#shipped]) {
        for (const entry of entries) known.delete(entry)
        if (over.length > 0) known.set(over.includes('directory') ? `${file}/` : file, over)
      }
      await this.#save()
      fs.renameSync(this.#at(savedAs), this.#at(file))
      this.#setAside = this.#setAside.filter((each) => each !== record)
    }
  }

  /**
   * Copies in the files of `code`, and removes the earlier version's. The stamp is saved before and after, so that
   * after an interruption the files of both versions are still recognized as code.
   */
  async install(from: string, code: Stamp['shipped'], digest: string, isRepair: boolean): Promise<void> {
    this.#databases = await writtenDatabases(this.#main, this.#stamp ? this.#before : code, code)
    const next = new Map(code)
    const due: string[] = []
    const kept: string[] = []
    // After an interruption, a file may be missing because it was not copied yet.
    const keepsDeletions = !isRepair && typeof this.#stamp?.digest === 'string'
    for (const [entry, [wanted = '']] of code) {
      const file = entry.replace(/\/$/, '')
      const found = await this.#present(file)
      const earlier = this.#before.get(file) ?? []
      // Without a stamp, only a difference shows that the server has written a file.
      if (!isWritten(found, this.#stamp ? earlier : [wanted])) {
        const isDeleted = found === null && keepsDeletions && entry === file && earlier.length > 0
        if (found !== wanted && !isDeleted) due.push(entry)
      } else if (entry !== file) {
        await this.#putAside(file)
        due.push(entry)
      } else if (!earlier.includes(wanted)) {
        // From now on the file is the server's alone, even if a version happens to ship the same content.
        next.delete(entry)
        this.#before.delete(entry)
        this.#shipped.delete(entry)
        if (found !== wanted) kept.push(file)
      }
    }
    this.conflicts.push(...kept.map((file) => ({ file })))
    for (const [entry, wanted] of next)
      this.#shipped.set(entry, [...new Set([...(this.#before.get(entry) ?? []), ...wanted])])
    await this.#save()
    await this.#removeCode([...this.#before.keys()].filter((entry) => !next.has(entry)))
    for (const entry of due)
      if (entry.endsWith('/')) await makeDirectory(this.#at(entry))
      else {
        if (kindOf(this.#at(entry)) === 'directory') await this.#putAside(entry)
        await copyFile(path.join(from, entry), this.#main, entry)
      }
    await this.#save(digest, next, kept)
  }

  async adopt(from: string, files: readonly string[]): Promise<void> {
    const moves = files.map((file) => {
      if (!isReal(this.#at(file))) return { file, savedAs: file }
      const record = { file, savedAs: asideNameOf(file), over: [] }
      this.#setAside.push(record)
      return record
    })
    await this.#save(this.#stamp?.digest)
    for (const { file, savedAs } of moves) {
      await makeParents(this.#main, file)
      fs.renameSync(path.join(from, file), this.#at(savedAs))
    }
  }

  /** The record comes first, because one without a file does no harm. */
  async #putAside(file: string): Promise<void> {
    const savedAs = asideNameOf(file)
    this.#setAside.push({ file, savedAs, over: shippedAt(this.#before, file) })
    await this.#save()
    fs.renameSync(this.#at(file), this.#at(savedAs))
    this.conflicts.push({ file, savedAs })
  }

  /** A file stays if the server has changed it, and a directory if the server has put something in it. */
  async #removeCode(entries: readonly string[]): Promise<void> {
    for (const entry of entries.toSorted().toReversed()) {
      if (!isCode(await this.#present(entry), this.#before.get(entry) ?? [])) continue
      const place = this.#at(entry)
      if (kindOf(place) !== 'directory') fs.rmSync(place)
      else if (fs.readdirSync(place).length === 0) fs.rmdirSync(place)
    }
  }

  #save(digest: string | null = null, shipped = this.#shipped, kept = this.#stamp?.kept): Promise<void> {
    const outside = this.#stamp === null ? [] : this.#stamp.outside
    return writeStamp(path.dirname(this.#main), { digest, shipped, setAside: this.#setAside, outside, kept })
  }

  async #present(file: string): Promise<string | null> {
    if (this.#databases.has(databaseOf(file))) return partOfDatabase
    return isInside(this.#main, file) ? fingerprintOf(this.#at(file)) : null
  }

  #at(file: string): string {
    return path.resolve(this.#main, file)
  }
}

const shippedAt = (shipped: Stamp['shipped'], file: string): readonly string[] => [
  ...(shipped.get(file) ?? []),
  ...(shipped.get(`${file}/`) ?? []),
]

function isInside(main: string, file: string): boolean {
  const place = path.resolve(main, file)
  return place.startsWith(`${main}/`) && isReal(path.dirname(place))
}

async function isAsShipped(main: string, file: string, shipped: Stamp['shipped']): Promise<boolean> {
  const known = shipped.get(file)
  return known !== undefined && isCode(await fingerprintOf(path.join(main, file)), known)
}

/** The files that the server has created or changed there, up to `countMax`. */
export async function dataIn(main: string, skips: (file: string) => boolean, countMax: number): Promise<string[]> {
  const shipped = readStamp(path.dirname(main))?.shipped ?? new Map<string, readonly string[]>()
  const found: string[] = []
  for await (const file of filesBelow(main, skips))
    if (!(await isAsShipped(main, file, shipped)) && found.push(file) >= countMax) break
  return found
}

/** Goes by their names, because the stamps of earlier releases do not list them. */
export async function setAsideIn(main: string, countMax: number): Promise<string[]> {
  const found = new Set<string>()
  for await (const file of filesBelow(main, () => false)) {
    const [name] = /^.*?\.replaced-[\da-f]{8}(?=\/|$)/.exec(file) ?? []
    if (name !== undefined && found.add(name).size >= countMax) break
  }
  return [...found]
}

/** The files that `bringBack` can return to their places. Of those written over the same file, that is the last. */
export function returnableIn(main: string): string[] {
  const records = readStamp(path.dirname(main))?.setAside ?? []
  return [...new Map(records.map(({ file, over, savedAs }) => [[file, ...over].join('\0'), savedAs])).values()]
}

const readBuffer = Buffer.allocUnsafe(2 ** 18)

/** Null if nothing is there. */
async function fingerprintOf(place: string): Promise<string | null> {
  const stats = fs.lstatSync(place, { throwIfNoEntry: false })
  if (stats === undefined) return null
  if (stats.isSymbolicLink()) return `link ${fs.readlinkSync(place)}`
  if (!stats.isFile()) return stats.isDirectory() ? 'directory' : 'other'
  if (isPlaceholder(stats.size, stats.mtimeMs)) return placeholder
  const hash = createHash('sha256')
  const descriptor = fs.openSync(place, noFollowReadFlags)
  try {
    // Most files are small, so a stream for each would take most of the time.
    for (let bytes; (bytes = fs.readSync(descriptor, readBuffer)) > 0; await setImmediate())
      hash.update(readBuffer.subarray(0, bytes))
  } finally {
    fs.closeSync(descriptor)
  }
  return `file ${hash.digest('hex')}`
}

export async function writeStamp(home: string, stamp: Stamp): Promise<void> {
  await removeNoFollow(Buffer.from(`${home}/code.new`))
  fs.writeFileSync(`${home}/code.new`, JSON.stringify({ ...stamp, shipped: [...stamp.shipped] }), { flag: 'wx' })
  if (kindOf(`${home}/${stampName}`) === 'directory') await removeNoFollow(Buffer.from(`${home}/${stampName}`))
  fs.renameSync(`${home}/code.new`, `${home}/${stampName}`)
}

const isPath = (file: unknown): boolean => typeof file === 'string' && !file.includes('\0')

/** Null if there is none, or if the server has damaged it. */
export function readStamp(home: string): Stamp | null {
  let descriptor: number | undefined
  try {
    if (!isReal(home)) return null
    descriptor = fs.openSync(`${home}/${stampName}`, noFollowReadFlags)
    if (fs.fstatSync(descriptor).size > stampBytesMax) return null
    const text = fs.readFileSync(descriptor, 'utf8')
    const { digest, shipped, setAside, outside, kept } = JSON.parse(text) as Omit<Stamp, 'shipped'> & {
      shipped: [string, string[]][]
    }
    return {
      digest,
      shipped: new Map(shipped.filter(([file, all]) => isPath(file) && Array.isArray(all))),
      setAside: setAside?.filter(({ file, savedAs, over }) => isPath(file) && isPath(savedAs) && Array.isArray(over)),
      outside: outside?.filter(isPath),
      kept: kept?.filter(isPath),
    }
  } catch {
    return null
  } finally {
    if (descriptor !== undefined) fs.closeSync(descriptor)
  }
}
