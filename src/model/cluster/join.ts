import type { WireVersions } from './handshake.ts'
import type { ClusterId, NodeId } from '../ids.ts'
import type { ErrorCode } from '../operating-error.ts'

/**
 * The messages between a node with a join token and a cluster member: one request and one response. See
 * net/identity/join-exchange.ts for the protocol and net/wire/join-codec.ts for the encoding.
 */

/** The peer listener accepts joins here, as a plain HTTP POST. */
export const joinPath = '/join'

/** Maximum response size. It leaves space for the longest secret that a file may hold. */
export const joinBytesMax = 64 * 1024

/** A join is refused beyond this clock skew, because token expiry and the idempotency window depend on time. */
export const clockSkewMaxMs = 60_000

/** The request's proof covers these fields as they were sent. */
export type JoinRequest = {
  readonly versions: WireVersions
  readonly tokenId: string
  /** The cluster that the token names. */
  readonly clusterId: ClusterId
  /** The cluster name in the joiner's configuration, if any. */
  readonly clusterName: string | null
  readonly node: NodeId
  /** Wall time of the joiner, ms. */
  readonly clock: number
  /** The Quorate version, for display. */
  readonly version: string
  /** The highest feature level that the joiner supports. Absent: 1. */
  readonly featureLevel?: number | undefined
  /** The joiner's ephemeral X25519 public key. */
  readonly key: Uint8Array
  /** 32 random bytes, new for each request. */
  readonly nonce: Uint8Array
  /** A random id that the joiner stores before its first request, and repeats. Since feature level 11. */
  readonly machine?: string | undefined
  /** It also has a cluster secret, which it tries if the cluster awaits it but refuses the token. */
  readonly hasSecret?: boolean | undefined
  /** Sent by `quorate join`. The member then decides the id, and `node` only names the request. */
  readonly enrol?: EnrolmentRequest | undefined
}

/** What a machine without any files asks for. Since feature level 10. */
export type EnrolmentRequest = {
  /** The public key for its certificate, as SPKI. It also identifies the machine in a second attempt. */
  readonly publicKey: Uint8Array
  /** The name or address at which others should reach it. */
  readonly host: string
  /** Its IP address, in case the CA may not certify `host`. */
  readonly address: string
  /** The ports that the member should try to reach. */
  readonly ports: readonly number[]
  /** The id that it must get. */
  readonly id: NodeId | null
  /** The id that it had before, which it gets if that is free. */
  readonly formerId: NodeId | null
}

export type Enrolment = {
  readonly node: NodeId
  /** The requested host, or else the address. */
  readonly host: string
  /** The node's certificate, followed by the CA's. */
  readonly certificate: string
  /** Sections of a configuration file. */
  readonly settings: Readonly<Record<string, unknown>>
  /** Those of the ports that the member could not reach. */
  readonly closedPorts: readonly number[]
  /** The IP address from which the request came. Absent before 0.12.0. */
  readonly seenFrom?: string | undefined
  /** How many of the other members may vote, and are not down. */
  readonly possibleVoters: number
}

/** A request and the bytes that its proof covers, including fields that only a newer node knows. */
export type SentJoinRequest = {
  readonly versions: WireVersions
  readonly tokenId: string
  readonly clusterId: ClusterId
  /** Null if there is no common wire version. */
  readonly request: JoinRequest | null
  readonly bytes: Uint8Array
  readonly proof: Uint8Array
}

export type JoinAnswer =
  | {
      readonly kind: 'welcome'
      /** The responder's ephemeral X25519 public key. */
      readonly key: Uint8Array
      /** A JoinGrant that only the joiner can decrypt. */
      readonly sealed: Uint8Array
      /** Covers the request bytes, `key` and `sealed`. */
      readonly proof: Uint8Array
    }
  | {
      readonly kind: 'refuse'
      readonly code: ErrorCode
      readonly message: string
      /** Covers the request bytes, `code` and `message`. Empty unless the joiner has proven the token. */
      readonly proof: Uint8Array
    }

/** What a joiner needs to become a member. */
export type JoinGrant = {
  readonly clusterId: ClusterId
  readonly clusterName: string
  readonly secret: string
  /** The `HOST:PORT` of the members' peer listeners. */
  readonly peers: readonly string[]
  /** The response to `enrol`. */
  readonly enrolment?: Enrolment | undefined
}
