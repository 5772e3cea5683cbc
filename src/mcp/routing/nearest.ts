/**
 * Distance is the lightest drawback of a replica: it only decides among those that are otherwise equal. So a call goes
 * to a far replica when the near ones are full or failing, and then to the nearest of the far ones.
 */
import { isFar } from '../../model/cluster/distance.ts'
import type { NodeId } from '../../model/ids.ts'

/** Leaves out the candidates that are far, compared with the nearest one. An unknown distance counts as none. */
export function withoutFar<T extends { readonly node: NodeId }>(
  candidates: readonly T[],
  distanceTo: (node: NodeId) => number | undefined,
): readonly T[] {
  if (candidates.length <= 1) return candidates
  let nearestMs = Infinity
  let farthestMs = 0
  for (const { node } of candidates) {
    const ms = distanceTo(node) ?? 0
    nearestMs = Math.min(nearestMs, ms)
    farthestMs = Math.max(farthestMs, ms)
  }
  if (!isFar(farthestMs, nearestMs)) return candidates
  return candidates.filter(({ node }) => !isFar(distanceTo(node) ?? 0, nearestMs))
}
