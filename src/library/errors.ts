/**
 * The base of the library's own errors. The hierarchy is that of fastmcp, so that `instanceof` checks keep their
 * meaning.
 */
export abstract class FastMCPError extends Error {}

/** A session ended before it was ready, or cannot do what was asked. */
export class SessionError extends FastMCPError {
  override readonly name: string = 'SessionError'
}

export class UnexpectedStateError extends FastMCPError {
  override readonly name: string = 'UnexpectedStateError'
  /** Of a `UserError`: sent as the tool result's `structuredContent`, or as the `data` of a JSON-RPC error. */
  readonly extras: Record<string, unknown> | undefined

  constructor(message: string, extras?: Record<string, unknown>) {
    super(message)
    this.extras = extras
  }
}

/**
 * An error whose message is meant for the client. `maskErrors` hides the message of every other error.
 *
 * @example
 * throw new UserError('there is no order 1041; list the orders first')
 */
export class UserError extends UnexpectedStateError {
  override readonly name: string = 'UserError'
}

/** A resource does not exist or cannot be read. The client receives the message with JSON-RPC code -32002. */
export class ResourceError extends UserError {
  override readonly name: string = 'ResourceError'
}

/** The failures of `context.cluster`. The caller would get the same from the HTTP API, so they are not masked. */
export const callerErrors = new WeakSet<Error>()
