/** A StatefulSet names its pods NAME-0, NAME-1 and so on. */
import type { NodeId } from '../ids.ts'

export function podName(statefulSet: string, ordinal: number): NodeId {
  return `${statefulSet}-${ordinal}` as NodeId
}

/** Null if the node is no pod of that StatefulSet. */
export function ordinalOf(statefulSet: string, node: string): number | null {
  const suffix = node.startsWith(`${statefulSet}-`) ? node.slice(statefulSet.length + 1) : ''
  return /^(?:0|[1-9]\d{0,5})$/.test(suffix) ? Number(suffix) : null
}
