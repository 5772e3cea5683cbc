import { describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

/** A server with one thread, which answers its requests in order. */
async function startBlocking(blockMs, options = {}) {
  const seen = { calls: 0, backlog: 0, backlogMax: 0, items: [], node: '' }
  function behavior(process) {
    let queue = Promise.resolve()
    async function t({ item, ms = blockMs }) {
      seen.items.push(item)
      seen.node = process.machine.id
      seen.calls += 1
      seen.backlogMax = Math.max(seen.backlogMax, ++seen.backlog)
      await (queue = queue.then(() => process.sleep(ms)))
      seen.backlog -= 1
      return 'done'
    }
    const list = () => queue.then(() => ({ tools: [{ name: 't', inputSchema: { type: 'object' } }] }))
    return { tools: { t }, methods: { ping: () => queue.then(() => ({})), 'tools/list': list } }
  }
  return { cluster: await startWorkflows({ behavior, ...options }), seen }
}

const fanOut = (count, rest = {}) => ({ steps: { a: { tool: 't', forEach: `lists.range(${count})`, ...rest } } })

describe('a forEach on a tool that blocks its server', () => {
  it.each([
    [200, 500, 4],
    [5, 20_000, 1],
  ])('finishes %i calls of %i ms with a backlog of at most %i', async (count, blockMs, backlogMax) => {
    const { cluster, seen } = await startBlocking(blockMs)
    expect((await cluster.run(fanOut(count))).status).toBe('succeeded')
    expect(seen.calls).toBe(count)
    expect(seen.backlogMax).toBeLessThanOrEqual(backlogMax)
  })

  it('keeps to an explicit concurrencyMax', async () => {
    const { cluster, seen } = await startBlocking(500)
    await cluster.run(fanOut(30, { concurrencyMax: 20 }))
    expect(seen.backlogMax).toBe(20)
  })

  it('sends no waiting item during a pause, and times none out', async () => {
    const { cluster, seen } = await startBlocking(500)
    const id = await cluster.start(fanOut(20, { timeoutMs: 1500 }))
    for (const calls of [3, 6]) {
      await cluster.until(() => seen.calls === calls)
      await cluster.call('run.pause', { id })
      await cluster.advance(10_000)
      expect(seen.calls).toBe(calls)
      await cluster.call('run.resume', { id })
    }
    expect([(await cluster.reach(id)).status, seen.calls]).toEqual(['succeeded', 20])
  })
})

describe('when the node of paced items is killed', () => {
  /** Resolves each unknown item truthfully, and returns how many there were. */
  async function killAndResolve(cluster, id, node, sent) {
    cluster.kill(node)
    await cluster.advance(20_000)
    const { items } = (await cluster.reach(id, 'paused')).steps.a
    const unknown = [...items.keys()].filter((item) => items[item].status === 'unknown')
    for (const item of unknown) {
      const outcome = sent().includes(item) ? 'succeeded' : 'retry'
      await cluster.call('run.resolve', { id, step: items[item].key, outcome })
    }
    expect((await cluster.reach(id)).status).toBe('succeeded')
    expect(sent().toSorted((a, b) => a - b)).toEqual([...items.keys()])
    return unknown.length
  }

  it.each([
    ['are slow', 3000, 2, 3],
    ['become slow', '${{ item == 0 ? 5 : 3000 }}', 10, 8],
  ])('few are unknown if the calls %s, and each item runs once', async (_, ms, calls, unknownMax) => {
    const { cluster, seen } = await startBlocking(0, { nodes: 3 })
    const id = await cluster.start(fanOut(50, { arguments: { item: '${{ item }}', ms } }))
    await cluster.until(() => seen.calls >= calls)
    expect(await killAndResolve(cluster, id, seen.node, () => seen.items)).toBeLessThanOrEqual(unknownMax)
  })

  it.each([
    [1, 500, 10],
    [20, 5000, 7],
  ])('few are unknown if a call hangs after %i quick ones', async (quick, afterMs, unknownMax) => {
    const cluster = await startWorkflows({ nodes: 3, server: { concurrencyMax: 1 } })
    const ms = `\${{ item == ${quick} ? 20000 : 5 }}`
    const id = await cluster.start(fanOut(50, { arguments: { item: '${{ item }}', ms } }))
    await cluster.until(() => cluster.effects.length > quick)
    await cluster.advance(afterMs)
    const sent = () => cluster.effects.map(({ args }) => args.item)
    expect(await killAndResolve(cluster, id, cluster.effects[0].node, sent)).toBeLessThanOrEqual(unknownMax)
  })

  it("few are unknown behind a server's concurrencyMax", async () => {
    const cluster = await startWorkflows({ nodes: 3, server: { concurrencyMax: 1 } })
    const id = await cluster.start(fanOut(50, { arguments: { item: '${{ item }}', ms: 3000 } }))
    await cluster.until(() => cluster.effects.length >= 5)
    const sent = () => cluster.effects.map(({ args }) => args.item)
    expect(await killAndResolve(cluster, id, cluster.effects[0].node, sent)).toBeLessThanOrEqual(4)
  })
})

it.each([10, 60, 5000])('delays parallel calls of %i ms by less than a second of simulated time', async (ms) => {
  const cluster = await startWorkflows()
  await cluster.run(fanOut(200, { arguments: { ms } }))
  expect(cluster.effects[199].startedAt - cluster.effects[0].startedAt).toBeLessThan(1000)
})

it('resolves all unknown items of a step at once', async () => {
  const cluster = await startWorkflows()
  cluster.serve = () => 'unknown'
  const id = await cluster.start(fanOut(300, { concurrencyMax: 300, arguments: { ms: 1000 } }))
  await cluster.advance(5000)
  const resolution = { id, step: 'a', outcome: 'succeeded', output: 7 }
  await expect(cluster.call('run.resolve', resolution)).rejects.toThrow('or add --all')
  await cluster.call('run.resolve', { ...resolution, all: true })
  expect((await cluster.reach(id)).steps.a.output).toEqual(Array(300).fill(7))
  expect(cluster.effects).toHaveLength(300)
})

it('resolves all failed compensations of a step at once', async () => {
  const cluster = await startWorkflows()
  const failing = { tool: 't', arguments: { fail: true } }
  const { id } = await cluster.run({
    steps: { ...fanOut(3, { compensate: failing }).steps, b: { ...failing, dependsOn: 'a' } },
  })
  await cluster.call('run.resolve', { id, step: 'a', outcome: 'succeeded', all: true })
  expect((await cluster.reach(id)).status).toBe('compensated')
})
