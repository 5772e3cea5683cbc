/** The limits and timeouts of a child process. */
export type ChildLimits = {
  /** Maximum length of a logged stderr line. The rest of the line is dropped. */
  readonly stderrLineBytesMax: number
  /** Rate limit, per server, for logging stderr lines and malformed output. */
  readonly logLinesPerSecond: number
  /** The delay from SIGTERM to SIGKILL. */
  readonly termGraceMs: number
  /** How long to wait for a process to disappear after SIGKILL. */
  readonly killWaitMs: number
  /** How long output is read after a child exits, if other processes hold its pipes open. */
  readonly drainMs: number
}
