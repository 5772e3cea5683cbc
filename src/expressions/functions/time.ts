/** Timestamps and durations. */
import type { Duration } from '@marcbachmann/cel-js/evaluator'
import { ValueError, type CostBudget } from '../budget.ts'
import { dayMs, dayOfYear, instantOf, isInRange, timestampAt, timestampText, wallClock } from '../calendar.ts'
import { durationText, parseDuration } from '../duration.ts'
import { timestampOfText } from '../time-text.ts'
import { define, type Numeric } from './definition.ts'

function timestampOfSeconds(_: CostBudget, seconds: Numeric): Date {
  const time = Math.round(Number(seconds) * 1000)
  if (isInRange(time)) return new Date(time)
  throw new ValueError('timestamp() takes seconds; divide milliseconds by 1000')
}

/** The first operand of the function `name`. A step passes a timestamp on as text. */
export function timeOperand(budget: CostBudget, name: string, given: unknown): Date {
  if (given instanceof Date) return given
  if (typeof given === 'string') return timestampOfText(budget, given)
  throw new ValueError(`${name}() takes a timestamp or its text; for milliseconds, write timestamp(ms / 1000)`)
}

function addDays(budget: CostBudget, given: unknown, days: Numeric, zone = ''): Date {
  const time = timeOperand(budget, 'addDays', given)
  const count = Number(days)
  if (!Number.isInteger(count))
    throw new ValueError('addDays() takes a whole number of days; for hours, add a duration()')
  const wall = timestampAt(wallClock(budget, time, zone).getTime() + count * dayMs)
  // In an hour that a clock change repeats, the wall clock alone would lead to the first occurrence.
  return count === 0 ? time : instantOf(budget, wall, zone)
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
  define(2, 'string(timestamp): string', 6, (_, time: Date) => timestampText(time)),
  define(3, 'int(timestamp): int', 1, (_, time: Date) => BigInt(Math.floor(time.getTime() / 1000))),
  define(
    2,
    'duration(string): duration',
    (text: string) => 5 + Math.min(200, 2 * text.length),
    (_, text: string) => parseDuration(text),
  ),
  define(3, 'duration(duration): duration', 0, (_, duration: Duration) => duration),
  define(3, 'string(duration): string', 6, (_, duration: Duration) => durationText(duration)),
  define(8, ['addDays(dyn, int): timestamp', 'addDays(dyn, int, string): timestamp'], 20, addDays),
  ...Object.entries(fields).map(([name, read]) =>
    define(
      2,
      [`timestamp.${name}(): int`, `timestamp.${name}(string): int`],
      4,
      (budget, time: Date, zone: string = '') => BigInt(read(wallClock(budget, time, zone))),
    ),
  ),
].flat()
