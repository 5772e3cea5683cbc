/**
 * Dates and time zones. A _wall clock_ is a Date whose UTC fields show the local time of some zone. Nothing here reads
 * the host's zone, so an expression has one value on every node.
 */
import { ValueError, type CostBudget } from './budget.ts'

export const dayMs = 86_400_000
export const months = 'January February March April May June July August September October November December'.split(' ')
export const weekdays = 'Sunday Monday Tuesday Wednesday Thursday Friday Saturday'.split(' ')

const year1 = -62_135_596_800_000
const year10000 = 253_402_300_800_000
/** Within the range of a Date, with space for a zone's offset. */
const computedMsMax = 8e15
const zoneLengthMax = 64

export const isInRange = (time: number): boolean => time >= year1 && time < year10000

/** A calculation may leave the years 1 to 9999, because systems write "never" as 9999-12-31 or 0001-01-01. */
export function timestampAt(time: number): Date {
  if (Math.abs(time) <= computedMsMax) return new Date(time)
  throw new ValueError('the timestamp is far outside the years 1 to 9999')
}

/** RFC 3339 has years of four digits. JavaScript's "+010000-01-01" would sort before every other date. */
export function timestampText(time: Date): string {
  const year = time.getUTCFullYear()
  if (year >= 0 && year <= 9999) return time.toISOString()
  throw new ValueError('a timestamp outside the years 1 to 9999 has no text; compare it, or convert it with int()')
}

/** In UTC. The month counts from 1, and a day beyond its end falls in a later month. */
export const midnightOf = (year: number, month: number, day: number): number =>
  new Date(0).setUTCFullYear(year, month - 1, day)

/** The milliseconds that the digits after a second's decimal point stand for: `5` gives 500. */
export const fractionMs = (digits: string): number => Number(digits.slice(0, 3).padEnd(3, '0'))

/** Reads a zone's offset, such as `Z`, `+02:00`, `-0330`, `+02` or `02:00`. Null if the text is no offset. */
export function offsetMs(text: string): number | null {
  if (/^(?:Z|UTC|GMT)?$/i.test(text)) return 0
  const [, sign, hours, minutes = 0, seconds = 0] = /^([+-]?)(\d\d?)(?::?([0-5]\d)(?::(\d\d))?)?$/.exec(text) ?? []
  if (!(Number(hours) < 24)) return null
  return (sign === '-' ? -1000 : 1000) * (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds))
}

/** By lower-case name. There are only some hundred zones. */
const zoneIds = new Map<string, string>()

/** `Intl` knows more names than `Temporal`, such as PST, and takes no timestamp for a name. */
function zoneIdOf(zone: string): string {
  try {
    const { timeZone } = new Intl.DateTimeFormat('en', { timeZone: zone }).resolvedOptions()
    return new Temporal.ZonedDateTime(0n, timeZone).timeZoneId
  } catch {
    throw new ValueError('unknown time zone; use a name such as "Europe/Oslo", or "+02:00"')
  }
}

/** A fixed offset in milliseconds, or the id of a named zone. */
function readZone(budget: CostBudget, zone: string): number | string {
  if (zone.length > zoneLengthMax) throw new ValueError(`a time zone exceeds the limit of ${zoneLengthMax} characters`)
  const offset = offsetMs(zone)
  if (offset !== null) return offset
  budget.charge(25)
  const name = zone.toLowerCase()
  return budget.once(`zone ${name}`, () => {
    budget.charge(2000)
    return zoneIds.getOrInsertComputed(name, () => zoneIdOf(zone))
  })
}

const inZone = (time: Date, id: string): Temporal.ZonedDateTime => time.toTemporalInstant().toZonedDateTimeISO(id)

export function wallClock(budget: CostBudget, time: Date, zone: string): Date {
  const read = readZone(budget, zone)
  return new Date(time.getTime() + (typeof read === 'number' ? read : inZone(time, read).offsetNanoseconds / 1e6))
}

export function dayOfYear(time: Date): number {
  const newYear = new Date(time)
  newYear.setUTCMonth(0, 1)
  return (time.getTime() - newYear.getTime()) / dayMs
}

/**
 * The inverse of `wallClock`. If a clock change makes the local time occur twice, this returns the first occurrence. If
 * a clock change skips it, the time moves ahead by the length of the gap, or back if that would change the day.
 */
export function instantOf(budget: CostBudget, wall: Date, zone: string): Date {
  const read = readZone(budget, zone)
  if (typeof read === 'number') return timestampAt(wall.getTime() - read)
  budget.charge(25)
  const local = inZone(wall, 'UTC').toPlainDateTime()
  const usual = local.toZonedDateTime(read)
  const time = usual.day === local.day ? usual : local.toZonedDateTime(read, { disambiguation: 'earlier' })
  return timestampAt(time.epochMilliseconds)
}
