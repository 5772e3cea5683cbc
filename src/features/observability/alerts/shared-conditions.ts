import type { NodeId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Condition } from './core/tracker.ts'

/**
 * Exchanges the conditions that only one node can observe, so that every node lists every alert. A healthy node sends
 * nothing.
 */
export class SharedConditions {
  readonly #rpc: Rpc
  readonly #clock: Pick<Clock, 'monotonic'>
  readonly #reports = new Map<NodeId, { conditions: readonly Condition[]; expiresMs: number }>()
  #hadConditions = false

  constructor(rpc: Rpc, clock: Pick<Clock, 'monotonic'>) {
    this.#rpc = rpc
    this.#clock = clock
    rpc.handle(report, ({ conditions, ttlMs }, { from }) => {
      this.#reports.set(from, { conditions, expiresMs: clock.monotonic() + ttlMs })
      return null
    })
  }

  /** Sends this node's conditions and returns those of the other nodes. The next exchange repairs a lost message. */
  exchange(conditions: readonly Condition[], peers: readonly NodeId[], intervalMs: number): Condition[] {
    const ttlMs = Math.max(10_000, 3 * intervalMs)
    if (conditions.length > 0 || this.#hadConditions)
      for (const peer of peers)
        this.#rpc.request(peer, report, { conditions, ttlMs }, { timeoutMs: ttlMs }).catch(() => null)
    this.#hadConditions = conditions.length > 0
    for (const [node, { expiresMs }] of this.#reports)
      if (expiresMs <= this.#clock.monotonic()) this.#reports.delete(node)
    return [...this.#reports.values()].flatMap((each) => each.conditions)
  }
}

const report: RpcMethod<{ conditions: readonly Condition[]; ttlMs: number }, null> = { name: 'alerts.report' }
