/** The sums of usage equal the calls that clients made, by whichever way, while nodes stop cleanly and start again. */
import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'
import { seedsOf } from '../../seeds.ts'

const text = 'héllo'
const answer = { content: [{ type: 'text', text }] }
const failure = { ...answer, isError: true }

/** Every other call of `flaky` loses its connection once, and is retried. */
function script() {
  const seen = new Set()
  const flaky = ({ id }, _, { fail }) => (id % 2 === 0 && !seen.has(id) ? (seen.add(id), fail('not-sent')) : answer)
  return () => ({ tools: { echo: () => answer, bad: () => failure, held: () => answer, flaky, idle: () => answer } })
}

const config = {
  mcp: { builtinTools: 'all' },
  policies: [{ name: 'ask', tools: ['a__held'], approval: { timeoutMs: 60_000 } }],
  groups: { few: { include: ['a__*'] }, found: { include: ['a__*'], discovery: 'search' } },
}

async function prepare(cluster, names) {
  await cluster.admin('POST /servers', { name: 'a', command: 'a', placement: { replicas: 2 } })
  await cluster.admin('POST /servers', { name: 'spare', command: 'a' })
  for (const name of ['a', 'spare']) await cluster.serverWhen(name, ({ isServing }) => isServing)
  const keys = {}
  for (const name of names) keys[name] = (await cluster.admin('POST /keys', { name, roles: ['client'] })).key
  return keys
}

const usage = (cluster, query = '', key = adminKey) => cluster.must(key, `GET /usage?${query}`)
const callsOf = ({ rows }) => Object.fromEntries(rows.map(({ key, calls }) => [key, calls]))

/** The ways to make one call. */
function waysOf(cluster) {
  const http = (key, tool, body) => cluster.send(key, `POST /tools/a__${tool}/call`, body)
  async function mcp(key, path, name, input) {
    const _meta = {
      'io.modelcontextprotocol/protocolVersion': '2026-07-28',
      'io.modelcontextprotocol/clientCapabilities': {},
    }
    const headers = {
      authorization: `Bearer ${key}`,
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
      'mcp-protocol-version': '2026-07-28',
      'mcp-method': 'tools/call',
      'mcp-name': name,
    }
    const body = JSON.stringify({
      jsonrpc: '2.0',
      id: 1,
      method: 'tools/call',
      params: { name, arguments: input, _meta },
    })
    return cluster.fetch(path, { method: 'POST', headers, body })
  }
  return {
    http: (key, tool, input) => http(key, tool, { arguments: input }),
    mcp: (key, tool, input) => mcp(key, '/mcp', `a__${tool}`, input),
    group: (key, tool, input) => mcp(key, '/mcp/group/few', tool, input),
    search: (key, tool, input) => mcp(key, '/mcp/group/found', 'call_tool', { name: tool, arguments: input }),
    builtin: (key, tool, input) => mcp(key, '/mcp', 'quorate__call_tool', { name: `a__${tool}`, arguments: input }),
    async keyed(key, tool, input) {
      const send = () => http(key, tool, { arguments: input, idempotencyKey: `key-${input.id}` })
      await Promise.all([send(), send()])
      return send()
    },
    async step(key, tool, input) {
      const definition = {
        steps: { call: { tool: `a__${tool}`, arguments: input } },
        outputs: { text: '${{ steps.call.output }}' },
      }
      const { id } = await cluster.must(key, 'POST /runs', { definition })
      return cluster.waitFor('the run', async () => {
        const shown = await cluster.send(key, `GET /runs/${id}`)
        return shown.body.finishedAt && shown
      })
    },
    /** The caller gives up waiting, the call runs without it, and a repeat collects the answer. */
    async late(key, tool, input) {
      const first = await http(key, tool, { arguments: input, timeoutMs: 100 })
      if (first.body.error?.code !== 'approval-pending') return first
      await cluster.time.sleep(8000)
      return http(key, tool, { arguments: input })
    },
  }
}

it.each(seedsOf(1))('counts each call once, seed %i', (seed) =>
  simulate({ seed, config, scripts: { a: script() } }, async (cluster) => {
    const { random, time } = cluster
    const keys = await prepare(cluster, ['ann', 'bob'])
    const made = []
    let id = 0
    for (let round = 0; round < 3; round++) {
      const calls = Object.entries(waysOf(cluster)).flatMap(([way, send]) =>
        [random.pick(['echo', 'bad', 'flaky']), 'held'].map(async (tool) => {
          const name = random.pick(Object.keys(keys))
          const input = { id: (id += 1) }
          await time.sleep(random.below(1500))
          expect((await send(keys[name], tool, input)).text, `${way} ${tool}`).toContain(text)
          made.push({ principal: `key:${name}`, server: 'a', tool: `a__${tool}` })
        }),
      )
      let isDone = false
      const all = Promise.all(calls).finally(() => (isDone = true))
      all.catch(() => undefined)
      await cluster.waitFor('the calls', async () => {
        await time.sleep(500)
        for (const held of (await cluster.admin('GET /approvals?status=pending')).approvals)
          await cluster.admin(`POST /approvals/${held.id}/approve`, {})
        return isDone
      })
      await all
      await random.pick(cluster.machines).terminate()
      await cluster.start()
      await time.sleep(5000)
    }
    for (const machine of cluster.machines) await machine.terminate()
    await cluster.start()
    await cluster.waitFor('all shares', async () => (await usage(cluster)).missingNodes.length === 0)
    for (const [key, own] of [
      [adminKey, made],
      [keys.ann, made.filter(({ principal }) => principal === 'key:ann')],
    ])
      for (const by of ['principal', 'server', 'tool']) {
        const expected = {}
        for (const call of own) {
          const row = (expected[call[by]] ??= { calls: 0, failures: 0 })
          row.calls += 1
          row.failures += Number(call.tool === 'a__bad')
        }
        const { rows } = await usage(cluster, `by=${by}`, key)
        expect(Object.fromEntries(rows.map((row) => [row.key, { calls: row.calls, failures: row.failures }]))).toEqual(
          expected,
        )
      }
  }),
)

it('lists what is unused, keeps users apart, and names a node that is away or was replaced', () =>
  simulate({ scripts: { a: script() } }, async (cluster) => {
    const keys = await prepare(cluster, ['ann', 'bob', 'idle'])
    const [n1, n2] = cluster.machines
    const call = (key, tool, machine) => cluster.must(key, `POST /tools/a__${tool}/call`, {}, { machine })
    for (const [name, tool, machine] of [
      ['ann', 'echo', n1],
      ['ann', 'echo', n2],
      ['bob', 'bad', n2],
    ])
      await call(keys[name], tool, machine)
    await cluster.admin('POST /servers', { name: 'mail', command: 'a', env: { TOKEN: '${personal:token}' } })
    await cluster.serverWhen('mail', ({ isServing }) => isServing)
    const all = await usage(cluster, 'unused=true&by=tool&sort=failures&limit=1')
    expect(all).toMatchObject({
      rows: [{ key: 'a__bad', resultBytes: Buffer.byteLength(JSON.stringify(failure)) }],
      total: { calls: 3, failures: 1 },
      days: [{ calls: 3 }],
      unused: { servers: ['mail', 'spare'], keys: ['key:idle'] },
      missingNodes: [],
    })
    expect(all.unused.tools.filter((tool) => tool.startsWith('a__'))).toEqual(['a__flaky', 'a__held', 'a__idle'])
    expect(all.unused.tools).not.toContain('mail__connect_account')
    expect((await cluster.send(adminKey, 'GET /usage?principal=anne')).status).toBe(404)
    for (const principal of ['key:anne', 'anonymous'])
      expect((await usage(cluster, `principal=${principal}`)).rows).toEqual([])
    expect(callsOf(await usage(cluster, `by=tool&sort=failures&after=${encodeURIComponent(all.next)}`))).toEqual({
      a__echo: 2,
    })
    expect(await usage(cluster, 'unused=true', keys.bob)).toMatchObject({
      isOwn: true,
      total: { calls: 1 },
      unused: { keys: [] },
    })
    expect((await cluster.send(keys.bob, 'GET /usage?principal=key:ann')).status).toBe(403)
    expect((await cluster.send(keys.bob, 'GET /usage?since=2999-01-01')).status).toBe(400)

    // A later key of the same name is somebody else.
    await cluster.admin('DELETE /keys/bob')
    const { key } = await cluster.admin('POST /keys', { name: 'bob', roles: ['client'] })
    expect((await usage(cluster, '', key)).rows).toEqual([])
    expect(callsOf(await usage(cluster, 'by=tool&principal=bob'))).toEqual({ a__bad: 1 })

    n1.cutPower()
    expect(await usage(cluster)).toMatchObject({ total: { calls: 2 }, missingNodes: ['n1'] })
    n1.wipe()
    await cluster.waitFor(
      'the replacement',
      async () => (await cluster.send(adminKey, 'POST /nodes/n1/replace', {})).status === 200,
    )
    await cluster.start()
    await call(keys.ann, 'echo', n1)
    await cluster.waitFor('its share', async () => (await usage(cluster)).total.calls === 3)
    expect((await usage(cluster)).missingNodes).toEqual(['n1'])
  }))

it('refuses a mistyped server, but answers for an unused and a removed one', () =>
  simulate({ nodes: 1, scripts: { a: script() } }, async (cluster) => {
    const { ann } = await prepare(cluster, ['ann'])
    await cluster.must(ann, 'POST /tools/a__echo/call', { arguments: {} })
    await cluster.admin('DELETE /servers/a')
    await cluster.time.sleep(5000)
    for (const key of [adminKey, ann]) {
      expect((await usage(cluster, 'server=a', key)).total.calls).toBe(1)
      expect((await usage(cluster, 'server=spare', key)).total.calls).toBe(0)
      const { error } = (await cluster.send(key, 'GET /usage?server=spaer')).body
      expect(error).toMatchObject({ code: 'not-found', message: expect.stringContaining('did you mean spare?') })
    }
  }))

it.each([{ replicas: 1 }, {}])("counts the calls that fail because their server's node is drained, with %j", (count) =>
  simulate({ scripts: { a: script() }, config }, async (cluster) => {
    const machine = cluster.machine('n1')
    const placement = { ...count, where: { node: 'n2' } }
    await cluster.admin('POST /servers', {
      name: 'a',
      command: 'a',
      placement,
      ...(!count.replicas && { isolation: 'auto' }),
    })
    await cluster.serverWhen('a', ({ isServing }) => isServing)
    await cluster.admin('POST /nodes/n2/drain', {}, { machine })
    await cluster.serverWhen('a', ({ isServing }) => !isServing)
    for (let sent = 0; sent < 10; sent += 1)
      expect((await cluster.send(adminKey, 'POST /tools/a__echo/call', {}, { machine })).status).toBe(503)
    const { rows } = await cluster.admin('GET /usage?by=tool', undefined, { machine })
    expect(rows).toMatchObject([{ key: 'a__echo', calls: 10, failures: 10 }])
  }),
)
