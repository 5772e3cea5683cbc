/** Counts this node's deliveries, and keeps the latest in memory. It keeps no body. */
import type { Clock } from '../../../../std/clock.ts'
import { ExpiringMap } from '../../../../std/expiring-map.ts'
import type { Metrics } from '../../../../std/metrics.ts'
import { Ring } from '../../../../std/ring.ts'
import type { WorkflowState } from '../../state/module.ts'
import type { DeliveryView } from '../../webhooks/operations.ts'

export type DeliveryOutcome = Pick<DeliveryView, 'outcome' | 'status' | 'run' | 'reason'>

type Ports = { readonly node: string; readonly state: WorkflowState; readonly metrics: Metrics; readonly clock: Clock }

/** The two kinds are kept apart, so that a flood of unverified requests displaces no real delivery. */
const keptPerWebhook = { verified: 50, unverified: 10 }
const webhooksMax = 500
const keptMs = 30 * 24 * 3_600_000

export class RecentDeliveries {
  readonly #ports: Ports
  readonly #kept: Record<keyof typeof keptPerWebhook, ExpiringMap<string, Ring<DeliveryView>>>
  readonly #counter: { inc(labels: { workflow: string; outcome: string }): void }

  constructor(ports: Ports) {
    const { state, metrics, clock } = ports
    const bounds = { clock, max: webhooksMax, keptMs }
    this.#ports = ports
    this.#kept = { verified: new ExpiringMap(bounds), unverified: new ExpiringMap(bounds) }
    this.#counter = metrics.eventCounter(
      'quorate_webhook_deliveries_total',
      'Requests to webhooks on this node. An unknown workflow has an empty name.',
      ['workflow', 'outcome'],
    )
    state.watch(({ keys }) => {
      for (const name of keys.webhooks)
        if (!state.tables.webhooks.has(name)) for (const kept of Object.values(this.#kept)) kept.delete(name)
    })
  }

  add(workflow: string, delivery: Omit<DeliveryView, 'at' | 'node'>): void {
    const { node, state, clock } = this.#ports
    const { outcome, id, reason } = delivery
    const exists = state.tables.webhooks.has(workflow)
    this.#counter.inc({ workflow: exists ? workflow : '', outcome })
    if (!exists) return
    const kind = outcome === 'unverified' ? outcome : 'verified'
    const ring = this.#kept[kind].get(workflow) ?? new Ring<DeliveryView>(keptPerWebhook[kind])
    ring.push({ at: Math.floor(clock.now()), node, ...delivery, id: id?.slice(0, 100), reason: reason?.slice(0, 500) })
    this.#kept[kind].set(workflow, ring)
  }

  of(workflow: string): DeliveryView[] {
    return Object.values(this.#kept).flatMap((kept) => kept.get(workflow)?.toArray().toReversed() ?? [])
  }
}
