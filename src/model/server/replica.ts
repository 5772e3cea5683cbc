import type { NodeId, ServerName } from '../ids.ts'
import type { Offer } from './offer.ts'
import type { Isolation } from './sharing.ts'

/** One replica of a server, as its node last published it. The status is `failed` while that node is down. */
export type Replica = {
  readonly node: NodeId
  readonly generation: number
  readonly server: ServerName
  readonly transport: 'stdio' | 'http'
  readonly status: 'starting' | 'ready' | 'failed'
  /** One sentence on why it is not ready. Empty when ready. */
  readonly reason: string
  /** Higher wins where two servers offer the same resource URI. */
  readonly priority: number
  /** Its listings after filtering. Null until it has been ready once, in this or an earlier generation. */
  readonly offer: Offer | null
  readonly isolation: Isolation
  /** Whether its listings stay visible while no replica is ready. */
  readonly whenUnavailable: 'keep' | 'hide'
  /** The server's groups, sorted. */
  readonly groups: readonly string[]
}

/**
 * Why a replica is not simply serving.
 *
 * - `sleeping`: it has no process, and accepts calls.
 * - `unhealthy`: it accepts calls, and fails its health checks.
 * - `fetching`, `starting`: see `Phase`.
 * - `moved`: it has stopped, and the record only keeps the server's listings visible until its successor is ready.
 * - `unreported`: the record is from an earlier run of its node.
 * - `failed`: it could not start, or has exited.
 */
export const causes = ['sleeping', 'unhealthy', 'fetching', 'starting', 'moved', 'unreported', 'failed'] as const
export type Cause = (typeof causes)[number]

/**
 * The format of `Replica` cannot change, and has no field for a cause. So these values of `reason` stand for one. Only
 * `causeOf` reads them.
 */
export const reasonFor = {
  sleeping: 'sleeping',
  moved: 'stopped on this node; waiting for a lease or a replacement',
  unreported: 'its node has restarted and has not reported it yet',
  fetching: (server: string, what: string): string => `server ${server} is fetching ${what}`,
} as const

type Reported = Pick<Replica, 'status' | 'reason'> & { readonly server?: ServerName }

/** Null for a healthy replica that serves. */
export function causeOf({ server, status, reason }: Reported): Cause | null {
  if (status === 'ready') return reason === '' ? null : reason === reasonFor.sleeping ? 'sleeping' : 'unhealthy'
  if (status === 'starting') return reason.startsWith(reasonFor.fetching(server ?? '', '')) ? 'fetching' : 'starting'
  return reason === reasonFor.moved ? 'moved' : reason === reasonFor.unreported ? 'unreported' : 'failed'
}

export function isSleeping(replica: Reported): boolean {
  return causeOf(replica) === 'sleeping'
}

/**
 * What is known of a replica's node. A `draining` node still accepts calls. A `closed` one does not: it is drained, or
 * its drain only waits for the calls in flight.
 */
export type NodeCondition = 'serving' | 'draining' | 'closed' | 'unreachable'

/**
 * Whether a replica would accept a call now, if need be by waking up. Routing, the admission of forwarded calls, the
 * status, the alerts, the metrics, the planner and the drain all ask this, so that they cannot disagree. `refusalOf`
 * gives the reason.
 */
export function acceptsCalls(replica: Pick<Replica, 'status' | 'reason'>, node: NodeCondition): boolean {
  return refusalOf(replica, node) === null
}

/** Why the replica accepts no call, or null if it does. A replica that fails its health checks still accepts calls. */
export function refusalOf({ status, reason }: Pick<Replica, 'status' | 'reason'>, node: NodeCondition): string | null {
  if (node === 'unreachable') return 'its node is unreachable'
  if (node === 'closed') return 'its node is drained'
  if (status === 'ready') return null
  return reason || (status === 'starting' ? 'it is starting' : 'it has failed')
}

/**
 * Where a replica is in its life.
 *
 * - `fetching`: it waits for something that its process needs, such as its volume.
 * - `starting`: its process is spawned or its URL dialled, and its listings are fetched.
 * - `trial`: a new definition must stay healthy for a while before it replaces the previous one.
 * - `serving`: it is connected and takes calls.
 * - `sleeping`: it has no process, and the next call starts one.
 * - `stopping`: it takes no new calls, and ends once those in flight have had their time.
 * - `failed`: it could not start or has exited, and is started again after a delay.
 */
export const phases = ['fetching', 'starting', 'trial', 'serving', 'sleeping', 'stopping', 'failed'] as const
export type Phase = (typeof phases)[number]

/**
 * The phase as far as a record shows it. Only the replica's node knows of a canary, a stop or a restart that queues
 * calls.
 */
export function phaseOf(replica: Reported): Phase {
  const cause = causeOf(replica)
  if (cause === null || cause === 'unhealthy') return 'serving'
  return cause === 'moved' || cause === 'unreported' ? 'failed' : cause
}

/**
 * Adds the last output of a process to the reason for its end. If the process has served calls, that output may quote
 * one caller's data. It then gets a separator by which `reasonForCallers` removes it.
 */
export function withLastWords(reason: string, words: string, { hasServed }: { readonly hasServed: boolean }): string {
  return words === '' ? reason : `${reason}${hasServed ? afterServing : ': '}${words}`
}

/** A replica's reason as the error of a call may give it. */
export function reasonForCallers(reason: string): string {
  return reason.split(afterServing, 1)[0] ?? reason
}

const afterServing = '; its last words: '
