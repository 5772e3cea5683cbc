import { expect, it } from 'vitest'
import { ActiveWork } from '../../../../../src/features/cluster/drain/traffic.ts'
import { continuationOf, inputTimeoutMs } from '../../../../../src/mcp/calls/stateless.ts'
import { Random } from '../../../../../src/std/random.ts'
import { SuspendedCalls } from '../../../../../src/mcp/upstream/eras/suspended-calls.ts'

/** A call whose server has asked for the client's roots. */
async function suspend() {
  const [started, responses, timers, received] = [[], [], [], []]
  const traffic = new ActiveWork({ monotonic: () => 0 })
  const calls = new SuspendedCalls({
    random: new Random(1),
    node: 'n1',
    respond: (_, response) => responses.push(response),
    unattended: traffic,
    clock: { after: (ms, run) => timers.push({ ms, run }) && { cancel: () => undefined } },
  })
  const execute = calls.suspendForInput(
    (_, listener, cancelled) =>
      new Promise((resolve) => {
        started.push({ listener, cancelled, resolve })
      }),
  )
  const send = (params, continuation?) =>
    execute(
      { method: 'tools/call', params: JSON.stringify(params), client: { capabilities: '{"roots":{}}' }, continuation },
      { onEvent: (text) => received.push(JSON.parse(text)) },
      new AbortController().signal,
    )
  const first = send({ _meta: { progressToken: 'first' } })
  started[0].listener.onEvent('{"id":"q","method":"roots/list"}')
  const continuation = continuationOf((await first).result)
  const retry = () => send({ inputResponses: { q: { roots: [] } }, _meta: { progressToken: 'second' } }, continuation)
  return { calls, started, responses, timers, received, retry, traffic }
}

const done = { kind: 'result', result: '{}' }

it('delivers the input once and reports progress with the token of the retry', async () => {
  const { started, responses, received, retry } = await suspend()
  const outcome = retry()
  expect((await retry()).kind).toBe('error')
  started[0].listener.onEvent('{"method":"notifications/progress","params":{"progressToken":"first"}}')
  started[0].resolve(done)
  expect(await outcome).toEqual(done)
  expect(responses).toEqual([{ result: '{"roots":[]}' }])
  expect(received).toMatchObject([{ params: { progressToken: 'second' } }])
})

it('keeps a result that arrives while the client is away', async () => {
  const { started, retry } = await suspend()
  started[0].resolve(done)
  await Promise.resolve()
  expect(await retry()).toEqual(done)
})

it('cancels an abandoned call, and does not start it again for a late retry', async () => {
  const { calls, started, responses, timers, retry } = await suspend()
  timers.find(({ ms }) => ms === inputTimeoutMs).run()
  expect((await retry()).error).toContain('already ended')
  expect(started.map(({ cancelled }) => cancelled.aborted)).toEqual([true])
  expect(responses).toEqual([{ error: expect.any(String) }])
  expect(calls.size).toBe(0)
})

it('stops holding a drain when the client stays away, but still accepts its retry', async () => {
  const { started, timers, retry, traffic } = await suspend()
  expect(traffic.active).toBe(1)
  for (const { ms, run } of timers) if (ms <= 10_000) run()
  expect(traffic.active).toBe(0)
  const outcome = retry()
  started[0].resolve(done)
  expect(await outcome).toEqual(done)
  expect(traffic.active).toBe(0)
})
