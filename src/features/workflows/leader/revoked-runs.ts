/**
 * On the leader: cancels the runs whose principal was removed, or whose key or grant has ended. The call pipeline
 * already denies their steps.
 */
import { boundsOf, isStopping } from '../state/run-owner.ts'
import type { RuntimeOptions } from '../runtime/options.ts'

/** A key that is new in another node's file may not have been replicated yet. */
const graceMs = 2000
const batchMax = 200

export class RevokedRuns {
  readonly #options: RuntimeOptions
  /** When each run was first found to be revoked, in monotonic time. */
  #since = new Map<string, number>()

  constructor(options: RuntimeOptions) {
    this.#options = options
  }

  async cancel(): Promise<null> {
    const { state, isLeader, clock, log } = this.#options
    const now = clock.monotonic()
    const revoked = isLeader() ? state.tables.unfinished.keys().filter((id) => this.#endOf(id) !== null) : []
    this.#since = new Map(revoked.map((id) => [id, this.#since.get(id) ?? now]))
    const due = revoked.filter((id) => now - (this.#since.get(id) ?? now) >= graceMs).slice(0, batchMax)
    if (due.length > 0) await state.barrier()
    const cancel = async (run: string): Promise<void> => {
      const ended = this.#endOf(run)
      if (ended !== null && (await state.propose('request', { run, request: { kind: 'cancel' } })) === 'accepted')
        log.info('run-revoked', { run, ended })
    }
    await Promise.all(due.map(cancel))
    return null
  }

  /** Null also for a run that is stopping already, and for a child, which its parent cancels. */
  #endOf(id: string): 'person' | 'key' | 'grant' | null {
    const { specs, runs } = this.#options.state.tables
    const spec = specs.get(id)
    const run = runs.get(id)
    if (spec === undefined || spec.parent !== undefined || run === undefined || isStopping(run)) return null
    return this.#options.bounds.endOf(boundsOf(spec))
  }
}
