/**
 * Keeps a cluster from becoming its own server. Its lists would then contain themselves, and grow with every refresh.
 *
 * A list that a cluster gives to a Quorate node carries a trail in `_meta`: the marks of that cluster, and of all
 * clusters behind the endpoint's servers. The node refuses a list whose trail has its own cluster's mark. Otherwise it
 * keeps the trail in the server's offer, from where its own lists pass it on. The trail travels with the entries, so it
 * does not matter in which order, or over which transport, the clusters were connected.
 */
import { sha256Hex } from '../../std/hash.ts'
import { jsonElements, jsonScalar, jsonScalarAt, toJsonText, type JsonText } from '../../std/json-text.ts'
import { textAt, withMeta } from './modern.ts'

export type Trail = readonly string[]

const trailKey = 'quorate/clusters'
const markLength = 16
const marksMax = 1024

/** Identifies a cluster without disclosing its id. */
export function markOf(clusterId: string): string {
  return sha256Hex(`${trailKey} ${clusterId}`).slice(0, markLength)
}

/** Other clients get their lists without a trail. */
export function readsTrail(clientInfo: JsonText | undefined): boolean {
  return clientInfo !== undefined && jsonScalarAt(clientInfo, 'name') === 'quorate'
}

/** The trail of a list's page, or of an offer's `initialize`. It is empty unless the server is a cluster. */
export function trailOf(result: JsonText): Trail {
  const marks = result.includes(trailKey) ? textAt(result, '_meta', trailKey) : undefined
  if (marks === undefined) return []
  return jsonElements(marks, 0, marksMax)
    .map((range) => jsonScalar(marks, range))
    .filter((mark): mark is string => typeof mark === 'string' && mark.length === markLength)
}

export function withTrail(result: JsonText, trail: Trail): JsonText {
  return trail.length === 0 ? result : withMeta(result, { [trailKey]: toJsonText(trail) })
}

/**
 * Completes "server NAME ..." if the trail leads back to this cluster. A trail begins with the cluster that answers.
 */
export function loopIn(trail: Trail, clusterId: string | null): string | null {
  const position = clusterId === null ? -1 : trail.indexOf(markOf(clusterId))
  if (position === -1) return null
  return position === 0
    ? 'is this cluster itself, and a cluster cannot be its own server; remove the entry, or correct its address'
    : 'leads back to this cluster through another one, and a cluster cannot be its own server; remove one of the entries, or let each cluster use a group of the other whose "include" names only that cluster\'s own servers'
}
