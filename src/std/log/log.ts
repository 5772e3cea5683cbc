import type { RecentLines } from './recent-lines.ts'

/**
 * A structured logger. Each line has a fixed kebab-case event name and fields. pino-log.ts implements it, and tests
 * supply their own.
 */
export type Log = {
  debug(event: string, fields?: LogFields): void
  info(event: string, fields?: LogFields): void
  warn(event: string, fields?: LogFields): void
  error(event: string, fields?: LogFields): void
  /** Returns a logger that adds the fields to every line. */
  child(fields: LogFields): Log
  /** Also changes the level of its parent and children. */
  setLevel?(level: 'debug' | 'info' | 'warn' | 'error'): void
  /** Lets a frequent caller skip the fields of a line that would be dropped. */
  readonly dropsDebug?: boolean
  /** Its latest lines, shared with its parent and children. */
  readonly recent?: RecentLines
}

/** An Error under `error` is printed as its chain of messages. */
export type LogFields = Readonly<Record<string, unknown>>

export const silentLog: Log = {
  debug: () => undefined,
  info: () => undefined,
  warn: () => undefined,
  error: () => undefined,
  child: () => silentLog,
}
