/** What someone on call can learn about vanished tools, slow servers and missing runs. */
import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'

const toolsNamed = (names: string[]) => Object.fromEntries(names.map((name) => [name, () => 'ok']))

/** Its arguments are its tools. */
function listed({ link }) {
  if (link.args.includes('crash')) throw new Error('it crashed')
  const failing = { 'tools/list': () => ({ rpcError: { code: -32603, message: 'not now' } }) }
  return { tools: toolsNamed(link.args), methods: link.args.includes('mute') ? failing : {} }
}

async function add(cluster, name, entry) {
  await cluster.admin('POST /servers', { name, command: 'listed', ...entry })
  await cluster.serverWhen(name, ({ isServing }) => isServing)
}

async function change(cluster, body, route = 'PATCH /servers/a') {
  await cluster.admin(route, body)
  await cluster.time.sleep(500)
  await cluster.serverWhen('a', ({ updating }) => !updating)
  await cluster.time.sleep(1000)
}

async function restartAll(cluster, downMs = 0) {
  await Promise.all(cluster.machines.map((machine) => machine.terminate()))
  await cluster.time.sleep(downMs)
  await cluster.start()
  await cluster.time.sleep(10_000)
}

const keyOf = async (cluster, name, role = name) => (await cluster.admin('POST /keys', { name, roles: [role] })).key
const historyOf = async (cluster, key = adminKey) => (await cluster.must(key, 'GET /servers/a/versions')).toolChanges
const changesOf = async (cluster) =>
  (await historyOf(cluster)).map(
    ({ version, isUpdate, removed, added }) => `${version}${isUpdate ? '' : '~'} -${removed} +${added}`,
  )
const tested = async (cluster, tool, principal?, key = adminKey) =>
  (await cluster.send(key, 'POST /policies/test', { tool, principal })).body

async function openSession(cluster, key, path, capabilities = {}) {
  const headers = {
    authorization: `Bearer ${key}`,
    'content-type': 'application/json',
    accept: 'application/json, text/event-stream',
  }
  const post = (method, params = {}) =>
    cluster.fetch(
      path,
      { method: 'POST', headers, body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }), timeoutMs: 60_000 },
      cluster.machine('n1'),
    )
  const clientInfo = { name: 'editor', version: '1' }
  const opened = await post('initialize', { protocolVersion: '2025-11-25', capabilities, clientInfo })
  headers['mcp-session-id'] = opened.headers['mcp-session-id'] ?? 'refused'
  return post
}

it.each([{}, { replicas: 2 }, { exclusive: true }])(
  'records the tools of each version with the placement %j',
  (placement) =>
    simulate({ scripts: { listed } }, async (cluster) => {
      await add(cluster, 'a', { args: ['echo', 'add', 'env'], placement })
      const ann = await keyOf(cluster, 'ann', 'client')
      const operator = await keyOf(cluster, 'operator')
      for (const tool of ['add', 'env', 'echo']) await cluster.must(ann, `POST /tools/a__${tool}/call`, {})
      await cluster.must(operator, 'POST /tools/a__echo/call', {})
      await change(cluster, { args: ['echo', 'sum'] })
      await change(cluster, { args: ['crash'] })
      await change(cluster, { timeoutMs: 5000 })
      await restartAll(cluster)
      expect(await changesOf(cluster)).toEqual(['2 -add,env +sum'])
      expect((await historyOf(cluster))[0].usedBy).toMatchObject({
        users: [{ principal: 'key:ann', calls: 2 }],
        isComplete: true,
      })
      expect((await historyOf(cluster, operator))[0].usedBy).toBeUndefined()
      for (const name of ['a__add', 'add'])
        expect((await tested(cluster, name, 'ann')).error).toMatchObject({
          code: 'not-found',
          message: expect.stringContaining('version 2 of server a removed it'),
        })
      expect(JSON.stringify(await tested(cluster, 'a__add', 'ann', operator))).not.toContain('version')

      await change(cluster, { version: 1 }, 'POST /servers/a/rollback')
      await change(cluster, { deny: { tools: ['env'] } })
      await change(cluster, { args: ['echo'] }, 'PATCH /servers/a?force=true')
      await change(cluster, { args: ['mute'] }, 'PATCH /servers/a?force=true')
      expect((await changesOf(cluster)).slice(1)).toEqual(['5 -sum +add,env', '6 -env +', '7 -add +'])
      await cluster.admin('DELETE /servers/a')
      expect((await tested(cluster, 'a__add')).error.message).toContain('server a has been removed')
      await add(cluster, 'a', { args: ['other'] })
      expect(await changesOf(cluster)).toEqual([])
    }),
)

it('tells the changes that a server makes itself from updates, and bounds them', () => {
  const behavior = { tools: toolsNamed(['old', 'late']), capabilities: { tools: { listChanged: true } } }
  return simulate({ nodes: 1, scripts: { listed: () => behavior } }, async (cluster) => {
    async function list(...names) {
      behavior.tools = toolsNamed(names)
      for (const each of cluster.processesOf('a')) each.send({ method: 'notifications/tools/list_changed' })
      await cluster.time.sleep(31_000)
    }
    await add(cluster, 'a', {})
    await cluster.time.sleep(1000)
    behavior.tools = toolsNamed(['new'])
    await change(cluster, { args: ['2'] })
    await list('new', 'late')
    await list('new')
    expect(await changesOf(cluster)).toEqual(['2 -old +new', '2~ -late +'])
    expect((await tested(cluster, 'a__late')).error.message).toContain('without an update')
    for (let count = 0; count < 12; count++) await list(`tool${count}`)
    expect(await changesOf(cluster)).toHaveLength(11)
    expect(await changesOf(cluster)).toContain('2 -old +new')
  })
})

it('says what hides a tool, in agreement with the lists that clients get', () => {
  const roles = { reader: { tools: ['a__read'], operations: ['server.history'] }, held: { groups: ['few'] } }
  const config = {
    auth: { apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }], roles },
    groups: { few: { include: ['a__*'], exclude: ['a__wr*'], tools: { fetch: { tool: 'a__read' } } } },
  }
  return simulate({ nodes: 1, config, scripts: { listed } }, async (cluster) => {
    await add(cluster, 'a', { args: ['read', 'write', 'drop'], deny: { tools: ['x', 'dr*'] } })
    for (const role of ['reader', 'held', 'client', 'viewer']) {
      const key = await keyOf(cluster, role)
      const claimed = []
      for (const tool of ['a__read', 'a__write']) claimed.push(...(await tested(cluster, tool, role)).access.endpoints)
      for (const path of ['/mcp', '/mcp/a', '/mcp/group/few']) {
        const { text } = await (await openSession(cluster, key, path))('tools/list')
        const names = text.match(/(?<="name":")(?:a__)?(?:read|write|fetch)(?=")/g) ?? []
        expect(claimed.filter((each) => each.path === path).map(({ name }) => name)).toEqual(names)
      }
      expect((await tested(cluster, 'a__write', 'reader', key)).access).toBeUndefined()
    }
    expect(await historyOf(cluster, await keyOf(cluster, 'narrow', 'reader'))).toBeUndefined()
    const why = async (tool, principal?) => JSON.stringify(await tested(cluster, tool, principal))
    expect(await tested(cluster, 'a__write', 'reader')).toMatchObject({
      decision: 'allow',
      access: { isAllowed: false },
    })
    expect(await why('a__write', 'reader')).toContain('role reader denies it: it allows only the tools a__read')
    expect(await why('a__write', 'held')).toContain('group few excludes it with the pattern a__wr*')
    expect(await why('a__write', { id: 'key:reader', roles: ['client'] })).toContain('"isAllowed":true')
    expect(await why('a__write', 'nobody')).toContain('has no role')
    expect(await why('a__drop')).toContain('deny.tools has dr*')
    expect(await why('a__writ')).toContain('server a does not list it')
    expect(await why('write')).toContain('offers it as a__write')
    await change(cluster, { disabled: true })
    expect(await why('a__read')).toContain('server a is disabled')
    await restartAll(cluster)
    expect((await cluster.admin('GET /sessions')).sessions[0].principal).toBe('key:reader')
  })
})

it('blames the slow server, and not those that wait for a person', () => {
  const script = (process) => ({
    tools: {
      held: () => 'ok',
      slow: () => process.sleep(2500).then(() => 'ok'),
      ask() {
        const params = { message: 'Sure?', requestedSchema: { type: 'object', properties: {} } }
        process.send({ id: 'question', method: 'elicitation/create', params })
        return process.sleep(20_000).then(() => 'ok')
      },
    },
  })
  const config = {
    mcp: { builtinTools: 'all' },
    policies: [{ name: 'ask', tools: ['a__held'], approval: { timeoutMs: 600_000 } }],
  }
  return simulate({ config, scripts: { listed: script } }, async (cluster) => {
    for (const name of ['a', 'b']) await add(cluster, name, { placement: { replicas: 1 } })
    const post = await openSession(cluster, await keyOf(cluster, 'ann', 'client'), '/mcp', { elicitation: {} })
    expect((await post('tools/call', { name: 'a__held' })).text).toContain('approval')
    const waiting = post('tools/call', {
      name: 'quorate__call_tool',
      arguments: { name: 'a__held', arguments: { n: 2 } },
    })
    await cluster.time.sleep(20_000)
    for (const { id } of (await cluster.admin('GET /approvals')).approvals)
      await cluster.admin(`POST /approvals/${id}/approve`, {})
    await waiting
    expect((await post('tools/call', { name: 'a__ask' })).text).toContain('Sure?')
    await post('tools/call', { name: 'b__slow' })
    await cluster.time.sleep(30_000)
    const routing = await cluster.admin('GET /routing/servers/a', undefined, { machine: cluster.machine('n1') })
    expect(routing.measuredBy).toBe('n1')
    expect(routing.replicas[0].latencyMs).toBeLessThan(500)
    expect(routing.replicas[0].latencyAgeMs).toBeGreaterThan(30_000)

    await restartAll(cluster)
    const above = async (metric, least) =>
      (await cluster.admin(`GET /history?metric=${metric}&by=server&from=1h30m`)).series
        .filter(({ values }) => Math.max(...values) > least)
        .map(({ server }) => server)
    expect(await above('latency_p99', 500)).toEqual(['b'])
    expect(await above('error_rate', 0)).toEqual([])
  })
})

it('lists the runs of a period, and the starts that an outage has cost', () =>
  simulate({ nodes: 1, scripts: { listed } }, async (cluster) => {
    expect((await cluster.send(adminKey, 'GET /runs?since=2027-02-30')).status).toBe(400)
    await add(cluster, 'a', { args: ['echo'] })
    await cluster.admin('PUT /workflows/job', {
      name: 'job',
      schedule: { cron: '* * * * *' },
      steps: { one: { tool: 'a__echo' } },
    })
    await cluster.time.sleep(185_000)
    await restartAll(cluster, 600_000)
    const { runs } = await cluster.admin('GET /runs')
    const range = `since=${runs[2].createdAt}&until=${new Date(runs[1].createdAt).toISOString()}&limit=1`
    const first = await cluster.admin(`GET /runs?${range}`)
    expect(first.runs).toEqual([runs[1]])
    expect(await cluster.admin(`GET /runs?${range}&after=${first.next}`)).toEqual({ runs: [runs[2]] })
    expect((await cluster.admin('GET /runs?since=8m&until=2m')).runs).toEqual([])
    expect((await cluster.admin('GET /workflows/job')).record.undone).toMatchObject([{ kind: 'missed' }])
  }))

it.each<[string, object, boolean]>([
  ['an approval', { approval: { message: 'Sure?' } }, false],
  ['a signal', { signal: {}, timeoutMs: 20_000 }, false],
  ['a held call', { tool: 'a__held' }, false],
  ["a child's approval", { workflow: 'child' }, false],
  ['a sleep', { sleepMs: 20_000 }, true],
])("ends the latency of a workflow's tool only at a wait for input: %s", (_, step, isSlow) => {
  const config = { policies: [{ name: 'ask', tools: ['a__held'], approval: { timeoutMs: 600_000 } }] }
  return simulate({ config, scripts: { listed } }, async (cluster) => {
    await add(cluster, 'a', { args: ['held'] })
    await cluster.admin('PUT /workflows/child', { name: 'child', steps: { one: { approval: { message: 'Sure?' } } } })
    await cluster.admin('PUT /workflows/job', { name: 'job', expose: true, steps: { one: step } })
    await cluster.time.sleep(5000)
    const ann = await keyOf(cluster, 'ann', 'client')
    const route = 'POST /tools/workflows__job/call'
    const calls = cluster.machines.map((machine) => cluster.send(ann, route, {}, { machine, timeoutMs: 60_000 }))
    const givenUp = await cluster.send(ann, route, { timeoutMs: 5000 })
    expect(givenUp.body.error.code).toBe('outcome-unknown')
    await cluster.time.sleep(3000)
    for (const { id } of (await cluster.admin('GET /approvals')).approvals)
      await cluster.send(adminKey, `POST /approvals/${id}/approve`, {})
    expect((await Promise.all(calls)).map(({ status }) => status)).toEqual([200, 200, 200])
    await cluster.time.sleep(30_000)
    const peak = async (metric) =>
      Math.max(...(await cluster.admin(`GET /history?metric=${metric}&server=workflows`)).series[0].values)
    expect((await peak('latency_p99')) > 2000).toBe(isSlow)
    expect(await peak('error_rate')).toBeGreaterThan(0)
  })
})

it('says for which servers it keeps no history of tools', () => {
  const config = { mcpServers: { filed: { command: 'listed', args: ['echo'] } } }
  return simulate({ nodes: 1, config, scripts: { listed } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'mail', command: 'listed', env: { TOKEN: '${personal:token}' } })
    await add(cluster, 'a', { args: ['echo'] })
    await cluster.time.sleep(2000)
    const said = async (name) => [
      JSON.stringify((await cluster.send(adminKey, `GET /servers/${name}/versions`)).body),
      (await tested(cluster, `${name}__gone`)).error.message,
    ]
    for (const text of await said('filed')) expect(text).toMatch(/no history is kept.*own configuration/)
    for (const text of await said('mail')) expect(text).toMatch(/no history is kept.*personal/)
    for (const text of await said('a')) expect(text).not.toContain('no history')
    expect((await tested(cluster, 'gone')).error.message).toMatch(/no history is kept.*filed, mail/)
  })
})
