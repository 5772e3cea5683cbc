import { expect, it } from 'vitest'
import { HealthProbe } from '../../../../src/mcp/upstream/server/health-probe.ts'
import { realClock } from '../../../../src/std/clock.ts'

it.each([
  [{ kind: 'result', result: '{"resources":[]}' }, null],
  [{ kind: 'error', error: '{"code":-32601}' }, null],
  [
    { kind: 'error', error: '{"code":-32000}' },
    { reason: 'resources/list returned an error', isSilent: false },
  ],
])('checks health by listing resources: %j', async (answer, failure) => {
  const asked = []
  const probe = new HealthProbe({
    connection: { probe: async (method) => (asked.push(method), answer) },
    policy: { method: 'resources', timeoutMs: 60_000 },
    ping: {},
    clock: realClock,
    stopped: new AbortController().signal,
  })
  expect([await probe.check(), asked]).toEqual([failure, ['resources/list']])
})
