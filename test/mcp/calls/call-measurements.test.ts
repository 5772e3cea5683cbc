import { describe, expect, it } from 'vitest'
import type { Call, Outcome } from '../../../src/mcp/calls/call.ts'
import { CallMeasurements } from '../../../src/mcp/calls/call-measurements.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { CallId, ServerName } from '../../../src/model/ids.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'

const outcomes: Readonly<Record<Outcome['kind'], Outcome>> = {
  result: { kind: 'result', result: asJsonText('{}') },
  error: { kind: 'error', error: asJsonText('{"code":-32603,"message":"x"}') },
  unknown: { kind: 'unknown', error: new OperatingError('timeout', 'no') },
  'not-sent': { kind: 'not-sent', error: new OperatingError('server-unavailable', 'no') },
  rejected: { kind: 'rejected', error: new OperatingError('overloaded', 'no') },
  cancelled: { kind: 'cancelled' },
  left: { kind: 'left' },
}

/** Runs calls in order, each given as server, outcome and duration. */
async function after(calls: readonly (readonly [string, Outcome['kind'], number])[]): Promise<CallMeasurements> {
  let nowMs = 0
  let next: readonly [kind: Outcome['kind'], tookMs: number] = ['result', 0]
  const perform = (): Promise<Outcome> => {
    nowMs += next[1]
    return Promise.resolve(outcomes[next[0]])
  }
  const measured = new CallMeasurements({ monotonic: () => nowMs, now: () => nowMs + 5000 })
  for (const [name, kind, tookMs] of calls) {
    next = [kind, tookMs]
    const server = name as ServerName
    const call: Call = {
      id: '1' as CallId,
      server,
      method: 'tools/call',
      params: asJsonText('{}'),
      timeoutMs: null,
      origin: null,
    }
    expect(
      await measured.measure(perform)(
        call,
        { onEvent: () => undefined, hasCaller: true },
        new AbortController().signal,
      ),
    ).toBe(outcomes[kind])
  }
  return measured
}

describe('call measurements', () => {
  it('report the call count, total duration and failures of each server', async () => {
    const measured = await after([
      ['files', 'result', 10],
      ['sql', 'error', 5],
      ['files', 'unknown', 1000],
      ['files', 'result', 30],
    ])
    expect(Object.fromEntries(measured.take())).toEqual({
      files: { calls: 3, failed: 1, totalMs: 1040 },
      sql: { calls: 1, failed: 1, totalMs: 5 },
    })
  })

  it.each(['not-sent', 'rejected', 'cancelled'] as const)(
    'ignore an outcome that says nothing about the server: %s',
    async (kind) => {
      expect((await after([['files', kind, 10]])).take().size).toBe(0)
    },
  )

  it('tell whether a server was running a tool at a wall time', async () => {
    const measured = await after([
      ['files', 'result', 100],
      ['sql', 'result', 1000],
      ['files', 'result', 100],
    ])
    const times = [4900, 5050, 5600, 6150, 6300]
    expect(times.filter((time) => measured.wasInCall('files', time))).toEqual([5050, 6150])
  })

  it('are reset when taken', async () => {
    const measured = await after([['files', 'result', 10]])
    expect(measured.take().size).toBe(1)
    expect(measured.take().size).toBe(0)
  })
})
