/** How far nodes are from each other. A link's distance is its lowest recent round trip, in ms. */
import type { NodeId } from '../ids.ts'

/** A distance is undefined until its link has been measured. */
export type Distances = {
  /** From this node, by its own measurements. Zero for itself. */
  to(node: NodeId): number | undefined
  /** Between any two nodes: the lower of what they report. */
  between(a: NodeId, b: NodeId): number | undefined
}

/** A smaller difference is within the noise of a local network. */
export const nearMs = 20

/** Whether something at this distance is far, given the nearest alternative. */
export function isFar(distanceMs: number, nearestMs: number): boolean {
  return distanceMs > 2 * nearestMs + nearMs
}
