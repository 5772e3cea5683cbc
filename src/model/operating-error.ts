import type { JsonText } from '../std/json/json-text.ts'

/**
 * The codes of all expected errors. Each edge has its own table that maps them to an HTTP status, JSON-RPC error or
 * exit code. An invariant violation is not an operating error: see std/assert.ts.
 */

export const errorCodes = [
  'bad-request', // the input is invalid; the message names the field
  'bad-config', // the configuration is invalid; the message names the file, key and line
  'not-found', // the named item does not exist
  'method-not-allowed', // the route does not support the HTTP method
  'too-large', // a size limit was exceeded; the message names it
  'unsupported-media-type', // the request's content type or encoding is not supported
  'not-acceptable', // the Accept header allows no type that the node can send
  'forbidden-host', // Host or Origin is not allowed
  'denied', // the caller's roles do not allow the request
  'revision-mismatch', // compare-and-set failed; details.revision is the current revision
  'compacted', // that revision was compacted; details.revision is the oldest retained
  'change-under-way', // another membership change is uncommitted, or too few voters are known to be healthy
  'change-refused', // the membership change is invalid in the current configuration; nothing was changed
  'not-leader', // only the leader can do this; details.leader and details.address identify it, if known
  'no-leader', // no leader is known, or the proposal certainly never reached one
  'no-quorum', // a leader may be known, but a majority does not respond
  'disk-full', // free disk space is down to the reserve; nothing was done
  'overloaded', // a queue, size or session limit was reached
  'outcome-unknown', // the operation may or may not have taken effect
  'draining', // this node is draining and refuses the request; nothing was done
  'not-here', // a forwarded call reached a node that does not run the server
  'server-unavailable', // no replica of the server can take the call now
  'server-failed', // the server exited, violated the protocol or failed to start
  'timeout', // a read or connection attempt timed out (never used for a write)
  'cancelled', // the caller disconnected or cancelled
  'locked', // another process holds the data directory
  'duplicate-node', // another live process has the same node id
  'stale-generation', // the node was taken back after another machine had its id, or runs from an old copy; it starts the next time
  'history-diverged', // the node has committed entries that the leader lacks; it has stopped, and kept its data
  'wiped-node', // a known node id connected with an empty data directory
  'wrong-cluster', // the cluster name or id does not match
  'wrong-secret', // the peer could not prove the cluster secret
  'incompatible-version', // no common wire version
  'upgrade-required', // the cluster's feature level is too low; details.nodes names the nodes to upgrade
  'token-refused', // the join token is unknown, expired, used up, revoked or for another cluster
  'clock-skew', // the wall clocks of two nodes are too far apart
  'removed', // this node was removed from the cluster
  'storage-failed', // a disk write failed, or stored data is corrupt
  'state-diverged', // this node's state differs from the cluster's; it repairs itself at its next start
  'listen-failed', // a listener could not bind its address
  'stopped', // this node is stopping
  'internal', // an unexpected failure; the log has the cause under the trace id
  'unauthenticated', // the credential is missing, invalid or expired
  'conflict', // the name is taken, or the current state does not allow the change; nothing was changed
  'rate-limited', // the caller exceeded a rate limit; retryAfterMs says when to retry
  'not-configured', // the feature needs configuration that this node lacks; the message names the key
  'no-server', // a gather or query has no server to use
  'connection-failed', // a required server is down or unreachable; details.failures names each
  'fetch-failed', // a server did not deliver its resources; details.failures names each
  'approval-pending', // the call is held and may still run; repeat it to get its outcome; details.approval is the id
  'credential-required', // the server needs the caller's own credential or login; details.url is where to connect
  'generation-failed', // the model failed or gave no usable answer
] as const

export type ErrorCode = (typeof errorCodes)[number]

/** Whether and where to retry. With `outcome-unknown`, retry only if the operation is idempotent. */
export type Retry = 'never' | 'elsewhere' | 'after' | 'outcome-unknown'

export type OperatingErrorOptions = {
  retry?: Retry
  retryAfterMs?: number
  details?: Readonly<Record<string, unknown>>
  said?: JsonText | undefined
  cause?: unknown
}

/** An expected error. `message` is lowercase, names the operation and its target, and does not repeat the cause. */
export class OperatingError extends Error {
  override readonly name = 'OperatingError'
  readonly code: ErrorCode
  readonly retry: Retry
  readonly retryAfterMs: number | undefined
  readonly details: Readonly<Record<string, unknown>> | undefined
  /** The JSON-RPC error object of an upstream server's rejection. The client receives it instead of this error. */
  readonly said: JsonText | undefined

  constructor(code: ErrorCode, message: string, options: OperatingErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause })
    this.code = code
    this.retry = options.retry ?? (code === 'outcome-unknown' ? 'outcome-unknown' : 'never')
    this.retryAfterMs = options.retryAfterMs
    this.details = options.details
    this.said = options.said
  }
}

/** Turns a caught OperatingError into a value. Any other error is thrown again. */
export function operatingErrorOf(error: unknown): OperatingError {
  if (error instanceof OperatingError) return error
  throw error
}

/** Joins the messages of an error and its causes, outermost first. */
export function describeError(error: unknown): string {
  const parts: string[] = []
  for (let at: unknown = error; at !== undefined && at !== null && parts.length < 8;) {
    if (!(at instanceof Error)) {
      parts.push(typeof at === 'string' ? at : JSON.stringify(at))
      break
    }
    if (at.message !== '') parts.push(at.message)
    at = at.cause
  }
  return parts.join(': ')
}
