import type { Log, LogFields } from '../../std/log/log.ts'
import { redact } from '../../std/log/redactor.ts'
import type { Logger } from './types.ts'

/** Sends each line to the program's logger, as an event name and its redacted fields. */
export function logTo(logger: Logger, shared: LogFields = {}): Log {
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
