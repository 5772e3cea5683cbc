import { expect, it } from 'vitest'
import { requestedWaitMs, type WaitSources } from '../../src/model/requested-wait.ts'

const now = Date.UTC(2026, 6, 1, 12)

it.each<[WaitSources['headers'], number]>([
  [{ 'retry-after': '17' }, 17_000],
  [{ 'retry-after': '0' }, 0],
  [{ 'retry-after': ' 1.5 ' }, 1500],
  [{ 'retry-after': ['3', '3'] }, 3000],
  [{ 'retry-after': '3, 3' }, 3000],
  [{ 'retry-after': '9'.repeat(400) }, 3_600_000],
  [{ 'retry-after': '5', 'retry-after-ms': '4200.5' }, 4201],
  [{ 'retry-after': '5', 'retry-after-ms': 'soon' }, 5000],
  [{ 'x-ms-retry-after-ms': '250' }, 250],
  [{ 'retry-after': 'Wed, 01 Jul 2026 12:00:09 GMT' }, 9000],
  [{ 'retry-after': 'Wednesday, 01-Jul-26 12:00:09 GMT' }, 9000],
  [{ 'retry-after': 'Wed Jul  1 12:00:09 2026' }, 9000],
  [{ 'retry-after': '2026-07-01T14:00:09+02:00' }, 9000],
  [{ 'retry-after': 'Wed, 01 Jul 2026 11:00:09 GMT' }, 0],
  [{ 'retry-after': 'Wed, 01 Jul 2026 11:00:09 GMT', date: 'Wed, 01 Jul 2026 11:00:00 GMT' }, 9000],
])('reads the wait in the headers %j', (headers, waitMs) => {
  expect(requestedWaitMs({ headers }, now)).toBe(waitMs)
})

it.each([undefined, '', '-5', '1.2.3', 'in 5', 'May 2030', '2026-07-01T14:00:09'])('finds no wait in %j', (text) => {
  expect(requestedWaitMs({ headers: { 'retry-after': text } }, now)).toBeUndefined()
})

it("reads Google's RetryInfo", () => {
  const info = { '@type': 'type.googleapis.com/google.rpc.RetryInfo', retryDelay: '4.25s' }
  const body = { error: { details: [null, { retryDelay: '9s' }, info] } }
  expect(requestedWaitMs({ headers: {}, json: body }, now)).toBe(4250)
  expect(requestedWaitMs({ headers: {}, json: [body] }, now)).toBe(4250)
  expect(requestedWaitMs({ headers: {}, json: { error: { details: 'none' } } }, now)).toBeUndefined()
})
