import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, vi } from 'vitest'
import { configSchema } from '../../../../src/config/schema.ts'
import { operationContext } from '../../../../src/operations/registry.ts'
import { gather } from '../../../../src/features/clients/resources/gather.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { silentLog } from '../../../../src/std/log/log.ts'

const result = (value) => ({ kind: 'result', result: JSON.stringify(value) })
const holding = (text) => result({ resources: [{ uri: 'x://1' }], contents: [{ text }] })

function run(names, callOn, limits = {}) {
  let choices = 0
  const ports = {
    config: () => configSchema.parse({ gather: limits }),
    sources: () => Promise.resolve(names.map((name) => ({ name, domains: [], hasResources: true, concurrencyMax: 8 }))),
    calls: { choose: () => `n${(choices += 1)}`, callOn },
    mayRead: () => true,
    log: silentLog,
    reportFailures: vi.fn<() => unknown>(),
    nextCallId: () => 'id',
    clock: realClock,
  }
  const context = operationContext({ request: { principal: null }, via: 'library' })
  return gather(ports, { failFast: false }, { ...context, record: vi.fn<() => void>() })
}

it('reads ten servers at once and keeps their order', async () => {
  const names = Array.from({ length: 25 }, (_, at) => String(25 - at))
  let [active, peak] = [0, 0]
  const { servers } = await run(names, async (_, { server }) => {
    peak = Math.max(peak, (active += 1))
    await sleep(Number(server))
    active -= 1
    return holding('a')
  })
  expect(peak).toBe(10)
  expect(servers.map(({ name }) => name)).toEqual(names)
})

it('fails over, and then stays with the replica that answers', async () => {
  const callOn = vi.fn<() => unknown>((node) =>
    node === 'n1' ? { kind: 'unknown', error: { code: 'outcome-unknown' } } : holding('a'),
  )
  expect((await run(['a'], callOn)).failures).toEqual([])
  expect(callOn.mock.calls.map(([node]) => node)).toEqual(['n1', 'n2', 'n2'])
})

it('names each server that misbehaves', async () => {
  const replies = {
    good: holding('a'),
    large: holding('a'.repeat(2000)),
    looping: result({ resources: [], nextCursor: 'again' }),
    malformed: result({ resources: [{}] }),
    unlisted: { kind: 'error', error: '{"code":-32601}' },
  }
  const { servers, failures } = await run(Object.keys(replies), (_, { server }) => replies[server], { bytesMax: 1024 })
  expect(servers.map(({ name }) => name)).toEqual(['good', 'unlisted'])
  expect(failures).toMatchObject([
    { server: 'large', code: 'too-large' },
    { server: 'looping', message: 'resources/list repeats a cursor' },
    { server: 'malformed', message: expect.stringContaining('resources.0.uri') },
  ])
})

it('limits the total size', async () => {
  const { failures } = await run(['a', 'b'], () => holding('a'.repeat(300)), { bytesMax: 1024 })
  expect(failures).toMatchObject([{ server: 'b', code: 'too-large' }])
})
