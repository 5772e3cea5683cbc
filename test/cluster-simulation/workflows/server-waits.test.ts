import { describe, expect, it } from 'vitest'
import { OperatingError } from '../world/cluster.ts'
import { startWorkflows } from './workflow-cluster.ts'

const slowDown = { status: 429, retryAfterMs: 17_000 }

/** The server refuses only the call with this index. */
async function startRefusing(index, { refusal = slowDown, server = {}, ...options } = {}) {
  const cluster = await startWorkflows({ server: { url: 'http://tools/mcp', ...server }, ...options })
  const { serve, effects } = cluster
  cluster.serve = (effect) => (effect === effects[index] ? refusal : serve(effect))
  return cluster
}

const gapAfter = ({ effects }, index) => effects[index + 1].startedAt - effects[index].endedAt
const one = (rest = {}) => ({ steps: { a: { tool: 't', ...rest } } })

describe('a server that asks to wait', () => {
  const pages = { while: 'output.page < 2', next: { page: '${{ output.page + 1 }}' } }
  const failing = { tool: 't', arguments: { fail: true }, dependsOn: 'a' }

  it.each([
    ['a step', 0, one(), 'succeeded', 2],
    ['the other items', 0, one({ forEach: 'lists.range(30)' }), 'succeeded', 31],
    ['a page', 1, one({ arguments: { page: 0 }, pages }), 'succeeded', 4],
    ['a poll', 0, one({ until: { condition: 'true' } }), 'succeeded', 2],
    ['a compensation', 2, { steps: { ...one({ compensate: { tool: 'undo' } }).steps, b: failing } }, 'compensated', 4],
  ])('gets that time from %s', async (_, index, definition, status, calls) => {
    const cluster = await startRefusing(index)
    expect((await cluster.run(definition)).status).toBe(status)
    expect(Math.floor(gapAfter(cluster, index) / 1000)).toBe(17)
    expect(cluster.effects).toHaveLength(calls)
  })

  it('gets no item that is queued on another node', async () => {
    function behavior(process) {
      const late = () => process.sleep(1500).then(() => ({ tools: [{ name: 't', inputSchema: { type: 'object' } }] }))
      return { methods: { ping: late, 'tools/list': late } }
    }
    const server = { affinity: 'none', loadBalancing: { strategy: 'round_robin' } }
    const cluster = await startWorkflows({ nodes: 3, server, behavior })
    const { serve } = cluster
    const refused = () => cluster.effects.find(({ args }) => args.ms === 300)
    cluster.serve = (effect) => (effect === refused() ? slowDown : serve(effect))
    await cluster.run(one({ forEach: 'lists.range(20)', arguments: { ms: '${{ item == 0 ? 300 : 1000 }}' } }))
    const early = cluster.effects.filter(({ startedAt }) => startedAt < refused().endedAt + 17_000)
    expect([early.length, new Set(early.map(({ node }) => node)).size]).toEqual([3, 3])
    expect(cluster.effects).toHaveLength(21)
  })

  it('gets that time from the next owner of the run, which shows why it waits', async () => {
    const cluster = await startRefusing(0, { nodes: 3, server: { affinity: 'principal' } })
    const id = await cluster.start(one({ forEach: 'lists.range(30)' }))
    await cluster.advance(2000)
    cluster.kill(cluster.tables.runs.get(id).owner.node)
    await cluster.advance(10_000)
    expect((await cluster.call('run.show', { id })).steps.a.items[0]).toMatchObject({
      status: 'waiting',
      error: { message: 'refused with HTTP status 429 and asked to wait 17 s' },
    })
    expect((await cluster.reach(id)).status).toBe('succeeded')
    expect(gapAfter(cluster, 0)).toBeGreaterThanOrEqual(17_000)
  })

  it('fails the items whose timeout is shorter, without another call', async () => {
    const cluster = await startRefusing(0)
    const { steps } = await cluster.run(one({ forEach: 'lists.range(9)', timeoutMs: 5000, continueOnError: true }))
    for (const { error } of steps.a.items) expect(error.message).toMatch(/wait 17 s; .* raise its timeoutMs/)
    expect(cluster.effects).toHaveLength(1)
  })

  it('gets a call at once if a person retries the run', async () => {
    const cluster = await startRefusing(0)
    const { id } = await cluster.run(one({ timeoutMs: 5000 }))
    await cluster.call('run.retry', { id })
    expect((await cluster.reach(id)).status).toBe('succeeded')
    expect(gapAfter(cluster, 0)).toBeLessThan(5000)
  })

  it('gets slow calls in parallel again afterwards', async () => {
    const cluster = await startRefusing(0)
    await cluster.run(one({ forEach: 'lists.range(60)', arguments: { ms: '${{ item == 0 ? 1 : 5000 }}' } }))
    expect(cluster.effects[60].startedAt - cluster.effects[1].startedAt).toBeLessThan(40_000)
  })

  it('with status 503 gets only an idempotent call again', async () => {
    const refusal = { ...slowDown, status: 503 }
    const marked = await startRefusing(0, { refusal })
    expect((await marked.run(one({ idempotent: true }))).status).toBe('succeeded')
    expect(gapAfter(marked, 0)).toBeGreaterThanOrEqual(17_000)
    const unmarked = await startRefusing(0, { refusal })
    await unmarked.reach(await unmarked.start(one()), 'paused')
    await unmarked.advance(30_000)
    expect(unmarked.effects).toHaveLength(1)
  })

  it.each([1000, undefined])('for %s ms after each call gets every item once', async (retryAfterMs) => {
    const cluster = await startWorkflows()
    const admitted = []
    cluster.serve = (effect) => {
      if (cluster.now < admitted.at(-1)?.endedAt + 1000) return { status: 429, retryAfterMs }
      admitted.push(effect)
      return 'done'
    }
    expect((await cluster.run(one({ forEach: 'lists.range(40)' }))).status).toBe('succeeded')
    expect([admitted.length, new Set(admitted.map(({ key }) => key)).size]).toEqual([40, 40])
    expect(cluster.effects.length).toBeLessThan(130)
    expect(admitted[39].endedAt - admitted[0].endedAt).toBeLessThan(50_000)
  })

  it.each([
    [1000, 2],
    [17_000, 1],
  ])('for %i ms gets %i requests for one direct call, over three nodes', async (retryAfterMs, calls) => {
    const cluster = await startWorkflows({
      nodes: 3,
      server: { url: 'http://tools/mcp', affinity: 'none' },
      behavior: () => ({ tools: { t } }),
    })
    function t(_input, _params, request) {
      const count = cluster.effects.push({ startedAt: cluster.now, endedAt: cluster.now })
      return count === 1 ? request.fail({ status: 429, retryAfterMs }) : 'done'
    }
    const answer = await cluster.call('tool.call', { name: 't', arguments: {} }).catch((error) => error)
    expect(cluster.effects).toHaveLength(calls)
    expect(calls === 1 ? answer.retryAfterMs : gapAfter(cluster, 0)).toBeGreaterThanOrEqual(retryAfterMs)
  })
})

it('gives the model the wait that it asks for before a retry', async () => {
  const cluster = await startWorkflows()
  const times = []
  cluster.useModel(async () => {
    if (times.push(cluster.now) > 1) return { text: 'hello' }
    throw new OperatingError('generation-failed', 'HTTP 429', { retry: 'after', retryAfterMs: 90_000 })
  })
  await cluster.run({ steps: { a: { model: { prompt: 'hi' }, retry: { maxAttempts: 2 } } } })
  expect(times[1] - times[0]).toBeGreaterThanOrEqual(90_000)
})

it.each([400, 404, 429])('doubles the delay after each status %i, up to 30 s', async (status) => {
  const cluster = await startWorkflows()
  cluster.serve = () => ({ status })
  const id = await cluster.start(one())
  await cluster.advance(100_000)
  const gaps = cluster.effects.slice(1).map((_, index) => Math.floor(gapAfter(cluster, index) / 1000))
  expect(gaps).toEqual([1, 1, 2, 4, 8, 16, 30, 30])
  expect((await cluster.call('run.show', { id })).steps.a.error.message).toContain(`HTTP status ${status}`)
})

it.each([
  [17_000, ['starting', 'ready']],
  [200_000, ['failed', 'ready']],
])('gives a server the %i ms that it asks for in its handshake', async (retryAfterMs, statuses) => {
  const times = []
  let isLimited = false
  function initialize(_params, _behavior, request) {
    if (isLimited && times.push(cluster.now) === 1) return request.fail({ status: 429, retryAfterMs })
    return { protocolVersion: '2025-06-18', capabilities: { tools: {} } }
  }
  const behavior = () => ({ methods: { initialize } })
  const cluster = await startWorkflows({ server: { url: 'http://tools/mcp' }, behavior })
  const [node] = cluster.nodes
  const replica = () => node.parts.servers.replicas().get('s').get(node.id)
  isLimited = true
  cluster.restart(node.id)
  await cluster.advance(15_000)
  expect(replica()).toMatchObject({ status: statuses[0], reason: expect.stringContaining('HTTP status 429') })
  await cluster.until(() => replica().status === statuses[1])
  expect(times[1] - times[0]).toBeGreaterThanOrEqual(retryAfterMs)
})
