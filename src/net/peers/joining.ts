import type { BackoffLimits } from '../../std/backoff.ts'
import { Backoff } from '../../std/backoff.ts'
import type { Clock } from '../../std/clock.ts'
import { pause } from '../../std/pause.ts'
import type { Random } from '../../std/random.ts'
import { JoinAttempt } from '../identity/join-exchange.ts'
import type { JoinKey } from '../identity/join-key.ts'
import type { Log } from '../../std/log/log.ts'
import type { ClusterId, NodeId } from '../../model/ids.ts'
import type { EnrolmentRequest, JoinGrant, JoinRequest } from '../../model/cluster/join.ts'
import { parseAddress } from '../../model/addresses.ts'
import { notForNodes } from '../../model/cluster/port-mixups.ts'
import { describeError, OperatingError } from '../../model/operating-error.ts'
import type { ErrorCode } from '../../model/operating-error.ts'
import { wireVersions } from '../wire/handshake-codec.ts'
import { decodeJoinAnswer, decodeJoinGrant, encodeJoinBody, encodeJoinRequest } from '../wire/join-codec.ts'
import { joinerKey } from '../identity/link-keys.ts'
import { hasSentCertificate, tlsFailureOf } from '../transport/link-tls.ts'
import type { HttpResponse, postJoin } from './join-post.ts'

/**
 * Joins a cluster with a join token, trying the addresses in turn until a member accepts it or refuses it permanently.
 * Joining is idempotent, so every other failure is retried, such as a leader that dies during the join.
 */
export async function joinCluster(options: JoiningOptions): Promise<JoinGrant> {
  const { addresses, clock, random, signal, log, waiting } = options
  const backoff = new Backoff(backoffLimits, random)
  /** The last failure of each address. */
  const lastFailures = new Map<string, string>()
  /** Consecutive rounds in which every address refused permanently. */
  let refusedRounds = 0
  for (;;) {
    const refusals: OperatingError[] = []
    for (const address of addresses) {
      const outcome = await tryJoin(address, options)
      if (signal.aborted) throw stopped()
      if (outcome.kind === 'welcome') return outcome.grant
      if (outcome.kind === 'refused' && outcome.isFinal) throw outcome.error
      if (outcome.kind === 'refused' && finalCodes.has(outcome.error.code)) refusals.push(outcome.error)
      const why = outcome.kind === 'refused' ? outcome.error.message : outcome.why
      if (lastFailures.get(address) === why) continue
      lastFailures.set(address, why)
      log.warn('join-waits', { address, why })
      waiting(why)
    }
    const [refusal] = refusals
    // These refusals have no proof, but are accepted once every address has repeated them.
    refusedRounds = refusals.length === addresses.length ? refusedRounds + 1 : 0
    if (refusal !== undefined && refusedRounds >= refusedRoundsMax) throw refusal
    await pause(backoff.next(), { signal, clock })
    if (signal.aborted) throw stopped()
  }
}

export type JoiningOptions = Pick<JoinRequest, 'machine' | 'hasSecret'> & {
  /** HOST:PORT of peer listeners. */
  readonly addresses: readonly string[]
  readonly token: { readonly id: string; readonly clusterId: ClusterId; readonly key: JoinKey }
  readonly node: NodeId
  /** The configured cluster name, if any. */
  readonly clusterName: string | null
  readonly version: string
  readonly enrol?: EnrolmentRequest
  /** Aborting rejects with `stopped`. */
  readonly signal: AbortSignal
  /** Called when the reason for waiting changes. */
  readonly waiting: (why: string) => void
  readonly postJoin: typeof postJoin
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

const backoffLimits: BackoffLimits = { minMs: 200, maxMs: 5000 }
/** Rounds of unproven refusals from all addresses before the join fails. */
const refusedRoundsMax = 3

/** Failures that only an operator can fix. */
const finalCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'token-refused',
  'wrong-cluster',
  'duplicate-node',
  'wiped-node',
  'clock-skew',
  'incompatible-version',
  'bad-config',
])

type Outcome =
  | { readonly kind: 'welcome'; readonly grant: JoinGrant }
  | { readonly kind: 'refused'; readonly isFinal: boolean; readonly error: OperatingError }
  | { readonly kind: 'failed'; readonly why: string }

async function tryJoin(address: string, options: JoiningOptions): Promise<Outcome> {
  const { token, node, clusterName, version, clock, signal, postJoin: post } = options
  const attempt = new JoinAttempt({
    versions: wireVersions,
    tokenId: token.id,
    clusterId: token.clusterId,
    clusterName,
    node,
    clock: clock.now(),
    version,
    enrol: options.enrol,
    machine: options.machine,
    hasSecret: options.hasSecret,
  })
  const sent = encodeJoinRequest(attempt.request)
  const body = encodeJoinBody({ bytes: sent, proof: attempt.prove(token.key, sent) })
  const failed = (why: string): Outcome => ({ kind: 'failed', why: `cannot join through ${address}: ${why}` })
  let response: HttpResponse
  try {
    response = await post(address, { body, signal, key: joinerKey(token, node) }).catch((error: unknown) => {
      if (tlsFailureOf(error) === 'other') throw error
      // In plaintext, an older cluster can answer and a newer one can explain a wrong token. The exchange has its own
      // encryption.
      return post(address, { body, signal, key: null })
    })
  } catch (error) {
    return hasSentCertificate(error) ? wrongPort(address) : failed(describeError(error))
  }
  const answer = decodeJoinAnswer(response.body)
  if ('malformed' in answer) return isFromHttpApi(response) ? wrongPort(address) : failed(describeUnexpected(response))
  const outcome = attempt.read(answer, { key: token.key, sent })
  if (outcome.kind === 'not-believed')
    return failed("the responder could not prove that it belongs to the token's cluster")
  if (outcome.kind === 'refused') {
    const { code, message } = outcome.error
    const error = new OperatingError(code, `cannot join through ${address}: refused: ${message}`)
    return { kind: 'refused', isFinal: outcome.isProven && finalCodes.has(code), error }
  }
  const grant = decodeJoinGrant(outcome.grant)
  if ('malformed' in grant) return failed(`invalid response: ${grant.malformed}`)
  return { kind: 'welcome', grant }
}

function wrongPort(address: string): Outcome {
  const why = notForNodes(parseAddress(address)?.port ?? 0)
  return {
    kind: 'refused',
    isFinal: false,
    error: new OperatingError('bad-config', `cannot join through ${address}: ${why}`),
  }
}

function isFromHttpApi({ status, body }: HttpResponse): boolean {
  return status < 500 && Buffer.from(body).toString().startsWith('{"error":{"code":')
}

/** Explains a response that did not come from the join endpoint. */
function describeUnexpected({ status }: HttpResponse): string {
  switch (status) {
    case 408:
    case 429:
      return 'the node is busy with other joins'
    case 426:
      return 'this is a raft listener or a node without join token support; use a peer address (listen.peer)'
    default:
      return `the responder (status ${status}) is not a peer listener; use a peer address (listen.peer)`
  }
}

function stopped(): OperatingError {
  return new OperatingError('stopped', 'this node was stopped before it joined the cluster')
}
