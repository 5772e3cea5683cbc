import { expect, it } from 'vitest'
import { parseWorkflow } from '../../../src/features/workflows/definition/parse.ts'
import { compileWorkflow } from '../../../src/features/workflows/definition/compile.ts'
import { invalidScheduleText, awsAdvice, upcomingFirings } from '../../../src/features/workflows/definition/schedule.ts'

/** August 2027 begins on a Sunday, so AWS's number of a day is also its first date. */
const start = Date.UTC(2027, 7, 1)

it.each([
  ['? * 2-6', 'MON-FRI', [2, 3, 4, 5, 6, 9]],
  ['? * 1,7', 'SUN,SAT', [1, 7, 8]],
  ['? * 1-3', 'SUN-TUE', [1, 2, 3, 8]],
  ['? * 1-7', 'SUN-SAT', [1, 2, 3, 4, 5, 6, 7, 8]],
  ['? * 2/2', 'MON-SAT/2', [2, 4, 6, 9]],
  ['? * 3#2', 'TUE#2', [10]],
  ['? * 6L', 'FRIL', [27]],
  ['5 * ?', '*', [5]],
])('advises a schedule that fires when %s does at AWS', (days, named, dates) => {
  const [, cron] = /write "(.*)"/.exec(awsAdvice({ cron: `0 6 ${days} *` }))
  expect(cron.split(' ')[4]).toBe(named)
  expect(upcomingFirings({ cron }, start, dates.length)).toEqual(dates.map((date) => Date.UTC(2027, 7, date, 6)))
})

it('gives that advice for a pattern that cannot be read, too', () => {
  expect(invalidScheduleText({ cron: '0 6 ? * MON-FRI *' })).toContain('write "0 6 * * MON-FRI"')
})

const scheduled = (schedule: string) => ({ name: 'w', schedule, steps: { a: { value: 1 } } })

it.each(['0 6 ? * 2-6 *', '0 12 * * ? *', '15 10 1 * ? *'])('refuses %s, unless it is stored already', (cron) => {
  expect(() => parseWorkflow(JSON.stringify(scheduled(cron)))).toThrow('as at AWS, write')
  expect(compileWorkflow(scheduled(cron)).definition.schedule).toBe(cron)
})

it.each([
  '0 6 * * 1-5',
  '0 6 ? * MON-FRI',
  '0 6 1 * ?',
  '*/10 * * * * *',
  '0 0 12 * * ?',
  '0 15 10 ? * MON-FRI',
  '0 0/5 14 * * ?',
  '0 0 0 1 1 *',
  '0 15 10 L * ?',
  '@daily',
])('accepts %s', (cron) => {
  expect(parseWorkflow(JSON.stringify(scheduled(cron))).definition.schedule).toBe(cron)
})
