/** `formatTime`, with the directives of strftime. Names are English on every node. */
import { ValueError, type CostBudget } from '../budget.ts'
import { dayMs, dayOfYear, months, wallClock, weekdays } from '../calendar.ts'
import { define } from './definition.ts'
import { timeOperand } from './time.ts'

const padded = (value: number, width = 2): string => String(Math.floor(value)).padStart(width, '0')
export const isoWeekday = (wall: Date): number => wall.getUTCDay() || 7
/** An ISO week belongs to the year of its Thursday. */
const thursdayOf = (wall: Date): Date => new Date(wall.getTime() + (4 - isoWeekday(wall)) * dayMs)

function offsetText(wall: Date, time: Date, separator: string): string {
  const minutes = Math.abs(wall.getTime() - time.getTime()) / 60_000
  return `${wall < time ? '-' : '+'}${padded(minutes / 60)}${separator}${padded(minutes % 60)}`
}

/** The UTC fields of `wall` show the clock of the zone. */
export const directives: Readonly<Record<string, (wall: Date, time: Date) => string | undefined>> = {
  Y: (wall) => padded(wall.getUTCFullYear(), 4),
  y: (wall) => padded(wall.getUTCFullYear() % 100),
  m: (wall) => padded(wall.getUTCMonth() + 1),
  d: (wall) => padded(wall.getUTCDate()),
  j: (wall) => padded(dayOfYear(wall) + 1, 3),
  H: (wall) => padded(wall.getUTCHours()),
  I: (wall) => padded(wall.getUTCHours() % 12 || 12),
  p: (wall) => (wall.getUTCHours() < 12 ? 'AM' : 'PM'),
  M: (wall) => padded(wall.getUTCMinutes()),
  S: (wall) => padded(wall.getUTCSeconds()),
  L: (wall) => padded(wall.getUTCMilliseconds(), 3),
  B: (wall) => months[wall.getUTCMonth()],
  b: (wall) => months[wall.getUTCMonth()]?.slice(0, 3),
  A: (wall) => weekdays[wall.getUTCDay()],
  a: (wall) => weekdays[wall.getUTCDay()]?.slice(0, 3),
  u: (wall) => String(isoWeekday(wall)),
  G: (wall) => padded(thursdayOf(wall).getUTCFullYear(), 4),
  V: (wall) => padded(dayOfYear(thursdayOf(wall)) / 7 + 1),
  F: (wall) => wall.toISOString().slice(0, -14),
  T: (wall) => wall.toISOString().slice(-13, -5),
  z: (wall, time) => offsetText(wall, time, ''),
  ':z': (wall, time) => offsetText(wall, time, ':'),
  '%': () => '%',
}

function formatTime(budget: CostBudget, given: unknown, pattern: string, zone = ''): string {
  const time = timeOperand(budget, 'formatTime', given)
  if (!pattern.includes('%')) throw new ValueError('formatTime() takes a pattern such as "%Y-%m-%d %H:%M"')
  const wall = wallClock(budget, time, zone)
  return pattern.replaceAll(/%(-?)(:z|.?)/g, (_, unpadded: string, name: string) => {
    const text = directives[name]?.(wall, time)
    if (text === undefined) throw new ValueError(`formatTime() knows only %${Object.keys(directives).join(', %')}`)
    return unpadded === '' ? text : text.replace(/^0+(?=\d)/, '')
  })
}

export const timeFormatFunctions = define(
  7,
  ['formatTime(dyn, string): string', 'formatTime(dyn, string, string): string'],
  (_: unknown, pattern: string) => 20 + 2 * pattern.length,
  formatTime,
)
