import { describe, expect, it } from 'vitest'
import { resumableCallsDefaults } from '../../../../../src/mcp/calls/resumable-calls.ts'
import { defaultLimits } from '../../../../../src/mcp/gateway/shared/limits.ts'
import { callTime, timeOf } from '../../../../../src/mcp/upstream/server/call-time.ts'

describe('the timeout of a call', () => {
  const server = { timeoutMs: 60_000, timeoutMaxMs: 600_000, tools: {} }

  it.each([
    ['its own, which progress extends', 'tools/call', null, 60_000, 600_000],
    ['what the caller gave, and no more', 'tools/call', 5000, 5000, 5000],
    ['the longest at once, where the end of a task is waited for', 'tasks/result', null, 600_000, 600_000],
    ['what the caller gave, for a task too', 'tasks/result', 5000, 5000, 5000],
  ])('is %s', (_, method, timeoutMs, first, longest) => {
    const call = { method, timeoutMs }
    expect(timeOf(call, server)).toBe(first)
    expect(callTime(call, server, first)).toEqual({
      leftMs: first,
      timeoutMs: first,
      leftMaxMs: longest,
      overrunMs: server.timeoutMaxMs,
      unfinishedMs: timeoutMs === null ? first : server.timeoutMs,
    })
  })
})

describe('the outcome of a call', () => {
  it('is retained whenever its client may have received an event id', () => {
    expect(resumableCallsDefaults.keepAfterMs * 2).toBeLessThanOrEqual(defaultLimits.streamAfterMs)
  })
})
