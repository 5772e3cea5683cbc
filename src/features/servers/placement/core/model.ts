/**
 * The inputs and the output of the planner (planner.ts), which decides on which nodes each server's replicas run. A
 * `Placement` is also the replicated record.
 */

import type { NodeCondition } from '../../../../model/server/replica.ts'

/** Amounts by resource name. `memory` is in bytes. */
export type Amounts = Readonly<Record<string, number>>

export type PlanNode = {
  readonly id: string
  /** A `suspect` node keeps its replicas and gets no new ones. */
  readonly status: 'up' | 'suspect' | 'draining' | 'down'
  /** A draining node that accepts no more calls. */
  readonly isClosed?: boolean
  /** It cannot write its log, so it learns of no assignment and renews no lease. Its replicas move if they can. */
  readonly isDiskFull?: boolean
  /** Includes `node`, the node's id. */
  readonly labels: Readonly<Record<string, string>>
  readonly capacity: Amounts
  /** Replicas of servers without `placement.replicas`, which the planner counts and never moves. */
  readonly fixedReplicas?: number
  /** CPU use, where 1 is one core. */
  readonly load: number
  /** The node has been up long enough for rebalancing to move replicas to it. */
  readonly isStable: boolean
}

export type PlanServer = {
  readonly name: string
  /** 0 for a server that is disabled or removed. */
  readonly replicas: number
  /** The label over whose values the replicas are spread. */
  readonly spread: string | null
  /**
   * The length of the lease of an exclusive server, whose old process must stop before a new one starts. Otherwise 0.
   */
  readonly leaseMs: number
  /** Reserved on the node by each replica. */
  readonly resources: Amounts
  /** What each tool needs during a call. Nodes that can run more of the tools are preferred. */
  readonly toolResources: readonly Amounts[]
  /** Keeps the replicas where they are, as during a rollout. Repairs still move them. */
  readonly skipsBalancing?: boolean
  /** Why the node may not run the server, or null if it may. */
  exclusion(node: PlanNode): string | null
}

export type Assignment = {
  readonly node: string
  /**
   * `leaving` serves until its replacement is ready and its sessions have ended. `stranded` should move but has nowhere
   * to go. `stopping` is a revoked exclusive replica that may still be running.
   */
  readonly state: 'active' | 'leaving' | 'stranded' | 'stopping'
  /** The log index of the assignment; 0 until it is committed. */
  readonly epoch: number
  /** The longest lease that the node may hold; 0 if it needs none. */
  readonly leaseMs: number
  readonly reason: string
}

export type Placement = {
  readonly assignments: readonly Assignment[]
  /** Nodes where the server repeatedly failed to start. `at` is log time. */
  readonly failures: readonly { readonly node: string; readonly at: number }[]
  readonly pending: { readonly count: number; readonly reason: string } | null
}

export const emptyPlacement: Placement = { assignments: [], failures: [], pending: null }

export type PlanInput = {
  readonly nodes: readonly PlanNode[]
  readonly servers: readonly PlanServer[]
  readonly placements: ReadonlyMap<string, Placement>
  /** Log time. */
  readonly now: number
  isReady(server: string, node: string): boolean
  /** Whether the node still has the record of a replica that has been ready there. */
  hasServed?(server: string, node: string): boolean
  /** Why the replica on the node is not ready, in the server's own words if it has any. */
  problemOf?(server: string, node: string): string
  /** Whether a live session is pinned to the replica. */
  hasSessions?(server: string, node: string): boolean
  /** Whether the server's processes hold state that outlives sessions. It then never moves for balance. */
  holdsState?(server: string): boolean
  /** The nodes that may keep files from when the server last ran. New replicas go there first. */
  nodesWithFiles?(server: string): readonly string[]
  /** Whether the lease of a `stopping` replica has certainly ended. */
  hasLeaseEnded(server: string, assignment: Assignment): boolean
}

export function conditionOf({ status, isClosed }: PlanNode): NodeCondition {
  if (status === 'down' || status === 'suspect') return 'unreachable'
  if (status === 'up') return 'serving'
  return isClosed === true ? 'closed' : 'draining'
}

/** Whether the assignment counts towards the server's `replicas`. */
export function isCounted({ state }: Assignment): boolean {
  return state === 'active' || state === 'stranded'
}
