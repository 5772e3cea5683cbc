/**
 * The server's own directory in a package, as opposed to its dependencies. Some servers keep their data there, beside their code.
 *
 * With a volume, that directory lives in the volume, as `.package/main`, and the copy links to it, as `npm link` would. What the
 * server creates there is therefore stored like any other data. `.package/code.json` lists the files that came with the package:
 * another version replaces those, and leaves the rest.
 *
 * The volume's content is the server's, so every path in it is checked for links before it is used. No process runs meanwhile.
 */
import fs from 'node:fs'
import path from 'node:path'
import { noFollowReadFlags, removeNoFollow } from '../../../std/no-follow.ts'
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
export const unstoredPaths = ['.package/node_modules', '.package/main/node_modules', '.package/main/**/__pycache__']

const pathsMax = 5000

export function ownFilesOf({ entries }: PackageTree, directory: string): OwnFiles {
  const prefix = directory === '' ? '' : `${directory}/`
  const isDependency = (file: string): boolean => /^node_modules(?:\/|$)/.test(file)
  const paths: string[] = []
  let [bytes, isMovable] = [0, true]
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

/** Most of the volume must remain for data. */
export function fitsVolume({ paths, bytes, isMovable }: OwnFiles, bytesMax: number): boolean {
  return isMovable && paths.length <= pathsMax && bytes <= bytesMax / 4
}

export const placeInVolume = (volume: string): string => path.join(volume, '.package/main')

/** Moves the own directory of a new copy out of the process's reach, to `own`, and puts a link to the volume in its place. */
export function linkToVolume(copy: string, { directory }: OwnFiles, volume: string): void {
  fs.renameSync(path.join(copy, 'code', directory), `${copy}/own`)
  fs.mkdirSync(`${copy}/code/.own`, { recursive: true })
  if (fs.existsSync(`${copy}/own/node_modules`))
    fs.renameSync(`${copy}/own/node_modules`, `${copy}/code/.own/node_modules`)
  if (directory !== '') fs.symlinkSync(placeInVolume(volume), path.join(copy, 'code', directory))
}

type Stamp = { readonly digest: string | null; readonly paths: readonly string[] }

/** Gives the volume the code of this copy. Returns false if it had code before. */
export async function putInVolume(copy: string, own: OwnFiles, volume: string, digest: string): Promise<boolean> {
  const main = placeInVolume(fs.realpathSync(volume))
  const base = path.dirname(main)
  for (const directory of [base, main]) await makeDirectory(directory)
  const stamp = readStamp(`${base}/code.json`)
  const writeStamp = async (next: Stamp): Promise<void> => {
    await removeNoFollow(Buffer.from(`${base}/code.new`))
    fs.writeFileSync(`${base}/code.new`, JSON.stringify(next), { flag: 'wx' })
    if (kindOf(`${base}/code.json`) === 'directory') await removeNoFollow(Buffer.from(`${base}/code.json`))
    fs.renameSync(`${base}/code.new`, `${base}/code.json`)
  }
  if (stamp?.digest !== digest) {
    const stale = stamp?.paths ?? []
    await writeStamp({ digest: null, paths: [...new Set([...stale, ...own.paths])] })
    for (const file of stale.toSorted().toReversed()) await removeCode(main, file)
    for (const file of own.paths)
      await copyEntry(path.join(copy, 'own', file), path.resolve(main, file), file.endsWith('/'))
    await writeStamp({ digest, paths: own.paths })
  }
  for (const [link, target] of [
    [`${base}/node_modules`, `${copy}/code/node_modules`],
    [`${main}/node_modules`, `${copy}/code/.own/node_modules`],
  ] as const) {
    await removeNoFollow(Buffer.from(link))
    if (kindOf(target) === 'directory') fs.symlinkSync(target, link)
  }
  return stamp === null
}

/** The files that a process has added to the own directory of a copy, up to `countMax`. Logs and caches do not count. */
export function createdFiles(copy: string, own: OwnFiles, countMax: number): string[] {
  const root = path.join(copy, 'code', own.directory)
  const known = new Set(own.paths)
  const found: string[] = []
  const pending = isReal(root) ? [''] : []
  for (let left = known.size + 2000, at = pending.pop(); at !== undefined && left > 0; at = pending.pop())
    for (const entry of fs.readdirSync(path.join(root, at), { withFileTypes: true })) {
      const file = at + entry.name
      left -= 1
      if (/^(?:node_modules|__pycache__|\.?cache|logs?)$|\.(?:log|pid|tmp)$/.test(entry.name)) continue
      if (entry.isDirectory()) pending.push(`${file}/`)
      else if (entry.isFile() && !known.has(file) && found.push(file) >= countMax) return found
    }
  return found
}

/** A server that is given a volume brings along what it has written beside its code so far. */
export async function carryOver(from: string, own: OwnFiles, volume: string): Promise<void> {
  const main = placeInVolume(fs.realpathSync(volume))
  for (const file of createdFiles(from, own, pathsMax)) {
    const names = file.split('/')
    for (let depth = 1; depth < names.length; depth += 1) await makeDirectory(path.join(main, ...names.slice(0, depth)))
    if (kindOf(path.join(main, file)) === null)
      await copyEntry(path.join(from, 'code', own.directory, file), path.join(main, file), false)
  }
}

/** A directory stays if the server has put something in it. */
async function removeCode(main: string, file: string): Promise<void> {
  const place = path.resolve(main, file)
  if (!place.startsWith(`${main}/`) || !isReal(path.dirname(place))) return
  if (kindOf(place) !== 'directory') await fs.promises.rm(place, { force: true })
  else if (fs.readdirSync(place).length === 0) fs.rmdirSync(place)
}

/** The parent of `to` is a real directory. */
async function copyEntry(from: string, to: string, isDirectory: boolean): Promise<void> {
  if (isDirectory) return makeDirectory(to)
  await removeNoFollow(Buffer.from(to))
  if (fs.lstatSync(from).isSymbolicLink()) fs.symlinkSync(fs.readlinkSync(from), to)
  else await fs.promises.copyFile(from, to, fs.constants.COPYFILE_EXCL)
}

async function makeDirectory(place: string): Promise<void> {
  if (kindOf(place) === 'directory') return
  await removeNoFollow(Buffer.from(place))
  fs.mkdirSync(place)
}

function readStamp(file: string): Stamp | null {
  let descriptor: number | undefined
  try {
    descriptor = fs.openSync(file, noFollowReadFlags)
    if (fs.fstatSync(descriptor).size > 2 ** 23) return null
    const { digest, paths } = JSON.parse(fs.readFileSync(descriptor, 'utf8')) as Stamp
    return { digest, paths: paths.filter((each) => typeof each === 'string' && !each.includes('\0')) }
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
