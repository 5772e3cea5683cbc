/**
 * Calls are not sent to a node that has fallen silent. They enter through n1, and the server runs on n2 and n3. Run one
 * seed with `-t "seed N$"`.
 */
import { describe, expect, it, vi } from 'vitest'
import { adminKey, isolate, leaderOf, simulate } from '../world/cluster.ts'
import { seedsOf } from '../../seeds.ts'

const stateless = { affinity: 'none', isolation: 'shared' }
const stateful = { isolation: 'session' }

function withServer(entry, scenario, seed = 1) {
  const runs = []
  const tool = (process) => ({
    tools: {
      async act({ id, ms = 1 }, _params, { call }) {
        const run = { id, node: process.machine.id, pid: process.pid, timeoutMs: call.timeoutMs }
        runs.push(run)
        await process.sleep(ms)
        return { content: [], structuredContent: run }
      },
    },
  })
  const config = { mcpServers: { s: { command: 'tool', placement: { where: { role: 'host' } }, ...entry } } }
  const configure = (machine) => (machine.config.node.labels = { role: machine.id === 'n1' ? 'front' : 'host' })
  return simulate({ seed, scripts: { tool }, config, configure }, async (cluster) => {
    const { time } = cluster
    const front = cluster.machine('n1')
    await cluster.serverWhen('s', ({ replicas }) => replicas.filter(({ status }) => status === 'ready').length === 2)
    await time.sleep(2000)
    let lastId = 0

    async function call({ key = adminKey, ms = 1, ...options } = {}) {
      const id = ++lastId
      const sentAt = time.elapsed
      const input = { arguments: { id, ms }, ...options }
      const { body } = await cluster.send(key, 'POST /tools/s__act/call', input, { machine: front })
      return { id, error: body.error, tookMs: time.elapsed - sentAt, ...body.result?.structuredContent }
    }

    async function connect() {
      const accept = 'application/json, text/event-stream'
      const headers = { 'content-type': 'application/json', accept, authorization: `Bearer ${adminKey}` }
      const post = (message, machine = front) =>
        cluster.fetch(
          '/mcp',
          { method: 'POST', headers, body: JSON.stringify({ jsonrpc: '2.0', ...message }) },
          machine,
        )
      const params = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
      headers['mcp-session-id'] = (await post({ id: 0, method: 'initialize', params })).headers['mcp-session-id']
      await post({ method: 'notifications/initialized' })
      return {
        async call() {
          const id = ++lastId
          const { text } = await post({ id, method: 'tools/call', params: { name: 's__act', arguments: { id } } })
          const { result, error } = JSON.parse(/\{.*\}(?=\s*$)/.exec(text)?.[0] ?? '{}')
          return { id, error: error?.data, ...result?.structuredContent }
        },
        end: () => cluster.fetch('/mcp', { method: 'DELETE', headers }, front),
        cancelLast: (machine) => post({ method: 'notifications/cancelled', params: { requestId: lastId } }, machine),
      }
    }

    /** Sends at a fixed rate, whether or not earlier calls have ended. */
    async function load(forMs, send = call, everyMs = 10) {
      const calls = []
      for (const end = time.elapsed + forMs; time.elapsed < end; await time.sleep(everyMs)) calls.push(send())
      return Promise.all(calls)
    }

    const isUnresponsive = (node) => front.parts.peers.responsiveness.isUnresponsive(node)

    /** Freezes the node that serves these calls, and spends one of them to make it count as not responding. */
    async function silence(send = call, until = 'in doubt') {
      const [{ node }] = await load(200, send, 50)
      if (leaderOf(cluster) !== front) await cluster.admin('POST /raft/transfer', { to: 'n1', forward: true })
      await time.sleep(500)
      // Only a link that has just been heard takes the next call at once.
      await send()
      const thaw = cluster.machine(node).freeze()
      void send()
      await time.sleep(100)
      if (until === 'closed') while (front.parts.peers.reachable(node)) await time.sleep(10)
      return { node, thaw, other: cluster.machine(node === 'n2' ? 'n3' : 'n2') }
    }

    const pause = (node, ms) => time.after(ms, cluster.machine(node).freeze())
    const hasRun = ({ id }) => runs.some((run) => run.id === id)
    await scenario({ cluster, time, runs, call, connect, load, silence, pause, isUnresponsive, hasRun })
    await time.sleep(3000)
    expect(runs.length, 'no call runs twice').toBe(new Set(runs.map(({ id }) => id)).size)
  })
}

const failed = (results) => results.filter(({ error }) => error !== undefined)
const processesOf = (results) => new Set(results.map(({ node, pid }) => `${node} ${pid}`))
const slowestMs = (results) => Math.max(...results.map(({ tookMs }) => tookMs))

describe('the ping before a call', () => {
  const countOn = (results, node) => results.filter((result) => result.node === node).length

  it.each(['round_robin', 'least_connections'])('does not change how %s spreads calls', (balancing) =>
    withServer({ ...stateless, loadBalancing: { strategy: balancing } }, async ({ call, load, time }) => {
      await time.sleep(300)
      expect(countOn(await Promise.all(Array.from({ length: 20 }, () => call({ ms: 100 }))), 'n2')).toBe(10)
      expect(countOn(await load(3000, call, 300), 'n2')).toBe(5)
    }),
  )

  it.each([
    ['one round trip on a quiet link', {}, 1],
    ['nothing if the call is safe to repeat', { tools: { act: { readOnly: true } } }, 0],
  ])('costs %s', (_, marks, roundTrips) =>
    withServer({ ...stateless, affinity: 'principal', ...marks }, async ({ cluster, call, time }) => {
      await call()
      await time.sleep(1300)
      const [quiet, busy] = [await call(), await call()]
      expect(quiet.tookMs - busy.tookMs).toBe(roundTrips * 2 * cluster.network.latencyMs)
    }),
  )

  it('does not fail a call with a short timeout', () =>
    withServer(stateless, async ({ call }) => expect((await call({ timeoutMs: 20 })).error).toBeUndefined()))
})

describe('a frozen node', () => {
  it('costs at most 2 of 100 calls a second, delays 2 more, and the others go elsewhere at once', () =>
    withServer(stateless, async ({ load, pause, time }) => {
      for (const node of ['n2', 'n3', 'n2']) {
        await load(300)
        pause(node, 6000)
        const results = await load(3000)
        expect(failed(results).length).toBeLessThanOrEqual(2)
        // Those that wait for a ping go elsewhere when the node counts as not responding.
        expect(results.filter(({ error, tookMs }) => error || tookMs >= 25).length).toBeLessThanOrEqual(4)
        expect(slowestMs(results.filter(({ error }) => !error))).toBeLessThan(75)
        await time.sleep(10_000)
      }
    }))

  it('costs no call on a quiet link', () =>
    withServer(stateless, async ({ load, pause }) => {
      pause('n3', 6000)
      expect(failed(await load(3000))).toEqual([])
    }))

  it('passes its waiting calls on once it is given up, even if they have one attempt', () =>
    withServer({ ...stateless, affinity: 'principal', retry: { maxAttempts: 1 } }, async ({ silence, load }) => {
      const { other, thaw } = await silence()
      const results = await load(200)
      expect(results.map(({ node }) => node)).toEqual(results.map(() => other.id))
      thaw()
    }))

  it('does not hold a call up once another silent node answers', () =>
    withServer(stateless, async ({ load, pause, time }) => {
      await load(200)
      pause('n2', 900)
      pause('n3', 400)
      void load(50)
      await time.sleep(150)
      expect(new Set((await load(100)).map(({ node }) => node))).toEqual(new Set(['n3']))
    }))
})

describe('a delayed call', () => {
  it.each([100, 900, 1400])('keeps its process and its order over a pause of %i ms', (ms) =>
    withServer(stateful, async ({ connect, load, pause, runs }) => {
      const { call } = await connect()
      const first = await call()
      pause(first.node, ms)
      expect(processesOf(await load(ms + 200, call, 20))).toEqual(processesOf([first]))
      expect(runs).toEqual(runs.toSorted((a, b) => a.id - b.id))
    }),
  )

  it('keeps its order when the link closes and opens again', () =>
    withServer(stateful, async ({ cluster, time, connect, silence, load, runs }) => {
      const { call } = await connect()
      const { node, thaw } = await silence(call)
      const results = load(3500, call, 20)
      while (cluster.machine('n1').parts.peers.reachable(node)) await time.sleep(10)
      time.after(300, thaw)
      expect(processesOf(await results)).toEqual(processesOf([runs[0]]))
      const ids = runs.map(({ id }) => id)
      expect(ids).toEqual(ids.toSorted((a, b) => a - b))
    }))
})

describe.each(['in doubt', 'closed'])('a call that waits while the link is %s', (link) => {
  it('keeps its deadline', () =>
    withServer(stateful, async ({ silence, call, time, hasRun }) => {
      time.after(600, (await silence(call, link)).thaw)
      const [short, long] = await Promise.all([call({ timeoutMs: 300 }), call({ timeoutMs: 5000 })])
      expect(short.error).toMatchObject({ code: 'server-unavailable', message: expect.stringContaining('not sent') })
      expect(hasRun(short)).toBe(false)
      expect(long.timeoutMs).toBeLessThan(4450)
    }))

  it('can be cancelled through another node', () =>
    withServer(stateful, async ({ silence, connect, time, hasRun }) => {
      const session = await connect()
      const { thaw, other } = await silence(session.call, link)
      const cancelled = session.call()
      await time.sleep(50)
      await session.cancelLast(other)
      time.after(50, thaw)
      await session.call()
      expect(hasRun(await cancelled)).toBe(false)
    }))

  it('is reported as not sent if its session ends, unlike a call in flight', () =>
    withServer(stateful, async ({ silence, connect, time, hasRun }) => {
      const session = await connect()
      let inFlight = Promise.resolve({ error: undefined })
      const { thaw } = await silence(() => (inFlight = session.call()), link)
      const delayed = session.call()
      await time.sleep(50)
      await session.end()
      thaw()
      await time.sleep(3000)
      expect((await inFlight).error).toMatchObject({ code: 'outcome-unknown' })
      expect((await delayed).error).toMatchObject({ code: 'cancelled' })
      expect(hasRun(await delayed)).toBe(false)
    }))

  it('is refused by its own node if its key was revoked meanwhile', () =>
    withServer(stateful, async ({ cluster, silence, call, time, hasRun }) => {
      const { key } = await cluster.admin('POST /keys', { name: 'bob', roles: ['client'] })
      const { thaw } = await silence(() => call({ key }), link)
      const forward = vi.spyOn(cluster.machine('n1').parts.peers.calls, 'call')
      const delayed = call({ key })
      await time.sleep(50)
      await cluster.admin('DELETE /keys/bob', undefined, { machine: cluster.machine('n1') })
      thaw()
      expect((await delayed).error).toMatchObject({ code: 'denied' })
      expect([hasRun(await delayed), forward.mock.calls.length]).toEqual([false, 0])
    }))
})

describe('none of these counts as not responding:', () => {
  const cases = {
    'a node with a slow tool': () => undefined,
    'a link of 100 ms': ({ cluster }) => (cluster.network.latencyMs = 100),
    'saturated nodes': ({ cluster }) => cluster.machines.forEach(({ process }) => process.starve(60_000)),
    'the peers of a node that keeps stalling': ({ time, pause }) => {
      for (let at = 0; at < 12_000; at += 337) time.after(at, () => pause('n1', 200))
    },
  }
  it.each(Object.keys(cases))('%s', (name) =>
    withServer(stateless, async (helpers) => {
      const { load, call, isUnresponsive } = helpers
      cases[name](helpers)
      const calls = () => load(4000, () => call({ ms: 700 }), 170)
      // The link has just changed, and has to be measured again.
      expect(failed(await calls())).toEqual([])
      const [results, unresponsive] = await Promise.all([
        calls(),
        load(4000, () => ['n2', 'n3'].some(isUnresponsive), 1),
      ])
      expect(failed(results)).toEqual([])
      expect(unresponsive).not.toContain(true)
    }),
  )
})

const seeds = seedsOf(8)

it.each(seeds)('short pauses fail no call and move no session, and no fault runs a call twice: seed %i', (seed) =>
  withServer(
    seed % 2 === 0 ? stateful : stateless,
    async ({ cluster, time, connect, load, pause, hasRun }) => {
      const { random, machines } = cluster
      const anyNode = () => machines[random.between(0, 2)]
      const sessions = [await connect(), await connect()]
      for (const session of sessions) await session.call()
      const loadAll = (ms) => Promise.all(sessions.map(({ call }) => load(ms, call, random.between(30, 150))))

      const duringPauses = loadAll(6000)
      for (let count = 0; count < 5; count += 1) {
        if (random.between(0, 3) === 0) anyNode().process.starve(1000)
        pause(anyNode().id, random.between(20, 700))
        await time.sleep(1200)
      }
      for (const results of await duringPauses) {
        expect(failed(results)).toEqual([])
        expect(processesOf(results).size).toBeLessThanOrEqual(seed % 2 === 0 ? 1 : 2)
      }

      const duringFaults = loadAll(9000)
      for (let count = 0; count < 3; count += 1) {
        const victim = anyNode()
        const heal = random.between(0, 1) === 0 ? victim.freeze() : isolate(cluster, victim.id)
        time.after(random.between(1000, 5000), heal)
        await time.sleep(random.between(500, 4000))
      }
      const refused = failed((await duringFaults).flat()).filter(({ error }) => error.code !== 'outcome-unknown')
      await time.sleep(10_000)
      expect(refused.filter(hasRun)).toEqual([])
    },
    seed,
  ),
)
