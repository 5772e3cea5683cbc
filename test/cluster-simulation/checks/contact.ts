/**
 * What a node must have known, as seen from outside. A client writes through every node all the time (`stores.ts`). An
 * acknowledged write proves that its node reached a majority, and has applied everything that was committed before the
 * write began.
 */
import type { History, StoreWrite } from '../history.ts'
import { relayFoundMs } from '../options.ts'
import { outages } from '../troubles.ts'

const proofsOf = ({ writes }: History, node: string): StoreWrite[] =>
  writes.filter(({ store, via, outcome }) => store === 'kv' && via === node && outcome === 'acknowledged')

/** The node that received a call, and the one that ran it. */
export const nodesOf = ({ via, process }): string[] => [...new Set([via, process.node])]

/** Whether the node had reached a majority by `from`, on a network that did not change until `to`. */
export function wasInTouch(history: History, node: string, from: number, to: number): boolean {
  // The only cut before the faults is the one that waits for its relay.
  if (history.troubles.between(to, to, ['unrelayed'], node)) return false
  const changedAt = history.networkChanges.findLast((at) => at <= to)
  if (changedAt === undefined || to < history.faultsBeganAt) return true
  return proofsOf(history, node).some(({ began, ended }) => began >= changedAt && ended <= from)
}

/** Whether the node knew at the time `by` what was committed at the time `since`. A restart may set its state back. */
export function hadCaughtUp(history: History, node: string, since: number, by: number): boolean {
  const stoppedAt = history.stops.findLast((stop) => stop.node === node && stop.at <= by)?.at ?? 0
  return proofsOf(history, node).some(({ began, ended }) => began >= Math.max(since, stoppedAt) && ended <= by)
}

/** When the node next completed a write that began after this time. Infinity if it never did. */
export function nextContact(history: History, node: string, after: number): number {
  return Math.min(...proofsOf(history, node).flatMap(({ began, ended }) => (began >= after ? ended : [])))
}

export function stoppedBeforeContact(history: History, node: string, { began, ended }): boolean {
  const contactAt = nextContact(history, node, ended)
  return history.stops.some((stop) => stop.node === node && stop.at >= began && stop.at < contactAt)
}

/** By when the cluster must have recorded an answered call. Infinity if one of its nodes was out of touch. */
export function recordedAt(history: History, call): number {
  const times = nodesOf(call).map((node) => {
    const contactAt = nextContact(history, node, call.ended)
    return wasInTouch(history, node, call.began, contactAt) ? contactAt : Infinity
  })
  return Math.max(...times)
}

/** Whether the node had caught up after each of its own outages by `from`, and had no further one until `to`. */
export function wasConnected(history: History, node: string, from: number, to: number): boolean {
  const own = history.troubles.all(outages, node).filter((outage) => outage.from <= to)
  return own.every((outage) => hadCaughtUp(history, node, outage.to, from))
}

/**
 * Whether, by `from`, each of these nodes had told the cluster what it knew and had then heard from the others, on a
 * network that did not change until `to`.
 */
export function hadExchangedNews(history: History, nodes: readonly string[], from: number, to: number): boolean {
  const changedAt = history.networkChanges.findLast((at) => at <= to)
  if (changedAt === undefined || to < history.faultsBeganAt) return true
  const toldAt = Math.max(...nodes.map((node) => nextContact(history, node, changedAt)))
  return nodes.every((node) => hadCaughtUp(history, node, toldAt, from))
}

/** Whether the wire between two nodes was cut, and they had had too little time since then or an outage to find a relay. */
export function lackedRelay({ troubles }: History, pair: readonly string[], at: number): boolean {
  const isOfPair = ({ nodes }): boolean => nodes.length === 2 && pair.every((node) => nodes.includes(node))
  const isCut = troubles.all(['cut']).some((cut) => isOfPair(cut) && cut.from <= at && cut.to >= at)
  const isRecent = (outage): boolean =>
    outage.from <= at && at <= (isOfPair(outage) ? outage.from : outage.to) + relayFoundMs
  return isCut && troubles.all(outages).some(isRecent)
}

/** Whether these nodes may have disagreed. Two that both reach a majority can still lack the wire between them. */
export function wereApart(history: History, nodes: readonly string[], from: number, to: number): boolean {
  return history.troubles.between(from, to, ['cut']) || !hadExchangedNews(history, nodes, from, to)
}
