import { lowestFeatureLevel } from '../../model/cluster/feature-level.ts'
import { assert, unreachable } from '../../std/assert.ts'
import type {
  AdmitPeer,
  ConnectionHello,
  HandshakeMessage,
  HandshakeRefusalCode,
  PeerHello,
  SentHello,
  WireVersions,
} from '../../model/cluster/handshake.ts'
import type { ClusterId, NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { ErrorCode } from '../../model/operating-error.ts'
import { areNamesakes } from './namesakes.ts'
import type { ClusterSecret } from './secret.ts'

/**
 * The handshake of one connection, as a state machine without I/O: dialer hello -> acceptor hello and proof -> dialer
 * proof -> acceptor welcome. Either side may refuse at any point. A hello describes its node. A proof is an HMAC of
 * both hellos under the cluster secret (proof.ts).
 *
 * Until a peer has sent a valid proof, only its version range is trusted, and its refusals are never fatal to this
 * node. Peers without a common version still exchange proofs, so that each knows whom it refuses. The transport handles
 * sockets, deadlines and competing connections.
 */
export class Handshake {
  readonly #options: HandshakeOptions
  readonly #ownHello: ConnectionHello
  #state: 'start' | 'await-hello' | 'await-proof' | 'deciding' | 'await-welcome' | 'done'
  #received: SentHello | null = null
  #peer: PeerHello | null = null
  #hasProven = false

  constructor(options: HandshakeOptions) {
    assert(options.own.hello !== null, 'the own hello can always be read')
    this.#options = options
    this.#ownHello = options.own.hello
    this.#state = options.role === 'dialer' ? 'start' : 'await-hello'
  }

  /** The dialer sends the first message. */
  start(): HandshakeStep {
    assert(this.#state === 'start', 'only a dialer starts, once')
    this.#state = 'await-hello'
    return { kind: 'waiting', send: [{ kind: 'dialer-hello', hello: this.#options.own }] }
  }

  receive(message: HandshakeMessage): HandshakeStep {
    if (this.#state === 'done') return { kind: 'waiting', send: [] }
    switch (message.kind) {
      case 'dialer-hello':
        if (this.#options.role !== 'acceptor' || this.#state !== 'await-hello') return this.#unexpected(message)
        return this.#answerHello(message.hello)
      case 'acceptor-hello':
        if (this.#options.role !== 'dialer' || this.#state !== 'await-hello') return this.#unexpected(message)
        this.#received = message.hello
        return this.#checkProof(message.proof)
      case 'dialer-proof':
        if (this.#options.role !== 'acceptor' || this.#state !== 'await-proof') return this.#unexpected(message)
        return this.#checkProof(message.proof)
      case 'welcome':
        if (this.#state !== 'await-welcome') return this.#unexpected(message)
        return this.#open([])
      case 'refuse':
        return this.#refusedByPeer(message)
      default:
        return unreachable(message)
    }
  }

  /** Call after `proven` if the transport accepts the peer. Runs the `admit` check and continues the handshake. */
  admit(): HandshakeStep {
    assert(this.#state === 'deciding' && this.#peer !== null, 'only a proven peer can be admitted')
    const error = this.#options.admit(this.#peer)
    if (error !== null && fatalCodes.has(error.code) && this.#options.isHelloStale()) {
      // This node has joined a cluster since the hellos, and the peer may have too. Retry instead of failing.
      const again = this.#refusal('already-connected', 'the cluster formed during this handshake; reconnect')
      return this.#end({ why: 'outgrown' }, [again])
    }
    if (error !== null) return this.refuse(error)
    if (this.#options.role === 'acceptor') return this.#open([{ kind: 'welcome' }])
    this.#state = 'await-welcome'
    return { kind: 'waiting', send: [{ kind: 'dialer-proof', proof: this.#prove('proof', []) }] }
  }

  refuse(error: OperatingError): HandshakeStep {
    return this.#refuse(error, false)
  }

  /** Ends the handshake without an error, because another connection has won this lane or is about to. */
  giveWay(): HandshakeStep {
    const peer = this.#peer
    assert(peer !== null, 'gives way to a proven peer only')
    const send = [this.#refusal('already-connected', 'this lane already has a connection')]
    return this.#end({ why: 'already-connected', peer }, send)
  }

  #answerHello(received: SentHello): HandshakeStep {
    this.#received = received
    this.#state = 'await-proof'
    const proof = this.#prove('proof', [])
    return { kind: 'waiting', send: [{ kind: 'acceptor-hello', hello: this.#options.own, proof }] }
  }

  #checkProof(proof: Uint8Array): HandshakeStep {
    const { role, secret } = this.#options
    this.#hasProven = secret.verify(proof, label(other(role), 'proof'), this.#transcript())
    const mismatch = this.#mismatch()
    if (mismatch !== null) return this.#refuse(mismatch, false)
    if (!this.#hasProven) return this.#refuse(wrongSecret(), false)
    const peer = this.#received?.hello?.peer
    assert(peer !== undefined, 'a hello of a common version can be read')
    this.#peer = peer
    return this.#checkPeer(peer)
  }

  /** The error for a missing common wire version, or null. */
  #mismatch(): OperatingError | null {
    const own = this.#options.own.versions
    const theirs = this.#received?.versions
    if (theirs === undefined) return null
    const [older, newer] = own.max < theirs.min ? [own, theirs] : [theirs, own]
    if (this.#received?.hello !== null && newer.min <= older.max) return null
    const ranges = `this node speaks ${rangeText(own)} and the other ${rangeText(theirs)}`
    const remedy = `upgrade the older node through a release that speaks both ${older.max} and ${newer.min}`
    return new OperatingError('incompatible-version', `${ranges}; ${remedy}`)
  }

  /** The order of the checks decides which problem is reported first. */
  #checkPeer(peer: PeerHello): HandshakeStep {
    const own = this.#ownHello
    const theirs = this.#received?.hello
    if (theirs?.kind !== own.kind || theirs.lane !== own.lane) {
      const message = `expected a connection for ${own.kind}/${own.lane}, not ${theirs?.kind}/${theirs?.lane}`
      return this.#refuse(new OperatingError('bad-request', message), false)
    }
    if (peer.clusterName !== own.peer.clusterName) {
      const names = `"${own.peer.clusterName}" (${own.peer.node}) and "${peer.clusterName}" (${peer.node})`
      return this.#refuse(
        new OperatingError('wrong-cluster', `the nodes belong to different clusters: ${names}`),
        false,
      )
    }
    if (peer.clusterId !== null && own.peer.clusterId !== null && peer.clusterId !== own.peer.clusterId) {
      const ids = `${own.peer.clusterId} (${own.peer.node}) and ${peer.clusterId} (${peer.node})`
      const message = `two clusters are called "${peer.clusterName}": ${ids}; after a restore or recovery, old nodes must join again, with "quorate join LINK --replace" in a cluster from "quorate create", and otherwise with an empty data directory`
      return this.#refuse(new OperatingError('wrong-cluster', message), false)
    }
    if (peer.boot === own.peer.boot) return this.#end({ why: 'self' }, [])
    const otherHistory = this.#options.checkHistory?.(peer) ?? null
    if (otherHistory !== null) return this.#refuse(otherHistory, false)
    if (peer.node === own.peer.node && areNamesakes(peer, own.peer)) {
      const message = `two data directories have the node id ${peer.node}; the members admit one of them, and tell the other to stop`
      return this.#refuse(new OperatingError('bad-config', message), false)
    }
    if (peer.node === own.peer.node) {
      const message = `two live processes have the node id ${peer.node}; ${duplicateAdvice(peer.node)}`
      return this.#refuse(new OperatingError('duplicate-node', message), yieldsTo(own.peer, peer))
    }
    this.#state = 'deciding'
    return { kind: 'proven', peer }
  }

  #open(send: readonly HandshakeMessage[]): HandshakeStep {
    assert(this.#peer !== null && this.#received !== null, 'only a proven peer is welcome')
    this.#state = 'done'
    const version = Math.min(this.#options.own.versions.max, this.#received.versions.max)
    return { kind: 'open', peer: this.#peer, version, send }
  }

  #refuse(error: OperatingError, fatal: boolean): HandshakeStep {
    const send = [this.#refusal(error.code, error.message)]
    return this.#end({ why: 'refused', by: 'us', error, ...this.#provenPeer(), fatal }, send)
  }

  #refusedByPeer(message: HandshakeMessage & { kind: 'refuse' }): HandshakeStep {
    const { role, secret } = this.#options
    const peer = this.#received?.hello?.peer ?? null
    const trusted =
      this.#received !== null &&
      secret.verify(message.proof, label(other(role), 'refusal'), [
        ...this.#transcript(),
        utf8.encode(message.code),
        utf8.encode(message.message),
      ])
    const proven = trusted ? peer : null
    this.#hasProven ||= trusted
    // Report a version mismatch from this node's point of view.
    const mismatch = this.#mismatch()
    if (mismatch !== null) {
      return this.#end({ why: 'refused', by: 'peer', error: mismatch, ...this.#provenPeer(), fatal: false }, [])
    }
    if (message.code === 'already-connected') return this.#end({ why: 'already-connected', peer: proven }, [])
    const spared = proven?.node === this.#ownHello.peer.node && !yieldsTo(this.#ownHello.peer, proven)
    const fatal = trusted && fatalCodes.has(message.code) && !spared
    if (fatal && this.#options.isHelloStale()) return this.#end({ why: 'outgrown' }, [])
    const node = proven?.node ?? null
    const error = new OperatingError(
      message.code,
      `refused by ${node ?? 'the other side'}: ${printable(message.message)}`,
    )
    const clusterId = proven?.clusterId ?? null
    return this.#end(
      { why: 'refused', by: 'peer', error, node, clusterId, fatal, ...(proven && { hello: proven }) },
      [],
    )
  }

  #unexpected(message: HandshakeMessage): HandshakeStep {
    return this.#end({ why: 'malformed', detail: `unexpected ${message.kind} message` }, [])
  }

  #end(end: HandshakeEnd, send: readonly HandshakeMessage[]): HandshakeStep {
    this.#state = 'done'
    return { kind: 'ended', end, send }
  }

  #refusal(code: HandshakeRefusalCode, text: string): HandshakeMessage {
    // Truncate to the codec's limit first, so that the proof covers what is sent.
    const message = printable(text)
    // An unauthenticated peer gets no proof, so that it cannot use this node as an oracle.
    const proof = this.#hasProven
      ? this.#prove('refusal', [utf8.encode(code), utf8.encode(message)])
      : new Uint8Array(0)
    return { kind: 'refuse', code, message, proof }
  }

  #provenPeer(): { node: NodeId | null; clusterId: ClusterId | null } {
    if (!this.#hasProven) return { node: null, clusterId: null }
    return { node: this.#received?.node ?? null, clusterId: this.#received?.hello?.peer.clusterId ?? null }
  }

  #prove(what: 'proof' | 'refusal', more: readonly Uint8Array[]): Uint8Array {
    return this.#options.secret.prove(label(this.#options.role, what), [...this.#transcript(), ...more])
  }

  /** Both hellos as sent, the dialer's first. */
  #transcript(): Uint8Array[] {
    assert(this.#received !== null, 'a transcript needs both hellos')
    const own = this.#options.own.bytes
    return this.#options.role === 'dialer' ? [own, this.#received.bytes] : [this.#received.bytes, own]
  }
}

export type HandshakeRole = 'dialer' | 'acceptor'

export type HandshakeOptions = {
  readonly role: HandshakeRole
  readonly own: SentHello
  readonly secret: ClusterSecret
  readonly admit: AdmitPeer
  /** Runs before the checks for a duplicate, which could stop the wrong one of two processes with different histories. */
  readonly checkHistory?: AdmitPeer | undefined
  /**
   * True if this node has joined a cluster, or agreed to create one, since it sent its hello. A stale hello can make a
   * node look wiped, so the handshake must be repeated.
   */
  readonly isHelloStale: () => boolean
}

/** The next action: send the messages in order, then proceed according to `kind`. */
export type HandshakeStep =
  | { readonly kind: 'waiting'; readonly send: readonly HandshakeMessage[] }
  /** The peer has proven the secret. Check for competing connections, then call `admit`, `refuse` or `giveWay`. */
  | { readonly kind: 'proven'; readonly peer: PeerHello }
  | {
      readonly kind: 'open'
      readonly peer: PeerHello
      /** The negotiated wire version. */
      readonly version: number
      readonly send: readonly HandshakeMessage[]
    }
  | { readonly kind: 'ended'; readonly end: HandshakeEnd; readonly send: readonly HandshakeMessage[] }

export type HandshakeEnd =
  | { readonly why: 'self' }
  /** `peer` is null if the refusal had no valid proof. */
  | { readonly why: 'already-connected'; readonly peer: PeerHello | null }
  /** The cluster bootstrapped during the handshake, so a hello may be stale. Retry. */
  | { readonly why: 'outgrown' }
  | { readonly why: 'malformed'; readonly detail: string }
  | {
      readonly why: 'refused'
      readonly by: 'us' | 'peer'
      readonly error: OperatingError
      /** The peer's id, if it has proven the secret. */
      readonly node: NodeId | null
      /** The peer's cluster, if it has proven the secret. */
      readonly clusterId: ClusterId | null
      /** The peer's hello, if it is the peer that has refused, with a valid proof. */
      readonly hello?: PeerHello
      /** This node must stop. */
      readonly fatal: boolean
    }

export function duplicateAdvice(node: NodeId): string {
  return `stop one of the two or change its node.id; if both have stopped, run "quorate node replace ${node}" on a member, and start one with an empty node.dataDir`
}

export function wrongSecret(): OperatingError {
  return new OperatingError(
    'wrong-secret',
    'the other side could not prove the cluster secret; cluster.secret must be the same on every node',
  )
}

/**
 * A peer that could be admitted must use TLS. Any other gets the refusal of its level, which says how to upgrade. The
 * peer's level is covered by its proof, so breaking TLS handshakes cannot force a downgrade.
 */
export function refusePlaintext({ featureLevel = 1 }: Pick<PeerHello, 'featureLevel'>): OperatingError | null {
  return featureLevel >= lowestFeatureLevel
    ? new OperatingError('bad-request', 'plaintext is refused: both nodes support TLS')
    : null
}

export const nonceBytes = 32

/** Refusal messages are truncated to this length, which is within the codec's limit. */
export const refusalMessageCharsMax = 500

/** The refusals that stop the node that receives them. */
export const fatalCodes: ReadonlySet<HandshakeRefusalCode> = new Set<ErrorCode>([
  'wiped-node',
  'duplicate-node',
  'stale-generation',
])
const utf8 = new TextEncoder()

function rangeText({ min, max }: WireVersions): string {
  return min === max ? `wire version ${min}` : `wire versions ${min} to ${max}`
}

function other(role: HandshakeRole): HandshakeRole {
  return role === 'dialer' ? 'acceptor' : 'dialer'
}

/** Labels differ by direction and purpose, so that a proof cannot be reflected or reused. */
function label(role: HandshakeRole, what: 'proof' | 'refusal'): string {
  return `quorate handshake 1, ${role}, ${what}`
}

/**
 * Decides which of two processes with the same node id must stop. Both sides reach the same result. A process without a
 * cluster yields to one with a cluster. Otherwise the higher generation yields, because a copied data directory
 * continues the count of its original.
 */
export function yieldsTo(own: PeerHello, peer: PeerHello): boolean {
  if ((own.clusterId === null) !== (peer.clusterId === null)) return own.clusterId === null
  if (own.generation !== peer.generation) return own.generation > peer.generation
  return own.boot > peer.boot
}

/** Makes untrusted text safe for a log or terminal. */
export function printable(text: string): string {
  const cut = text.length > refusalMessageCharsMax ? `${text.slice(0, refusalMessageCharsMax - 3)}...` : text
  // Lone surrogates go too: encoding would change them and invalidate the proof.
  return cut.replaceAll(/[\p{Cc}\p{Cf}\p{Cs}]/gu, ' ')
}
