import { afterEach, expect, it, vi } from 'vitest'
import type { Terminal } from '../../src/cli/printers/terminal.ts'
import { timeRange } from '../../src/cli/time-range.ts'
import { parseTime } from '../../src/operations/times.ts'

afterEach(() => {
  vi.useRealTimers()
  vi.unstubAllEnvs()
})

type Setting = Parameters<typeof timeRange>[2] & { zone?: string; now?: string; until?: string }

function read(since: string, { zone = 'Europe/Oslo', now = '2027-01-02T22:00Z', until, ...rules }: Setting = {}) {
  vi.stubEnv('TZ', zone)
  vi.setSystemTime(now)
  let said = ''
  const terminal = { env: {}, stderr: { write: (text: string) => (said += text) } } as unknown as Terminal
  const bound = timeRange(terminal, { since, until }, rules).since
  expect(parseTime('from', bound?.sent ?? '', Date.now())).toBe(bound?.time)
  return { time: bound?.time, said }
}

const audit = { hasLocalDates: true }

it.each<[string, Setting, string]>([
  ['22:48', {}, '2027-01-02T21:48Z'],
  ['9:05:30', {}, '2027-01-02T08:05:30Z'],
  ['today', { now: '2027-01-02T23:30Z' }, '2027-01-02T23:00Z'],
  ['yesterday', {}, '2026-12-31T23:00Z'],
  ['Yesterday 14:03', { zone: 'Asia/Kathmandu' }, '2027-01-02T08:18Z'],
  ['yesterday', { countsDays: true }, '2027-01-01T00:00Z'],
  ['1h30m', {}, '2027-01-02T20:30Z'],
  ['1971-01-01', {}, '1971-01-01T00:00Z'],
  ['2027-01-01T22:48', {}, '2027-01-01T22:48Z'],
  ['2027-01-01T22:48', audit, '2027-01-01T21:48Z'],
  ['2027-01-01', audit, '2027-01-01T00:00Z'],
  ['2027-01-01 10:00:00.123456 -0330', {}, '2027-01-01T13:30:00.123Z'],
  ['2024-02-29T24:00Z', {}, '2024-03-01T00:00Z'],
  // Days of 23 and 25 hours, and one without a midnight.
  ['yesterday', { now: '2026-03-29T22:30Z' }, '2026-03-28T23:00Z'],
  ['yesterday 14:03', { now: '2026-10-25T22:30Z' }, '2026-10-24T12:03Z'],
  ['14:03', { now: '2026-10-25T22:30Z' }, '2026-10-25T13:03Z'],
  ['today', { zone: 'America/Santiago', now: '2024-09-08T15:00Z' }, '2024-09-08T04:00Z'],
])('reads %s with %j', (text, setting, time) => expect(read(text, setting).time).toBe(Date.parse(time)))

it.each<[string, Setting, string]>([
  ['2027-01-01T22:48', {}, '2027-01-01 22:48 UTC, which is 2027-01-01 23:48 local time'],
  ['2027-01-01T22:48', audit, '2027-01-01 22:48 local time, which is 2027-01-01T21:48:00.000Z'],
  ['02:30', { now: '2026-03-29T12:00Z' }, 'T01:30:00.000Z; the clocks skipped 2026-03-29 02:30'],
  ['02:30', { now: '2026-10-25T12:00Z' }, 'T00:30:00.000Z; the clocks showed that time again at 2026-10-25T01:30'],
  ['23:30', { zone: 'America/Santiago', now: '2025-04-06T03:45Z' }, 'that time again at 2025-04-06T03:30'],
  ['20270101', {}, 'a Unix time, which is 1970-08-23'],
  ['23:30', {}, 'lies in the future'],
  ['yesterday', { until: 'yesterday' }, '--until is not later than --since'],
])('says how it has read %s with %j', (text, setting, said) => expect(read(text, setting).said).toContain(said))

it.each(['15m', '2027-01-01T10:00+01:00'])('says nothing about %s', (text) => expect(read(text).said).toBe(''))

it.each(['2027-02-29', '2026-04-31T10:00Z', '2026-13-01', '24:01', 'yesterday 12:60'])(
  'refuses %s, which does not exist',
  (text) => expect(() => read(text, audit)).toThrow('there is no such'),
)

it.each(['', 'lunch', '01/02/2027', '1M'])('refuses the form "%s"', (text) =>
  expect(() => read(text, audit)).toThrow('expected an age such as'),
)
