import type { Log, LogFields } from '../../std/log/log.ts'
import { redact } from '../../std/log/redactor.ts'
import type { Logger } from './types.ts'
import { makeLog } from '../../std/log/pino-log.ts'

/**
 * Without a logger, warnings and errors go to stderr. Most servers log neither, so that log is built by its first line.
 */
export function logOf(logger: Logger | undefined): Log {
  return logger ? logTo(logger) : lazyLog(() => makeLog({ level: 'warn' }))
}

function lazyLog(make: () => Log): Log {
  let made: Log | undefined
  const log = (): Log => (made ??= make())
  return {
    debug: () => undefined,
    info: () => undefined,
    warn: (event, fields) => log().warn(event, fields),
    error: (event, fields) => log().error(event, fields),
    child: (fields) => lazyLog(() => log().child(fields)),
  }
}

/** Sends each line to the program's logger, as an event name and its redacted fields. */
function logTo(logger: Logger, shared: LogFields = {}): Log {
  const at = (level: 'debug' | 'info' | 'warn' | 'error') => (event: string, fields?: LogFields) => {
    try {
      logger[level](event, redact({ ...shared, ...fields }))
    } catch (error) {
      // A broken logger must not fail a call.
      process.emitWarning(`logger.${level} failed for "${event}": ${String(error)}`)
    }
  }
  return {
    debug: at('debug'),
    info: at('info'),
    warn: at('warn'),
    error: at('error'),
    child: (fields) => logTo(logger, { ...shared, ...fields }),
  }
}
