import { unreachable } from '../../std/assert.ts'
import { isDirectoryId, isNodeId } from '../../model/ids.ts'
import type { ClusterId, NodeId } from '../../model/ids.ts'
import { errorCodes } from '../../model/operating-error.ts'
import type {
  ConnectionHello,
  HandshakeMessage,
  HandshakeRefusalCode,
  HistoryClaim,
  PeerHello,
  SentHello,
  WireVersions,
} from '../../model/cluster/handshake.ts'
import { decodeTermStarts, encodeTermStarts } from '../../model/cluster/term-starts.ts'
import type { Malformed } from './frame.ts'
import { frameTypes } from './frame-types.ts'
import { copyBytes, isIndex, isText, pack, unpack, type PackedValue } from './pack.ts'

/**
 * Encodes handshake messages. A hello is nested as a byte string, because the proofs cover it as sent. Its first six
 * fields and the proof scheme never change, so that any two versions can report a mismatch to each other.
 */

/**
 * The wire versions of this build. Version 2 added call origins and event numbers. Version 1 is unsupported, because
 * its nodes lack replicated sessions.
 */
export const wireVersions: WireVersions = { min: 2, max: 2 }

/** Validated without zod, which the consensus thread would otherwise load just for this. */
const helloFields = [
  (nonce: unknown): nonce is Uint8Array => nonce instanceof Uint8Array && nonce.length === 32,
  (kind: unknown) => kind === 'raft' || kind === 'peer',
  textBetween(1, 32),
  (node: unknown): node is NodeId => typeof node === 'string' && isNodeId(node),
  isIndex,
  textBetween(1, 64),
  textBetween(1, 128),
  isClusterIdOrNull,
  isClusterIdOrNull,
  textBetween(0, 300),
  textBetween(0, 300),
  textBetween(0, 300),
  textBetween(0, 64),
] as const

type Guard<T> = (value: unknown) => value is T
type Guarded<Guards> = { [Key in keyof Guards]: Guards[Key] extends Guard<infer T> ? T : never }

export function encodeHello(hello: ConnectionHello): SentHello {
  const { versions, nonce, kind, lane, peer } = hello
  const { http, peer: peerAddress, raft } = peer.addresses
  const bytes = pack([
    versions.min,
    versions.max,
    nonce,
    kind,
    lane,
    peer.node,
    peer.generation,
    peer.boot,
    peer.clusterName,
    peer.clusterId,
    peer.promised,
    http,
    peerAddress,
    raft,
    peer.version,
    ...laterFields(peer),
  ])
  return { versions, node: peer.node, hello, bytes: copyBytes(bytes) }
}

/** The fields that later releases have appended. */
function laterFields(peer: LaterFields): PackedValue[] {
  const { featureLevel, featureLevelMax = null, directory, commitIndex = 0, history } = peer
  const claim = history === undefined ? [] : [encodeTermStarts(history.terms), history.hasLeader, history.hasDiverged]
  if (directory !== undefined) return [featureLevel ?? null, featureLevelMax, directory, commitIndex, ...claim]
  return featureLevel === undefined ? [] : [featureLevel, featureLevelMax]
}

type LaterFields = Pick<PeerHello, 'featureLevel' | 'directory' | 'commitIndex' | 'history'> & {
  readonly featureLevelMax?: number | null | undefined
}

export function encodeHandshakeMessage(message: HandshakeMessage): { type: number; payload: Uint8Array } {
  const type = frameTypes[message.kind]
  switch (message.kind) {
    case 'dialer-hello':
      return { type, payload: pack([message.hello.bytes]) }
    case 'acceptor-hello':
      return { type, payload: pack([message.hello.bytes, message.proof]) }
    case 'dialer-proof':
      return { type, payload: pack([message.proof]) }
    case 'welcome':
      return { type, payload: pack([]) }
    case 'refuse':
      return { type, payload: pack([message.code, message.message, message.proof]) }
    default:
      return unreachable(message)
  }
}

/** The peer has not proved the secret yet, and decoding can take 40 times the size of a payload. */
const payloadBytesMax = 32 * 1024

export function decodeHandshakeMessage(type: number, payload: Uint8Array): HandshakeMessage | Malformed {
  if (payload.length > payloadBytesMax) return { malformed: `handshake message exceeds ${payloadBytesMax} bytes` }
  const fields = unpack(payload)
  if ('malformed' in fields) return fields
  const [first, second, third] = fields
  switch (type) {
    case frameTypes['dialer-hello']: {
      const hello = decodeHello(first)
      return 'malformed' in hello ? hello : { kind: 'dialer-hello', hello }
    }
    case frameTypes['acceptor-hello']: {
      const hello = decodeHello(first)
      if ('malformed' in hello) return hello
      return isProof(second)
        ? { kind: 'acceptor-hello', hello, proof: copyBytes(second) }
        : { malformed: 'acceptor-hello' }
    }
    case frameTypes['dialer-proof']:
      return isProof(first) ? { kind: 'dialer-proof', proof: copyBytes(first) } : { malformed: 'dialer-proof' }
    case frameTypes.welcome:
      return { kind: 'welcome' }
    case frameTypes.refuse:
      if (!isText(first, 64) || !isText(second, 1000) || !isProof(third)) return { malformed: 'refuse' }
      return { kind: 'refuse', code: refusalCode(first), message: second, proof: copyBytes(third) }
    default:
      return { malformed: `frame type ${type} is not part of the handshake` }
  }
}

function decodeHello(value: unknown): SentHello | Malformed {
  if (!(value instanceof Uint8Array)) return { malformed: 'hello' }
  const bytes = copyBytes(value)
  const fields = unpack(bytes)
  if ('malformed' in fields) return fields
  const [min, max, ...rest] = fields
  if (!isIndex(min) || !isIndex(max) || min > max) return { malformed: 'hello: version range' }
  const versions = { min, max }
  if (Math.max(min, wireVersions.min) > Math.min(max, wireVersions.max)) {
    const id = rest[3]
    return { versions, node: typeof id === 'string' && isNodeId(id) ? id : null, hello: null, bytes }
  }
  const invalid = helloFields.findIndex((isValid, index) => !isValid(rest[index]))
  if (invalid >= 0) return { malformed: `hello: field ${invalid}` }
  const [nonce, kind, lane, node, generation, boot, clusterName, id, promised, http, peer, raft, version] =
    rest as unknown as Guarded<typeof helloFields>
  const addresses = { http, peer, raft }
  const [featureLevel, featureLevelMax, directory, commitIndex, ...claim] = rest.slice(helloFields.length)
  const support = isIndex(featureLevel) && { featureLevel, ...(isIndex(featureLevelMax) && { featureLevelMax }) }
  const log = isDirectoryId(directory) && isIndex(commitIndex) && { directory, commitIndex, ...historyOf(claim) }
  const hello: ConnectionHello = {
    versions,
    nonce: copyBytes(nonce),
    kind,
    lane,
    peer: { node, generation, boot, clusterName, clusterId: id, promised, addresses, version, ...support, ...log },
  }
  return { versions, node, hello, bytes }
}

function historyOf([list, hasLeader, hasDiverged]: readonly unknown[]): { history?: HistoryClaim } {
  const terms = decodeTermStarts(list)
  return terms === undefined
    ? {}
    : { history: { terms, hasLeader: hasLeader === true, hasDiverged: hasDiverged === true } }
}

function textBetween(charsMin: number, charsMax: number): Guard<string> {
  return (value): value is string => isText(value, charsMax) && value.length >= charsMin
}

function isClusterIdOrNull(value: unknown): value is ClusterId | null {
  return value === null || (typeof value === 'string' && /^[0-9a-f-]{1,64}$/.test(value))
}

function isProof(value: unknown): value is Uint8Array {
  return value instanceof Uint8Array && value.length <= 64
}

/** An unknown code from a newer node becomes `internal`. The message still describes the error. */
function refusalCode(text: string): HandshakeRefusalCode {
  if (text === 'already-connected') return text
  return errorCodes.find((code) => code === text) ?? 'internal'
}
