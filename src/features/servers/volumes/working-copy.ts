/**
 * A server writes to an ordinary directory on its node, while the cluster stores its volume as a series of checkpoints.
 * A `WorkingCopy` connects the two: it restores the directory from the latest checkpoint, and commits what has changed
 * since as the next one. Checkpoints, merges and `settle` must not run concurrently.
 */
import type { BlobStore } from '../../../blobs/store.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { VolumeSettings } from '../../../model/server/volume.ts'
import { acrossElection } from '../../../state/across-election.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import type { Random } from '../../../std/random.ts'
import { Capture, knownOf } from './capture.ts'
import { ChunkHashes } from './chunk-hashes.ts'
import type { Note, Notes } from './copy-note.ts'
import { exclusionOf } from './core/exclusions.ts'
import { chunkBytes, dataBytesOf, type Image, type Usage } from './core/image.ts'
import { isFile, type FoundFile } from './directory.ts'
import { ChunkReader, loadImage, replicateLayer, writeLayer, type LayerSource, type WrittenLayer } from './layers.ts'
import type { Inodes } from './open-files.ts'
import type { Processes } from './server-processes.ts'
import { ShippedFiles } from './shipped-files.ts'
import { layerPrefix, nonceLimit, type VolumeRecord, type volumesState } from './state.ts'
import { areSame, Survey, type Differences, type Directory, type Known } from './survey.ts'

export type CopyOptions = {
  readonly name: string
  readonly directory: Directory
  readonly notes: Notes
  readonly state: ModuleHandle<typeof volumesState>
  readonly blobs: BlobStore
  /** Why the volume may not grow to that size, although its own limit allows it. */
  readonly refuseGrowth?: (bytes: number) => string | null
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

export class Fenced extends OperatingError {
  constructor() {
    super('conflict', 'the volume was imported, deleted or moved to another node')
  }
}

type Proposal = WrittenLayer & {
  readonly writer: number
  readonly keep: number
  readonly usage: Usage | null
  readonly known: Differences<Known>
}

type Reading = {
  /** Called once writing may go on. */
  readonly captured?: () => void
  /** Of these changed files, those that must keep their stored content. */
  readonly heldAmong?: (files: readonly FoundFile[]) => Promise<Inodes>
}

/** Some changed files, by whether the newest checkpoint has a file at their path. */
export type ByOrigin = Readonly<Record<'stored' | 'created', Inodes>>

type Changes = ByOrigin & {
  readonly isClean: boolean
  /** The stamps of the changed files that are open. */
  readonly stamps: ReadonlySet<string>
  /** A stored file that is not open was deleted, or is shorter now. */
  readonly hasShrunk: boolean
  /** Such a file is still there, and is empty now. */
  readonly hasEmptied: boolean
}

/** Whether the record's content is the one that the note's directory descends from. */
export function isCurrent(note: Note | null, { id, sequence, layers }: VolumeRecord): note is Note {
  if (note?.id !== id) return false
  return note.sequence === sequence || (note.sequence + 1 === sequence && note.proposed === layers.at(-1)?.key)
}

const nothingHeld = (): Promise<Inodes> => Promise.resolve(new Set())

export class WorkingCopy {
  readonly #options: CopyOptions
  readonly #id: number
  readonly #image: Image
  readonly #survey: Survey
  readonly #hashes = new ChunkHashes()
  #sequence: number
  #storedBytes: number
  #settings: VolumeSettings = { bytesMax: 0 }
  #processes: Processes | null = null
  #shipped: ShippedFiles
  /** A commit whose outcome is not known yet. Nothing else can be committed before it is. */
  #proposed: Proposal | null = null
  /** True from the start of a capture until it is committed or given up. */
  #isCapturing = false
  /** Whether the note on disk (copy-note.ts) lets a later run keep the directory, and whether it is synced. */
  #noted: 'not' | 'unsynced' | 'synced' = 'not'

  private constructor(options: CopyOptions, { id, sequence, bytes }: VolumeRecord, image: Image) {
    this.#options = options
    this.#id = id
    this.#sequence = sequence
    this.#storedBytes = bytes
    this.#image = image
    this.#survey = new Survey(options)
    this.#shipped = new ShippedFiles(options.directory)
    this.#survey.accept(
      Array.from(image.entries, ([path, entry]) => [path, { stamp: '', dataBytes: dataBytesOf(entry) }]),
    )
  }

  /** Leaves the directory as it is until this node has every layer. */
  static async restore(options: CopyOptions, record: VolumeRecord): Promise<WorkingCopy> {
    const { blobs, directory, notes } = options
    const unpin = blobs.pin(record.layers.map(({ key }) => key))
    try {
      const image = await loadImage(blobs, record.layers)
      const reader = new ChunkReader(blobs, image)
      notes.write(null)
      await directory.replace(image.sorted(), (file) => reader.contentOf(file))
      const copy = new WorkingCopy(options, record, image)
      const listing = (await directory.scan()) ?? []
      const tick = await directory.settle(listing.filter(isFile))
      copy.#survey.accept(
        listing.flatMap((found) => {
          const entry = image.entries.get(found.path)
          return entry === undefined ? [] : [[found.path, knownOf(found, entry, tick)] as const]
        }),
      )
      return copy
    } finally {
      unpin()
    }
  }

  /** Takes the directory as an earlier run has left it. Its first checkpoint reads every file. */
  static async adopt(options: CopyOptions, record: VolumeRecord): Promise<WorkingCopy> {
    const copy = new WorkingCopy(options, record, await loadImage(options.blobs, record.layers))
    // Until a process starts, a synced directory must outlive a power cut, because that checkpoint may fail too.
    copy.#noted = options.notes.read()?.isSynced === true ? 'synced' : 'unsynced'
    return copy
  }

  get settings(): VolumeSettings {
    return this.#settings
  }

  isAt({ id, sequence }: VolumeRecord): boolean {
    return id === this.#id && sequence === this.#sequence && this.#proposed === null
  }

  /** No process may be running. */
  configure(settings: VolumeSettings): void {
    this.#settings = settings
    this.#survey.exclude(exclusionOf(settings.exclude))
  }

  /** Applies to the next checkpoint, also while a process runs. */
  resize(bytesMax: number): void {
    this.#settings = { ...this.#settings, bytesMax }
  }

  /** Names the processes that write to the directory from now on. */
  follow(processes: Processes | null): void {
    this.#processes?.release()
    this.#processes = processes
    this.#shipped = new ShippedFiles(this.#options.directory)
    this.#survey.follow(processes)
  }

  /** Says whether a later run of the node may keep the directory as it is now. */
  setKeepable(isKeepable: boolean): void {
    this.#noted = isKeepable ? 'unsynced' : 'not'
    this.#writeNote()
  }

  /** Makes the directory outlive a restart of the machine. No process may be running. */
  async sync(): Promise<void> {
    if (this.#noted === 'synced') return
    await this.#options.directory.sync(exclusionOf(this.#settings.exclude))
    this.#noted = 'synced'
    this.#writeNote()
  }

  /** Whether the directory matches the newest checkpoint. It may be called at any time. */
  isClean(): Promise<boolean> {
    return this.#whileSettled(async () => (await this.#survey.differences()).size === 0)
  }

  /** Resolves to true if the directory is clean, and needs no check until `wake` is called. */
  watchIdle(wake: () => void): Promise<boolean> {
    return this.#whileSettled(() => this.#survey.watchIdle(wake))
  }

  async #whileSettled(check: () => Promise<boolean>): Promise<boolean> {
    const { revision } = this.#survey
    // Deleting a file that a commit in progress has just added would look like no change.
    const isSettled = (): boolean =>
      !this.#isCapturing && (this.#proposed?.usage ?? null) === null && this.#survey.revision === revision
    return isSettled() && (await check()) && isSettled()
  }

  /**
   * Returns a function that tells whether the directory has certainly not changed since. It may be called at any time.
   */
  async mark(): Promise<() => Promise<boolean>> {
    const survey = this.#survey
    const before = await survey.differences()
    const { revision } = survey
    const files = [...before.values()].filter(isFile)
    const tick = files.length > 0 ? await this.#options.directory.settle(files, this.#processes?.mappedInodes()) : null
    const isTrusted = files.every(({ ctimeNs }) => ctimeNs !== tick)
    return async () => isTrusted && areSame(before, await survey.differences()) && survey.revision === revision
  }

  /** Sorts those of the changed files that are `open`. */
  byOrigin(files: readonly FoundFile[], open: Inodes): ByOrigin {
    const { stored = [], created = [] } = Object.groupBy(
      files.filter(({ inode }) => open.has(inode)),
      ({ path }) => (this.#image.entries.get(path)?.kind === 'file' ? 'stored' : 'created'),
    )
    const inodesOf = (group: FoundFile[]): Inodes => new Set(group.map(({ inode }) => inode))
    return { stored: inodesOf(stored), created: inodesOf(created) }
  }

  async describeChanges(open: Inodes): Promise<Changes> {
    const differences = await this.#survey.differences()
    const shrunk = [...differences].flatMap(([path, found]): (number | 'deleted')[] => {
      const stored = this.#image.entries.get(path)
      if (stored?.kind !== 'file') return []
      return !isFile(found) ? ['deleted'] : found.bytes < stored.bytes && !open.has(found.inode) ? [found.bytes] : []
    })
    const files = [...differences.values()].filter(isFile).filter(({ inode }) => open.has(inode))
    return {
      ...this.byOrigin(files, open),
      stamps: new Set(files.map(({ stamp }) => stamp)),
      isClean: differences.size === 0,
      hasShrunk: shrunk.length > 0,
      hasEmptied: shrunk.includes(0),
    }
  }

  /** Makes the next checkpoint read every file. On some file systems, a write through a memory map changes no stamp. */
  distrustStamps(): void {
    this.#survey.distrust()
  }

  /** Commits the directory's changes, and returns whether there were any. */
  async checkpoint(writer: number, { captured, heldAmong = nothingHeld }: Reading = {}): Promise<boolean> {
    const { name, directory, blobs, clock } = this.#options
    if ((await this.#survey.differences()).size === 0) return false
    const capture = new Capture({
      name,
      directory,
      survey: this.#survey,
      image: this.#image,
      hashes: this.#hashes,
      shipped: this.#shipped,
      processes: this.#processes,
      heldAmong,
      bytesMax: this.#settings.bytesMax,
      keepsTmp: this.#settings.tmp !== false,
      storedBytes: Math.max(this.#storedBytes, this.#survey.usageWith(new Map()).bytes),
      refuseGrowth: this.#options.refuseGrowth,
      clock,
    })
    async function* source(): LayerSource {
      const changes = yield* capture.changes()
      captured?.()
      return changes
    }
    this.#isCapturing = true
    try {
      const written = await writeLayer(blobs, this.#newPrefix(), source(), true)
      const { known, usage } = capture
      if (written === null) this.#survey.accept(known)
      else await this.#commit({ ...written, writer, keep: this.#image.layers.length, usage, known })
      return written !== null
    } finally {
      this.#isCapturing = false
    }
  }

  /** Merges layers if there are too many, or if they hold too much obsolete data. */
  async merge(writer: number): Promise<void> {
    const plan = this.#image.planMerge()
    if (plan === null) return
    const { keep, hashes, changes } = plan
    const reader = new ChunkReader(this.#options.blobs, this.#image)
    async function* source(): LayerSource {
      for (const hash of hashes) yield { hash, data: await reader.read(hash) }
      return changes
    }
    const written = await writeLayer(this.#options.blobs, this.#newPrefix(), source())
    await this.#commit({ ...written, writer, keep, usage: null, known: new Map() })
  }

  /** Repeats a commit whose outcome is not known. Must succeed before a checkpoint or a merge. */
  async settle(): Promise<void> {
    if (this.#proposed === null) return
    const { name, state, clock } = this.#options
    const { writer, keep, layer, index, usage, known } = this.#proposed
    const commit = { name, writer, sequence: this.#sequence, keep, layer, usage }
    const result = await acrossElection(() => state.propose('commit', commit), { clock, isIdempotent: true })
    if (result === 'fenced') throw new Fenced()
    this.#image.push(layer, index, keep)
    this.#sequence += 1
    this.#storedBytes = usage?.bytes ?? this.#storedBytes
    if (known.size > 0) this.#survey.accept(known)
    this.#proposed = null
  }

  /** Writes one chunk to the disk and deletes it. Rejects as the write of a layer would. */
  async tryDisk(): Promise<void> {
    const { name, blobs } = this.#options
    const prefix = layerPrefix(name, { id: this.#id, sequence: this.#sequence }, 0)
    const { key } = await blobs.write(prefix, new Uint8Array(chunkBytes))
    await blobs.files.remove(key)
  }

  async #commit(proposal: Proposal): Promise<void> {
    await replicateLayer(this.#options.blobs, proposal.layer, proposal.sent)
    this.#proposed = proposal
    if (this.#noted !== 'not') this.#writeNote()
    await this.settle()
  }

  #writeNote(): void {
    const proposed = this.#proposed?.layer.key ?? null
    const note = { id: this.#id, sequence: this.#sequence, proposed, settings: this.#settings }
    this.#options.notes.write(this.#noted === 'not' ? null : note, this.#noted === 'synced')
  }

  #newPrefix(): string {
    const { name, random } = this.#options
    return layerPrefix(name, { id: this.#id, sequence: this.#sequence }, random.below(nonceLimit))
  }
}
