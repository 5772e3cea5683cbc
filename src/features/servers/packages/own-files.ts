/**
 * The server's own directories in a package, as opposed to its dependencies. Some servers keep their data there, beside
 * their code. One is the root of the package or upload. An upload may have others, its modules (`modules.ts`).
 *
 * With a volume, the root lives in the volume as `.package/main`, and a module as `.package/modules/NAME/main`. The
 * copy links to them, as `npm link` would. What the server creates there is therefore stored like any other data.
 * `core/layout.ts` decides which of them move, and `stored-code.ts` replaces their code.
 */
import fs from 'node:fs'
import path from 'node:path'
import { removeNoFollow } from '../../../std/os/no-follow.ts'
import { packageDirectory } from '../volumes/core/exclusions.ts'
import { importedName } from '../volumes/core/placeholders.ts'
import type { Part } from './core/layout.ts'
import type { PackageTree } from './core/tree.ts'
import { environmentFolder } from './environment.ts'
import { copyFile, entriesOf, filesBelow, isReal, kindOf, makeParents } from './safe-paths.ts'
import { adoptFiles, fillPlaceholders, readStamp, replaceCode, type Conflict } from './stored-code.ts'

export type OwnFiles = {
  /** In the package. Empty for the root of an upload. */
  readonly directory: string
  /** Relative to `directory`, parents first, and without its `node_modules`. A directory ends with a slash. */
  readonly paths: readonly string[]
  readonly bytes: number
  /** No link would break if the directory moved. */
  readonly isMovable: boolean
  /** Set for a module. */
  readonly module?: string
}

/** A copy, and whether its root is in the volume. An upload's `node_modules` is then in `code/.own`. */
export type Site = { readonly copy: string; readonly isInVolume: boolean }

/** Paths in the volume that are never stored: links into this node's copy, and files that Python makes anew. */
export const unstoredPaths = [packageDirectory, `${packageDirectory}/modules/*`].flatMap((home) =>
  ['node_modules', 'main/node_modules', 'main/**/__pycache__'].map((each) => `${home}/${each}`),
)

const pathsMax = 5000
const modulesMax = 16

export function ownFilesOf({ entries }: Pick<PackageTree, 'entries'>, directory: string): OwnFiles {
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

export function placeInVolume(volume: string, module?: Part): string {
  return path.join(volume, packageDirectory, module === undefined ? '' : `modules/${folderOf(module)}`, 'main')
}

/** No package's name has a plus sign. */
const folderOf = (module: string): string => module.replace('/', '+')

export function modulesIn(volume: string): string[] {
  const folder = path.join(volume, packageDirectory, 'modules')
  const names = isReal(folder) ? entriesOf(folder).filter((entry) => entry.isDirectory()) : []
  return names
    .map(({ name }) => name.replace('+', '/'))
    .toSorted()
    .slice(0, modulesMax)
}

/**
 * Where an own directory's pieces are in a copy, once it has moved. `link` is its place in the package, `source` has
 * its code, `kept` its own `node_modules`, and `siblings` is the `node_modules` around it.
 */
export function placesOf(
  { copy, isInVolume }: Site,
  { directory, module }: OwnFiles,
): Record<'link' | 'source' | 'kept' | 'siblings', string> {
  const code = `${copy}/code`
  if (module === undefined)
    return {
      link: path.join(code, directory),
      source: `${copy}/own`,
      kept: `${code}/.own`,
      siblings: `${code}/node_modules`,
    }
  const link = path.join(code, isInVolume ? '.own' : '', directory)
  return {
    link,
    source: `${copy}/own-${folderOf(module)}`,
    kept: `${code}/.own/modules/${folderOf(module)}`,
    siblings: link.slice(0, link.lastIndexOf('/node_modules/') + '/node_modules'.length),
  }
}

/**
 * Moves an own directory of a new copy out of the process's reach, and puts a link to the volume in its place. The root
 * moves first. The copy under users' layers has no volume. No process can change it, so it keeps the files within
 * `code`, where the sandbox looks for the program before it mounts a layer.
 */
export function linkToVolume(site: Site, own: OwnFiles, volume: string | null): void {
  const { link, source, kept } = placesOf(site, own)
  fs.renameSync(link, source)
  fs.mkdirSync(kept, { recursive: true })
  if (fs.existsSync(`${source}/node_modules`)) fs.renameSync(`${source}/node_modules`, `${kept}/node_modules`)
  if (own.directory === '') return
  if (volume !== null) return fs.symlinkSync(placeInVolume(volume, own.module), link)
  fs.renameSync(source, `${kept}/main`)
  for (const each of [link, source]) fs.symlinkSync(path.relative(path.dirname(each), `${kept}/main`), each)
}

/**
 * Users' layers share one copy, so each covers its link with one of its own. `pointAtVolume` gives that link its
 * target.
 */
export function linkInLayer(layer: Site, own: OwnFiles): void {
  if (own.directory === '') return
  const { link } = placesOf(layer, own)
  fs.mkdirSync(path.dirname(link), { recursive: true })
  fs.symlinkSync('.', link)
}

/** The link of a copy or a layer names the data directory, which may have been moved since. */
export function pointAtVolume(site: Site, own: OwnFiles, volume: string): void {
  const { link } = placesOf(site, own)
  const main = placeInVolume(fs.realpathSync(volume), own.module)
  if (own.directory === '' || !isReal(path.dirname(link))) return
  if (!fs.lstatSync(link, { throwIfNoEntry: false })?.isSymbolicLink() || fs.readlinkSync(link) === main) return
  fs.unlinkSync(link)
  fs.symlinkSync(main, link)
}

/** Whether the volume has never had the code of this own directory. */
export function isNewIn(volume: string, module?: Part): boolean {
  const main = placeInVolume(fs.realpathSync(volume), module)
  return readStamp(path.dirname(main)) === null && (!isReal(main) || fs.readdirSync(main).length === 0)
}

/** Gives the volume the code of this copy. `isRepair` brings back missing files of the same version. */
export async function putInVolume(
  site: Site,
  own: OwnFiles,
  volume: string,
  digest: string,
  isRepair = false,
): Promise<Conflict[]> {
  const { source, kept, siblings } = placesOf(site, own)
  const main = placeInVolume(fs.realpathSync(volume), own.module)
  const home = path.dirname(main)
  await makeParents(fs.realpathSync(volume), `${placeInVolume('', own.module)}/`)
  const code = { from: source, paths: own.paths }
  const isIncomplete = isRepair || kindOf(`${home}/${importedName}`) !== null
  const isCurrent = readStamp(home)?.digest === digest && !isIncomplete
  const conflicts = isCurrent ? [] : await replaceCode(code, digest, main, isIncomplete)
  if (isCurrent) await fillPlaceholders(code, main)
  else await removeNoFollow(Buffer.from(`${home}/${importedName}`))
  for (const [link, target] of [
    [`${home}/node_modules`, siblings],
    [`${main}/node_modules`, `${kept}/node_modules`],
  ] as const) {
    await removeNoFollow(Buffer.from(link))
    if (kindOf(target) === 'directory') fs.symlinkSync(target, link)
  }
  return conflicts
}

/** Caches, logs and the like, by their own names. A package may have such a name too. */
export function isDisposable(file: string): boolean {
  if (/(?:^|\/)node_modules\/(?:@[^/]+\/)?[^/.][^/]*$/.test(file)) return false
  return /(?:^|\/)(?:__pycache__|\.?cache|logs?|\.package-lock\.json)$|\.(?:log|pid|tmp)$/.test(file)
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
      if (entry.name === 'node_modules' || file === environmentFolder || isDisposable(entry.name)) continue
      if (entry.isDirectory()) pending.push(`${file}/`)
      else if (entry.isFile() && isWritten(file) && found.push(file) >= countMax) return found
    }
  return found
}

/**
 * The files below `root` that have changed after the wall time `madeAt`, without logs and caches. `prefix` is the path
 * of `root` in its package.
 */
export async function* changedFiles(root: string, madeAt: number, prefix = ''): AsyncGenerator<string> {
  for await (const file of filesBelow(root, (each) => isDisposable(prefix + each)))
    if ((fs.lstatSync(path.join(root, file), { throwIfNoEntry: false })?.mtimeMs ?? 0) > madeAt) yield file
}

/**
 * An own directory that moves into a volume brings along the `files` that the server has written in `from` so far. They
 * wait in `earlier` until the volume has code, so that they can be stored before any process starts. That
 * directory appears whole.
 */
export async function setAside(from: string, files: readonly string[], volume: string, module?: Part): Promise<void> {
  const real = fs.realpathSync(volume)
  const earlier = earlierIn(real, module)
  if (files.length === 0) return
  const staged = `${earlier}.new`
  await makeParents(real, path.relative(real, staged))
  await removeNoFollow(Buffer.from(staged))
  for (const file of files) {
    await makeParents(real, path.relative(real, path.join(staged, file)))
    await copyFile(path.join(from, file), staged, file)
  }
  await removeNoFollow(Buffer.from(earlier))
  fs.renameSync(staged, earlier)
}

export function hasEarlierFiles(volume: string, module?: Part): boolean {
  return isReal(earlierIn(fs.realpathSync(volume), module))
}

/** Moves the files that were set aside to their places beside the code. It may be interrupted and repeated. */
export async function takeEarlierFiles(volume: string, module?: Part): Promise<void> {
  const earlier = earlierIn(fs.realpathSync(volume), module)
  if (!isReal(earlier)) return
  const files: string[] = []
  for await (const file of filesBelow(earlier, () => false)) files.push(file)
  await adoptFiles(earlier, files, placeInVolume(fs.realpathSync(volume), module))
  await removeNoFollow(Buffer.from(earlier))
}

const earlierIn = (volume: string, module: Part): string => path.join(placeInVolume(volume, module), '../earlier')
