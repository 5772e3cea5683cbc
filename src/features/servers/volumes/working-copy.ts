/** A volume's directory together with the checkpoint that it last matched. Its methods must not run concurrently. */
import type { BlobStore } from '../../../blobs/store.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Random } from '../../../std/random.ts'
import { Capture, matches, stampsOf, type Directory, type Stamps } from './capture.ts'
import type { Image, Usage } from './core/image.ts'
import { ChunkReader, loadImage, replicateLayer, writeLayer, type LayerSource, type WrittenLayer } from './layers.ts'
import { layerPrefix, nonceLimit, type VolumeRecord, type volumesState } from './state.ts'

export type CopyOptions = {
  readonly name: string
  readonly directory: Directory
  readonly state: ModuleHandle<typeof volumesState>
  readonly blobs: BlobStore
  readonly clock: Clock
  readonly random: Random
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
  readonly stamps: Stamps
}

export class WorkingCopy {
  readonly #options: CopyOptions
  readonly #id: number
  readonly #image: Image
  #sequence: number
  #stamps: Stamps
  /** A commit whose outcome is not known yet. Nothing else can be committed before it is. */
  #proposed: Proposal | null = null
  /** True from the start of a capture until it is committed or given up. */
  #isCapturing = false

  private constructor(options: CopyOptions, { id, sequence }: VolumeRecord, image: Image, stamps: Stamps) {
    this.#options = options
    this.#id = id
    this.#sequence = sequence
    this.#image = image
    this.#stamps = stamps
  }

  /** Leaves the directory as it is until this node has every layer. */
  static async restore(options: CopyOptions, record: VolumeRecord): Promise<WorkingCopy> {
    const { blobs, directory } = options
    const unpin = blobs.pin(record.layers.map(({ key }) => key))
    try {
      const image = await loadImage(blobs, record.layers)
      const reader = new ChunkReader(blobs, image)
      await directory.replace(image.sorted(), (file) => reader.contentOf(file))
      return new WorkingCopy(options, record, image, await stampsOf(directory))
    } finally {
      unpin()
    }
  }

  isAt({ id, sequence }: VolumeRecord): boolean {
    return id === this.#id && sequence === this.#sequence && this.#proposed === null
  }

  /** Whether the directory matches the newest checkpoint. Unlike the other methods, it may be called at any time. */
  async isClean(): Promise<boolean> {
    const stamps = this.#stamps
    // Deleting a file that a commit in progress has just added would look like no change.
    const isSettled = (): boolean =>
      !this.#isCapturing && (this.#proposed?.usage ?? null) === null && this.#stamps === stamps
    return isSettled() && matches(await this.#options.directory.scan(), stamps) && isSettled()
  }

  /** Makes the next checkpoint read every file. Writes through a memory map may not have changed any stamp. */
  distrustStamps(): void {
    this.#stamps = new Map([...this.#stamps.keys()].map((path) => [path, '']))
  }

  /** Commits the directory's changes, and returns whether there were any. `captured` is called once writing may go on. */
  async checkpoint(writer: number, bytesMax: number, captured: () => void): Promise<boolean> {
    const { directory, blobs, clock } = this.#options
    const listing = await directory.scan()
    if (matches(listing, this.#stamps)) return false
    const capture = new Capture({ directory, image: this.#image, stamps: this.#stamps, bytesMax, clock })
    async function* source(): LayerSource {
      const changes = yield* capture.changes(listing)
      captured()
      return changes
    }
    this.#isCapturing = true
    try {
      const written = await writeLayer(blobs, this.#newPrefix(), source(), true)
      const { stamps, usage } = capture
      if (written === null) this.#stamps = stamps
      else await this.#commit({ ...written, writer, keep: this.#image.layers.length, usage, stamps })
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
    await this.#commit({ ...written, writer, keep, usage: null, stamps: this.#stamps })
  }

  /** Repeats a commit whose outcome is not known. Must succeed before a checkpoint or a merge. */
  async settle(): Promise<void> {
    if (this.#proposed === null) return
    const { name, state } = this.#options
    const { writer, keep, layer, index, usage, stamps } = this.#proposed
    const result = await state.propose('commit', { name, writer, sequence: this.#sequence, keep, layer, usage })
    if (result === 'fenced') throw new Fenced()
    this.#image.push(layer, index, keep)
    this.#sequence += 1
    this.#stamps = stamps
    this.#proposed = null
  }

  async #commit(proposal: Proposal): Promise<void> {
    await replicateLayer(this.#options.blobs, proposal.layer)
    this.#proposed = proposal
    await this.settle()
  }

  #newPrefix(): string {
    const { name, random } = this.#options
    return layerPrefix(name, { id: this.#id, sequence: this.#sequence }, random.below(nonceLimit))
  }
}
