/** Calls stay near the node that received them. Unless a test says otherwise, n1 and n2 are 200 ms from n3. */
import { describe, expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'
import { helpersOf } from './three-nodes.ts'

const stdio = { command: 'tool' }
const url = { url: 'http://service.test/mcp' }
const roundRobin = { loadBalancing: { strategy: 'round_robin' } }

/** Runs the server `s` on every node that it allows. It is added through the API, unless `config` defines it. */
function withServer(entry, scenario, { regions = ['eu', 'eu', 'us'], config = {}, configure } = {}) {
  const executions = []
  function script(process) {
    const { id: node } = process.machine
    async function write({ id, ms = 1, failsOn = [] }) {
      if (failsOn.includes(node)) throw new Error('this address is not allowed')
      executions.push({ id, node })
      await process.sleep(ms)
      return { content: [], structuredContent: { node } }
    }
    return { tools: { write } }
  }
  const scripts = { tool: script, 'service.test': script, localhost: script }
  const options = { nodes: regions.length, regions, scripts, config: { auth: {}, ...config }, configure }
  return simulate(options, async (cluster) => {
    const helpers = helpersOf(cluster)
    if (entry !== null) await cluster.must(null, 'POST /servers', { name: 's', ...entry })
    await cluster.serverWhen('s', ({ replicas }) => replicas.length > 0 && replicas.every(isReady))
    await cluster.time.sleep(10_000)

    const call = async (through, input = {}) => (await helpers.call('s__write', through, input)).node
    async function shares(through, count = 12) {
      const nodes = []
      while (nodes.length < count) nodes.push(await call(through))
      return countsOf(nodes)
    }
    async function routeOf(through) {
      const sent = { machine: cluster.machine(through), headers: { 'quorate-route': 'true' } }
      return JSON.parse((await cluster.send(null, 'POST /tools/s__write/call', {}, sent)).headers['quorate-route'])
    }
    /** Opens sessions, and sends the first calls of each through all these nodes at once. */
    async function firstCalls(opener, through, count = 12) {
      const sessions = await Promise.all(Array.from({ length: count }, () => helpers.connect(opener)))
      return { sessions, homes: await homesOf(sessions, through) }
    }
    /** Runs a workflow of parallel steps, and returns the nodes that they ran on. */
    async function runSteps(count = 6) {
      const steps = Object.fromEntries(Array.from({ length: count }, (_, at) => [`s${at}`, { tool: 's__write' }]))
      await cluster.must(null, 'PUT /workflows/w', { steps })
      const from = executions.length
      expect(await cluster.must(null, 'POST /workflows/w/runs?wait=true', {})).toMatchObject({ status: 'succeeded' })
      return Object.keys(countsOf(executions.slice(from).map(({ node }) => node))).toSorted()
    }
    await scenario({ ...helpers, call, shares, routeOf, firstCalls, runSteps, executions })
  })
}

const isReady = ({ status }) => status === 'ready'

function countsOf(nodes: string[]) {
  return nodes.reduce((counts, node) => ({ ...counts, [node]: (counts[node] ?? 0) + 1 }), {})
}

/** The replica of each session. It fails if the nodes disagree about one. */
function homesOf(sessions, through: string[]) {
  const homeOf = async (session) => {
    const answers = await Promise.all(through.map((node) => session.call('s__write', node)))
    expect(new Set(answers.map(({ node }) => node)).size).toBe(1)
    return answers[0].node
  }
  return Promise.all(sessions.map(homeOf))
}

const distinct = (nodes: string[]) => [...new Set(nodes)].toSorted()
const all = ['n1', 'n2', 'n3']

describe('a call without affinity', () => {
  it('is balanced among the near replicas of a stdio server', () =>
    withServer(stdio, async ({ shares, routeOf, api }) => {
      expect(await shares('n1')).toEqual({ n1: 6, n2: 6 })
      expect(await shares('n3')).toEqual({ n3: 12 })
      expect(await routeOf('n1')).toEqual(['n1 served it itself: round robin among 2; skipped: 1 far away'])
      const { body } = await api('GET /routing/servers/s', undefined, 'n1')
      expect(body).toMatchObject({ prefers: 'near', replicas: [{ distanceMs: 0 }, {}, { distanceMs: 200 }] })
    }))

  it.each([
    ['a URL', url],
    ['endpoints', { endpoints: [url, { url: 'http://service.test/other' }] }],
  ])('to %s leaves from the node that received it', (_, entry) =>
    withServer(entry, async ({ shares, routeOf, api }) => {
      for (const node of all) expect(await shares(node)).toEqual({ [node]: 12 })
      expect(await routeOf('n2')).toEqual(['n2 served it itself: this node can reach the URL itself'])
      expect((await api('GET /routing/servers/s')).body.prefers).toBe('local')
    }),
  )

  it('is balanced among the near replicas of a loopback URL, which is another process on every machine', () =>
    withServer({ url: 'http://localhost:8000/mcp' }, async ({ shares }) => {
      expect(await shares('n1')).toEqual({ n1: 6, n2: 6 })
    }))

  it('does not leave from a laptop that has joined, even if the receiving node has no replica', () =>
    withServer(
      { ...url, placement: { where: { egress: 'yes' } } },
      async ({ shares }) => {
        expect(await shares('n1')).toEqual({ n2: 6, n3: 6 })
        expect(await shares('n2')).toEqual({ n2: 12 })
      },
      {
        regions: ['cloud', 'cloud', 'cloud', 'home'],
        configure: ({ id, config }) => id !== 'n1' && (config.node.labels = { egress: 'yes' }),
      },
    ))

  it('still reaches a busy node on the local network', () =>
    withServer(stdio, async ({ cluster, api, firstCalls, shares }) => {
      cluster.machine('n2').loopDelayMs = 150
      await cluster.time.sleep(120_000)
      expect((await api('GET /routing/servers/s', undefined, 'n1')).body.replicas[1].distanceMs).toBeLessThan(10)
      expect(distinct((await firstCalls('n1', ['n1'])).homes)).toEqual(['n1', 'n2'])
      expect(Object.keys(await shares('n1')).toSorted()).toEqual(['n1', 'n2'])
    }))

  it.each([
    ['stdio', stdio],
    ['URL', url],
  ])('spills over to a far replica of a %s server when the near ones are full, and runs once', (_, entry) =>
    withServer({ ...entry, concurrencyMax: 2 }, async ({ cluster, call, executions }) => {
      const burst = async (count, ms) =>
        countsOf(await Promise.all(Array.from({ length: count }, (_call, at) => call('n1', { id: `${ms}/${at}`, ms }))))
      expect(await burst(4, 1000)).toEqual({ n1: 2, n2: 2 })
      const startedAt = cluster.time.elapsed
      expect(await burst(6, 2000)).toEqual({ n1: 2, n2: 2, n3: 2 })
      expect(cluster.time.elapsed - startedAt).toBeLessThan(4000)
      await burst(20, 500)
      expect(distinct(executions.map(({ id }) => id))).toHaveLength(30)
      expect(executions).toHaveLength(30)
    }),
  )

  it('spills over at the default limit too, instead of joining the local queue', () =>
    withServer(url, async ({ call }) => {
      const nodes = await Promise.all(Array.from({ length: 1030 }, () => call('n1', { ms: 5000 })))
      expect(countsOf(nodes)).toEqual({ n1: 1024, n2: 6 })
    }))

  it.each([
    ['stdio', stdio],
    ['URL', url],
  ])(
    'leaves no breaker of a %s server tripped after an outage, although the far replicas get no more calls',
    (_, entry) =>
      withServer({ ...entry, timeoutMs: 1000 }, async ({ cluster, api, shares }) => {
        const breakers = async () =>
          (await api('GET /servers/s', undefined, 'n1')).body.replicas.map(({ breaker }) => breaker)
        const hang = () => api('POST /tools/s__write/call', { arguments: { ms: 5000 } }, 'n1')
        for (let count = 0; count < 20; count += 1) await hang()
        expect(await breakers()).toEqual(['open', 'open', 'open'])
        await cluster.time.sleep(120_000)
        await hang()
        expect(await breakers()).not.toContain('closed')
        await cluster.time.sleep(120_000)
        expect(await shares('n1')).not.toHaveProperty('n3')
        expect(await breakers()).toEqual(['closed', 'closed', 'closed'])
      }),
  )

  it.each([
    ['stdio', stdio, ['n1', 'n2']],
    ['URL', url, ['n1']],
  ])('leaves the near replicas of a %s server if only they return errors', (_, entry, failsOn) =>
    withServer(entry, async ({ call }) => {
      const failed = []
      while (failed.length < 60)
        failed.push(
          await call('n1', { failsOn }).then(
            () => false,
            () => true,
          ),
        )
      expect(failed.slice(40)).not.toContain(true)
    }),
  )

  it("returns to the receiving node after a caller's mistakes", () =>
    withServer(url, async ({ api, shares }) => {
      for (let count = 0; count < 30; count += 1)
        await api('POST /tools/s__write/call', { arguments: { failsOn: all } }, 'n1')
      await shares('n1', 3)
      expect(await shares('n1')).toEqual({ n1: 12 })
    }))

  it('does not run again on a far replica if the near one dies with it', () =>
    withServer(
      { ...stdio, placement: { where: { runs: 'yes' } } },
      async ({ cluster, api, call, executions }) => {
        const lost = api('POST /tools/s__write/call', { arguments: { id: 'lost', ms: 5000 } }, 'n1')
        await cluster.time.sleep(500)
        cluster.machine('n2').kill()
        expect((await lost).body.error.code).toBe('outcome-unknown')
        expect(await call('n1', { id: 'next' })).toBe('n3')
        expect(executions).toEqual([
          { id: 'lost', node: 'n2' },
          { id: 'next', node: 'n3' },
        ])
      },
      { configure: ({ id, config }) => id !== 'n1' && (config.node.labels = { runs: 'yes' }) },
    ))
})

describe('a strategy that is set', () => {
  it.each([
    ['in a stored entry', { ...url, ...roundRobin }, {}],
    ["in a file's entry", null, { mcpServers: { s: { ...url, ...roundRobin } } }],
    ['under orchestration, for a stored entry', url, { orchestration: roundRobin }],
    ["under orchestration, for a file's entry", null, { orchestration: roundRobin, mcpServers: { s: url } }],
    ['to least_connections', { ...url, loadBalancing: { strategy: 'least_connections' } }, {}],
  ])('%s uses far replicas too', (_, entry, config) =>
    withServer(
      entry,
      async ({ shares, runSteps, api }) => {
        expect(await shares('n1')).toEqual({ n1: 4, n2: 4, n3: 4 })
        expect(await runSteps()).toEqual(all)
        expect((await api('GET /routing/servers/s')).body.prefers).toBe('none')
      },
      { config },
    ),
  )

  it.each([
    ['in the entry', { ...stdio, ...roundRobin, isolation: 'session' }, {}],
    ['under orchestration', stdio, { orchestration: roundRobin }],
  ])('%s spreads sessions over far replicas too', (_, entry, config) =>
    withServer(
      entry,
      async ({ firstCalls }) => expect(distinct((await firstCalls('n1', all, 20)).homes)).toEqual(all),
      {
        config,
      },
    ),
  )
})

describe('a session', () => {
  it('gets a replica near the node that opened it, whichever nodes receive its first calls', () =>
    withServer(stdio, async ({ firstCalls }) => {
      expect(distinct((await firstCalls('n1', all)).homes)).toEqual(['n1', 'n2'])
      expect(distinct((await firstCalls('n3', all)).homes)).toEqual(['n3'])
    }))

  it('keeps its replica, or its choice of one, when distances change and nodes restart', () =>
    withServer(stdio, async ({ cluster, connect, firstCalls, shares }) => {
      const { sessions, homes } = await firstCalls('n1', all)
      const unused = await Promise.all(Array.from({ length: 12 }, () => connect('n1')))
      cluster.network.regions.set('n2', 'us')
      cluster.machine('n3').kill()
      await cluster.start()
      await cluster.time.sleep(60_000)
      expect(await shares('n1')).toEqual({ n1: 12 })
      expect(await homesOf(sessions, all)).toEqual(homes)
      expect(distinct(await homesOf(unused, all))).toEqual(['n1', 'n2'])
    }))

  it('moves to one replica, the nearest that is left, when its own dies', () =>
    withServer(stdio, async ({ cluster, firstCalls }) => {
      const [european, american] = [await firstCalls('n1', all), await firstCalls('n3', all)]
      cluster.machine('n2').kill()
      await cluster.time.sleep(15_000)
      expect(distinct(await homesOf(european.sessions, ['n1', 'n3']))).toEqual(['n1'])
      await cluster.start()
      await cluster.time.sleep(5000)
      cluster.machine('n3').kill()
      await cluster.time.sleep(15_000)
      const homes = await homesOf(american.sessions, ['n1', 'n2'])
      await cluster.start()
      await cluster.time.sleep(5000)
      expect(await homesOf(american.sessions, all)).toEqual(homes)
    }))

  it("follows its principal's replica, which does not depend on distance", () =>
    withServer({ ...stdio, affinity: 'principal' }, async ({ firstCalls, call }) => {
      const [european, american] = await Promise.all([firstCalls('n1', all), firstCalls('n3', all)])
      expect(distinct([...european.homes, ...american.homes, await call('n2')])).toHaveLength(1)
    }))
})

describe("a run's parallel steps", () => {
  it('call a URL from one node', () =>
    withServer(url, async ({ runSteps }) => {
      for (let run = 0; run < 6; run += 1) expect(await runSteps()).toHaveLength(1)
    }))

  it('stay in one region', () =>
    withServer({ ...stdio, affinity: 'none' }, async ({ runSteps }) => {
      for (let run = 0; run < 6; run += 1) expect([['n1', 'n2'], ['n3']]).toContainEqual(await runSteps())
    }))

  it('use far replicas too if the server has a limit, because a step cannot try one after another', () =>
    withServer({ ...url, concurrencyMax: 1 }, async ({ runSteps }) => expect(await runSteps()).toEqual(all)))
})
