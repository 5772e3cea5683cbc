/** The list of calls across memory, the audit log, the failure files, nodes and restarts. */
import { expect, it } from 'vitest'
import { adminKey, simulate, suspend } from '../world/cluster.ts'

const keyOf = (name) => (name === 'admin' ? adminKey : `key-of-${name}-0123456789`)
const roles = { admin: 'admin', ops: 'operator', ada: 'client', bob: 'client' }
const apiKeys = Object.entries(roles).map(([name, role]) => ({ name, key: keyOf(name), roles: [role] }))
const reasons = ({ gaps }) => [...new Set(gaps.map(({ reason }) => reason))]
const hourMs = 3_600_000

function inOffice({ nodes = 1, server = {}, ...config }, scenario) {
  return simulate({ nodes, config: { auth: { apiKeys }, calls: { recentMax: 3 }, ...config } }, async (cluster) => {
    const tools = {
      ok: () => 'a private result',
      fail: ({ text = 'no such file' }) => ({ content: [{ type: 'text', text }], isError: true }),
      open: ({ path }) => ({ content: [{ type: 'text', text: `cannot open '${path}': locked` }], isError: true }),
      guard: ({ result, arguments: given }) =>
        JSON.stringify({ decision: 'deny', reason: JSON.stringify(result ?? given) }),
      slow: () => cluster.time.sleep(5000).then(() => 'late'),
    }
    cluster.scripts.a = () => ({ tools })
    await cluster.admin('POST /servers', { name: 'a', url: 'http://a/mcp', ...server })
    await cluster.serverWhen('a', ({ isServing }) => isServing)
    await scenario({
      cluster,
      call: (who, tool, args = {}) => cluster.send(keyOf(who), `POST /tools/a__${tool}/call`, { arguments: args }),
      list: (who, query = '') => cluster.must(keyOf(who), `GET /calls?${query}`),
      async restart(change = {}, idleMs = 11_000) {
        await cluster.time.sleep(idleMs)
        for (const machine of cluster.machines) {
          machine.cutPower()
          Object.assign(machine.config, change)
        }
        await cluster.start()
        await cluster.serverWhen('a', ({ isServing }) => isServing)
      },
    })
  })
}

async function openSession(cluster, who) {
  const accept = 'application/json, text/event-stream'
  const headers = { authorization: `Bearer ${keyOf(who)}`, 'content-type': 'application/json', accept }
  const post = (message) =>
    cluster.fetch('/mcp', { method: 'POST', headers, body: JSON.stringify({ jsonrpc: '2.0', ...message }) })
  const params = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'editor', version: '2' } }
  headers['mcp-session-id'] = (await post({ id: 0, method: 'initialize', params })).headers['mcp-session-id']
  return post
}

function callStateless(cluster, who, name, input = {}) {
  const _meta = {
    'io.modelcontextprotocol/protocolVersion': '2026-07-28',
    'io.modelcontextprotocol/clientCapabilities': {},
    'io.modelcontextprotocol/clientInfo': { name: 'agent', version: '3' },
  }
  const headers = {
    authorization: `Bearer ${keyOf(who)}`,
    'content-type': 'application/json',
    accept: 'application/json, text/event-stream',
    'mcp-protocol-version': '2026-07-28',
    'mcp-method': 'tools/call',
    'mcp-name': name,
  }
  const message = { jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name, arguments: input, _meta } }
  return cluster.fetch('/mcp', { method: 'POST', headers, body: JSON.stringify(message) })
}

function storedText({ machines: [{ disk, dataDir }] }, folder) {
  const files = disk.system.names(`${dataDir}/${folder}`).map((name) => `${dataDir}/${folder}/${name}`)
  return files.map((file) => String(Buffer.from(disk.system.get(file, 'file').content))).join('')
}

it('lists her calls with their client and reasons, after the calls of others and a power cut', () =>
  inOffice({}, async ({ cluster, call, list, restart }) => {
    const post = await openSession(cluster, 'ada')
    const use = (name) => post({ id: 1, method: 'tools/call', params: { name, arguments: { x: 'private' } } })
    for (const name of ['a__ok', 'a__fail', 'a__gone']) await use(name)
    const slow = use('a__slow')
    await cluster.time.sleep(1000)
    await post({ method: 'notifications/cancelled', params: { requestId: 1, reason: 'Request timed out' } })
    await slow
    await call('ada', 'gone')
    const before = await list('ada')
    for (let count = 0; count < 10; count++) await call('bob', count % 2 === 0 ? 'ok' : 'fail')
    await restart()

    const { calls, gaps } = await list('ada', 'from=7d')
    expect(calls.map(({ target, client, outcome, error }) => [target, client, outcome, error])).toEqual([
      ['a__gone', undefined, 'error', 'unknown tool "a__gone"'],
      ['a__slow', 'editor 2', 'cancelled', 'the client cancelled the call: Request timed out'],
      ['a__gone', 'editor 2', 'error', 'Unknown tool: a__gone'],
      ['a__fail', 'editor 2', 'error', 'no such file'],
      ['a__ok', 'editor 2', 'ok', null],
    ])
    expect(gaps).toEqual([])
    expect(calls).toEqual(before.calls.map((each) => ({ ...each, durationMs: expect.any(Number) })))
    expect(await list('ada', 'outcome=failed')).toMatchObject({ calls: { length: 3 }, cancelled: 1 })
    expect(await list('bob', 'outcome=failed')).toMatchObject({ calls: { length: 5 }, cancelled: 0 })
    for (const each of calls) {
      for (const who of ['ada', 'admin'])
        expect(await cluster.must(keyOf(who), `GET /calls/${each.id}`)).toMatchObject(each)
      for (const who of ['bob', 'ops'])
        expect((await cluster.send(keyOf(who), `GET /calls/${each.id}`)).status).toBe(404)
    }
    expect((await list('admin', 'principal=ada')).calls).toEqual(calls)
    expect(await list('ops')).toMatchObject({ calls: [], gaps: [{ reason: 'others-need-admin' }] })
    expect(reasons(await list('ops', 'principal=ops'))).toEqual([])
    expect(storedText(cluster, 'calls') + storedText(cluster, 'audit')).not.toContain('private')
  }))

it('pages through all nodes without a gap or a repeat, while calls arrive and the nodes restart', () =>
  inOffice({ nodes: 3 }, async ({ cluster, call, list, restart }) => {
    await Promise.all(Array.from({ length: 60 }, (_, index) => call('ada', index % 4 === 0 ? 'fail' : 'ok')))
    const all = (await list('ada')).calls.map(({ id }) => id)
    expect(new Set(all).size).toBe(60)
    let page = await list('ada', 'limit=7')
    const seen = [...page.calls]
    while (page.next !== undefined) {
      await (seen.length === 14 ? restart() : call('ada', 'ok'))
      page = await list('ada', `limit=7&after=${page.next}`)
      expect(page.gaps).toEqual([])
      seen.push(...page.calls)
    }
    expect(seen.map(({ id }) => id)).toEqual(all)
    cluster.machine('n3').kill()
    expect((await list('ada')).gaps).toMatchObject([{ node: 'n3', reason: 'unreachable' }])
  }))

it('gives a new key none of the stored calls of its name', () =>
  inOffice({}, async ({ cluster, restart }) => {
    const create = async () => (await cluster.admin('POST /keys', { name: 'ci', roles: ['client'] })).key
    const first = await create()
    for (const tool of ['ok', 'fail']) await cluster.must(first, `POST /tools/a__${tool}/call`, {})
    await restart()
    expect((await cluster.must(first, 'GET /calls')).calls).toHaveLength(2)
    await cluster.admin('DELETE /keys/ci')
    expect(await cluster.must(await create(), 'GET /calls')).toMatchObject({ calls: [], gaps: [] })
  }))

it('says that the audit log was off only where a success is missing', () =>
  inOffice({ audit: { enabled: false } }, async ({ call, list, restart }) => {
    await call('ada', 'fail')
    await restart()
    await call('ada', 'ok')
    expect(await list('ada')).toMatchObject({ calls: { length: 2 }, gaps: [] })
    await restart({ audit: { enabled: true } })
    const { gaps } = await list('ada')
    expect(gaps).toMatchObject([{ reason: 'audit-off' }])
    for (const query of ['outcome=failed', `from=${Math.ceil(gaps[0].to) + 1}`, `to=${Math.floor(gaps[0].from) - 1}`])
      expect(reasons(await list('ada', query)), query).toEqual([])
  }))

it('says that the audit log has rotated, but not on a page that is whole', () =>
  inOffice({ audit: { fileBytesMax: 2048, filesMax: 2 } }, async ({ call, list, restart }) => {
    await call('ada', 'fail')
    for (let count = 0; count < 30; count++) await call('ada', 'ok')
    await restart()
    expect(reasons(await list('ada'))).toEqual(['audit-rotated'])
    expect(reasons(await list('ada', 'limit=2'))).toEqual([])
    expect(await list('ada', 'outcome=failed')).toMatchObject({ calls: { length: 1 }, gaps: [] })
  }))

it('deletes errors after keepMs, and says so only if the range reaches that far', () =>
  inOffice({ calls: { keepMs: hourMs } }, async ({ cluster, call, list }) => {
    for (const tool of ['ok', 'fail']) await call('ada', tool)
    expect(await list('ada', 'from=30d')).toMatchObject({ calls: { length: 2 }, gaps: [] })
    await cluster.time.sleep(1000)
    await suspend(cluster, 3 * hourMs)
    await cluster.time.sleep(5000)
    for (const query of ['', 'from=1h']) expect(await list('ada', query)).toMatchObject({ calls: [], gaps: [] })
    expect(await list('ada', 'from=4h')).toMatchObject({ calls: [], gaps: [{ reason: 'expired' }] })
    expect(storedText(cluster, 'calls')).not.toContain('no such file')
  }))

it.each([{ keepMs: 0 }, { enabled: false }])('stores nothing with %j, and says so later', (calls) =>
  inOffice({}, async ({ cluster, call, list, restart }) => {
    await call('ada', 'fail')
    await restart({ calls })
    await call('ada', 'fail')
    await cluster.time.sleep(1000)
    const [{ disk, dataDir }] = cluster.machines
    expect(disk.system.names(dataDir)).not.toContain('calls')
    await restart({ calls: {} })
    const listed = await list('admin', 'outcome=failed')
    expect(listed).toMatchObject({ calls: [{ error: null }, { error: null }], gaps: [{ reason: 'not-stored' }] })
    expect(await cluster.admin(`GET /calls/${listed.calls[0].id}`)).toMatchObject(listed.calls[0])
    // With calls.enabled: false, as in older releases, an audit record names no credential.
    expect((await list('ada')).calls).toHaveLength('enabled' in calls ? 1 : 2)
  }),
)

it("audits a held call as held, and counts it once against its server's rate limit", () => {
  const policies = [{ name: 'p', tools: ['a__ok'], approval: { timeoutMs: 600_000 } }]
  return inOffice({ policies, server: { rateLimit: { requests: 2, perMs: hourMs } } }, async ({ cluster, call }) => {
    const post = await openSession(cluster, 'ada')
    await post({ id: 1, method: 'tools/call', params: { name: 'a__ok', arguments: {}, task: {} } })
    const { records } = await cluster.admin('GET /audit?target=a__ok')
    expect(records.map(({ kind, outcome }) => `${kind} ${outcome}`)).toEqual(['call held', 'policy held'])
    const repeated = call('ada', 'ok')
    const [{ id }] = (await cluster.admin('GET /approvals')).approvals
    await cluster.admin(`POST /approvals/${id}/approve`, {})
    expect([await repeated, await call('ada', 'fail'), await call('ada', 'fail')].map(({ status }) => status)).toEqual([
      200, 200, 429,
    ])
  })
})

it('keeps an argument that an error quotes in memory, and off the disk', () =>
  inOffice({}, async ({ cluster, call, list, restart }) => {
    await call('ada', 'ok', 'private')
    await cluster.send(keyOf('ada'), 'POST /tools/a__ok/call', { arguments: ['private'] })
    await callStateless(cluster, 'ada', 'a__ok', 'private')
    await callStateless(cluster, 'ada', 'a__open', { path: 'private', content: 'x'.repeat(2 ** 20) })
    await call('ada', 'open', { path: 'private/plan.txt' })
    expect((await list('ada')).calls[0].error).toBe("cannot open 'private/plan.txt': locked")
    await restart()
    expect(storedText(cluster, 'calls') + storedText(cluster, 'audit')).not.toContain('private')
    expect((await list('ada')).calls[0].error).toBe("cannot open '[omitted]': locked")
  }))

it.each(['arguments', 'result'])('does not store the %s that a guard quotes', (on) => {
  const policies = [{ name: 'screen', tools: ['a__ok'], check: { tool: 'a__guard', on } }]
  return inOffice({ policies }, async ({ cluster, call, list, restart }) => {
    await call('ada', 'ok', on === 'result' ? {} : { text: 'private' })
    expect((await list('ada')).calls[0].error).toContain('private')
    await restart()
    expect(storedText(cluster, 'calls') + storedText(cluster, 'audit')).not.toContain('private')
    expect((await list('ada')).calls[0].error).toContain('screen')
  })
})

it('says that a crash has interrupted calls, and when', () =>
  inOffice({}, async ({ call, list, restart }) => {
    await call('ada', 'ok')
    await restart()
    const lost = call('ada', 'slow').catch(() => undefined)
    await restart({}, 2000)
    await lost
    await restart()
    const { calls, gaps } = await list('ada')
    expect(gaps).toMatchObject([{ node: 'n1', reason: 'crashed' }])
    expect(reasons(await list('ada', 'outcome=failed'))).toEqual(['crashed'])
    for (const query of [`to=${Math.ceil(calls[0].time)}`, `from=${Math.ceil(gaps[0].to) + 1}`])
      expect(reasons(await list('ada', query)), query).toEqual([])
  }))

it('lists a call that was in flight at an orderly stop, and reports no crash', () =>
  inOffice({}, async ({ cluster, call, list }) => {
    const slow = call('ada', 'slow').catch(() => undefined)
    await cluster.time.sleep(500)
    await cluster.machines[0].terminate()
    await slow
    await cluster.start()
    expect(await list('ada')).toMatchObject({ calls: { length: 1 }, gaps: [] })
  }))

it("records a stateless client's call of a hidden tool like that of an unknown one", () =>
  inOffice({ server: { deny: { tools: ['slow'] } } }, async ({ cluster, list, restart }) => {
    for (const name of ['a__slow', 'a__gone']) await callStateless(cluster, 'ada', name)
    await restart()
    const alike = { client: 'agent 3', outcome: 'error', code: 'not-found', server: 'a', replica: null }
    expect((await list('ada')).calls).toMatchObject(
      ['a__gone', 'a__slow'].map((target) => ({ ...alike, target, error: `Unknown tool: ${target}` })),
    )
  }))

it('tells the request that waited for an approval from the call that ran', () => {
  const policies = [{ name: 'p', tools: ['a__ok'], approval: { timeoutMs: 600_000 } }]
  return inOffice({ policies }, async ({ cluster, call, list, restart }) => {
    const held = call('ada', 'ok')
    await cluster.time.sleep(1000)
    const [{ id }] = (await cluster.admin('GET /approvals')).approvals
    await cluster.admin(`POST /approvals/${id}/approve`, {})
    await held
    const expected = [
      { code: 'waited-for-approval', replica: null },
      { code: null, replica: 'n1' },
    ]
    expect((await list('ada')).calls).toMatchObject(expected)
    await restart()
    expect((await list('ada')).calls).toMatchObject(expected)
  })
})

it('says that the calls of a removed node are gone', () =>
  inOffice({ nodes: 3 }, async ({ cluster, call, list }) => {
    for (let count = 0; count < 3; count++) await call('ada', 'ok')
    await cluster.time.sleep(120_000)
    cluster.machine('n3').kill()
    await cluster.time.sleep(30_000)
    await cluster.admin('DELETE /nodes/n3')
    await cluster.time.sleep(5000)
    expect((await list('ada')).gaps).toMatchObject([{ node: 'n3', reason: 'removed' }])
  }))
