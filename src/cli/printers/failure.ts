/** Prints the error that ended a command. */
import { describeError, OperatingError } from '../../model/operating-error.ts'
import { isObject } from '../../std/is-object.ts'
import { exitCodeOf, exitCodes, type ExitCode } from '../exit-codes.ts'
import { harmless, painterFor, writeStyled, type Terminal } from './terminal.ts'

/** Returns the exit code. */
export function reportFailure(terminal: Terminal, error: unknown, advice = ''): ExitCode {
  const paint = painterFor(terminal, terminal.stderr)
  const cause = error instanceof OperatingError ? error.details?.['error'] : undefined
  const theirs = isObject(cause) ? cause['message'] : undefined
  const detail = typeof theirs === 'string' && !describeError(error).endsWith(theirs) ? `: ${theirs}` : ''
  const retry = error instanceof OperatingError && error.retryAfterMs !== undefined ? waitText(error.retryAfterMs) : ''
  const message = harmless(terminal.stderr, `${describeError(error)}${detail}${retry}${advice}`)
  writeStyled(terminal.stderr, `${paint('red', 'error')}: ${message}\n`)
  return error instanceof OperatingError ? exitCodeOf[error.code] : exitCodes.failed
}

function waitText(ms: number): string {
  return `; try again in ${Math.max(1, Math.round(ms / 1000))} s`
}
