/** Timestamps and durations. Nothing here reads the host's time zone, so an expression has one value on every node. */
import type { Duration } from '@marcbachmann/cel-js/evaluator'
import { ValueError, type CostBudget } from '../budget.ts'
import { durationText, parseDuration } from '../duration.ts'
import { define, type Numeric } from './definition.ts'

export const dayMs = 86_400_000
const [year1, year10000] = [-62_135_596_800_000, 253_402_300_800_000]
const textLengthMax = 64

/** Of `Z`, `+02:00`, `-0330`, `+02` or `02:00`. Null: the text is no offset. */
function offsetMs(text: string): number | null {
  if (/^(?:Z|UTC|GMT)?$/i.test(text)) return 0
  const [, sign, hours, minutes = 0, seconds = 0] = /^([+-]?)(\d\d?)(?::?([0-5]\d)(?::(\d\d))?)?$/.exec(text) ?? []
  if (!(Number(hours) < 24)) return null
  return (sign === '-' ? -1000 : 1000) * (Number(hours) * 3600 + Number(minutes) * 60 + Number(seconds))
}

const isoTime = /^(\d{4}-\d\d-\d\d)(?:[Tt ](\d\d:\d\d)(?::(\d\d)(?:[.,](\d+))?)? ?([A-Za-z]*|[+-][\d:]+))?$/
const namedZone = /(?:GMT|UTC?|Z|[ECMP][SD]T)(?:[+-][\d:]+)?$|:\d\d ?[+-][\d:]+$/i

/** NaN if the text is no time. A time without a zone is UTC. */
function parseTime(text: string): number {
  const [, date, clock = '00:00', seconds = '00', fraction = '', zone = ''] = isoTime.exec(text) ?? []
  if (date === undefined) {
    // The dates of HTTP and email, such as "Wed, 01 Jul 2026 12:00:00 GMT".
    if (text.length < 20 || /^\d{4}-|\(/.test(text) || !/\d{4}/.test(text)) return NaN
    return Date.parse(namedZone.test(text) ? text : `${text} UTC`)
  }
  const midnight = new Date(`${date}T00:00:00Z`)
  // Date reads February 30 as a day in March.
  if (midnight.getUTCDate() !== Number(date.slice(8))) return NaN
  const leap = seconds === '60' ? 1000 : 0
  const time = Date.parse(`${date}T${clock}:${leap ? '59' : seconds}.${fraction.slice(0, 3).padEnd(3, '0')}Z`)
  return time + leap - (offsetMs(zone) ?? NaN)
}

export function timestampOfText(_: CostBudget, text: string): Date {
  const time = text.length > textLengthMax ? NaN : parseTime(text)
  if (time >= year1 && time < year10000) return new Date(time)
  throw new ValueError('invalid timestamp; write it as in "2026-07-01T12:00:00Z" (RFC 3339)')
}

function timestampOfSeconds(_: CostBudget, seconds: Numeric): Date {
  const time = Math.round(Number(seconds) * 1000)
  if (time >= year1 && time < year10000) return new Date(time)
  throw new ValueError('timestamp() takes seconds; divide milliseconds by 1000')
}

/** By lower-case name. There are only some hundred zones. */
const zoneFormats = new Map<string, Intl.DateTimeFormat>()

function zoneFormat(budget: CostBudget, zone: string): Intl.DateTimeFormat {
  const name = zone.toLowerCase()
  return budget.once(`zone ${name}`, () => {
    budget.charge(2000)
    try {
      const format =
        zoneFormats.get(name) ?? new Intl.DateTimeFormat('en', { timeZone: zone, timeZoneName: 'longOffset' })
      zoneFormats.set(name, format)
      return format
    } catch {
      throw new ValueError('unknown time zone; use a name such as "Europe/Oslo", or "+02:00"')
    }
  })
}

/** A date whose UTC fields show the wall clock of the zone. */
export function wallClock(budget: CostBudget, time: Date, zone: string): Date {
  if (zone.length > textLengthMax) throw new ValueError(`a time zone exceeds the limit of ${textLengthMax} characters`)
  let offset = offsetMs(zone)
  if (offset === null) {
    budget.charge(25)
    const text = zoneFormat(budget, zone).format(time)
    offset = offsetMs(text.slice(text.indexOf('GMT') + 3).replace('−', '-')) ?? NaN
  }
  return new Date(time.getTime() + offset)
}

export function dayOfYear(time: Date): number {
  const newYear = new Date(time)
  newYear.setUTCMonth(0, 1)
  return (time.getTime() - newYear.getTime()) / dayMs
}

const fields: Record<string, (time: Date) => number> = {
  getFullYear: (time) => time.getUTCFullYear(),
  getMonth: (time) => time.getUTCMonth(),
  getDayOfYear: dayOfYear,
  getDayOfMonth: (time) => time.getUTCDate() - 1,
  getDate: (time) => time.getUTCDate(),
  getDayOfWeek: (time) => time.getUTCDay(),
  getHours: (time) => time.getUTCHours(),
  getMinutes: (time) => time.getUTCMinutes(),
  getSeconds: (time) => time.getUTCSeconds(),
  getMilliseconds: (time) => time.getUTCMilliseconds(),
}

export const timeFunctions = [
  define(2, 'timestamp(string): timestamp', 15, timestampOfText),
  define(2, ['timestamp(int): timestamp', 'timestamp(double): timestamp'], 1, timestampOfSeconds),
  define(3, 'timestamp(timestamp): timestamp', 0, (_, time: Date) => time),
  define(2, 'string(timestamp): string', 6, (_, time: Date) => time.toISOString()),
  define(3, 'int(timestamp): int', 1, (_, time: Date) => BigInt(Math.floor(time.getTime() / 1000))),
  define(
    2,
    'duration(string): duration',
    (text: string) => 5 + Math.min(200, 2 * text.length),
    (_, text: string) => parseDuration(text),
  ),
  define(3, 'duration(duration): duration', 0, (_, duration: Duration) => duration),
  define(3, 'string(duration): string', 6, (_, duration: Duration) => durationText(duration)),
  ...Object.entries(fields).map(([name, read]) =>
    define(
      2,
      [`timestamp.${name}(): int`, `timestamp.${name}(string): int`],
      4,
      (budget, time: Date, zone: string = '') => BigInt(read(wallClock(budget, time, zone))),
    ),
  ),
].flat()
