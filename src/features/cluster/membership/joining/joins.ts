import { assert, InvariantError } from '../../../../std/assert.ts'
import { isVacant } from '../../../../cluster/raft/configuration.ts'
import type { Clock } from '../../../../std/clock.ts'
import { pause } from '../../../../std/pause.ts'
import type { ClusterId, NodeId } from '../../../../model/ids.ts'
import type { Enrolment, JoinAnswer, JoinGrant, JoinRequest, SentJoinRequest } from '../../../../model/cluster/join.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { ErrorCode } from '../../../../model/operating-error.ts'
import { httpStatus } from '../../../../model/http-status.ts'
import { checkJoinRequest, refuseJoiner, welcomeJoiner } from '../../../../net/identity/join-exchange.ts'
import type { JoinKey } from '../../../../net/identity/join-key.ts'
import { joinKeyOf } from '../../../../net/identity/join-token.ts'
import { ClusterSecret } from '../../../../net/identity/secret.ts'
import type { Log } from '../../../../std/log/log.ts'
import type { Enrolments } from '../../enrolment/enrolments.ts'
import { tokenUsesState } from '../state/token-uses.ts'
import { tokenRefused } from './tokens.ts'
import { sourceHostOf } from '../../../../model/cluster/source-address.ts'
import type { AnswerPost } from '../../../../net/transport/plain-posts.ts'
import { RefusalReports } from '../../../../net/transport/refusal-reports.ts'
import { wireVersions } from '../../../../net/wire/handshake-codec.ts'
import { decodeJoinBody, encodeJoinAnswer, encodeJoinGrant } from '../../../../net/wire/join-codec.ts'
import type { Cluster } from '../../../cluster-state/cluster.ts'
import { ordinalOf } from '../../../../model/cluster/pod-names.ts'
import { refuseOutdated } from '../../../../model/cluster/feature-level.ts'
import { refusePlaintext } from '../../../../net/identity/handshake.ts'

/**
 * Admits new nodes. A node that proves a valid join token becomes a learner and receives the cluster secret. Every step
 * is idempotent, so a node that gets no response, for example because the leader failed, can retry on any member. Each
 * refusal is logged as well as returned.
 */
export class Joins {
  readonly #options: JoinsOptions
  /** Throttles the logging of refusals to unauthenticated callers. */
  readonly #reports = new RefusalReports()

  constructor(options: JoinsOptions) {
    this.#options = options
  }

  readonly answer: AnswerPost = async ({ body, from, isPlaintext, signal }) => {
    const sent = decodeJoinBody(body)
    if ('malformed' in sent) {
      const error = new OperatingError('bad-request', `invalid join request: ${sent.malformed}`)
      return this.#refused(error, { from, node: null, proven: null })
    }
    const { clock, clusterId, clusterName } = this.#options
    const cluster = clusterId()
    if (cluster === null) {
      const error = new OperatingError(
        'no-leader',
        'this node belongs to no cluster yet; try another node or retry later',
      )
      return this.#refused(error, { from, node: sent.request?.node ?? null, proven: null })
    }
    const check = checkJoinRequest(sent, {
      clusterId: cluster,
      clusterName,
      keyOf: (named, id) => joinKeyOf(ClusterSecret.from(this.#options.secret), { clusterId: named, id }),
      now: clock.now(),
      versions: wireVersions,
    })
    const { key } = check
    const to = { from, node: sent.request?.node ?? null, proven: key === null ? null : { key, sent: sent.bytes } }
    if (check.kind === 'refused') return this.#refused(check.error, to)
    const downgraded = isPlaintext ? refusePlaintext(check.request) : null
    if (downgraded !== null) return this.#refused(downgraded, to)
    try {
      return await this.#welcome(sent, { ...check, cluster, from, signal })
    } catch (error) {
      return this.#refused(operatingError(error), to)
    }
  }

  async #welcome(sent: SentJoinRequest, joiner: Proven): Promise<Answered> {
    const { key, request, cluster, from, signal } = joiner
    const { log, secret, clusterName, cluster: state } = this.#options
    if (request.enrol === undefined) this.#refuseEarlier(request)
    const enrolled = await this.#untilDone(() => this.#enrolOrAdmit(request), signal)
    const enrolment = enrolled && { ...enrolled, seenFrom: sourceHostOf(from) }
    const peers = state.state.members().flatMap(({ addresses: { peer } }) => (peer === '' ? [] : [peer]))
    const grant: JoinGrant = { clusterId: cluster, clusterName, secret, peers: peers.slice(0, peersMax), enrolment }
    const answer = welcomeJoiner(encodeJoinGrant(grant), { key, sent: { bytes: sent.bytes, request } })
    if (answer === null) throw new OperatingError('bad-request', "the joining node's public key is invalid")
    log.info('join-granted', {
      node: enrolment?.node ?? request.node,
      address: from,
      by: request.tokenId,
      version: request.version,
    })
    return answered(200, answer)
  }

  async #enrolOrAdmit(request: JoinRequest): Promise<Enrolment | undefined> {
    const { enrol, tokenId } = request
    if (enrol === undefined) {
      await this.#admit(request, false)
      return undefined
    }
    return this.#options.enrolments.enrol(enrol, tokenId, (node, isResumed, machine) => {
      this.#refuseEarlier({ ...request, node })
      return this.#admit({ ...request, node, machine }, isResumed)
    })
  }

  /**
   * A generation is a number that rises each time a node starts. The first one comes from the node's clock, and must
   * exceed those of any earlier node with the same id.
   */
  #refuseEarlier({ node, clock }: JoinRequest): void {
    const fromMs = (this.#options.lastGeneration(node) + 1) * 1000
    if (clock >= fromMs) return
    throw new OperatingError(
      'change-under-way',
      `an earlier node ${node} has a start time ahead of this node's clock; retry after ${new Date(fromMs).toISOString()}, correct the clock, or use another node.id`,
    )
  }

  /**
   * One attempt. It throws either a permanent refusal or a transient error. `isResumed` says that this very machine was
   * admitted before, perhaps with another token.
   */
  async #admit(request: JoinRequest, isResumed: boolean): Promise<void> {
    const { node, tokenId, featureLevel } = request
    const { cluster } = this.#options
    const stepMs = cluster.patienceMs(leastStepMs)
    await cluster.barrier(stepMs)
    const outdated = refuseOutdated({ node, featureLevel }, cluster.state.featureLevel)
    if (outdated !== null) throw outdated
    const wasUsed = cluster.state.token(tokenId)?.usedBy.includes(node) === true
    this.#refuseKnown(node, wasUsed || isResumed)
    const used = (await this.#mayUse(request, stepMs))
      ? await cluster.propose({ kind: 'token-use', id: tokenId, node }, stepMs)
      : ({ kind: 'refused', reason: 'used-up' } as const)
    const isAwaited = this.#configuration().learners.includes(node)
    if (used.kind === 'refused' && isAwaited && (used.reason !== 'revoked' || request.hasSecret === true))
      throw new OperatingError(
        'wiped-node',
        `the cluster awaits node ${node}, but ${tokenRefused(tokenId, used.reason).message}`,
      )
    if (used.kind === 'refused') throw tokenRefused(tokenId, used.reason)
    if (isAwaited) return
    // A node joins with a token only while its directory is empty.
    await cluster.change({ kind: 'add-learner', node, promote: false, isVacant: true }, stepMs)
  }

  /**
   * A one-use token belongs to the first machine that asks. Returns false for any other. All other refusals are left to
   * the token's own record. A pod is admitted by its name, and comes back without its disk.
   */
  async #mayUse({ tokenId, node, machine = '' }: JoinRequest, timeoutMs: number): Promise<boolean> {
    const { cluster, statefulSet } = this.#options
    const token = cluster.state.token(tokenId)
    if (token?.usesMax !== 1) return true
    const isPod = statefulSet !== null && ordinalOf(statefulSet, node) !== null
    if (isPod || token.isRevoked || token.expiresAt <= cluster.state.logTime) return true
    const uses = cluster.module(tokenUsesState)
    // A use that a release before 0.11.0 has recorded names no machine. It can be repeated only while its join is unfinished.
    const isFromBefore = token.usedBy.length > 0 && !uses.tables.machines.has(tokenId)
    if (isFromBefore) return this.#configuration().learners.includes(node)
    return uses.propose('claim', { token: tokenId, machine, expiresAt: token.expiresAt }, { timeoutMs })
  }

  /**
   * Refuses an id that the cluster already has. The exception is a learner that has not started yet, because this same
   * join or `node replace` has added it. `wasUsed` says that the joiner has been admitted before.
   */
  #refuseKnown(node: NodeId, wasUsed: boolean): void {
    const { cluster, isAlive, clock } = this.#options
    const { voters, votersOutgoing, learners } = this.#configuration()
    const isListed = cluster.state.members().some((member) => member.node === node)
    const isVoter = voters.includes(node) || votersOutgoing.includes(node)
    if (!isVoter && !learners.includes(node)) {
      if (!isListed) return
      throw new OperatingError('change-under-way', `node ${node} was just removed; try again`)
    }
    // While the place is vacant, a live process with this id can be the machine that is being replaced.
    if (!isVoter && !isListed && (isVacant(this.#configuration(), node) || !isAlive(node))) {
      const earlier = cluster.state
        .tokens()
        .find(({ usedBy, isRevoked, expiresAt }) => usedBy.includes(node) && !isRevoked && expiresAt > clock.now())
      if (wasUsed || earlier === undefined) return
      throw new OperatingError(
        'wiped-node',
        `another token has admitted a node ${node}, which has not started: use that token, revoke it (quorate token revoke ${earlier.id}), or use another node.id`,
      )
    }
    if (wasUsed && !isVoter && !isListed) {
      // The joiner has not started, so this is another node, or an earlier process that gossip will soon report dead.
      throw new OperatingError(
        'change-under-way',
        `a node ${node} has already joined with this token and is registering; try again, or use another node.id`,
      )
    }
    throw isAlive(node)
      ? new OperatingError(
          'duplicate-node',
          `a live node already has the id ${node}: use another node.id and an empty data directory; if ${node} just died and lost its data, run "quorate node replace ${node}" on a member first`,
        )
      : new OperatingError(
          'wiped-node',
          `the cluster already has a node ${node}, which is not responding: if it lost its data directory, run "quorate node replace ${node}" on a member and start it again; otherwise use another node.id`,
        )
  }

  /** The applied configuration, which is as new as the preceding read. */
  #configuration(): NonNullable<Cluster['position']>['configuration'] {
    const { position } = this.#options.cluster
    assert(position !== null, 'a state that was read is of a log')
    return position.configuration
  }

  async #untilDone<Result>(step: () => Promise<Result>, signal: AbortSignal): Promise<Result> {
    const { clock } = this.#options
    const untilMs = clock.monotonic() + grantMs
    for (;;) {
      try {
        return await step()
      } catch (error) {
        const mayPass = error instanceof OperatingError && passing.has(error.code)
        if (!mayPass || signal.aborted || clock.monotonic() >= untilMs) throw error
      }
      await pause(retryMs, { signal, clock })
    }
  }

  #refused(error: OperatingError, { from, node, proven }: Refused): Answered {
    const { code } = error
    const host = from.slice(0, from.lastIndexOf(':'))
    // Throttle by code, because codes are few and a message contains text chosen by the caller.
    if (proven !== null || this.#reports.isNew(`${host} ${code}`, code)) {
      this.#options.log.warn('join-refused', { code, address: from, node, error })
    }
    return answered(httpStatus[code], refuseJoiner(error, proven))
  }
}

export type JoinsOptions = {
  readonly clusterName: string
  /** Read at each join, because a rotation changes it. */
  readonly secret: string
  /** Null before this node belongs to a cluster. */
  readonly clusterId: () => ClusterId | null
  readonly cluster: Pick<Cluster, 'barrier' | 'patienceMs' | 'propose' | 'change' | 'position' | 'state' | 'module'>
  /** `cluster.statefulSet`. */
  readonly statefulSet: string | null
  readonly enrolments: Pick<Enrolments, 'enrol'>
  readonly isAlive: (node: NodeId) => boolean
  /** The generation of the node's last departed process that gossip remembers, or 0. */
  readonly lastGeneration: (node: NodeId) => number
  readonly clock: Clock
  readonly log: Log
}

/** How long the listener waits for the response to a join. Slightly longer than the retries here. */
export const joinAnswerMs = 15_000
const grantMs = 10_000
/** The timeout of one read or proposal. */
const leastStepMs = 3000
const retryMs = 100
/** Enough to reach the cluster. The joiner learns the other members from the replicated state. */
const peersMax = 16

type Answered = { readonly status: number; readonly text: string }
type Refused = {
  readonly from: string
  readonly node: NodeId | null
  readonly proven: { readonly key: JoinKey; readonly sent: Uint8Array } | null
}
type Proven = {
  readonly key: JoinKey
  readonly request: JoinRequest
  readonly cluster: ClusterId
  readonly from: string
  readonly signal: AbortSignal
}

/** Caused by an election, another change or load. `change-refused` means that another attempt of this join won. */
const passing: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'no-leader',
  'no-quorum',
  'overloaded',
  'timeout',
  'outcome-unknown',
  'change-under-way',
  'change-refused',
])

function answered(status: number, answer: JoinAnswer): Answered {
  return { status, text: encodeJoinAnswer(answer) }
}

/** Any other error is an internal error. A violated invariant stops the node, as it does everywhere. */
function operatingError(error: unknown): OperatingError {
  if (error instanceof OperatingError) return error
  if (error instanceof InvariantError) throw error
  return new OperatingError('internal', 'internal error; see the log of the node that handled the join', {
    cause: error,
  })
}
