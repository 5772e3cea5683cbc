import type { Alert } from '../operations.ts'
import { alertKey } from './tracker.ts'

/**
 * Decides which notifications this node owes the webhook. Only the cluster's current sender announces alerts, but a
 * node always resolves what it announced, even after it lost that role or restarted.
 */
export class Outbox {
  /** Oldest first. The driver removes what it has delivered. */
  readonly queue: Alert[]
  readonly #announced: Map<string, Announcement>
  #wasSender = false

  constructor(saved: SavedOutbox = { queue: [], announced: [] }) {
    this.queue = [...saved.queue]
    this.#announced = new Map(saved.announced.map((each) => [alertKey(each.alert), each]))
  }

  get saved(): SavedOutbox {
    return { queue: this.queue, announced: [...this.#announced.values()] }
  }

  /** Returns how many notifications were added, and how many old ones were dropped to free space. */
  update({ open, resolved, isSender, isWarm, repeatMs, now }: OutboxInput): { added: number; dropped: number } {
    const before = this.queue.length
    const openKeys = new Set(open.map(alertKey))
    // The previous sender may have failed just before it reported these.
    if (isSender && !this.#wasSender) {
      for (const alert of resolved)
        if (now - (alert.resolvedAt ?? 0) < takeoverMs && !this.#announced.has(alertKey(alert)))
          this.#announced.set(alertKey(alert), { alert, at: 0 })
    }
    this.#wasSender = isSender
    for (const [key, { alert }] of this.#announced) {
      if (openKeys.has(key)) continue
      const ended = resolved.find((each) => alertKey(each) === key)
      if (ended === undefined && !isWarm) continue
      this.#announced.delete(key)
      this.queue.push(ended ?? { ...alert, state: 'resolved', resolvedAt: now })
    }
    for (const alert of isSender ? open : []) {
      const key = alertKey(alert)
      const last = this.#announced.get(key)
      if (alert.state !== 'firing' || (last?.alert.since === alert.since && now - last.at < repeatMs)) continue
      this.#announced.set(key, { alert, at: now })
      if (this.queue.findLast((each) => alertKey(each) === key)?.state !== 'firing') this.queue.push(alert)
    }
    const added = this.queue.length - before
    return { added, dropped: this.queue.splice(0, this.queue.length - queueMax).length }
  }
}

export type OutboxInput = {
  readonly open: readonly Alert[]
  readonly resolved: readonly Alert[]
  readonly isSender: boolean
  /** The node has run long enough to have seen again whatever was wrong before it restarted. */
  readonly isWarm: boolean
  readonly repeatMs: number
  readonly now: number
}

export type SavedOutbox = { readonly queue: readonly Alert[]; readonly announced: readonly Announcement[] }
type Announcement = { readonly alert: Alert; readonly at: number }

const queueMax = 1000
const takeoverMs = 60_000
