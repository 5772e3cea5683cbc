/**
 * The server's own directory in a package, as opposed to its dependencies. Some servers keep their data there, beside
 * their code.
 *
 * With a volume, that directory lives in the volume, as `.package/main`, and the copy links to it, as `npm link` would.
 * What the server creates there is therefore stored like any other data. `.package/code.json` lists what came with the
 * package, with hashes. Another version replaces that, and never destroys what the server has written: a file that the
 * server has created stays, and so does one that only the server has changed. If both have changed a file, the server's
 * is set aside under another name.
 *
 * The volume's content is the server's, so every path in it is checked for links before it is used. No process runs
 * meanwhile.
 */
import { createHash, randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { noFollowReadFlags, removeNoFollow } from '../../../std/os/no-follow.ts'
import { packageDirectory } from '../volumes/core/exclusions.ts'
import type { PackageTree } from './core/tree.ts'

export type OwnFiles = {
  /** In the copy's `code`. Empty for an upload. */
  readonly directory: string
  /** Relative to `directory`, parents first, and without its `node_modules`. A directory ends with a slash. */
  readonly paths: readonly string[]
  readonly bytes: number
  /** No link would break if the directory moved. */
  readonly isMovable: boolean
}

/** They lead into this node's copy, or Python makes them anew. */
export const unstoredPaths = ['node_modules', 'main/node_modules', 'main/**/__pycache__'].map(
  (each) => `${packageDirectory}/${each}`,
)

const pathsMax = 5000

export function ownFilesOf({ entries }: PackageTree, directory: string): OwnFiles {
  const prefix = directory === '' ? '' : `${directory}/`
  const isDependency = (file: string): boolean => /^node_modules(?:\/|$)/.test(file)
  const paths: string[] = []
  let bytes = 0
  let isMovable = true
  for (const [full, entry] of entries) {
    if (!full.startsWith(prefix)) continue
    const file = full.slice(prefix.length)
    const target = entry.kind === 'link' ? path.posix.join(path.posix.dirname(file), entry.target) : file
    if (target.startsWith('..') || (isDependency(file) && !isDependency(target))) isMovable = false
    if (isDependency(file)) continue
    paths.push(entry.kind === 'directory' ? `${file}/` : file)
    if (entry.kind === 'file') bytes += entry.bytes
  }
  return { directory, paths, bytes, isMovable }
}

/** `links` were added to the copy after it was unpacked. */
export function withLinks(own: OwnFiles | null, links: readonly string[]): OwnFiles | null {
  if (own === null) return null
  const inside = links.flatMap((link) =>
    link.startsWith(`${own.directory}/`) ? link.slice(own.directory.length + 1) : [],
  )
  return { ...own, paths: [...own.paths, ...inside.filter((link) => !/^node_modules(?:\/|$)/.test(link))] }
}

/** Most of the volume must remain for data. */
export function fitsVolume({ paths, bytes, isMovable }: OwnFiles, bytesMax: number): boolean {
  return isMovable && paths.length <= pathsMax && bytes <= bytesMax / 4
}

export const placeInVolume = (volume: string): string => path.join(volume, packageDirectory, 'main')

/**
 * Moves the own directory of a new copy out of the process's reach, to `own`, and puts a link to the volume in its
 * place. The copy under users' layers has no volume. No process can change it, so it keeps the files within `code`,
 * where the sandbox looks for the program before it mounts a layer.
 */
export function linkToVolume(copy: string, { directory }: OwnFiles, volume: string | null): void {
  fs.renameSync(path.join(copy, 'code', directory), `${copy}/own`)
  fs.mkdirSync(`${copy}/code/.own`, { recursive: true })
  if (fs.existsSync(`${copy}/own/node_modules`))
    fs.renameSync(`${copy}/own/node_modules`, `${copy}/code/.own/node_modules`)
  if (directory === '') return
  const link = path.join(copy, 'code', directory)
  const kept = `${copy}/code/.own/main`
  if (volume !== null) return fs.symlinkSync(placeInVolume(volume), link)
  fs.renameSync(`${copy}/own`, kept)
  for (const each of [link, `${copy}/own`]) fs.symlinkSync(path.relative(path.dirname(each), kept), each)
}

/**
 * Users' layers share one copy, so each covers its link with one of its own. `pointAtVolume` gives that link its
 * target.
 */
export function linkInLayer(layer: string, { directory }: OwnFiles): void {
  if (directory === '') return
  const link = path.join(layer, 'code', directory)
  fs.mkdirSync(path.dirname(link), { recursive: true })
  fs.symlinkSync('.', link)
}

/** The link of a copy or a layer names the data directory, which may have been moved since. */
export function pointAtVolume(copy: string, { directory }: OwnFiles, volume: string): void {
  const link = path.join(copy, 'code', directory)
  const main = placeInVolume(fs.realpathSync(volume))
  if (directory === '' || !isReal(path.dirname(link))) return
  if (!fs.lstatSync(link, { throwIfNoEntry: false })?.isSymbolicLink() || fs.readlinkSync(link) === main) return
  fs.unlinkSync(link)
  fs.symlinkSync(main, link)
}

/**
 * `shipped` has the fingerprint of each path. It has several, and `digest` is null, while the code is being replaced.
 */
type Stamp = { readonly digest: string | null; readonly shipped: ReadonlyMap<string, readonly string[]> }

/** A file of the new version at whose place the server has written its own. Without `savedAs`, the server's stays. */
export type Conflict = { readonly file: string; readonly savedAs?: string }

/**
 * Gives the volume the code of this copy. `isRepair` brings back missing files of the same version. `isFirst` is false
 * if it had code before.
 */
export async function putInVolume(
  copy: string,
  own: OwnFiles,
  volume: string,
  digest: string,
  isRepair = false,
): Promise<{ isFirst: boolean; conflicts: Conflict[] }> {
  const main = placeInVolume(fs.realpathSync(volume))
  const base = path.dirname(main)
  for (const directory of [base, main]) await makeDirectory(directory)
  const stamp = readStamp(base)
  const isFirst = stamp === null && fs.readdirSync(main).length === 0
  const conflicts =
    stamp?.digest === digest && !isRepair ? [] : await replaceCode(`${copy}/own`, own, main, stamp, digest)
  for (const [link, target] of [
    [`${base}/node_modules`, `${copy}/code/node_modules`],
    [`${main}/node_modules`, `${copy}/code/.own/node_modules`],
  ] as const) {
    await removeNoFollow(Buffer.from(link))
    if (kindOf(target) === 'directory') fs.symlinkSync(target, link)
  }
  return { isFirst, conflicts }
}

/** May be interrupted at any point, and repeated with any version. */
async function replaceCode(
  from: string,
  own: OwnFiles,
  main: string,
  stamp: Stamp | null,
  digest: string,
): Promise<Conflict[]> {
  const base = path.dirname(main)
  const before = stamp?.shipped ?? new Map<string, readonly string[]>()
  const present = (file: string): Promise<string | null> | null => {
    const place = path.resolve(main, file)
    return place.startsWith(`${main}/`) && isReal(path.dirname(place)) ? fingerprintOf(place) : null
  }
  const next = new Map<string, readonly string[]>()
  const during = new Map(before)
  const conflicts: Conflict[] = []
  const due: string[] = []
  for (const file of own.paths) {
    const wanted = (await fingerprintOf(path.join(from, file))) ?? ''
    const found = await present(file)
    const earlier = before.get(file) ?? []
    const asShipped = before.get(file.replace(/\/$/, '')) ?? []
    const isWritten = found !== wanted && found?.startsWith('file ') === true && !asShipped.includes(found)
    if (isWritten && stamp !== null && earlier.length === 0 && !file.endsWith('/')) {
      conflicts.push({ file })
      continue
    }
    next.set(file, [wanted])
    during.set(file, [...new Set([...earlier, wanted])])
    if (found === wanted || (isWritten && earlier.length === 1 && earlier[0] === wanted)) continue
    due.push(file)
    if (!isWritten) continue
    const savedAs = `${file.replace(/\/$/, '')}.replaced-${found.slice(-8)}`
    await removeNoFollow(Buffer.from(path.join(main, savedAs)))
    fs.renameSync(path.resolve(main, file), path.join(main, savedAs))
    conflicts.push({ file, savedAs })
  }
  await writeStamp(base, { digest: null, shipped: during })
  for (const file of [...before.keys()].toSorted().toReversed())
    if (!next.has(file) && before.get(file)?.includes((await present(file)) ?? '')) removeCode(path.resolve(main, file))
  for (const file of due)
    if (file.endsWith('/')) await makeDirectory(path.resolve(main, file))
    else await copyFile(path.join(from, file), main, file)
  await writeStamp(base, { digest, shipped: next })
  return conflicts
}

/**
 * The files that a process has added to the own directory of a copy or changed there, up to `countMax`. Logs and caches
 * do not count.
 */
export function writtenFiles(copy: string, own: OwnFiles, countMax: number): string[] {
  const root = path.join(copy, 'code', own.directory)
  const known = new Set(own.paths)
  // The notes are the last thing that the node writes into a copy.
  const madeAt = fs.statSync(`${copy}/notes.json`).mtimeMs
  const isWritten = (file: string): boolean =>
    !known.has(file) ||
    (known.size <= pathsMax && (fs.lstatSync(path.join(root, file), { throwIfNoEntry: false })?.mtimeMs ?? 0) > madeAt)
  const found: string[] = []
  const pending = isReal(root) ? [''] : []
  for (let left = known.size + 2000, at = pending.pop(); at !== undefined && left > 0; at = pending.pop())
    for (const entry of fs.readdirSync(path.join(root, at), { withFileTypes: true })) {
      const file = at + entry.name
      left -= 1
      if (/^(?:node_modules|__pycache__|\.?cache|logs?)$|\.(?:log|pid|tmp)$/.test(entry.name)) continue
      if (entry.isDirectory()) pending.push(`${file}/`)
      else if (entry.isFile() && isWritten(file) && found.push(file) >= countMax) return found
    }
  return found
}

/**
 * A server that is given a volume brings along what it has written beside its code so far. Those files wait in
 * `.package/earlier` until the volume has code, so that they can be stored before any process starts. Returns whether
 * there were any.
 */
export async function setAside(from: string, own: OwnFiles, volume: string): Promise<boolean> {
  const earlier = earlierIn(volume)
  const files = writtenFiles(from, own, pathsMax)
  for (const directory of files.length > 0 ? [path.dirname(earlier), earlier] : []) await makeDirectory(directory)
  for (const file of files) {
    await makeParents(earlier, file)
    await copyFile(path.join(from, 'code', own.directory, file), earlier, file)
  }
  return files.length > 0
}

/** Moves the files that were set aside to their places beside the code. It may be interrupted and repeated. */
export async function takeEarlierFiles(volume: string): Promise<void> {
  const earlier = earlierIn(volume)
  const main = placeInVolume(fs.realpathSync(volume))
  const pending = isReal(earlier) ? [''] : []
  for (let at = pending.pop(); at !== undefined; at = pending.pop())
    for (const entry of fs.readdirSync(path.join(earlier, at), { withFileTypes: true })) {
      const file = at + entry.name
      if (entry.isDirectory()) pending.push(`${file}/`)
      if (!entry.isFile()) continue
      await makeParents(main, file)
      if (kindOf(path.join(main, file)) !== 'directory') fs.renameSync(path.join(earlier, file), path.join(main, file))
    }
  if (isReal(earlier)) await removeNoFollow(Buffer.from(earlier))
}

const earlierIn = (volume: string): string => path.join(fs.realpathSync(volume), packageDirectory, 'earlier')

async function makeParents(root: string, file: string): Promise<void> {
  const names = file.split('/')
  for (let depth = 1; depth < names.length; depth += 1) await makeDirectory(path.join(root, ...names.slice(0, depth)))
}

/** A directory stays if the server has put something in it. */
function removeCode(place: string): void {
  if (kindOf(place) !== 'directory') fs.rmSync(place)
  else if (fs.readdirSync(place).length === 0) fs.rmdirSync(place)
}

/**
 * The file's parent in `main` is a real directory. It appears whole, because half of it would pass for the server's
 * own.
 */
async function copyFile(from: string, main: string, file: string): Promise<void> {
  const staged = path.join(main, '../file.new')
  const to = path.join(main, file)
  await removeNoFollow(Buffer.from(staged))
  if (fs.lstatSync(from).isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(from), staged)
  else await fs.promises.copyFile(from, staged, fs.constants.COPYFILE_EXCL)
  if (kindOf(to) === 'directory') fs.renameSync(to, `${to}.replaced-${randomBytes(4).toString('hex')}`)
  fs.renameSync(staged, to)
}

/** Null if nothing is there. */
async function fingerprintOf(place: string): Promise<string | null> {
  const stats = fs.lstatSync(place, { throwIfNoEntry: false })
  if (stats === undefined) return null
  if (stats.isSymbolicLink()) return `link ${fs.readlinkSync(place)}`
  if (!stats.isFile()) return stats.isDirectory() ? 'directory' : 'other'
  const hash = createHash('sha256')
  for await (const part of fs.createReadStream('', { fd: fs.openSync(place, noFollowReadFlags) }))
    hash.update(part as Buffer)
  return `file ${hash.digest('hex')}`
}

async function makeDirectory(place: string): Promise<void> {
  if (kindOf(place) === 'directory') return
  await removeNoFollow(Buffer.from(place))
  fs.mkdirSync(place)
}

async function writeStamp(base: string, { digest, shipped }: Stamp): Promise<void> {
  await removeNoFollow(Buffer.from(`${base}/code.new`))
  fs.writeFileSync(`${base}/code.new`, JSON.stringify({ digest, shipped: [...shipped] }), { flag: 'wx' })
  if (kindOf(`${base}/code.json`) === 'directory') await removeNoFollow(Buffer.from(`${base}/code.json`))
  fs.renameSync(`${base}/code.new`, `${base}/code.json`)
}

function readStamp(base: string): Stamp | null {
  let descriptor: number | undefined
  try {
    descriptor = fs.openSync(`${base}/code.json`, noFollowReadFlags)
    if (fs.fstatSync(descriptor).size > 2 ** 23) return null
    const text = fs.readFileSync(descriptor, 'utf8')
    const { digest, shipped } = JSON.parse(text) as { digest: string | null; shipped: [string, string[]][] }
    return {
      digest,
      shipped: new Map(
        shipped.filter(([file, all]) => typeof file === 'string' && !file.includes('\0') && Array.isArray(all)),
      ),
    }
  } catch {
    return null
  } finally {
    if (descriptor !== undefined) fs.closeSync(descriptor)
  }
}

function kindOf(place: string): 'directory' | 'other' | null {
  const stats = fs.lstatSync(place, { throwIfNoEntry: false })
  return stats === undefined ? null : stats.isDirectory() ? 'directory' : 'other'
}

/** Whether it is a directory, and no link leads there. */
function isReal(directory: string): boolean {
  try {
    return fs.realpathSync(directory) === path.resolve(directory) && kindOf(directory) === 'directory'
  } catch {
    return false
  }
}
