/**
 * Who a request is from, and the keys under which features keep what belongs to that caller.
 *
 * A caller is a principal (its name, the credential that proved it, its roles and its claims) and the headers that it
 * forwards. Every `RequestContext` is one, so nothing is allocated for an ordinary call, and nothing but the context
 * travels or is stored.
 *
 * A caller has two identities. Its name, such as `key:ci`, is for people, and passes to a later key of that name. Its
 * credential is one API key with all the secrets that `key rotate` gives it, or one subject of one issuer: a new key of
 * an old name is another credential. A token that the cluster issues carries the principal of the key or user behind
 * it, so it is the same caller.
 *
 * Data belongs to the credential, and ends with it. Only what must survive the replacement of a key belongs to the
 * name. `callerKeys` lists which is which; features take their keys from there and never compare `principal.id`.
 */
import { sha256Hex } from '../../std/hash.ts'
import type { HeaderValues } from './caller-headers.ts'
import type { Principal, RequestContext } from './principal.ts'
import { isRealmOfSub } from './realm.ts'
import { isSecretName } from '../secrets.ts'

export type CallerIdentity = {
  /** Null if authentication is off. */
  readonly principal: Principal | null
  /** The headers that the server receives from this caller. */
  readonly forwardedHeaders?: HeaderValues | undefined
}

/** The caller of a call, with the headers that it forwards. */
export function callerOf(call: {
  readonly context?: RequestContext | undefined
  readonly forwardedHeaders?: HeaderValues | undefined
}): CallerIdentity {
  return { principal: call.context?.principal ?? null, forwardedHeaders: call.forwardedHeaders }
}

/**
 * For each kind of data, the function that derives its storage key from the caller. Without authentication a key is
 * null, unless it covers forwarded headers.
 */
export const callerKeys = {
  process: credentialKeyOf,
  home: credentialKeyOf,
  stepFiles: credentialKeyOf,
  /** Personal credentials, logins and exchanged tokens. */
  account: credentialKeyOf,
  listing: credentialKeyOf,
  task: credentialKeyOf,
  recentCall: credentialKeyOf,
  usage: credentialKeyOf,
  /** A connection that is opened with the caller's headers. */
  connection: keyWithHeadersOf,
  heldCall: keyWithHeadersOf,
  /** A token may be renewed between a call and its retry, and must not make the retry a second call. */
  storedAnswer: (caller: CallerIdentity | undefined) => keyWithHeadersOf(caller, (name) => !isSecretName(name)),

  /** Sessions, and the tickets that stand in for one. */
  session: ownerNameOf,
  /** Runs and schedules, and the idempotency keys of operations. */
  run: ownerNameOf,
  /** Who has written a version of a server, sent an upload or set a named credential. `nameOfAuthor` shows it. */
  author: ownerNameOf,
  rateLimit: nameOf,
  /** The choice of a replica or an endpoint, and the share of a queue. */
  affinity: nameOf,
} as const

/** Stands for the credential and the name of the one user that there is without authentication. */
export const anonymousKey = 'anonymous'

/** Who is charged in a `Budget`. Without authentication all callers are one quota owner. */
export function quotaOwnerOf(caller: CallerIdentity | undefined): string {
  return nameOf(caller) ?? ''
}

/**
 * The caller as records and messages name it. Releases before feature level 4 also indexed held calls and answers by
 * it.
 */
export function nameOf(caller: CallerIdentity | undefined): string | null {
  return caller?.principal?.id ?? null
}

/** A name from `auth.jwt.subjectClaim` gets its realm, because an equal value of another claim is somebody else's. */
function ownerNameOf(caller: CallerIdentity | undefined): string | null {
  const realm = caller?.principal?.issuer
  return realm === undefined || isRealmOfSub(realm) ? nameOf(caller) : JSON.stringify([realm, nameOf(caller)])
}

/** The principal's id in a key of `callerKeys.author`. No id begins with a bracket. */
export function nameOfAuthor(author: string): string {
  return author.startsWith('[') ? (JSON.parse(author) as [realm: string, name: string])[1] : author
}

/**
 * An opaque key of 33 characters for the caller's credential. It is the same on every node, and safe in a file name.
 */
export function credentialKeyOf(caller: CallerIdentity | undefined): string | null {
  const principal = caller?.principal
  if (!principal) return null
  let key = credentialKeys.get(principal)
  if (key === undefined) credentialKeys.set(principal, (key = credentialKey(principal)))
  return key
}

/**
 * Stored accounts and homes depend on this form. `assumedIssuer` stands in for a principal that was stored without its
 * own.
 */
export function credentialKey({ id, keyId = '', issuer, removals }: Principal, assumedIssuer = ''): string {
  const proof = id.startsWith('jwt:') ? (issuer ?? assumedIssuer) : keyId
  const isKey = id.startsWith('key:')
  // A readmitted user is another credential, as a new key is, and so starts with nothing.
  const parts = removals && !isKey ? [id, proof, removals] : [id, proof]
  return `${isKey ? apiKeyPrefix : 'p'}${sha256Hex(JSON.stringify(parts)).slice(0, 32)}`
}

/** Whether a key of `callerKeys` is that of an API key. */
export function isOfApiKey(key: string): boolean {
  return key.startsWith(apiKeyPrefix)
}

/** The credential that a key of `callerKeys` belongs to, unless that key is a name. */
export function credentialIn(key: string): string {
  return key.slice(0, credentialKeyLength)
}

/**
 * Tells the features that keep something for a caller when it is removed, or its API key is revoked, expires or leaves
 * the files.
 */
export type Revocations = {
  /**
   * The listener ends whatever it holds under a key for which `hasEnded` is true. It is called when this node learns
   * that a key has ended, and soon after it subscribes, once the node has caught up. So it must be idempotent. If it
   * throws or rejects, it is called again. Returns a function that unsubscribes.
   */
  onRevoked(listener: RevocationListener): () => void
  /**
   * Reports a key that has ended, unless another key of the same name was valid at the same time, as in a rotation. Use
   * it only for state in memory.
   */
  onNameEnded(listener: (principal: Principal) => void): void
}

/** `hasEnded` takes a key of `callerKeys`, other than a name. */
export type RevocationListener = (hasEnded: (key: string) => boolean) => unknown

const apiKeyPrefix = 'k'
const credentialKeyLength = 33
const credentialKeys = new WeakMap<Principal, string>()

/** Request ids and trace contexts differ between a call and its retry, and say nothing about who calls. */
const perRequestHeader =
  /(?:^|-)(?:request|correlation|trace|span)-?id$|^(?:traceparent|tracestate|baggage|b3|sentry-trace|x-cloud-trace-context)$|^x-b3-/

/** A server may answer each tenant differently, so one credential with other headers gets another key. */
function keyWithHeadersOf(
  caller: CallerIdentity | undefined,
  counts = (_header: string): boolean => true,
): string | null {
  const credential = credentialKeyOf(caller)
  const headers = Object.entries(caller?.forwardedHeaders ?? {})
    .filter(([name]) => !perRequestHeader.test(name) && counts(name))
    .sort(([a], [b]) => (a < b ? -1 : 1))
  return headers.length === 0 ? credential : `${credential ?? ''}+${sha256Hex(JSON.stringify(headers)).slice(0, 32)}`
}
