/**
 * The unpacked copies of packages on this node, as `packages/SERVER/PACKAGE.LAUNCH[@ACCOUNT]/code`. A copy belongs to
 * one package, one command with its environment and sandbox, and one principal. Its process may write to `code`; the
 * node keeps its own notes beside that.
 *
 * Where sandboxes can have overlays, a principal's copy is a layer: its `code` holds only what the process has changed,
 * and lies over the launch's `@base`, to which no process can write.
 *
 * A copy appears by a rename, so it is whole or absent. Its files are not flushed to disk, so one that was made shortly
 * before the machine went down is discarded. A spare is a copy that no process has used yet: a start only renames it.
 *
 * A launch identifies the command with its environment and sandbox. An own directory has the server's code, as opposed
 * to its dependencies. Some servers save data there, so it may be placed in a volume (core/layout.ts).
 */
import { randomUUID } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import type { StoredBlob } from '../../../blobs/keys.ts'
import type { BlobStore } from '../../../blobs/store.ts'
import { folderOf, serverOfFolder } from '../../../model/ids.ts'
import { supportsLayers } from '../../../process/sandbox/layer.ts'
import type { Bubblewrap } from '../../../process/sandbox/support.ts'
import type { Clock } from '../../../std/clock.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { realFiles } from '../../../std/os/files.ts'
import { moveFiles } from '../../../std/os/move-files.ts'
import { pause } from '../../../std/pause.ts'
import { removeNoFollow } from '../../../std/os/no-follow.ts'
import { readProc } from '../../../std/os/process-tree.ts'
import { unpackArchive } from './archive.ts'
import { partsOf, type Layout, type Part } from './core/layout.ts'
import { DiskSpace } from './disk-space.ts'
import { environmentFolder, layOver } from './environment.ts'
import { locate } from './modules.ts'
import type { Placement } from './origin.ts'
import { changedFiles, linkInLayer, ownFilesOf, placesOf, setAside, writtenFiles, type OwnFiles } from './own-files.ts'
import { moveMissing } from './repair.ts'
import { copyFile, makeParents } from './safe-paths.ts'
import { UnpackedAhead, type Unpacked } from './unpacked-ahead.ts'

/** `dependencies` is the package that is laid over an upload. */
export type Archive = StoredBlob & { readonly own: string | null; readonly dependencies?: StoredBlob | undefined }

/** Ends in a hash of all that a copy is unpacked from. */
export const contentKeyOf = ({ key, dependencies }: Archive): string =>
  dependencies === undefined ? key : sha256Hex(key + dependencies.key)

export type Copy = {
  readonly directory: string
  readonly server: string
  readonly packageId: string
  /** Starts with `spare-` for a spare. */
  readonly launch: string
  readonly account: string | undefined
}

type ServerIdentity = { readonly name: string; readonly trustDomain?: string | undefined }

export type CopyNotes = Placement &
  Layout & {
    readonly own: OwnFiles | null
    readonly trustDomain?: string | undefined
    /** The module that holds the command's script. */
    readonly script?: string | undefined
    readonly isLayer?: true
  }

export type CopyPorts = {
  readonly blobs: Pick<BlobStore, 'stream'>
  readonly clock: Clock
  readonly signal: AbortSignal
  /** `consensus.reserveBytes`. */
  readonly reserveBytes?: number
}

/** Stands in place of an account. */
export const baseAccount = 'base'

/** A launch has further bases, `base+LAYOUT`, if its users' volumes need different layouts. */
export const isBase = (account: string | undefined): boolean => account?.split('+')[0] === baseAccount

/** By then, the kernel has written a new file to disk. */
const flushMs = 60_000
const fileTimeTickMs = 20
/** As many as a volume can have. */
const carriedMax = 100_000

export class Copies {
  readonly root: string
  readonly #ports: CopyPorts
  readonly #making = new Map<string, Promise<void>>()
  readonly #ahead = new UnpackedAhead({
    unpack: async (blob) => this.#unpack(blob, this.scratch()),
    remove: (directory) => this.remove(directory),
  })
  #supportsLayers: boolean | undefined
  readonly #boot = readProc('sys/kernel/random/boot_id')

  /** Discards what an earlier run has left unfinished. */
  constructor(dataDir: string, ports: CopyPorts) {
    this.root = path.join(fs.realpathSync(dataDir), 'packages')
    this.#ports = ports
    const leftovers = namesIn(path.join(this.root, '.tmp')).map((name) => path.join(this.root, '.tmp', name))
    const unsafe = this.all().filter(({ directory }) => (textOf(`${directory}/unflushed`) ?? this.#boot) !== this.#boot)
    for (const directory of [...leftovers, ...unsafe.map((each) => each.directory)]) void this.remove(directory)
  }

  at({ server, packageId, launch, account }: Omit<Copy, 'directory'>): string {
    return path.join(this.root, folderOf(server), `${packageId}.${launch}${account ? `@${account}` : ''}`)
  }

  all(): Copy[] {
    return namesIn(this.root).flatMap((folder) => {
      const server = serverOfFolder(folder)
      return (folder === '.tmp' ? [] : namesIn(path.join(this.root, folder))).flatMap((name) => {
        const [, packageId, launch = '', account] = /^([^.]+)\.([^@]+)(?:@(.+))?$/.exec(name) ?? []
        return packageId === undefined
          ? []
          : [{ directory: path.join(this.root, folder, name), server, packageId, launch, account }]
      })
    })
  }

  has(directory: string): boolean {
    return fs.existsSync(directory)
  }

  createdAt(directory: string): number {
    return fs.statSync(directory).birthtimeMs
  }

  /** What processes have written anywhere in a copy. No volume holds it, because links are not followed. */
  async strayFiles(copy: string, countMax: number): Promise<string[]> {
    const { own, isInVolume } = notesOf(copy)
    const found = new Set(this.writtenFiles(copy, countMax))
    if (!fs.existsSync(`${copy}/notes.json`)) return []
    const prefix = isInVolume ? '.own/' : `${own?.directory}/`
    for await (const file of changedFiles(`${copy}/code`, madeAtOf(copy))) {
      if (found.size >= countMax) break
      found.add(file.startsWith(prefix) ? file.slice(prefix.length) : file)
    }
    return [...found]
  }

  /** Some of the files that a process has written in the root, unless a volume holds that. */
  writtenFiles(directory: string, countMax: number): string[] {
    const { own, isInVolume } = notesOf(directory)
    return own === null || isInVolume ? [] : writtenFiles(directory, own, countMax)
  }

  /** Where a process has written in an own directory that no volume holds, and the wall time of its last write. */
  async lastWrite(
    copy: string,
    part: Part,
  ): Promise<{ readonly directory: string; readonly changedAt: number } | null> {
    // For the root, volumes/per-user/earlier-files.ts notes whether a volume has kept the files.
    if (part === undefined ? notesOf(copy).isInVolume : !isLeft(copy, part)) return null
    const { from: directory, files } = await writtenIn(copy, part, 100)
    const timeOf = (file: string): number =>
      fs.lstatSync(path.resolve(directory, file), { throwIfNoEntry: false })?.mtimeMs ?? 0
    return files.length === 0 ? null : { directory, changedAt: Math.max(...files.map(timeOf)) }
  }

  /** The server's copies whose processes could see the same secrets. The one that was started last comes first. */
  ofServer({ name, trustDomain }: ServerIdentity): Copy[] {
    const isMatch = ({ directory, launch }: Copy): boolean => {
      const notes = notesOf(directory)
      return notes.own !== null && notes.trustDomain === trustDomain && !launch.startsWith('spare-')
    }
    const copies = this.all().filter((copy) => copy.server === name && isMatch(copy))
    return copies.toSorted((a, b) => startedAtOf(b.directory) - startedAtOf(a.directory))
  }

  /** Those of them that keep this own directory out of the volume. */
  unstored(server: ServerIdentity, part?: Part): Copy[] {
    return this.ofServer(server).filter(({ directory }) => !partsOf(notesOf(directory)).includes(part))
  }

  /**
   * Copies what a process has written beside its code into a volume that has no code yet. Returns whether there was
   * anything.
   */
  async setAside(copy: string, volume: string, part?: Part): Promise<boolean> {
    const { from, files } = await writtenIn(copy, part, carriedMax)
    await setAside(from, files, volume, part)
    fs.writeFileSync(`${copy}/carried.json`, JSON.stringify([...carriedOf(copy), part ?? '']))
    return files.length > 0
  }

  /** What a process has written in these own directories of a copy, and no volume has received. Paths are below `code`. */
  async leftFiles(copy: string, parts: readonly Part[], countMax: number): Promise<string[]> {
    const found: string[] = []
    for (const part of new Set(parts)) {
      if (!isLeft(copy, part)) continue
      const { from, files } = await writtenIn(copy, part, countMax)
      found.push(...files.map((file) => path.relative(`${copy}/code`, path.join(from, file))))
    }
    return found.slice(0, countMax)
  }

  /** The last start of a process in a copy. Null if there was none, or if a release up to 0.10.0 made it. */
  lastStart(copy: string): { readonly at: number; readonly bytesMax: number | undefined } | null {
    const text = textOf(`${copy}/started`)
    return text === null ? null : { at: startedAtOf(copy), bytesMax: Number(text) || undefined }
  }

  /** Whether a process has written in any of these own directories, outside a volume. */
  async hasWritten(copy: string, parts: readonly Part[]): Promise<boolean> {
    for (const part of parts) if ((await writtenIn(copy, part, 1)).files.length > 0) return true
    return false
  }

  /**
   * Makes way for a copy with another layout. This one stays, like that of an earlier version, because it may hold data.
   * Returns its new directory.
   */
  retire(directory: string): string {
    const named = (suffix: string): string => directory.replace(/(@[^/]*)?$/, (account) => `-${suffix}${account}`)
    // A node keeps ten launches of a server, so the retired copies of its users should count as one.
    const retired = fs.existsSync(named('retired')) ? named(randomUUID().slice(0, 8)) : named('retired')
    this.#stampStart(directory, this.lastStart(directory)?.bytesMax)
    fs.renameSync(directory, retired)
    return retired
  }

  /** Gives a new copy what processes have written among the dependencies of the retired one. */
  async inheritDependencies(retired: string, copy: string): Promise<void> {
    const moving = [retired, copy]
      .flatMap((each) => linkedIn(notesOf(each)))
      .filter(({ directory }) => directory !== '')
    const owners = [...new Set(moving.map(({ directory }) => directory))]
    const later = new Date(madeAtOf(copy) + fileTimeTickMs)
    // Null stands for the Python environment of an upload.
    for (const owner of ['', ...owners, null]) {
      const placeIn = (each: string): string =>
        owner === null ? `${each}/code/${environmentFolder}` : dependenciesIn(each, owner)
      const [from, to] = [placeIn(retired), placeIn(copy)]
      for await (const file of changedFiles(from, madeAtOf(retired), 'node_modules/')) {
        if (owner === '' && owners.some((each) => `node_modules/${file}`.startsWith(`${each}/`))) continue
        const inCopy = path.relative(`${copy}/code`, path.join(to, file))
        await makeParents(`${copy}/code`, inCopy)
        await copyFile(path.join(from, file), `${copy}/code`, inCopy)
        fs.lutimesSync(path.join(to, file), later, later)
      }
    }
  }

  /** Gives a whole copy another owner, unless its files name its own path. Each start sets its links to the volume. */
  tryRename(from: string, to: string): boolean {
    if (notesOf(from).isRewritten) return false
    fs.renameSync(from, to)
    return true
  }

  /** Moves what processes have written to another copy. There it replaces only unchanged files of the package. */
  async moveWritten(from: string, to: string): Promise<void> {
    if (notesOf(from).isInVolume && !notesOf(to).isInVolume) return
    const madeAt = (copy: string): number =>
      notesOf(copy).isLayer ? -Infinity : fs.statSync(`${copy}/notes.json`).mtimeMs
    const sourceAt = madeAt(from)
    const targetAt = madeAt(to)
    // File times advance in ticks, and a file that arrived in the tick of a new copy would pass for a shipped one.
    await pause(fileTimeTickMs, { clock: this.#ports.clock })
    const written = this.writtenFiles(from, Infinity)
    await moveFiles(realFiles, `${from}/code`, `${to}/code`, {
      isWanted: (file, { ctimeMs }) => ctimeMs > sourceAt && !file.includes('__pycache__/'),
      isReplaceable: ({ ctimeMs }) => ctimeMs <= targetAt,
    })
    // `writtenFiles` tells a changed file from the shipped one by its modification time, which a move leaves alone.
    const { directory = '', paths = [] } = notesOf(to).own ?? {}
    const now = new Date()
    for (const file of written.filter((each) => paths.includes(each))) {
      const place = path.join(to, 'code', directory, file)
      if (fs.existsSync(place) && fs.realpathSync(place) === place) fs.lutimesSync(place, now, now)
    }
  }

  scratch(): string {
    fs.mkdirSync(path.join(this.root, '.tmp'), { recursive: true, mode: 0o700 })
    return path.join(this.root, '.tmp', randomUUID())
  }

  /**
   * Makes the copy unless it exists, from `spare` if that does. `finish` adapts a new copy before any process can see
   * it.
   */
  async ensure(
    directory: string,
    archive: Archive,
    from?: { spare?: string; finish: (staged: string) => void },
  ): Promise<void> {
    if (fs.existsSync(directory)) return
    const making =
      this.#making.get(directory) ?? this.#make(directory, archive, from).finally(() => this.#making.delete(directory))
    this.#making.set(directory, making)
    return making
  }

  /** Makes an empty layer over `base`. */
  addLayer(directory: string, base: string): void {
    const { own, trustDomain, isInVolume = false, modules = [] } = notesOf(base)
    const staged = this.scratch()
    fs.mkdirSync(`${staged}/code`, { recursive: true })
    for (const each of linkedIn(notesOf(base))) linkInLayer({ copy: staged, isInVolume }, each)
    writeNotes(staged, {
      own: own && { ...own, paths: [] },
      trustDomain,
      isLayer: true,
      ...(isInVolume && { isInVolume }),
      modules: modules.map((each) => ({ ...each, paths: [] })),
    })
    fs.renameSync(staged, directory)
  }

  /** Asks the machine once. */
  supportsLayers(bubblewrap: Bubblewrap): boolean {
    if (this.#supportsLayers !== undefined) return this.#supportsLayers
    const scratch = this.scratch()
    this.#supportsLayers = supportsLayers(bubblewrap, scratch)
    void this.remove(scratch)
    return this.#supportsLayers
  }

  /** Notes that a process starts in the copy. After a rollback, the newest copy is not the one with the latest data. */
  markStart(directory: string, bytesMax: number | undefined): void {
    fs.rmSync(`${directory}/carried.json`, { force: true })
    this.#stampStart(directory, bytesMax)
  }

  #stampStart(directory: string, bytesMax: number | undefined): void {
    const now = new Date(this.#ports.clock.now())
    fs.writeFileSync(`${directory}/started`, String(bytesMax ?? ''))
    fs.utimesSync(`${directory}/started`, now, now)
    this.touch(directory)
  }

  /** Notes that a process uses the copy. */
  touch(directory: string): void {
    const now = new Date(this.#ports.clock.now())
    fs.utimesSync(directory, now, now)
  }

  /**
   * Whether no process has used the copy for `ms`, and none has ever written to it. Python's compiled files do not
   * count.
   */
  async isAbandoned(directory: string, ms: number): Promise<boolean> {
    const isUnused = (): boolean => this.#ports.clock.now() - fs.statSync(directory).mtimeMs >= ms
    const madeAt = fs.statSync(`${directory}/notes.json`).mtimeMs
    const isUnchanged = async (folder: string): Promise<boolean> => {
      for (const entry of await fs.promises.readdir(folder, { withFileTypes: true })) {
        const file = `${folder}/${entry.name}`
        if (entry.name === '__pycache__') continue
        if (entry.isDirectory() ? !(await isUnchanged(file)) : fs.lstatSync(file).ctimeMs > madeAt) return false
      }
      return true
    }
    return isUnused() && (await isUnchanged(`${directory}/code`)) && isUnused()
  }

  /** Brings back the files that a copy has lost, and returns their paths. */
  async repair(directory: string, archive: Archive, finish: (staged: string) => void): Promise<string[]> {
    const whole = this.scratch()
    try {
      await this.#make(whole, archive, { finish })
      fs.rmSync(`${whole}/unflushed`)
      return await moveMissing(whole, directory)
    } finally {
      await this.remove(whole)
    }
  }

  /** Never rejects. What cannot be deleted now is tried again at the node's next start. */
  async remove(directory: string): Promise<void> {
    try {
      const doomed = this.scratch()
      fs.renameSync(directory, doomed)
      // Deleting a large package would keep a stopped node's process alive. The next start finishes it.
      await removeNoFollow(Buffer.from(doomed), this.#ports.signal)
      if (path.basename(path.dirname(directory)) !== '.tmp' && this.#making.size === 0)
        fs.rmdirSync(path.dirname(directory))
    } catch {
      // The server has other copies, or a process is still writing to this one.
    }
  }

  /** Notes that the copy is on disk by now, if it is old enough. */
  confirm(directory: string): void {
    const marker = fs.statSync(`${directory}/unflushed`, { throwIfNoEntry: false })
    if (marker !== undefined && this.#ports.clock.now() - marker.mtimeMs >= flushMs) fs.rmSync(`${directory}/unflushed`)
  }

  /** Keeps these dependencies unpacked for the next copies, and no others. */
  unpackAhead(dependencies: readonly StoredBlob[]): void {
    this.#ahead.keep(dependencies)
  }

  async #unpack(blob: StoredBlob, directory: string): Promise<Unpacked> {
    const { blobs, clock, signal, reserveBytes = 0 } = this.#ports
    const space = new DiskSpace(this.root, reserveBytes, 'package')
    return { directory, tree: await unpackArchive(blobs.stream(blob), directory, { clock, signal, space }) }
  }

  async #make(directory: string, archive: Archive, from: Parameters<Copies['ensure']>[2]): Promise<void> {
    const staged = this.scratch()
    try {
      if (from?.spare !== undefined) await this.#making.get(from.spare)?.catch(() => undefined)
      if (from?.spare !== undefined && fs.existsSync(from.spare)) fs.renameSync(from.spare, staged)
      else {
        const code = await this.#unpack(archive, `${staged}/code`)
        const { dependencies } = archive
        const added =
          dependencies &&
          ((await this.#ahead.take(dependencies)) ?? (await this.#unpack(dependencies, `${staged}/added`)))
        const tree = added ? await layOver(code, added) : code.tree
        writeNotes(staged, { own: archive.own === null ? null : ownFilesOf(tree, archive.own) })
        fs.writeFileSync(`${staged}/unflushed`, this.#boot)
      }
      from?.finish(staged)
      fs.mkdirSync(path.dirname(directory), { recursive: true, mode: 0o700 })
      fs.renameSync(staged, directory)
    } catch (error) {
      await this.remove(staged)
      throw error
    }
  }
}

export function notesOf(directory: string): CopyNotes {
  try {
    return JSON.parse(textOf(`${directory}/notes.json`) ?? '') as CopyNotes
  } catch {
    return { own: null }
  }
}

/** The own directories that live in the volume, with the root first. */
export function linkedIn({ own, isInVolume, modules = [] }: CopyNotes): OwnFiles[] {
  return [...(isInVolume && own !== null ? [own] : []), ...modules]
}

/** The copy that has the package's files. A layer has only what its process has changed. */
export function unpackedOf(copy: string): string {
  return notesOf(copy).isLayer ? copy.replace(/@[^/]*$/, `@${baseAccount}`) : copy
}

/** Where a copy has an own directory that is not in a volume, and what a process has written there. */
async function writtenIn(copy: string, part: Part, countMax: number): Promise<{ from: string; files: string[] }> {
  const { own } = notesOf(copy)
  if (own === null) return { from: copy, files: [] }
  if (part === undefined)
    return { from: path.join(copy, 'code', own.directory), files: writtenFiles(copy, own, countMax) }
  const root = modulesRootOf(copy)
  const { directory = `node_modules/${part}` } = locate(modulesRootOf(unpackedOf(copy)), `node_modules/${part}`) ?? {}
  const files: string[] = []
  for await (const file of changedFiles(path.join(root, directory), madeAtOf(copy)))
    if (!file.startsWith('node_modules/') && files.push(file) >= countMax) break
  return { from: path.join(root, directory), files }
}

/** Whether the files of this own directory exist only in the copy. */
function isLeft(copy: string, part: Part): boolean {
  return !partsOf(notesOf(copy)).includes(part) && !carriedOf(copy).includes(part ?? '')
}

/** The own directories whose files a volume has received since the copy's last start. The root is the empty name. */
function carriedOf(copy: string): string[] {
  try {
    return JSON.parse(textOf(`${copy}/carried.json`) ?? '') as string[]
  } catch {
    return []
  }
}

/** The directory that has the `node_modules` of the whole package. */
export function modulesRootOf(copy: string): string {
  const { own, isInVolume } = notesOf(copy)
  return isInVolume && own?.directory === '' ? `${copy}/code/.own` : `${copy}/code`
}

/** Where a copy has the `node_modules` of one of the package's directories. */
function dependenciesIn(copy: string, directory: string): string {
  const notes = notesOf(copy)
  const moved = linkedIn(notes).find((own) => own.directory === directory)
  const { isInVolume = false } = notes
  return path.join(
    moved ? placesOf({ copy, isInVolume }, moved).kept : path.join(modulesRootOf(copy), directory),
    'node_modules',
  )
}

/** The notes are the last thing that the node writes into a copy. */
export const madeAtOf = (copy: string): number => fs.statSync(`${copy}/notes.json`).mtimeMs

function startedAtOf(copy: string): number {
  return fs.statSync(`${copy}/started`, { throwIfNoEntry: false })?.mtimeMs ?? madeAtOf(copy)
}

export function writeNotes(directory: string, notes: CopyNotes): void {
  fs.writeFileSync(`${directory}/notes.json`, JSON.stringify(notes))
}

function textOf(file: string): string | null {
  return fs.existsSync(file) ? fs.readFileSync(file, 'utf8') : null
}

function namesIn(directory: string): string[] {
  return fs.statSync(directory, { throwIfNoEntry: false })?.isDirectory() ? fs.readdirSync(directory) : []
}
