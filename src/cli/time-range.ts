/**
 * `--since` and `--until`, for every command that has them. A time that depends on a zone is resolved here, and stderr
 * says how it was read.
 */
import type { Command } from 'commander'
import { invalidTime, readTime, type WrittenTime } from '../operations/times.ts'
import { unreachable } from '../std/assert.ts'
import { timeText } from './printers/printers.ts'
import { say, shellWord, warn, type Terminal } from './printers/terminal.ts'

export type RangeOptions = { readonly since?: string | undefined; readonly until?: string | undefined }

type Rules = {
  /** A date with a time and no zone is local, as `audit list` has always read it. */
  readonly hasLocalDates?: boolean
  /** The command counts whole days in UTC, so `today` and `yesterday` name such days. */
  readonly countsDays?: boolean
  /** What the user has called the two options. */
  readonly flags?: readonly [since: string, until: string]
}

type Bound = {
  readonly time: number
  /** In a form that the routes of every release accept. An age stays one, so that the node's clock decides. */
  readonly sent: string | number
  /** How it was read, if that is not obvious. */
  readonly reading?: string
}

const dayMs = 86_400_000
const forms = 'an age such as 1h30m, a local time such as 14:03, today or "yesterday 14:03", or an ISO 8601 time'

export function withTimeRange(command: Command): Command {
  return command.option('--since <time>', forms).option('--until <time>', 'the end of the range, in the same forms')
}

export function timeRange(
  terminal: Terminal,
  options: RangeOptions,
  rules: Rules = {},
): { readonly since: Bound | undefined; readonly until: Bound | undefined } {
  const now = Date.now()
  const [sinceFlag, untilFlag] = rules.flags ?? ['--since', '--until']
  const read = (flag: string, text: string | undefined): Bound | undefined => {
    if (text === undefined) return undefined
    const written = readTime(flag, text)
    if (written === null) throw invalidTime(flag, text, `expected ${forms}`)
    const bound = resolve(written, now, rules)
    // Whoever types 1403 or 20270101 hardly means 1970.
    const reading = /^\d{1,8}$/.test(text) ? `a Unix time, which is ${timeText(bound.time)}` : bound.reading
    if (reading !== undefined) say(terminal, `${flag} ${shellWord(text)} is read as ${reading}`)
    return bound
  }
  const since = read(sinceFlag, options.since)
  const until = read(untilFlag, options.until)
  if (since === undefined || rules.countsDays) return { since, until }
  if (since.time > now) warn(terminal, `${sinceFlag} lies in the future; name the day, as in "yesterday 14:03"`)
  else if (until !== undefined && since.time >= until.time)
    warn(terminal, `${untilFlag} is not later than ${sinceFlag}; a day or a minute stands for its beginning`)
  return { since, until }
}

function resolve(written: WrittenTime, now: number, { hasLocalDates, countsDays }: Rules): Bound {
  switch (written.kind) {
    case 'age':
      return { time: now - written.ms, sent: written.ms < 1e12 ? `${written.ms / 1000}s` : 0 }
    case 'instant':
      return at(written.time)
    case 'date':
      // Such a command prints its days itself.
      return countsDays ? at(written.time) : inUtc(written.time)
    case 'date-time':
      return hasLocalDates ? inLocalZone(written.time) : inUtc(written.time)
    case 'day': {
      const isUtcDay = countsDays === true && written.ms === 0
      const today = Math.floor((isUtcDay ? now : now + offsetAt(now)) / dayMs)
      const wall = (today - written.daysAgo) * dayMs + written.ms
      return isUtcDay ? at(wall) : inLocalZone(wall)
    }
    default:
      return unreachable(written)
  }
}

/** A route would take a small number for seconds. */
const at = (time: number): Bound => ({ time, sent: time < 1e11 ? timeText(time) : time })

function inUtc(time: number): Bound {
  const local = offsetAt(time) === 0 ? '' : `, which is ${localText(time)}`
  return { ...at(time), reading: `${wallText(time)} UTC${local}` }
}

/** `wall` is what the local clocks show, as a time in UTC. */
function inLocalZone(wall: number): Bound {
  const byOldOffset = wall - offsetAt(wall - dayMs)
  const byNewOffset = wall - offsetAt(wall + dayMs)
  const [first, second] = [...new Set([byOldOffset, byNewOffset])].filter((time) => time + offsetAt(time) === wall)
  const time = first ?? byOldOffset
  const notes = [`${localText(time)}, which is ${timeText(time)}`]
  if (first === undefined) notes.push(`the clocks skipped ${wallText(wall)}`)
  if (second !== undefined) notes.push(`the clocks showed that time again at ${timeText(second)}`)
  return { ...at(time), reading: notes.join('; ') }
}

/** `Temporal` would take a zone such as `TZ=UTC+3` for UTC. */
const offsetAt = (time: number): number => -60_000 * new Date(time).getTimezoneOffset()

const localText = (time: number): string => `${wallText(time + offsetAt(time))} local time`

const wallText = (wall: number): string =>
  timeText(wall)
    .replace('T', ' ')
    .replace(/(?:(?::00)?\.000)?Z$/, '')
