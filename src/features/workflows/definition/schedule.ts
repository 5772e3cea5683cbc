/** Cron schedules. */
import { Cron } from 'croner'
import { counted } from '../../../std/text/plural.ts'
import type { Definition, Schedule } from './schema.ts'

export function scheduleOf({ schedule }: Definition): Schedule | null {
  return typeof schedule === 'string' ? { cron: schedule } : (schedule ?? null)
}

/** A pause is a state of the schedule, which `workflow pause` changes too. The stored definition does not repeat it. */
export function splitPause(written: Definition): { definition: Definition; isPaused: boolean | undefined } {
  if (typeof written.schedule !== 'object') return { definition: written, isPaused: undefined }
  const { paused, ...schedule } = written.schedule
  return { definition: { ...written, schedule }, isPaused: paused }
}

/** The first firing after a time, or null if there is none. Throws for an invalid pattern or time zone. */
export function nextFiring({ cron, timezone = 'UTC' }: Schedule, after: number): number | null {
  // A named zone costs an Intl formatter per conversion.
  const zone = timezone === 'UTC' ? { utcOffset: 0 } : { timezone }
  // As in cron, a list of hours names fixed times when the clocks change, and `0/5` is a step.
  const options = { ...zone, fixedTimeRule: 'no-wildcard', sloppyRanges: true } as const
  return new Cron(cron, options).nextRun(new Date(after))?.getTime() ?? null
}

/** The last firing up to `now`, given that `due` is one. It bisects, because an outage may span millions of ticks. */
export function latestFiring(schedule: Schedule, due: number, now: number): number {
  let latest = due
  let limit = now
  for (let probe = due; probe < limit; probe = Math.floor((latest + limit) / 2)) {
    const next = nextFiring(schedule, probe) ?? Infinity
    if (next <= limit) latest = next
    else limit = probe
  }
  return latest
}

/** Fixed, so that every node finds the same gap at any time. */
const gapSearchStart = Date.UTC(2028, 0, 1)
const gapScalesMs = [15 * 86_400_000, 3 * 86_400_000, 6 * 3_600_000, 1_800_000, 60_000]
const probesPerScale = 64

/**
 * The longest time between two firings, or `floorMs` if none is longer. It disregards changes of the clocks.
 *
 * Listing every firing would be too slow, so this jumps ahead. A jump cannot miss a gap that is longer than itself. It
 * first jumps by two weeks through two years, and then by shorter times through the shorter periods of a pattern.
 */
export function longestGapMs({ cron }: Schedule, floorMs: number): number {
  const schedule = { cron }
  for (const scaleMs of [...gapScalesMs.filter((ms) => ms > floorMs), floorMs]) {
    let longest = scaleMs
    let at = nextFiring(schedule, gapSearchStart)
    for (let probe = 0; probe < probesPerScale && at !== null; probe++) {
      const next = nextFiring(schedule, at + longest)
      if (next !== null && nextFiring(schedule, next - longest - 1) === next)
        longest = next - latestFiring(schedule, at, next - 1)
      at = next
    }
    if (longest > scaleMs) return longest
  }
  return floorMs
}

export function upcomingFirings(schedule: Schedule, after: number, count: number): number[] {
  const next = count > 0 ? nextFiring(schedule, after) : null
  return next === null ? [] : [next, ...upcomingFirings(schedule, next, count - 1)]
}

/** Why the pattern probably does not mean what its author intends, or null. */
export function scheduleWarning({ cron }: Schedule): string | null {
  const fields = cron.trim().split(/\s+/)
  const named = fields.length === 6 ? withNamedQuartzDays(fields) : null
  if (named !== null)
    return `here Monday is day 1, as in cron and Spring, but in Quartz it is day 2; if "${cron}" comes from Quartz, write "${named}", and otherwise * in place of ?`
  return unevenStepWarning(fields.length === 5 ? ['0', ...fields] : fields)
}

/** The start of the error for a pattern that cannot be read. */
export function invalidScheduleText({ cron }: Schedule): string {
  const advice = dialectAdvice({ cron })
  return advice === null ? 'invalid schedule' : `invalid schedule (${advice})`
}

/** What to write instead of a pattern that comes from another scheduler, and would fire at other times here. Or null. */
export const dialectAdvice = (schedule: Schedule): string | null => awsAdvice(schedule) ?? quartzAdvice(schedule)

/** Seven fields with a `?` are the form of Quartz. Six are Spring's too, so they only get a warning. */
function quartzAdvice({ cron }: Schedule): string | null {
  const fields = cron.trim().split(/\s+/)
  const named = fields.length === 7 ? withNamedQuartzDays(fields) : null
  return (
    named &&
    `here Monday is day 1 of the week, but in Quartz it is day 2; if "${cron}" comes from Quartz, write "${named}"`
  )
}

/** Null if the days mean the same in Quartz and here, or if Quartz would not accept them. */
function withNamedQuartzDays(fields: readonly string[]): string | null {
  const days = fields[5] ?? ''
  const numbers = days.replaceAll(/[#/]\d+/g, '')
  if (fields[3] !== '?' || !/[1-7]|^L$/i.test(numbers) || numbers.includes('0') || days === '1-7') return null
  return fields.with(5, days.split(',').map(namedDays).join()).join(' ')
}

/**
 * AWS writes a year after the five usual fields, and `?` for one of the two days. Here six fields start with seconds, so
 * that `?` would stand for the hour or the month, which no dialect of cron allows. Null for any other pattern.
 */
export function awsAdvice({ cron }: Schedule): string | null {
  const fields = cron.trim().split(/\s+/)
  if (fields.length !== 6 || (fields[2] !== '?' && fields[4] !== '?')) return null
  const days = (fields[4] ?? '').split(',').map(namedDays).join()
  const meant = [...fields.slice(0, 4), days].map((field) => (field === '?' ? '*' : field)).join(' ')
  return `the first of six fields of a schedule is seconds; if "${cron}" ends with a year, as at AWS, write "${meant}"`
}

const dayNames = ['SUN', 'MON', 'TUE', 'WED', 'THU', 'FRI', 'SAT']

/** AWS and Quartz count the days of the week from Sunday as 1, and cron from Sunday as 0. Names mean the same in both. */
function namedDays(part: string): string {
  if (part.toUpperCase() === 'L') return 'SAT'
  const named = part.replaceAll(/(?<![#/\d])[1-7]/g, (day) => dayNames[Number(day) - 1] ?? day)
  const [from = -1, to = -1] = named.split('-').map((day) => dayNames.indexOf(day.toUpperCase()))
  // Here a range cannot go on into the next week.
  if (to !== -1 && from > to) return [...dayNames.slice(from), ...dayNames.slice(0, to + 1)].join()
  // From a single day, cron would step on to 7, which is Sunday again.
  return named.replace(/^([A-Z]{3})\//i, '$1-SAT/')
}

/** The six fields. `outer` has the positions of those that choose the periods in which a field applies. */
const cronFields = [
  { unit: 'second', period: 'minute', first: 0, count: 60, outer: [1] },
  { unit: 'minute', period: 'hour', first: 0, count: 60, outer: [2] },
  { unit: 'hour', period: 'day', first: 0, count: 24, outer: [3, 5] },
  { unit: 'day', period: 'month', first: 1, count: 31, outer: [4, 5] },
  { unit: 'month', period: 'year', first: 1, count: 12, outer: [] },
  { unit: 'day', period: 'week', first: 0, count: 7, outer: [3] },
] as const

/**
 * A step is no interval: it starts again in each period, so the last gap differs unless the step divides the period.
 */
function unevenStepWarning(fields: readonly string[]): string | null {
  const hasAdjacentPeriods = (at: number): boolean => /^[*?]$|^[*\d]\/1$|^[^/]*-[^/]*$/.test(fields[at] ?? '*')
  for (const [at, { unit, period, first, count, outer }] of cronFields.entries()) {
    const last = first + count - 1
    const [field, from, by] = new RegExp(`^(?:\\*|(\\d+)(?:-${last})?)/(\\d+)$`).exec(fields[at] ?? '') ?? []
    const [start, step] = [Number(from ?? first), Number(by)]
    if (field === undefined || step < 2 || !outer.every(hasAdjacentPeriods)) continue
    const values = Array.from({ length: Math.floor((last - start) / step) + 1 }, (_, index) => start + index * step)
    const restart = `the step "${field}" starts again in each ${period}`
    const list = `list the values, as in "${values.join()}"`
    if (period === 'month')
      return `${restart}, so the gap at the end of a month is not always ${step} days; to accept that, ${list}`
    if (count % step === 0) continue
    const gap = count - (values.length - 1) * step
    return `${restart}, so one gap is ${counted(gap, unit)} instead of ${step}; choose a step that divides ${count}, or ${list}`
  }
  return null
}
