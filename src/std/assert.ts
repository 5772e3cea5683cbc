/** A violated invariant, which is always a bug. Code that catches one stops the node: safety comes before liveness. */

export class InvariantError extends Error {
  override readonly name = 'InvariantError'
}

/** Pass an interpolated message as a function, because building it costs more than most checks. */
export function assert(condition: boolean, message: string | (() => string)): asserts condition {
  if (!condition) throw new InvariantError(typeof message === 'string' ? message : message())
}

/** For the end of an exhaustive switch. */
export function unreachable(value: never): never {
  throw new InvariantError(`unreachable value ${JSON.stringify(value)}`)
}
