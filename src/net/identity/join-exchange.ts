import { randomBytes } from 'node:crypto'
import type { WireVersions } from '../../model/cluster/handshake.ts'
import type { ClusterId } from '../../model/ids.ts'
import { clockSkewMaxMs } from '../../model/cluster/join.ts'
import type { JoinAnswer, JoinRequest, SentJoinRequest } from '../../model/cluster/join.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { ErrorCode } from '../../model/operating-error.ts'
import { nonceBytes, printable } from './handshake.ts'
import { ExchangeKey } from './join-key.ts'
import type { JoinKey } from './join-key.ts'
import { supportedFeatureLevel } from '../../model/cluster/feature-level.ts'

/**
 * The joiner's side of a join, without I/O. It trusts only a response that the token's key proves over this very
 * request, so a replayed response is rejected. The member's side, below, reveals nothing to a joiner that has not
 * proven the token. Token validity and membership are decided elsewhere.
 */
export class JoinAttempt {
  readonly request: JoinRequest
  readonly #exchangeKey = new ExchangeKey()

  constructor(fields: Omit<JoinRequest, 'key' | 'nonce'>) {
    const nonce = new Uint8Array(randomBytes(nonceBytes))
    this.request = { featureLevel: supportedFeatureLevel, ...fields, key: this.#exchangeKey.publicBytes, nonce }
  }

  /** `sent` is the encoded request. */
  prove(key: JoinKey, sent: Uint8Array): Uint8Array {
    return key.prove(labels.request, [sent])
  }

  /** Verifies the response to this request. */
  read(answer: JoinAnswer, { key, sent }: { readonly key: JoinKey; readonly sent: Uint8Array }): JoinOutcome {
    if (answer.kind === 'refuse') {
      const { code, message, proof } = answer
      const isProven = key.verify(proof, labels.refusal, [sent, ...refusalParts(code, message)])
      return { kind: 'refused', isProven, error: new OperatingError(code, printable(message)) }
    }
    if (!key.verify(answer.proof, labels.welcome, [sent, answer.key, answer.sealed])) return unverified
    const grant = key.open(answer.sealed, {
      own: this.#exchangeKey,
      theirs: answer.key,
      context: key.prove(labels.sealed, [sent, answer.key]),
    })
    return grant === null ? unverified : { kind: 'welcome', grant }
  }
}

export type JoinOutcome =
  /** `grant` is the decrypted JoinGrant. */
  | { readonly kind: 'welcome'; readonly grant: Uint8Array }
  | { readonly kind: 'refused'; readonly isProven: boolean; readonly error: OperatingError }
  /** A welcome without a valid proof. */
  | { readonly kind: 'not-believed' }

/** The member's checks of a request, before it consults the token state, the configuration or the directory. */
export function checkJoinRequest(sent: SentJoinRequest, responder: Responder): JoinCheck {
  const { clusterId, clusterName, now, versions } = responder
  // Derive the key for the cluster that the token names, to tell a token from before a recovery from a forged one.
  const key = responder.keyOf(sent.clusterId, sent.tokenId)
  const hasProven = key.verify(sent.proof, labels.request, [sent.bytes])
  const proven = hasProven ? key : null
  const refuse = (code: ErrorCode, message: string): JoinCheck => ({
    kind: 'refused',
    key: proven,
    error: new OperatingError(code, message),
  })
  if (sent.clusterId !== clusterId) {
    return refuse(
      'wrong-cluster',
      `the join token is for cluster ${sent.clusterId}, but this node belongs to "${clusterName}" (${clusterId}): use an address of the token's cluster, or create a token here with: quorate token create`,
    )
  }
  if (!hasProven) {
    return refuse(
      'token-refused',
      `the join token was not issued by cluster "${clusterName}" or has been modified: create one with: quorate token create`,
    )
  }
  const { request } = sent
  if (request === null) {
    const range = ({ min, max }: WireVersions): string => (min === max ? `version ${min}` : `versions ${min} to ${max}`)
    return refuse(
      'incompatible-version',
      `the cluster speaks wire ${range(versions)}, but the joining node speaks ${range(sent.versions)}: start it with the cluster's release, or upgrade the cluster first`,
    )
  }
  if (request.clusterName !== null && request.clusterName !== clusterName) {
    return refuse(
      'wrong-cluster',
      `the cluster is called "${clusterName}", but the configuration of node ${request.node} says "${request.clusterName}": remove or correct its cluster.name`,
    )
  }
  const skewMs = request.clock - now
  if (Math.abs(skewMs) > clockSkewMaxMs) {
    const apart = `${Math.round(Math.abs(skewMs) / 1000)} s ${skewMs > 0 ? 'ahead of' : 'behind'}`
    return refuse(
      'clock-skew',
      `the clock of node ${request.node} is ${apart} the cluster's, more than ${clockSkewMaxMs / 1000} s: synchronize it, for example with NTP, and restart the node`,
    )
  }
  return { kind: 'proven', key, request }
}

export type Responder = {
  readonly clusterId: ClusterId
  readonly clusterName: string
  readonly keyOf: (clusterId: ClusterId, tokenId: string) => JoinKey
  readonly now: number
  readonly versions: WireVersions
}

export type JoinCheck =
  | { readonly kind: 'proven'; readonly key: JoinKey; readonly request: JoinRequest }
  /** `key` is null if the joiner has not proven the token. The refusal then carries no proof. */
  | { readonly kind: 'refused'; readonly key: JoinKey | null; readonly error: OperatingError }

/** Returns null if the joiner's public key is invalid. */
export function welcomeJoiner(
  grant: Uint8Array,
  to: { readonly key: JoinKey; readonly sent: Joining },
): Welcome | null {
  const { key, sent } = to
  const own = new ExchangeKey()
  const context = key.prove(labels.sealed, [sent.bytes, own.publicBytes])
  const sealed = key.seal(grant, { own, theirs: sent.request.key, context })
  if (sealed === null) return null
  const proof = key.prove(labels.welcome, [sent.bytes, own.publicBytes, sealed])
  return { kind: 'welcome', key: own.publicBytes, sealed, proof }
}

export function refuseJoiner(error: OperatingError, to: RefusedJoiner): JoinAnswer {
  const { code } = error
  // Truncate to the codec's limit first, so that the proof covers what is sent.
  const message = printable(error.message)
  const proof = to?.key.prove(labels.refusal, [to.sent, ...refusalParts(code, message)]) ?? new Uint8Array(0)
  return { kind: 'refuse', code, message, proof }
}

type Joining = { readonly bytes: Uint8Array; readonly request: JoinRequest }
type Welcome = JoinAnswer & { readonly kind: 'welcome' }
/** Null if the joiner has not proven the token. */
type RefusedJoiner = { readonly key: JoinKey; readonly sent: Uint8Array } | null

/** Labels differ by direction and purpose, so that a proof cannot be reflected or reused. */
const labels = {
  request: 'quorate join 1, request',
  welcome: 'quorate join 1, welcome',
  refusal: 'quorate join 1, refusal',
  sealed: 'quorate join 1, sealed',
} as const

const unverified = { kind: 'not-believed' } as const

function refusalParts(code: string, message: string): Uint8Array[] {
  return [Buffer.from(code), Buffer.from(message)]
}
