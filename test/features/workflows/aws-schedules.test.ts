import { expect, it } from 'vitest'
import { parseWorkflow } from '../../../src/features/workflows/definition/parse.ts'
import { compileWorkflow } from '../../../src/features/workflows/definition/compile.ts'
import {
  invalidScheduleText,
  awsAdvice,
  scheduleWarning,
  upcomingFirings,
} from '../../../src/features/workflows/definition/schedule.ts'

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
  ['? * 6-2', 'FRI,SAT,SUN,MON', [1, 2, 6, 7, 8]],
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
  '0 30 9 ? * MON#1 *',
  '0 0 12 * * ? *',
  '0 0 12 1/1 * ? *',
  '0 15 10 L * ? *',
  '0 15 10 ? * MON-FRI *',
  '0 15 10 ? * FRIL 2090',
  '0 0 9 ? * * *',
  '0 0 9 ? * */2 *',
  '0 0 9 ? * 1-7 *',
  '0 0 9 ? * 0-4 *',
  '0 0 9 * * 1-5 *',
  '0 0 9 ? * 1-5',
])('accepts %s', (cron) => {
  expect(parseWorkflow(JSON.stringify(scheduled(cron))).definition.schedule).toBe(cron)
})

it.each([
  ['2#1 *', [2]],
  ['2-6 *', [2, 3, 4, 5, 6, 9]],
  ['1,7 *', [1, 7, 8]],
  ['6L 2027-2090', [27]],
  ['2/2 *', [2, 4, 6, 9]],
  ['7-1 *', [1, 7, 8]],
  ['L *', [7, 14]],
])('refuses the days and year "%s" of Quartz, and advises a schedule that fires when it does there', (days, dates) => {
  let cron: string
  try {
    parseWorkflow(JSON.stringify(scheduled(`0 30 9 ? * ${days}`)))
  } catch (error) {
    ;[, cron] = /from Quartz, write "(.*?)"/.exec(error.message)
  }
  expect(parseWorkflow(JSON.stringify(scheduled(cron))).definition.schedule).toBe(cron)
  expect(upcomingFirings({ cron }, start, dates.length)).toEqual(dates.map((date) => Date.UTC(2027, 7, date, 9, 30)))
})

it('still reads a stored schedule of Quartz', () => {
  expect(compileWorkflow(scheduled('0 30 9 ? * 2#1 *')).definition.schedule).toBe('0 30 9 ? * 2#1 *')
})

it('warns of numbered days in six fields with a ?, which Quartz and Spring count differently', () => {
  expect(scheduleWarning({ cron: '0 30 9 ? * 2#1' })).toContain('write "0 30 9 ? * MON#1"')
  for (const cron of ['0 30 9 ? * MON#1', '0 30 9 * * 2#1', '30 9 ? * 1']) expect(scheduleWarning({ cron })).toBeNull()
})
