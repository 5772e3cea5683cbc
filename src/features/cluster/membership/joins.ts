import { assert, InvariantError } from '../../../std/assert.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import type { ClusterId, NodeId } from '../../../model/ids.ts'
import type { JoinAnswer, JoinGrant, JoinRequest, SentJoinRequest } from '../../../model/join.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ErrorCode } from '../../../model/operating-error.ts'
import { httpStatus } from '../../../model/http-status.ts'
import { checkJoinRequest, refuseJoiner, welcomeJoiner } from '../../../net/identity/join-exchange.ts'
import type { JoinKey } from '../../../net/identity/join-key.ts'
import { joinKeyOf } from '../../../net/identity/join-token.ts'
import { ClusterSecret } from '../../../net/identity/secret.ts'
import type { Log } from '../../../std/log/log.ts'
import type { TokenRefusal } from './state/join-tokens.ts'
import type { AnswerPost } from '../../../net/transport/plain-posts.ts'
import { RefusalReports } from '../../../net/transport/refusal-reports.ts'
import { wireVersions } from '../../../net/wire/handshake-codec.ts'
import { decodeJoinBody, encodeJoinAnswer, encodeJoinGrant } from '../../../net/wire/join-codec.ts'
import type { Cluster } from '../../cluster-state/cluster.ts'
import { refuseOutdated } from '../../../model/feature-level.ts'
import { refusePlaintext } from '../../../net/identity/handshake.ts'

/**
 * How this node lets others in: whoever proves a join token that the cluster's state still knows becomes a learner, and is
 * told the secret. Every step may be done twice, so whoever was not answered, as when the leader died in between, asks
 * again, here or elsewhere. What is refused is logged here as it is told.
 */
export class Joins {
  readonly #options: JoinsOptions
  /** What is said to who has proven nothing is not said at every try. */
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
    this.#refuseEarlier(request)
    await this.#untilDone(() => this.#admit(request), signal)
    const peers = state.state.members().flatMap(({ addresses: { peer } }) => (peer === '' ? [] : [peer]))
    const grant: JoinGrant = { clusterId: cluster, clusterName, secret, peers: peers.slice(0, peersMax) }
    const answer = welcomeJoiner(encodeJoinGrant(grant), { key, sent: { bytes: sent.bytes, request } })
    if (answer === null) throw new OperatingError('bad-request', "the joining node's public key is invalid")
    log.info('join-granted', { node: request.node, address: from, by: request.tokenId, version: request.version })
    return answered(200, answer)
  }

  /** Its first generation is of its clock: one that is not above those of an earlier life would be taken for that one's. */
  #refuseEarlier({ node, clock }: JoinRequest): void {
    const fromMs = (this.#options.lastGeneration(node) + 1) * 1000
    if (clock >= fromMs) return
    throw new OperatingError(
      'change-under-way',
      `an earlier node ${node} has a start time ahead of this node's clock; retry after ${new Date(fromMs).toISOString()}, correct the clock, or use another node.id`,
    )
  }

  /** Once; refused for good, or with what may be otherwise at the next try. */
  async #admit({ node, tokenId, featureLevel }: JoinRequest): Promise<void> {
    const { cluster } = this.#options
    await cluster.barrier(stepMs)
    const outdated = refuseOutdated({ node, featureLevel }, cluster.state.featureLevel)
    if (outdated !== null) throw outdated
    const wasUsed = cluster.state.token(tokenId)?.usedBy.includes(node) === true
    this.#refuseKnown(node, wasUsed)
    const used = await cluster.propose({ kind: 'token-use', id: tokenId, node }, stepMs)
    if (used.kind === 'refused') throw tokenRefused(tokenId, used.reason)
    if (this.#configuration().learners.includes(node)) return
    await cluster.change({ kind: 'add-learner', node, promote: false }, stepMs)
  }

  /** But for who is let in by this very join, and has not come up yet. */
  #refuseKnown(node: NodeId, wasUsed: boolean): void {
    const { cluster, isAlive } = this.#options
    const { voters, votersOutgoing, learners } = this.#configuration()
    const isListed = cluster.state.members().some((member) => member.node === node)
    const isVoter = voters.includes(node) || votersOutgoing.includes(node)
    if (!isVoter && !learners.includes(node)) {
      if (!isListed) return
      throw new OperatingError('change-under-way', `node ${node} was just removed; try again`)
    }
    if (wasUsed && !isVoter && !isListed) {
      if (!isAlive(node)) return
      // Who asks has not come up, so it is another one; or an earlier life, of which gossip hears soon.
      throw new OperatingError(
        'change-under-way',
        `a node ${node} has already joined with this token and is registering; try again, or use another node.id`,
      )
    }
    throw isAlive(node)
      ? new OperatingError(
          'duplicate-node',
          `a live node already has the id ${node}: use another node.id and an empty data directory; if ${node} just died and lost its data, remove it first (quorate node remove ${node})`,
        )
      : new OperatingError(
          'wiped-node',
          `the cluster already has a node ${node}, which is not responding: if it lost its data directory, remove it first (quorate node remove ${node}) and restart it; otherwise use another node.id`,
        )
  }

  /** As applied here, which is as new as the read before it. */
  #configuration(): NonNullable<Cluster['position']>['configuration'] {
    const { position } = this.#options.cluster
    assert(position !== null, 'a state that was read is of a log')
    return position.configuration
  }

  async #untilDone(step: () => Promise<void>, signal: AbortSignal): Promise<void> {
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
    // By code, of which there are few: a message holds what the stranger has chosen.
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
  /** Null: this node is of none yet. */
  readonly clusterId: () => ClusterId | null
  readonly cluster: Pick<Cluster, 'barrier' | 'propose' | 'change' | 'position' | 'state'>
  readonly isAlive: (node: NodeId) => boolean
  /** Of the node's process that gossip remembers and that is gone; 0: there is none. */
  readonly lastGeneration: (node: NodeId) => number
  readonly clock: Clock
  readonly log: Log
}

/** From a request's body to its answer: what the listener waits for, which is a little longer than what is tried here. */
export const joinAnswerMs = 15_000
const grantMs = 10_000
/** One step of it: a read, a proposal. */
const stepMs = 3000
const retryMs = 100
/** Enough to find the others by; all of them are in the state that the joiner gets. */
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

/** What an election, another change or a busy moment explains; `change-refused`: another try of the same join was first. */
const passing: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'no-leader',
  'no-quorum',
  'overloaded',
  'timeout',
  'outcome-unknown',
  'change-under-way',
  'change-refused',
])

const tokenAdvice: Readonly<Record<TokenRefusal, string>> = {
  unknown: 'is unknown: it expired long ago or predates a cluster recovery',
  expired: 'has expired',
  'used-up': 'has no uses left',
  revoked: 'was revoked',
}

function tokenRefused(id: string, reason: string): OperatingError {
  const advice = Object.entries(tokenAdvice).find(([refusal]) => refusal === reason)?.[1] ?? reason
  return new OperatingError('token-refused', `join token ${id} ${advice}: create one with: quorate token create`)
}

function answered(status: number, answer: JoinAnswer): Answered {
  return { status, text: encodeJoinAnswer(answer) }
}

/** What is no operating error is an accident of ours; a broken invariant ends the node, as everywhere. */
function operatingError(error: unknown): OperatingError {
  if (error instanceof OperatingError) return error
  if (error instanceof InvariantError) throw error
  return new OperatingError('internal', 'internal error; see the log of the node that handled the join', {
    cause: error,
  })
}
