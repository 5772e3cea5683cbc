/** The times of scheduled backups. */
import { Cron } from 'croner'
import { OperatingError } from '../../../model/operating-error.ts'

/** The first scheduled time after another. Infinity if there is none. */
export type Schedule = (after: number) => number

/** Reads a cron pattern in UTC, as a workflow's schedule does. Throws `bad-config`. */
export function parseSchedule(pattern: string, now: number): Schedule {
  const problem = `backup.schedule: ${JSON.stringify(pattern)}`
  let schedule: Schedule
  try {
    const cron = new Cron(pattern, { utcOffset: 0, sloppyRanges: true })
    schedule = (after) => cron.nextRun(new Date(after))?.getTime() ?? Infinity
    if (schedule(now) !== Infinity) return schedule
  } catch (cause) {
    throw new OperatingError('bad-config', `${problem} is not a cron pattern such as "0 3 * * *"`, { cause })
  }
  throw new OperatingError('bad-config', `${problem} names no time in the future; use a pattern such as "0 3 * * *"`)
}
