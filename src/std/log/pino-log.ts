/**
 * The production logger: one JSON line per event on stderr, with an ISO timestamp and redacted fields. Lines are
 * written before the call returns, so a crash loses none. A reader that stops draining stderr does not block the node.
 */
import { pino, type DestinationStream, type Logger } from 'pino'
import { escapeControls } from '../text/escape-controls.ts'
import { isStderrJournal, withPriority } from '../os/journal.ts'
import type { Log, LogFields } from './log.ts'
import { RecentLines } from './recent-lines.ts'
import { redact } from './redactor.ts'

export type LogLevel = 'debug' | 'info' | 'warn' | 'error'

/** Maximum bytes buffered for stderr. Further lines are dropped, and counted in `log-lines-lost`. */
const unreadBytesMax = 256 * 1024

/** `destination` defaults to stderr. A quiet log writes only errors there, but keeps all of its recent lines. */
export function makeLog(options: { level: LogLevel; destination?: DestinationStream; isQuiet?: boolean }): Log {
  let lost = 0
  const isJournal = isStderrJournal()
  const stderr: DestinationStream = {
    write(line) {
      if (process.stderr.writableLength > unreadBytesMax) {
        lost += 1
        return
      }
      const lines = lost
      lost = 0
      if (lines > 0) logger.warn({ event: 'log-lines-lost', lines })
      // JSON leaves C1 control characters raw, and a log is often read in a terminal.
      process.stderr.write(escapeControls(isJournal ? withPriority(line) : line))
    },
  }
  const logger = pino(
    {
      level: options.level,
      base: null,
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
    },
    options.destination ?? stderr,
  )
  return new PinoLog(logger, {}, { recent: new RecentLines(), isQuiet: options.isQuiet === true })
}

type Shared = { readonly recent: RecentLines; readonly isQuiet: boolean }

class PinoLog implements Log {
  readonly recent: RecentLines
  readonly #shared: Shared
  readonly #logger: Logger
  /** The fields of this logger and its parents. A line's own field overrides one with the same name. */
  readonly #fields: Readonly<Record<string, unknown>>

  constructor(logger: Logger, fields: Readonly<Record<string, unknown>>, shared: Shared) {
    this.recent = shared.recent
    this.#shared = shared
    this.#logger = logger
    this.#fields = fields
  }

  get dropsDebug(): boolean {
    return !this.#logger.isLevelEnabled('debug')
  }

  debug(event: string, fields?: LogFields): void {
    this.#write('debug', event, fields)
  }

  info(event: string, fields?: LogFields): void {
    this.#write('info', event, fields)
  }

  warn(event: string, fields?: LogFields): void {
    this.#write('warn', event, fields)
  }

  error(event: string, fields?: LogFields): void {
    this.#write('error', event, fields)
  }

  setLevel(level: LogLevel): void {
    this.#logger.level = level
  }

  child(fields: LogFields): Log {
    return new PinoLog(this.#logger, { ...this.#fields, ...lineFields(fields) }, this.#shared)
  }

  #write(level: LogLevel, event: string, fields: LogFields | undefined): void {
    if (!this.#logger.isLevelEnabled(level)) return
    const values = { ...this.#fields, ...(fields === undefined ? {} : lineFields(fields)) }
    if (level === 'error' || !this.#shared.isQuiet) this.#logger[level]({ event, ...values })
    this.recent.add(Date.now(), level, event, values)
  }
}

/** Keys that the logger itself writes. A field with such a name gets a `_` suffix, to avoid duplicate keys. */
const reservedNames: readonly string[] = ['level', 'time', 'event', 'msg', 'err']

function lineFields(fields: LogFields): Record<string, unknown> {
  const copy = redact(fields) as Record<string, unknown>
  return Object.fromEntries(
    Object.entries(copy).map(([name, value]) => [reservedNames.includes(name) ? `${name}_` : name, value]),
  )
}
