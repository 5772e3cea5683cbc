/** Parses the times that users type into a history query. */
import { OperatingError } from '../../../model/operating-error.ts'
import { quoted } from '../../../operations/validation.ts'
import { parseDuration } from '../../../std/duration.ts'

export function parseTime(field: string, given: string | number, now: number): number {
  if (typeof given === 'number' || /^\d+$/.test(given)) return fromEpoch(Number(given))
  if (given === 'now') return now
  const age = parseDuration(given.replace(/^(?:now)?-/, ''))
  if (age !== null) return now - age
  // An unescaped "+" in a query string arrives as a space.
  const [, date, time = '00:00', zone = 'Z'] =
    /^(\d{4}-\d\d-\d\d)(?:[T ]([\d:.]+)(Z|[ +-]\d\d:?\d\d)?)?$/.exec(given) ?? []
  const parsed = date === undefined ? NaN : Date.parse(`${date}T${time}${zone.replace(' ', '+')}`)
  if (!Number.isNaN(parsed)) return parsed
  throw new OperatingError(
    'bad-request',
    `invalid "${field}" ${quoted(given)}: expected an age such as 15m, 6h or 7d, an ISO 8601 time, or a Unix time`,
    { details: { fields: [field] } },
  )
}

/** As milliseconds, a smaller number would lie before 1974, so it must be seconds. */
const fromEpoch = (value: number): number => (value < 1e11 ? value * 1000 : value)
