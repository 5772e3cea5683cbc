/**
 * A webhook's delivery is lost if it could not start its run. The workflow's record keeps such losses, so that an alert
 * can report them until the sender repeats the delivery. This file commits them in batches, and keeps them in memory
 * while the cluster has no leader.
 */
import { pause } from '../../../../std/pause.ts'
import type { RuntimeOptions } from '../../runtime/options.ts'
import { lossOf, lostKeysMax, type Losses } from '../../state/record/triggers.ts'

type Ports = Pick<RuntimeOptions, 'state' | 'clock' | 'random' | 'traffic'> & { readonly stopped: AbortSignal }

const commitEveryMs = 1000
const workflowsPerCommit = 100

export class LostDeliveries {
  readonly #ports: Ports
  readonly #pending = new Map<string, Losses>()
  #isCommitting = false

  constructor(ports: Ports) {
    this.#ports = ports
  }

  add(workflow: string, key: string | undefined, code: string, alias?: string): void {
    const losses = { ...this.#pendingOf(workflow), code }
    if (key !== undefined && losses.keys.includes(key)) return
    if (key === undefined || losses.keys.length === lostKeysMax) this.#queue({ ...losses, others: losses.others + 1 })
    else {
      const hasAlias = alias !== undefined && alias !== key
      const aliases = hasAlias && { aliases: { ...losses.aliases, [key]: alias } }
      this.#queue({ ...losses, keys: [...losses.keys, key], ...aliases })
    }
  }

  hasLosses(workflow: string): boolean {
    return this.#pending.has(workflow) || (this.#ports.state.tables.records.get(workflow)?.lostKeys?.length ?? 0) > 0
  }

  /**
   * Reports that a delivery was accepted, so that an earlier loss of it no longer counts. Starting a run does this too,
   * but only for the run's own key. This covers a repeat that `when` ignores, or that gets another key from
   * `webhook.key`.
   */
  accepted(workflow: string, key: string): void {
    const losses = this.#pendingOf(workflow)
    const wasLost =
      [...losses.keys, ...Object.values(losses.aliases ?? {})].includes(key) ||
      lossOf(this.#ports.state.tables.records.get(workflow), key) !== undefined
    if (wasLost && !losses.accepted.includes(key)) this.#queue({ ...losses, accepted: [...losses.accepted, key] })
  }

  #pendingOf(workflow: string): Losses {
    return this.#pending.get(workflow) ?? { workflow, keys: [], others: 0, accepted: [], code: '' }
  }

  #queue(losses: Losses): void {
    this.#pending.set(losses.workflow, losses)
    if (!this.#isCommitting) void this.#commitAll()
  }

  async #commitAll(): Promise<void> {
    const { state, clock, random, traffic, stopped } = this.#ports
    const rest = (): Promise<unknown> => pause(commitEveryMs, { clock, signal: stopped })
    this.#isCommitting = true
    // A node that is stopping waits for its batches, unless they cannot be committed.
    traffic.begin()
    while (this.#pending.size > 0 && !stopped.aborted) {
      const batch = [...this.#pending.values()].slice(0, workflowsPerCommit)
      for (const { workflow } of batch) this.#pending.delete(workflow)
      const idempotencyKey = random.uuid()
      const commit = (): Promise<boolean> =>
        state.propose('recordLosses', batch, { idempotencyKey }).then(
          () => true,
          () => false,
        )
      if (!(await commit())) {
        traffic.end()
        while (!stopped.aborted && !(await commit())) await rest()
        traffic.begin()
      }
      await rest()
    }
    traffic.end()
    this.#isCommitting = false
  }
}
