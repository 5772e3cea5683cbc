/**
 * Parses the times that bound a query. Routes and the CLI share this grammar. Only the CLI knows its user's time zone, so
 * `cli/time-range.ts` resolves the forms that need one.
 */
import { OperatingError } from '../model/operating-error.ts'
import { parseDuration } from '../std/text/duration.ts'
import { quoted } from './validation.ts'

export type WrittenTime =
  | { readonly kind: 'age'; readonly ms: number }
  | { readonly kind: 'instant'; readonly time: number }
  /** It names no zone. `time` is its reading in UTC. */
  | { readonly kind: 'date' | 'date-time'; readonly time: number }
  /** `today`, `yesterday`, a time of day, or both. `ms` is the time on the clock. */
  | { readonly kind: 'day'; readonly daysAgo: number; readonly ms: number }

const dayMs = 86_400_000
const clockForm = String.raw`\d\d?:\d\d(?::\d\d(?:\.\d+)?)?`
const dayForm = new RegExp(`^(?=.)(today|yesterday)? ?(${clockForm})?$`)
/** An unescaped "+" in a query string arrives as a space. */
const dateForm = new RegExp(String.raw`^(\d{4}-\d\d-\d\d)(?:[t ](${clockForm})(z| utc| ?[ +-]\d\d:?\d\d)?)?$`)

/** For a route. A date without a zone is in UTC. */
export function parseTime(field: string, given: string | number, now: number): number {
  const written = readTime(field, given)
  if (written === null || written.kind === 'day')
    throw invalidTime(field, given, 'expected an age such as 15m, 6h or 7d, an ISO 8601 time, or a Unix time')
  return written.kind === 'age' ? now - written.ms : written.time
}

/** Returns null for an unknown form, and throws for a date or time that does not exist. */
export function readTime(field: string, given: string | number): WrittenTime | null {
  if (typeof given === 'number' || /^\d+$/.test(given)) return { kind: 'instant', time: fromEpoch(Number(given)) }
  const text = given.trim().toLowerCase()
  // In its own case, so that "1M" is not taken for a minute.
  const age = text === 'now' ? 0 : parseDuration(given.replace(/^(?:now)?-/, ''))
  if (age !== null) return { kind: 'age', ms: age }
  const existing = (ms: number, what: string): number => {
    if (Number.isNaN(ms)) throw invalidTime(field, given, `there is no such ${what}`)
    return ms
  }
  const day = dayForm.exec(text)
  if (day !== null)
    return { kind: 'day', daysAgo: day[1] === 'yesterday' ? 1 : 0, ms: existing(clockMs(day[2]), 'time of day') }
  const [, date, clock, zone] = dateForm.exec(text) ?? []
  if (date === undefined) return null
  const time = existing(midnightOf(date), 'date; write it as YEAR-MONTH-DAY') + existing(clockMs(clock), 'time of day')
  if (zone === undefined) return { kind: clock === undefined ? 'date' : 'date-time', time }
  return { kind: 'instant', time: time - existing(offsetMs(zone), 'offset from UTC') }
}

export function invalidTime(field: string, given: string | number, why: string): OperatingError {
  const message = `invalid "${field}" ${quoted(String(given))}: ${why}`
  return new OperatingError('bad-request', message, { details: { fields: [field] } })
}

/** As milliseconds, a smaller number would lie before 1974, so it must be seconds. */
const fromEpoch = (value: number): number => (value < 1e11 ? value * 1000 : value)

/** `Date.parse` moves 30 February into March. */
function midnightOf(date: string): number {
  const time = Date.parse(`${date}T00:00Z`)
  return new Date(time).getUTCDate() === Number(date.slice(-2)) ? time : NaN
}

/** ISO 8601 allows 24:00 for the end of a day. */
function clockMs(clock = '0:00'): number {
  const [whole = '', fraction = ''] = clock.split('.')
  const [hours = 0, minutes = 0, seconds = 0] = whole.split(':').map(Number)
  const ms = ((hours * 60 + minutes) * 60 + seconds) * 1000 + Number(fraction.slice(0, 3).padEnd(3, '0'))
  return minutes < 60 && seconds < 60 && ms <= dayMs ? ms : NaN
}

function offsetMs(zone: string): number {
  const [, hours = '0', minutes = '00'] = /(\d\d):?(\d\d)/.exec(zone) ?? []
  return (zone.includes('-') ? -1 : 1) * clockMs(`${hours}:${minutes}`)
}
