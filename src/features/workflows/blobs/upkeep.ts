/** Keeps this node's blob files in line with the state: a voter fetches what it lacks, and deleted runs lose their files. */
import { Job } from '../driver/job.ts'
import type { RuntimeOptions } from '../driver/options.ts'
import { tasksOf } from '../state/records.ts'
import { pollTag, type BlobKey } from './files.ts'
import type { BlobStore } from './store.ts'

const repairIntervalMs = 5000
/** A run's inputs are stored before the run exists, so files without a run are deleted only when two sweeps find them. */
const sweepIntervalMs = 600_000
/** A backup or a response in progress may still read a replaced poll result, so its file stays for at least this long. */
const replacedGraceMs = 60_000

export class BlobUpkeep {
  readonly #options: RuntimeOptions
  readonly #store: BlobStore
  readonly #changed = new Set<BlobKey>()
  readonly #reconciling: Job
  readonly #sweeping: Job
  readonly #removing: Job
  /** When each replaced poll result may be deleted, earliest first. */
  readonly #replaced = new Map<BlobKey, number>()
  #orphans = new Set<string>()
  #obsoletePolls = new Set<BlobKey>()

  constructor(options: RuntimeOptions, store: BlobStore) {
    this.#options = options
    this.#store = store
    this.#reconciling = new Job('blob-repair', options, () => this.#reconcile())
    this.#sweeping = new Job('blob-sweep', options, () => this.#sweep())
    this.#removing = new Job('blob-removal', options, () => this.#removeReplaced())
    this.#sweeping.runWithin(repairIntervalMs)
  }

  changed(keys: Iterable<BlobKey>): void {
    for (const key of keys) this.#changed.add(key)
    if (this.#changed.size > 0) this.#reconciling.runWithin(500)
  }

  stop(): void {
    this.#reconciling.stop()
    this.#sweeping.stop()
    this.#removing.stop()
  }

  async #reconcile(): Promise<number | null> {
    const { state, self, voters, files } = this.#options
    const isVoter = voters().includes(self.node)
    for (const key of Array.from(this.#changed)) {
      const bytes = state.tables.blobs.get(key)
      // A learner keeps the key, since it may become a voter.
      if (bytes !== undefined && !isVoter) continue
      this.#changed.delete(key)
      if (bytes === undefined) await this.#release(key)
      else if (!(await files.has(key))) await this.#store.fetch(key, bytes).catch(() => this.#changed.add(key))
    }
    return this.#changed.size > 0 ? repairIntervalMs : null
  }

  async #release(key: BlobKey): Promise<void> {
    const { state, files, clock } = this.#options
    const run = key.slice(0, key.indexOf('/'))
    if (!state.tables.runs.has(run)) return files.removeRun(run)
    this.#replaced.set(key, clock.monotonic() + replacedGraceMs)
    this.#removing.runWithin(replacedGraceMs)
  }

  async #removeReplaced(): Promise<number | null> {
    const { files, clock } = this.#options
    for (const [key, dueAt] of this.#replaced) {
      if (dueAt > clock.monotonic()) return dueAt - clock.monotonic()
      this.#replaced.delete(key)
      await files.remove(key)
    }
    return null
  }

  async #sweep(): Promise<number> {
    const { state, files } = this.#options
    const stored = await files.runs()
    const polls = new Map<string, BlobKey[]>()
    for (const run of stored) polls.set(run, await files.pollResults(run))
    if (stored.length > 0) await state.barrier()
    const orphans = stored.filter((run) => !state.tables.runs.has(run))
    for (const run of orphans) if (this.#orphans.has(run)) await files.removeRun(run)
    this.#orphans = new Set(orphans)
    // A restart forgets `#replaced`. Waiting for a second sweep preserves the grace period.
    const obsolete = [...polls].flatMap(([run, keys]) => this.#obsoleteAmong(run, keys))
    for (const key of obsolete) if (this.#obsoletePolls.has(key)) await files.remove(key)
    this.#obsoletePolls = new Set(obsolete)
    return sweepIntervalMs
  }

  /**
   * The poll results that nothing can refer to again. An attempt is committed before it writes its result, and only an open
   * attempt can commit one. The keys must have been listed before a barrier, so that the state includes their attempts.
   */
  #obsoleteAmong(run: string, keys: readonly BlobKey[]): BlobKey[] {
    const { tables } = this.#options.state
    const unreferenced = keys.filter((key) => !tables.blobs.has(key))
    if (unreferenced.length === 0) return []
    const open = [...tasksOf(tables, run)].flatMap(([task, { attempt }]) => (attempt ? pollTag(task, attempt.id) : []))
    return unreferenced.filter((key) => !open.some((tag) => key.startsWith(`${run}/${tag}-`)))
  }
}
