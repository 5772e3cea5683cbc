/** Breakers, balancing, admission and idempotency keys. Calls enter through n1 unless a test says otherwise. */
import { describe, expect, it } from 'vitest'
import { eventsOn, isolate, simulate } from '../world/cluster.ts'

const placement = { where: { node: 'n2' } }
const urlOf = (host: string) => ({ url: `http://${host}/mcp` })
const pair = [urlOf('a'), urlOf('b')]

/**
 * Runs the servers of a file. A stdio process is named by its node, and a URL by its host. The arguments of a call say
 * what it does, and `overrides` adds arguments for one name.
 */
function withServers(mcpServers, scenario) {
  const [overrides, executions, gates] = [{}, [], new Set()]
  function script(process) {
    const name = process.link.url ? new URL(process.link.url).hostname : process.machine.id
    async function tool(given) {
      const { id, ms = 1, gate, bytes = 0, fail, once } = { ...given, ...overrides[name] }
      const failure = once && executions.includes(id) ? undefined : fail
      const nonce = executions.push(id)
      await process.sleep(ms)
      if (gate) while (!gates.has(gate)) await process.sleep(10)
      if (failure === 'hang') await new Promise(() => undefined)
      const code = { internal: -32603, invalid: -32602 }[failure]
      if (code !== undefined) return { rpcError: { code, message: 'scripted failure' } }
      const structuredContent = { name, nonce, padding: 'é'.repeat(bytes / 2) }
      return { content: [], structuredContent, isError: failure === 'tool' }
    }
    return { tools: { read: tool, write: tool, huge: tool } }
  }
  const hosts = ['a', 'b', 'spare'].map((host) => {
    const check = () => overrides[host]?.health ?? null
    return [host, Object.assign((process) => script(process), { check })]
  })
  const scripts = { tool: script, ...Object.fromEntries(hosts) }
  return simulate({ scripts, config: { auth: {}, mcpServers, node: { capacity: { gpu: 2 } } } }, async (cluster) => {
    const get = async (route) =>
      (await cluster.send(null, `GET ${route}`, undefined, { machine: cluster.machine('n1') })).body
    const replicasOf = async (server) => (await get(`/routing/servers/${server}`)).replicas ?? []
    const untilHealthy = (server, count = 'placement' in mcpServers[server] ? 1 : 3) => {
      const isHealthy = (replica) => [replica, ...replica.endpoints].every(({ health }) => health === 'healthy')
      return cluster.waitFor(
        `healthy replicas`,
        async () => (await replicasOf(server)).filter(isHealthy).length === count,
      )
    }
    async function call(tool, input = {}, { node = 'n1', ...options } = {}) {
      const sent = [`POST /tools/${tool}/call`, { arguments: input, ...options }, { machine: cluster.machine(node) }]
      const { status, headers, body } = await cluster.send(null, ...sent)
      return { status, retryAfter: headers['retry-after'], error: body.error, ...body.result?.structuredContent }
    }
    /** Counts calls by the name that answered, or by the HTTP status of their failure. */
    async function shares(tool, count, { clients = 1, input = {}, options = {} } = {}) {
      const counts = {}
      let left = count
      const client = async () => {
        while (left-- > 0) {
          const { name, status } = await call(tool, input, options)
          const key = name ?? `status ${status}`
          counts[key] = (counts[key] ?? 0) + 1
        }
      }
      await Promise.all(Array.from({ length: clients }, client))
      return counts
    }
    for (const server of Object.keys(mcpServers)) await untilHealthy(server)
    await cluster.time.sleep(500)
    const events = eventsOn(cluster.machine('n1'))
    const runsOf = (id) => executions.filter((each) => each === id).length
    await scenario({ cluster, get, call, shares, replicasOf, untilHealthy, overrides, gates, events, runsOf })
  })
}

describe("a call's route", () => {
  const plain = { command: 'tool', timeoutMs: 500, tools: { read: { readOnly: true } } }

  async function routeOf(cluster, tool, body = {}) {
    const options = { machine: cluster.machine('n1'), headers: { 'quorate-route': 'true' } }
    const { headers } = await cluster.send(null, `POST /tools/${tool}/call`, body, options)
    return JSON.parse(headers['quorate-route'])
  }

  it('shows the balancing, a retry, an open breaker and a lost node', () =>
    withServers({ plain }, async ({ cluster, overrides, shares }) => {
      for (const went of ['served it itself', 'forwarded it to n2', 'forwarded it to n3'])
        expect(await routeOf(cluster, 'plain__read')).toEqual([`n1 ${went}: round robin among 3`])
      overrides.n1 = { fail: 'hang' }
      expect(await routeOf(cluster, 'plain__read')).toEqual([
        'n1 chose itself: round robin among 3',
        'n1 forwarded it to n2: retry, the least busy among 2; skipped: 1 already tried',
      ])
      overrides.n1 = { fail: 'internal' }
      await shares('plain__write', 18)
      await cluster.machine('n3').kill()
      await cluster.time.sleep(1000)
      expect(await routeOf(cluster, 'plain__read')).toEqual([
        'n1 forwarded it to n2: the only candidate; skipped: 1 blocked by a circuit breaker, 1 unreachable',
      ])
    }))

  it('shows an affinity, a fallback and a step, and nothing for a replayed answer', () => {
    const servers = {
      own: { ...plain, affinity: 'principal' },
      first: { ...plain, placement, retry: { maxAttempts: 1 }, fallback: ['own'] },
    }
    return withServers(servers, async ({ cluster, get }) => {
      const keyed = { idempotencyKey: 'k' }
      const [opening] = await routeOf(cluster, 'own__write', keyed)
      const [went, reason] = opening.split(': ')
      expect(reason).toBe('principal affinity (no replica yet), hashing among 3')
      expect(await routeOf(cluster, 'own__write', keyed)).toEqual([])
      expect(await routeOf(cluster, 'first__read', { arguments: { id: 'x', fail: 'hang', once: true } })).toEqual([
        'n1 chose n2: the only replica',
        `${went}: fallback to own, principal affinity`,
      ])
      await cluster.must(null, 'PUT /workflows/w', { steps: { a: { tool: 'first__read' } } })
      const { id } = await cluster.must(null, 'POST /workflows/w/runs', {})
      const { attempts } = await cluster.waitFor('the step', async () => (await get(`/calls?run=${id}`)).calls[0])
      expect(attempts).toMatchObject([{ replica: 'n2', reason: 'the workflow run placed the step on this node' }])
    })
  })
})

describe('circuit breakers', () => {
  const erring = { command: 'tool', circuitBreaker: { recoveryTimeoutMs: 2000 } }

  it('ignore tool errors and other JSON-RPC errors', () =>
    withServers({ erring }, async ({ shares, events }) => {
      expect(await shares('erring__write', 18, { input: { fail: 'invalid' } })).toEqual({ 'status 502': 18 })
      expect(await shares('erring__write', 18, { input: { fail: 'tool' } })).toEqual({ n1: 6, n2: 6, n3: 6 })
      expect(events.map(({ kind }) => kind)).not.toContain('server-breaker')
    }))

  it('eject a replica that returns internal errors, and readmit it after test calls', () =>
    withServers({ erring }, async ({ cluster, get, call, shares, overrides, events }) => {
      overrides.n2 = { fail: 'internal' }
      expect((await shares('erring__write', 24))['status 502']).toBe(5)
      expect(JSON.stringify(await get('/servers/erring'))).toMatch(/"breaker":"(half-)?open"/)
      const metrics = await cluster.fetch('/metrics', {}, cluster.machine('n1'))
      expect(metrics.text).toContain('quorate_breaker_open{server="erring"')
      overrides.n2 = {}
      const isClosed = ({ kind, breaker }) => kind === 'server-breaker' && breaker === 'closed'
      await cluster.waitFor('the breaker to close', async () => (await call('erring__write')) && events.some(isClosed))
      expect(await shares('erring__write', 6)).toHaveProperty('n2')
    }))

  it('open for the last replica only on failures that no client can provoke', () =>
    withServers(
      { lone: { ...urlOf('a'), placement, tools: { huge: { timeoutMs: 50 } } } },
      async ({ call, shares }) => {
        await shares('lone__write', 8, { input: { fail: 'internal' } })
        const impatient = { input: { fail: 'hang' }, options: { timeoutMs: 30 } }
        expect(await shares('lone__write', 8, impatient)).toEqual({ 'status 504': 8 })
        expect((await call('lone__write')).status).toBe(200)
        expect(await shares('lone__huge', 5, { input: { fail: 'hang' } })).toEqual({ 'status 504': 5 })
        expect(await call('lone__write')).toMatchObject({
          retryAfter: expect.any(String),
          error: { details: { breaker: 'open' } },
        })
      },
    ))
})

it('takes a frozen replica out of rotation and restarts it', () => {
  const healthCheck = { intervalMs: 200, timeoutMs: 500 }
  const trio = { command: 'tool', tools: { read: { readOnly: true, timeoutMs: 1500 } }, healthCheck }
  return withServers({ trio }, async ({ cluster, shares, untilHealthy, events }) => {
    const healths = () => events.flatMap(({ server, health }) => (server === 'trio' && health) || []).join()
    const frozen = Object.assign(cluster.processesOf('trio')[1], { isHung: true })
    expect(Object.keys(await shares('trio__read', 3, { clients: 3 })).join()).not.toContain('status')
    await cluster.waitFor('the event', () => healths().includes('unhealthy'))
    expect(Object.keys(await shares('trio__write', 12)).join()).not.toContain('status')
    await cluster.waitFor('the restart', () => healths().includes('disconnected,healthy'))
    expect(frozen.isAlive).toBe(false)
    await untilHealthy('trio')
  })
})

describe('balancing', () => {
  it('uses every node under resource_aware', () =>
    withServers({ aware: { ...urlOf('a'), loadBalancing: { strategy: 'resource_aware' } } }, async (world) => {
      expect(await world.shares('aware__write', 15)).toEqual({ a: 15 })
      for (const { attempts } of await world.replicasOf('aware')) expect(attempts).toBeGreaterThan(0)
    }))

  it.each(['weighted_response_time', 'least_connections', 'p2c_ewma'])(
    'favours the fast endpoint under %s',
    (strategy) =>
      withServers({ s: { endpoints: pair, loadBalancing: { strategy }, placement } }, async ({ shares, overrides }) => {
        overrides.a = { ms: 200 }
        const { a, b } = await shares('s__write', 40, { clients: 2 })
        expect(b).toBeGreaterThan(2 * a)
      }),
  )

  it('follows weights, fails over to the next tier and fails back', () => {
    const endpoints = [{ ...urlOf('a'), weight: 2 }, urlOf('b'), { ...urlOf('spare'), tier: 'secondary' }]
    const tiered = { endpoints, healthCheck: { intervalMs: 100, method: 'http', path: '/health' }, placement }
    return withServers({ tiered }, async ({ cluster, shares, overrides, replicasOf, untilHealthy }) => {
      const healths = async () => (await replicasOf('tiered'))[0].endpoints.map(({ health }) => health).join()
      expect(await shares('tiered__write', 12)).toEqual({ a: 8, b: 4 })
      overrides.a = overrides.b = { health: 'status 503' }
      await cluster.waitFor('failed checks', async () => (await healths()) === 'unhealthy,unhealthy,healthy')
      expect(await shares('tiered__write', 6)).toEqual({ spare: 6 })
      overrides.a = overrides.b = {}
      await untilHealthy('tiered')
      expect(await shares('tiered__write', 12)).toEqual({ a: 8, b: 4 })
    })
  })

  it('keeps a principal on one endpoint', () =>
    withServers({ personal: { endpoints: pair, affinity: 'principal', placement } }, async ({ shares }) => {
      expect(Object.values(await shares('personal__write', 6))).toEqual([6])
    }))
})

describe('admission', () => {
  it('enforces concurrencyMax across entry nodes, queues, and then refuses with Retry-After', () =>
    withServers({ narrow: { ...urlOf('a'), concurrencyMax: 2, queueMax: 2, placement } }, async (world) => {
      const { cluster, get, gates, runsOf } = world
      const call = (options) => world.call('narrow__write', { id: 'slots', gate: 'slots' }, options)
      const queued = async () => (await get('/routing/usage')).nodes.reduce((sum, node) => sum + node.queued, 0)
      const calls = ['n1', 'n2', 'n3'].map((node) => call({ node }))
      await cluster.waitFor('a queued call', async () => (await queued()) === 1)
      expect(await call({ timeoutMs: 50 })).toMatchObject({ status: 503, error: { details: { limit: 'queue-wait' } } })
      calls.push(call({}))
      await cluster.waitFor('two queued calls', async () => (await queued()) === 2)
      const keyed = () => call({ node: 'n3', idempotencyKey: 'refused' })
      expect(await keyed()).toMatchObject({ status: 503, retryAfter: '1', error: { code: 'overloaded' } })
      expect(runsOf('slots')).toBe(2)
      gates.add('slots')
      expect((await Promise.all(calls)).map(({ status }) => status)).toEqual([200, 200, 200, 200])
      expect((await keyed()).status, 'a refusal frees the key').toBe(200)
      expect(runsOf('slots')).toBe(5)
    }))

  it('finds the nodes with free resources, and frees them after failed calls', () =>
    withServers({ wide: { ...urlOf('a'), tools: { huge: { resources: { gpu: 2 } } } } }, async (world) => {
      const { cluster, get, call, gates, runsOf } = world
      const usage = async () => (await get('/routing/usage')).nodes
      const input = { id: 'gpu', gate: 'gpu', fail: 'invalid' }
      const calls = ['n1', 'n2', 'n3', 'n1'].map((node) => call('wide__huge', input, { node }))
      await cluster.time.sleep(1000)
      expect([runsOf('gpu'), (await usage()).reduce((sum, { queued }) => sum + queued, 0)]).toEqual([3, 1])
      expect((await call('wide__write')).status).toBe(200)
      gates.add('gpu')
      await Promise.all(calls)
      expect([runsOf('gpu'), ...(await usage()).map(({ inUse }) => inUse)]).toEqual([4, {}, {}, {}])
    }))

  it('refuses a call that no node could satisfy', () =>
    withServers({ wide: { ...urlOf('a'), tools: { huge: { resources: { gpu: 3 } } } } }, async ({ call }) => {
      const message = expect.stringContaining('has gpu 2, the call needs 3')
      expect(await call('wide__huge')).toMatchObject({ status: 400, error: { retry: 'never', message } })
    }))
})

it('runs concurrent calls with one idempotency key once, whichever nodes receive them', () =>
  withServers({ wide: urlOf('a') }, async ({ cluster, call, gates, runsOf }) => {
    const send = (node, options = {}) =>
      call('wide__write', { id: 'shared', gate: 'shared' }, { node, idempotencyKey: 'k', ...options })
    const calls = ['n1', 'n2', 'n3', 'n1', 'n2', 'n3'].map((node) => send(node))
    await cluster.time.sleep(1000)
    expect((await send('n2', { timeoutMs: 200 })).error.message).toContain('still running')
    gates.add('shared')
    expect((await Promise.all(calls)).map(({ nonce }) => nonce)).toEqual([1, 1, 1, 1, 1, 1])
    expect(runsOf('shared')).toBe(1)
  }))

it("answers from a fallback while a server's node is down, unless a policy holds the fallback's tool", () => {
  const servers = {
    left: { command: 'tool', placement, fallback: ['spare'] },
    spare: { ...urlOf('spare'), placement: { where: { node: 'n1' } } },
  }
  return withServers(servers, async ({ cluster, get, call, untilHealthy }) => {
    cluster.machine('n1').config.policies = [{ name: 'ask', tools: ['spare__huge'], approval: {} }]
    await cluster.must(null, 'POST /config/reload', {}, { machine: cluster.machine('n1') })
    cluster.machine('n2').kill()
    await cluster.time.sleep(5000)
    const once = () => call('left__write', {}, { idempotencyKey: 'once' })
    const answer = await once()
    expect(answer).toMatchObject({ status: 200, name: 'spare' })
    const { calls } = await get('/calls?server=left&limit=1')
    expect(calls).toMatchObject([{ outcome: 'ok', answeredBy: 'spare', replica: 'n1' }])
    expect((await call('left__huge')).error.code).toBe('server-unavailable')
    expect((await get('/approvals')).approvals).toEqual([])
    const definition = { steps: { a: { tool: 'left__write' } }, outputs: 'steps.a.output.name' }
    expect((await cluster.must(null, 'POST /runs', { definition, wait: true })).outputs).toBe('spare')

    await cluster.start()
    await untilHealthy('left')
    expect([(await call('left__write')).name, await once()]).toEqual(['n2', answer])
  })
})

it('keeps the large answer of an idempotency key, and repeats no unmarked call, when the calling node dies', () => {
  const lone = { command: 'tool', tools: { read: { readOnly: true } }, placement }
  return withServers({ wide: urlOf('a'), lone }, async ({ cluster, call, runsOf }) => {
    const keyed = (node, tool, input) => call(tool, input, { node, idempotencyKey: input.id })
    const large = { id: 'large', bytes: 3_000_000 }
    const { nonce, padding } = await keyed('n3', 'wide__write', large)
    expect(padding).toHaveLength(1_500_000)
    const lost = ['write', 'read'].map(
      (tool) => (node) => keyed(node, `lone__${tool}`, { id: `lost-${tool}`, fail: 'hang', once: true }),
    )
    const interrupted = Promise.all(lost.map((send) => send('n3')))
    await cluster.waitFor('both calls', () => runsOf('lost-write') + runsOf('lost-read') === 2)
    cluster.machine('n3').kill()
    await interrupted
    await cluster.time.sleep(3000)
    const replayed = await keyed('n1', 'wide__write', large)
    expect([replayed.nonce, replayed.padding === padding]).toEqual([nonce, true])
    expect(await lost[0]('n1')).toMatchObject({ status: 504, error: { code: 'outcome-unknown' } })
    expect((await lost[1]('n1')).status).toBe(200)
    await cluster.start()
    expect((await lost[0]('n3')).status).toBe(504)
    expect(['large', 'lost-write', 'lost-read'].map(runsOf)).toEqual([1, 1, 2])
  })
})

describe('a node that is cut off during a call with an idempotency key', () => {
  const wide = { ...urlOf('a'), tools: { read: { idempotent: true } } }

  it.each([
    { tool: 'read', ends: 'before', answers: ['outcome-unknown', 2, 2], runs: 2 },
    { tool: 'read', ends: 'after', answers: ['outcome-unknown', 2, 2], runs: 2 },
    { tool: 'write', ends: 'before', answers: [1, 'outcome-unknown', 1], runs: 1 },
  ])('gives the key no second answer if $tool ends $ends the node is back', ({ tool, ends, answers, runs }) =>
    withServers({ wide }, async ({ cluster, call, runsOf, overrides, gates }) => {
      const keyed = async (node: string) => {
        const { nonce, error } = await call(`wide__${tool}`, { id: 'cut' }, { node, idempotencyKey: 'cut' })
        return nonce ?? error.code
      }
      overrides.a = { gate: 'first' }
      const first = keyed('n1')
      await cluster.waitFor('the first run', () => runsOf('cut') === 1)
      delete overrides.a
      const heal = isolate(cluster, 'n1')
      if (ends === 'before') gates.add('first')
      await cluster.time.sleep(8000)
      const repeat = await keyed('n2')
      heal()
      await cluster.time.sleep(8000)
      gates.add('first')
      expect([await first, repeat, await keyed('n1')]).toEqual(answers)
      expect(runsOf('cut')).toBe(runs)
    }),
  )
})
