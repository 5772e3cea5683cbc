import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { compileExpression } from '../../src/expressions/expression.ts'
import { seedOr } from '../seeds.ts'

const evaluate = (source, x) => compileExpression(source).evaluate({ x })
const utc = (text) => new Date(`${text}Z`).toISOString()

it.each([
  'Wed Jul 15 12:00:00 2026 +0200',
  'Date:   Wed Jul 15 03:00:00 2026 -0700\n',
  'Wed Jul 15 12:00:00 +0200 2026',
  'Wed Jul 15 06:00:00 AM EDT 2026',
  'Wed Jul 15 10:00:00 2026',
  'Wed Jul 15 2026 12:00:00 GMT+0200 (Central European Summer Time)',
  'Wed, 15 Jul 26 12:00:00 +0200',
  'Wednesday, 15-Jul-26 10:00:00 GMT',
  'Mittwoch, 15. Juli 2026 10:00',
  'July 15, 2026 12:00 AM -10:00',
  '[15/Jul/2026:12:00:00 +0200]',
  '15-JUL-2026 03:00-0700',
  'notAfter=Jul 15 10:00:00 2026 GMT',
  '2026/07/15 10:00:00.000',
  '2026-07-15 12:00:00 +0200 CEST',
  '7/15/2026, 3:30:00 PM GMT+5:30',
])('timestamp() reads %j', (text) => {
  expect(evaluate('timestamp(x)', text)).toBe(utc('2026-07-15T10:00'))
})

it.each([
  '04/03/2026 12:00:00 PM',
  '4/3/2026, 12:00:00\u202fPM',
  '4/3/2026 8:00 AM EDT',
  '04/03/2026 2:00:00.000 PM +02:00',
  'Fri 04/03/2026 12:00:00',
  'Mon 04/03/2026 12:00:00 PM',
  'Mon, 03 Apr 2026 12:00:00 GMT',
  'Mon, 03 Apr 26 14:00:00 +0200',
  'Sunday, April 3, 2026 12:00 PM',
  'Tue Apr 3 12:00:00 2026',
])('timestamp() reads %j as 3 April', (text) => {
  expect(evaluate('timestamp(x)', text)).toBe(utc('2026-04-03T12:00'))
})

it.each([
  'timestamp(x) + duration("48h") > timestamp("2026-04-03")',
  'timestamp("0001-01-01") - duration("48h") < timestamp("2026-04-03")',
  'addDays(x, 2, "Europe/Oslo") > timestamp(x)',
  'string(timestamp(x) + duration("48h") - duration("48h")) == "9999-12-31T00:00:00.000Z"',
  '(timestamp(x) + duration("48h")).getFullYear() == 10000',
  'int(timestamp(x) + duration("24h")) == 253402300800',
])('calculates beyond the years 1 to 9999: %s', (source) => {
  expect(evaluate(source, '9999-12-31')).toBe(true)
})

it.each(['T', 'string(T)', 'toJson([T])', '{T: 1}'])('has no text for the year 10000 in %s', (source) => {
  expect(() => evaluate(source.replace('T', 'addDays("9999-12-31", 2)'))).toThrow('has no text')
})

it.each([
  '04.03.2026 12:00:00 +0100',
  '04/03/2026, 12:00:00 pm',
  '04/03/2026 12:00:00 p.m.',
  '04/03/2026 12:00:00',
  '04-03-2026 12:00:00 PM',
  '13/03/2026 12:00:00 PM',
  'Wed 04/03/2026 12:00:00 PM',
  'Mon 04/03/2026 12:00:00',
  'February 30, 2026 12:00:00',
  'Wed, 26-Jul-15 12:00:00 GMT',
  'Wed Jul 15 12:00:00 CEST 2026',
  'CEST 15 Jul 2026 12:00:00',
  '15 Jul 2026 12:00:00 (CEST)',
  '15 Jul 2026 12:00:00 +0200 EST',
  '15 Jul 2026 13:00:00 AM',
  '15 Jul 2026 12:00-13:00:00',
  '15 marraskuuta 2026 12:00',
  'the day before July 15, 2026',
  '12:00 cest, 15 Jul 2026',
  'see the invoice number 2026',
])('timestamp() refuses %j', (text) => {
  expect(() => evaluate('timestamp(x)', text)).toThrow('parseTime')
})

it.each([
  ['parseTime("04.03.2026", "%d.%m.%Y")', '2026-03-04T00:00'],
  ['parseTime(" 4/3/26  12:05 am", "%m/%d/%y %I:%M %p", "Europe/Oslo")', '2026-04-02T22:05'],
  ['parseTime("2026-07-01 12:00:00.5Z", "%F %T.%L%z", "Europe/Oslo")', '2026-07-01T12:00:00.500'],
  ['parseTime("MARCH 2026", "%B %Y")', '2026-03-01T00:00'],
  ['parseTime("2026-W01", "%G-W%V")', '2025-12-29T00:00'],
  ['parseTime("2026-10-25 02:30", "%F %H:%M", "Europe/Oslo")', '2026-10-25T00:30'],
  ['parseTime("2026-07-01 12:00", "%F %H:%M", "PST")', '2026-07-01T19:00'],
  ['parseTime("2026-09-06", "%F", "America/Santiago")', '2026-09-06T04:00'],
  ['addDays("2026-03-30T00:30:00+02:00", -1, "Europe/Oslo")', '2026-03-28T23:30'],
  ['addDays("2026-03-28T02:30:00+01:00", 1, "Europe/Oslo")', '2026-03-29T01:30'],
  ['addDays("2026-03-27T23:30:00-02:00", 1, "America/Nuuk")', '2026-03-29T00:30'],
  ['addDays("2026-10-25T02:30:00+01:00", 0, "Europe/Oslo")', '2026-10-25T01:30'],
  ['addDays(timestamp("2028-02-28"), 2.0)', '2028-03-01T00:00'],
])('evaluates %s', (source, expected) => {
  expect(evaluate(source)).toBe(utc(expected))
})

it.each([
  ['parseTime("31.04.2026", "%d.%m.%Y")', 'does not exist'],
  ['parseTime("2026 366", "%Y %j")', 'does not exist'],
  ['parseTime("Mon 2026-07-15", "%a %F")', 'contradict'],
  ['parseTime("04.03.26", "%d.%m.%Y")', 'expected %Y at character 7'],
  ['parseTime("2026111", "%Y%m%d")', 'expected %d'],
  ['parseTime("2026-07-15 12:00", "%F")', 'expected the end'],
  ['parseTime("04.03.", "%d.%m.")', 'needs a year'],
  ['parseTime("2026-07-15", "%Y-%M-%d")', 'needs %'],
  ['parseTime("2026-07-15 3", "%F %I")', 'needs %p'],
  ['parseTime("2026", "%Y%Q")', 'knows only'],
  ['parseTime("2026-03-29 02:30", "%F %H:%M", "Europe/Oslo")', 'clock change'],
  ['addDays("2026-01-01", 0.5)', 'whole number'],
  ['addDays("2026-01-01", 1e15, "Europe/Oslo")', 'years 1 to 9999'],
])('refuses %s', (source, message) => {
  expect(() => evaluate(source)).toThrow(message)
})

it('parses what formatTime() writes', async () => {
  const expression = compileExpression('parseTime(formatTime(time, pattern, zone), pattern)')
  const given = fc.record({
    time: fc
      .date({ min: new Date('1980-01-01'), max: new Date('2068-01-01'), noInvalidDate: true })
      .map((date) => date.toISOString()),
    pattern: fc.constantFrom(
      '%FT%T.%L%:z',
      '%A %-d %B %y, %-I:%M:%S %p %-L%% %z',
      '%G%V%u%H%M%S%L%z',
      '%a %b %Y %j %T.%L %z',
    ),
    zone: fc.constantFrom('UTC', 'Europe/Oslo', 'America/St_Johns', 'Australia/Lord_Howe'),
  })
  await fc.assert(
    fc.property(given, (each) => expression.evaluate(each) === each.time),
    { seed: seedOr(8), numRuns: 300 },
  )
})
