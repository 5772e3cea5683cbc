import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, vi } from 'vitest'
import { configSchema } from '../../../../src/config/schema.ts'
import { operationContext } from '../../../../src/operations/registry.ts'
import { Activity } from '../../../../src/features/clients/resources/activity.ts'
import { gather } from '../../../../src/features/clients/resources/gather.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { silentLog } from '../../../../src/std/log/log.ts'

const result = (value) => ({ kind: 'result', result: JSON.stringify(value) })
const holding = (text) => result({ resources: [{ uri: 'x://1' }], contents: [{ text }] })

const activityOf = (bytesMax) =>
  new Activity({
    bytesMax,
    log: silentLog,
    metrics: { histogram: () => ({ startTimer: () => () => 0 }), eventCounter: () => ({}) },
  })

function run(names, callOn, limits = {}, activity = activityOf()) {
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
  return activity.run({ name: 'resource.gather' }, context, (own) => gather(ports, { failFast: false }, own))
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

it('refuses a gather while others hold too many bytes, and blames no server', async () => {
  const [activity, asked, slow] = [activityOf(1000), Promise.withResolvers(), Promise.withResolvers()]
  const large = () => holding('a'.repeat(2000))
  const lastOfFirst = () => (asked.resolve(), slow.promise)
  const first = run(
    ['a', 'b'],
    (_, { server }) => (server === 'a' ? large() : lastOfFirst()),
    { concurrency: 1 },
    activity,
  )
  await asked.promise
  await expect(run(['a'], large, {}, activity)).rejects.toMatchObject({
    code: 'overloaded',
    details: { limit: 'gatherBytes' },
  })
  slow.resolve(large())
  expect((await first).failures).toEqual([])
  expect((await run(['a'], large, {}, activity)).failures).toEqual([])
})
