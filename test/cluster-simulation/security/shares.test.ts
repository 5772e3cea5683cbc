/**
 * One key takes all that it can, and another is still served. The nodes have small heaps, so that little data fills
 * them.
 */
import { describe, expect, it, onTestFinished } from 'vitest'
import { adminKey, limits, simulate, workflowState } from '../world/cluster.ts'

const MiB = 2 ** 20
const keyOf = (name) => `key-of-${name}-0123456789`
const [greedy, modest] = [keyOf('greedy'), keyOf('modest')]
const apiKeys = [
  { name: 'admin', key: adminKey, roles: ['admin'] },
  ...['greedy', 'modest'].map((name) => ({ name, key: keyOf(name), roles: ['client'] })),
]
const tools = (process) => ({
  tools: { echo: ({ text = 'ok' }) => text, hang: () => process.sleep(20_000).then(() => 'late') },
  capabilities: { tools: {}, resources: { subscribe: true } },
  methods: {
    'resources/list': () => ({ resources: [] }),
    'resources/templates/list': () => ({ resourceTemplates: [] }),
    'resources/subscribe': () => ({}),
  },
})

/** Only the last node has the small heap. Requests go to the first. */
function withKeys({ heapBytes = 2 ** 31, nodes = 1, config = {} }, scenario) {
  const configure = (machine) => {
    if (machine.id === `n${nodes}`) machine.heapBytes = heapBytes
  }
  const sections = { auth: { apiKeys }, mcpServers: { s: { command: 'tools', isolation: 'shared' } }, ...config }
  return simulate({ nodes, config: sections, scripts: { tools }, configure }, async (cluster) => {
    await cluster.serverWhen('s', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === nodes)
    await cluster.time.sleep(2000)
    const machine = cluster.machine('n1')
    const send = (key, route, body?, headers = {}) => cluster.send(key, route, body, { machine, headers })
    const run = (key, body, headers?) => send(key, 'POST /runs', { ...body, wait: true }, headers)
    const mcp = (key, session, method, params, to = machine) => {
      const headers = {
        authorization: `Bearer ${key}`,
        'content-type': 'application/json',
        accept: 'application/json, text/event-stream',
        ...(session && { 'mcp-session-id': session }),
      }
      const body = JSON.stringify({ jsonrpc: '2.0', id: (ids += 1), method, params })
      return cluster.fetch('/mcp/s', { method: 'POST', headers, body, timeoutMs: 60_000 }, to)
    }
    const hello = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo: { name: 't', version: '1' } }
    const open = async (key, to?) => (await mcp(key, null, 'initialize', hello, to)).headers['mcp-session-id']
    const tables = () => machine.parts.cluster.module(workflowState).tables
    await scenario({ cluster, send, run, mcp, open, tables })
  })
}
let ids = 0

/** Returns the first response that `isRefusal` matches, and how many preceded it. */
async function untilRefused(send, isRefusal = ({ status }) => status >= 400) {
  for (let count = 0; count < 500; count++) {
    const response = await send(count)
    if (isRefusal(response)) return { ...response, count }
  }
  throw new Error('nothing was refused')
}

const fanOut = (items) => ({ a: { forEach: `\${{ lists.range(${items}) }}`, value: '${{ inputs.text }}${{ item }}' } })
const inputs = { text: `€${'x'.repeat(4000)}` }
const small = { definition: { steps: { a: { value: 1 } } } }

describe('the records of runs', () => {
  const large = { definition: { steps: fanOut(40) }, inputs }

  it('are refused to the largest quota owner by the smallest heap, until its finished runs give way', () =>
    withKeys({ heapBytes: 24 * MiB, nodes: 3 }, async ({ cluster, run, tables }) => {
      const early = (await run(modest, small)).body
      const start = (n) => run(greedy, large, { 'idempotency-key': `k${n}` })
      const { status, headers, body, count } = await untilRefused(start)
      expect([status, headers['retry-after']]).toEqual([503, '10'])
      expect(body.error).toMatchObject({
        code: 'overloaded',
        message: expect.stringContaining('the limit of 4 MiB for the records of runs'),
        details: { limit: 'runBytes', principal: 'key:greedy' },
      })
      expect(count).toBeGreaterThan(5)
      expect((await run(modest, small)).body.status).toBe('succeeded')
      const first = (await start(0)).body
      expect(first.status).toBe('succeeded')

      await cluster.time.sleep(61_000)
      expect((await start(count)).body.status).toBe('succeeded')
      expect([first, early].map(({ id }) => tables().specs.has(id))).toEqual([false, true])
      expect((await start(0)).body).toMatchObject({ id: first.id, deleted: true })
      expect(tables().expiredRuns.usage.records.largest(9)).toMatchObject([{ holder: 'key:greedy' }])
    }))

  it.each([
    ['steps', { steps: fanOut(1000) }],
    ['finally', { steps: { first: { value: 1 } }, finally: fanOut(1000) }],
  ])('stop runs that grow together in their %s', (_, definition) =>
    withKeys({ heapBytes: 24 * MiB }, async ({ cluster, run, tables }) => {
      const runs = await Promise.all([1, 2, 3].map(() => run(greedy, { definition, inputs })))
      for (const { body } of runs) expect(body.error.message).toContain('6 MiB for the records of runs')
      expect(tables().tasks.usage.bytes.used).toBeLessThan(8 * MiB)
      await cluster.time.sleep(61_000)
      expect((await run(modest, small)).body.status).toBe('succeeded')
    }),
  )

  it('of one quota owner leave headroom for another after they have grown past the limit', () =>
    withKeys({ heapBytes: 24 * MiB }, async ({ run, tables }) => {
      const grown = await run(greedy, { definition: { steps: fanOut(550) }, inputs })
      expect(grown.body.status).toBe('succeeded')
      expect(tables().tasks.usage.bytes.used).toBeGreaterThan(4 * MiB)
      expect((await run(modest, small)).body.status).toBe('succeeded')
      expect((await run(greedy, small)).body.error.details).toMatchObject({ limit: 'runBytes' })
    }))

  it('open whole on a heap that is too small for them, and can shrink', () =>
    withKeys({}, async ({ cluster, send, run, tables }) => {
      const waiting = { definition: { steps: { ...fanOut(100), b: { sleepMs: 1e9, dependsOn: 'a' } } }, inputs }
      const { id } = (await send(greedy, 'POST /runs', waiting)).body
      for (let n = 0; n < 8; n++) await run(greedy, large)
      await cluster.time.sleep(61_000)
      const before = tables().tasks.entries()
      await cluster.machine('n1').kill()
      cluster.machine('n1').heapBytes = 8 * MiB
      await cluster.start()
      await cluster.time.sleep(30_000)
      expect(tables().tasks.entries()).toEqual(before)
      expect((await run(modest, small)).body.status).toBe('succeeded')
      expect(tables().runs.get(id).progress.status).toBe('waiting')
    }))

  it('keep places for unfinished runs from the largest quota owner', () => {
    const { unfinishedRuns } = limits
    onTestFinished(() => void Object.assign(limits, { unfinishedRuns }))
    Object.assign(limits, { unfinishedRuns: 20 })
    return withKeys({}, async ({ send }) => {
      const long = { definition: { steps: { a: { sleepMs: 1e9 } } } }
      const { count, body } = await untilRefused(() => send(adminKey, 'POST /runs', long))
      expect([count, body.error.details]).toEqual([18, { limit: 'unfinishedRuns', principal: 'key:admin', held: 18 }])
      expect((await send(modest, 'POST /runs', long)).body.id).toBeDefined()
    })
  })
})

it('refuses stored workflows and values beyond their part of the heap, but not their replacement', () =>
  withKeys({ heapBytes: 2 * MiB }, async ({ send }) => {
    const text = 'x'.repeat(50_000)
    const define = (n) => send(adminKey, `PUT /workflows/w${n}`, { steps: { a: { value: text } } })
    const put = (n) => send(adminKey, `PUT /kv/k${n}`, JSON.stringify(text))
    expect(await untilRefused(define)).toMatchObject({ count: 5, text: expect.stringContaining('a larger heap') })
    expect(await untilRefused(put)).toMatchObject({ count: 15, text: expect.stringContaining('a larger heap') })
    expect([(await define(0)).status, (await put(0)).status]).toEqual([200, 200])
  }))

it('refuses idempotency keys to the largest quota owner, drops none, and admits it again when they expire', () =>
  withKeys({ heapBytes: MiB, config: { orchestration: { idempotencyTtlMs: 60_000 } } }, async ({ cluster, send }) => {
    const call = (key, n) => send(key, 'POST /tools/s__echo/call', { arguments: {} }, { 'idempotency-key': `k${n}` })
    const { count, body } = await untilRefused((n) => call(greedy, n))
    expect(body.error.details).toEqual({ limit: 'idempotencyKeys', principal: 'key:greedy', held: count })
    expect([(await call(modest, 0)).status, (await call(greedy, 0)).status]).toEqual([200, 200])
    await cluster.time.sleep(61_000)
    expect((await call(greedy, count)).status).toBe(200)
  }))

describe('sessions', () => {
  it('of the largest quota owner give way on any node, except one with a call in flight', () =>
    withKeys({ nodes: 3, config: { mcp: { sessionsMax: 6 } } }, async ({ cluster, mcp, open }) => {
      const held = []
      for (let n = 0; n < 6; n++) held.push(await open(greedy))
      const call = mcp(greedy, held[0], 'tools/call', { name: 'hang' }, cluster.machine('n3'))
      await cluster.time.sleep(1500)
      expect(await open(greedy)).toBeUndefined()
      const opened = await Promise.all([1, 2].map(() => open(modest, cluster.machine('n2'))))
      expect(opened).toEqual([expect.any(String), expect.any(String)])
      expect((await call).text).toContain('late')
      const statuses = await Promise.all(held.map(async (id) => (await mcp(greedy, id, 'ping', {})).status))
      expect(statuses).toEqual([200, 404, 404, 200, 200, 200])
      // Both hold three, so neither gives way.
      expect([await open(modest), await open(modest), await open(greedy)]).toEqual([
        expect.any(String),
        undefined,
        undefined,
      ])
    }))

  it('of a modest quota owner stay during a burst that this node has not counted yet', () =>
    withKeys({ nodes: 3, config: { mcp: { sessionsMax: 8 } } }, async ({ cluster, mcp, open }) => {
      const held = [await open(modest), await open(modest)]
      await cluster.time.sleep(1500)
      held.push(await open(modest))
      for (let n = 0; n < 5; n++) await open(greedy, cluster.machine('n2'))
      await cluster.time.sleep(100)
      expect(await open(greedy)).toBeUndefined()
      await cluster.time.sleep(400)
      expect(await open(adminKey)).toEqual(expect.any(String))
      for (const id of held) expect((await mcp(modest, id, 'ping', {})).status).toBe(200)
    }))

  it('free capacity for a newcomer right after a burst through another node', () =>
    withKeys({ nodes: 3, config: { mcp: { sessionsMax: 8 } } }, async ({ cluster, open }) => {
      for (let n = 0; n < 8; n++) await open(greedy, cluster.machine('n2'))
      await cluster.time.sleep(20)
      expect(await open(modest, cluster.machine('n1'))).toEqual(expect.any(String))
    }))

  it('are refused subscriptions beyond their part of the heap', () =>
    withKeys({ heapBytes: 6 * MiB }, async ({ mcp, open }) => {
      const subscribe = (key, id, n) => mcp(key, id, 'resources/subscribe', { uri: `x://${n}/${'€'.repeat(4000)}` })
      const id = await open(greedy)
      const { count, text } = await untilRefused(
        (n) => subscribe(greedy, id, n),
        (response) => response.text.includes('"error"'),
      )
      expect([count, text]).toEqual([58, expect.stringContaining('"limit":"sessionBytes","principal":"key:greedy"')])
      expect((await subscribe(modest, await open(modest), 0)).text).toContain('"result"')
    }))
})

it('refuses the flood of one key with 503, serves another meanwhile, and says who it was', () =>
  withKeys({ nodes: 3 }, async ({ cluster, send, mcp, open }) => {
    const session = await open(greedy)
    // Simulated work takes no CPU time, so every look at the meter finds that much has passed.
    const { load } = cluster.machine('n1').parts
    const { cpuMs } = load
    let usedMs = cpuMs()
    load.cpuMs = () => (usedMs += 1500)
    const echo = (key) => send(key, 'POST /tools/s__echo/call', { arguments: {} })
    const flood = Array.from({ length: 1200 }, (_, n) =>
      n % 2 === 0 ? echo(greedy) : mcp(greedy, session, 'ping', {}),
    )
    const others = [echo(modest), send(adminKey, 'GET /status'), cluster.fetch('/healthz', {}, cluster.machine('n1'))]
    expect((await Promise.all(others)).map(({ status }) => status)).toEqual([200, 200, 200])
    const responses = await Promise.all(flood)
    load.cpuMs = cpuMs
    expect(new Set(responses.map(({ status }) => status))).toEqual(new Set([200, 503]))
    const refused = responses.filter(({ status }) => status === 503)
    const advice = { code: 'overloaded', retry: 'elsewhere', details: { limit: 'load', principal: 'key:greedy' } }
    for (const { headers, text } of refused) {
      const { error } = JSON.parse(text)
      expect([headers['retry-after'], error.data ?? error]).toMatchObject(['1', advice])
    }
    expect((await send(adminKey, 'GET /status')).body.callers).toMatchObject([
      { caller: 'key:greedy', refusedPerSecond: expect.toSatisfy((rate) => rate > 1) },
      { caller: 'key:modest', refusedPerSecond: 0 },
    ])
    const alerts = async () =>
      (await cluster.admin('GET /status', undefined, { machine: cluster.machine('n2') })).alerts
    await cluster.time.sleep(20_000)
    expect(await alerts()).toMatchObject([
      { rule: 'node_overloaded', subject: 'n1', message: expect.stringContaining('key:greedy') },
    ])
    await cluster.time.sleep(120_000)
    expect(await alerts()).toEqual([])
  }))

it('keeps call slots for others while one key calls four servers that hang', () => {
  const entry = { command: 'tools', isolation: 'shared' }
  const mcpServers = { s: entry, a: entry, b: entry, c: entry, d: entry }
  return withKeys({ config: { mcpServers } }, async ({ cluster }) => {
    const call = (key, name) => {
      const prefix = 'io.modelcontextprotocol'
      const _meta = { [`${prefix}/protocolVersion`]: '2026-07-28', [`${prefix}/clientCapabilities`]: {} }
      const headers = {
        authorization: `Bearer ${key}`,
        'content-type': 'application/json',
        accept: 'application/json, text/event-stream',
        'mcp-protocol-version': '2026-07-28',
        'mcp-method': 'tools/call',
        'mcp-name': name,
      }
      const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name, _meta } })
      return cluster.fetch('/mcp', { method: 'POST', headers, body, timeoutMs: 60_000 })
    }
    const calls = []
    while (calls.length < 4100) {
      for (let n = 0; n < 100; n++) calls.push(call(greedy, `${'abcd'[n % 4]}__hang`))
      await cluster.time.sleep(20)
    }
    expect((await call(modest, 's__echo')).text).toContain('"ok"')
    expect((await calls.at(-1)).text).toContain('"limit":"nodeCalls","principal":"key:greedy","held":3687')
    expect((await Promise.all(calls)).filter(({ text }) => text.includes('"late"'))).toHaveLength(3687)
  })
})

describe('a shared process', () => {
  /** It works through its calls in order, and needs half a second for a large result. */
  function serial(process) {
    let last = Promise.resolve()
    const inOrder = (ms, text) => () => (last = last.then(() => process.sleep(ms))).then(() => text)
    const { hang } = tools(process).tools
    return { tools: { echo: inOrder(1, 'ok'), large: inOrder(500, 'x'.repeat(8 * MiB)), hang } }
  }
  const config = { auth: { apiKeys }, mcpServers: { s: { command: 'serial', isolation: 'shared' } } }
  const withSerial = (scenario, alerts = {}) =>
    simulate({ nodes: 1, config: { ...config, alerts }, scripts: { serial } }, async (cluster) => {
      await cluster.serverWhen('s', ({ isServing }) => isServing)
      const call = async (key, tool) => {
        const began = cluster.time.elapsed
        const { status } = await cluster.send(key, `POST /tools/s__${tool}/call`, {}, { timeoutMs: 120_000 })
        return { status, ms: cluster.time.elapsed - began }
      }
      await scenario({ cluster, call })
    })

  it("answers another user between one key's large results, and is not called slow for them", () =>
    withSerial(
      async ({ cluster, call }) => {
        await call(modest, 'echo')
        const large = Promise.all(Array.from({ length: 24 }, () => call(greedy, 'large')))
        await cluster.time.sleep(5000)
        for (let n = 0; n < 3; n++) expect((await call(modest, 'echo')).ms).toBeLessThan(2000)
        expect((await large).filter(({ status }) => status === 200)).toHaveLength(24)
        await cluster.time.sleep(10_000)
        expect(cluster.lines.filter(({ fields }) => fields.rule === 'high_latency')).toEqual([])
      },
      { rules: { high_latency: { forMs: 0 } } },
    ))

  it('starts all slow calls of one user, and keeps slots for another', () =>
    withSerial(async ({ cluster, call }) => {
      await call(modest, 'echo')
      const slow = []
      while (slow.length < 1100) {
        for (let n = 0; n < 100; n++) slow.push(call(greedy, 'hang'))
        await cluster.time.sleep(20)
      }
      await cluster.time.sleep(3000)
      expect((await call(modest, 'echo')).ms).toBeLessThan(100)
      const ended = await Promise.all(slow)
      expect(ended.filter(({ status }) => status === 200)).toHaveLength(1100)
      expect(ended.filter(({ ms }) => ms < 23_000)).toHaveLength(922)
    }))
})
