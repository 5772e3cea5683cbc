import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'
import { McpClient } from '../world/mcp-client.ts'

const secretText = 'no route to the database of ada'
const failures = {
  isError: () => ({ content: [{ type: 'text', text: secretText }], isError: true }),
  'error -32603': () => ({ rpcError: { code: -32_603, message: secretText } }),
  'error -32602': () => ({ rpcError: { code: -32_602, message: secretText } }),
}

/** A server on three nodes. A call fails in the way that `fail` names, or that `database.failure` does. */
function withDatabase({ entry = {}, config = {} }, test) {
  const database = { failure: null }
  let tasks = 0
  const query = ({ fail = database.failure }) => failures[fail]?.() ?? 'rows'
  const db = () => ({
    tools: { query, report: () => ({ task: { taskId: `t${(tasks += 1)}`, status: 'working' } }) },
    methods: {
      'tasks/get': ({ taskId }) => ({ taskId, status: database.failure === null ? 'completed' : 'failed' }),
      'tasks/result': () => failures[database.failure]?.() ?? { content: [] },
    },
  })
  return simulate({ scripts: { db }, config }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'db', command: 'db', ...entry })
    await cluster.serverWhen('db', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 3)
    const call = (via, input = {}, key = adminKey) =>
      cluster.send(key, 'POST /tools/db__query/call', { arguments: input }, { machine: cluster.machine(via) })
    /** Does the work every two seconds, and returns all that the nodes have said meanwhile. */
    async function repeat(seconds, work) {
      const said = new Set()
      for (let second = 0; second < seconds; second += 2) {
        await work(second)
        await cluster.time.sleep(2000)
        for (const each of await reports(cluster)) said.add(each)
      }
      return [...said]
    }
    await test({ cluster, database, call, repeat })
  })
}

/** What the nodes say: the verdict, the server's health, and where the failing calls are shown. */
async function reports(cluster) {
  const all = new Set()
  for (const machine of cluster.machines.filter(({ node }) => node !== null)) {
    const { verdict, alerts } = await cluster.admin('GET /status', undefined, { machine })
    const { servers } = await cluster.admin('GET /servers', undefined, { machine })
    // Error -32603 also opens the circuit breakers of some replicas, which has a warning of its own.
    const problems = verdict.problems.flatMap(({ severity, message }) =>
      /circuit breaker/.test(message) ? [] : severity,
    )
    const rules = alerts.filter(({ subject }) => subject === 'db').map(({ rule, severity }) => `${rule} ${severity}`)
    const shown = servers[0].callsFailingSince === null ? [] : ['shown']
    all.add([verdict.state, servers[0].health, ...problems, ...rules, ...shown].join(', '))
  }
  return [...all]
}

const fine = 'healthy, healthy'
const warned = 'healthy, healthy, warning, server_calls_failing warning, shown'
const nodes = ['n1', 'n2', 'n3']

it.each(['isError', 'error -32603'])('warns on every node while all calls get %s, until the first success', (failure) =>
  withDatabase({}, async ({ cluster, database, call, repeat }) => {
    database.failure = failure
    const callAll = () => Promise.all(nodes.map((node) => call(node)))
    expect(await repeat(60, callAll)).toEqual([fine])
    await repeat(30, callAll)
    expect(await repeat(60, callAll)).toEqual([warned])
    const { verdict, alerts } = await cluster.admin('GET /status')
    expect(verdict.problems[0].advice).toContain('quorate call list --server db --outcome failed')
    expect(JSON.stringify([verdict, alerts])).not.toContain(secretText)
    database.failure = null
    await call('n2')
    await cluster.time.sleep(10_000)
    expect(await reports(cluster)).toEqual([fine])
  }),
)

it.each(['tasks/get', 'tasks/result'])('counts a task once, when %s shows its end', (method) =>
  withDatabase({}, async ({ cluster, database, repeat }) => {
    const client = await McpClient.connect(cluster, { key: adminKey, path: '/mcp/db' })
    const begin = async () => (await client.request('tools/call', { name: 'report', task: {} })).result.task
    database.failure = 'isError'
    const first = await begin()
    expect(await repeat(100, () => client.request(method, first))).toEqual([fine])
    await repeat(90, async () => client.request(method, await begin()))
    expect(await reports(cluster)).toEqual([warned])
    database.failure = null
    await client.request('tasks/result', await begin())
    await cluster.time.sleep(10_000)
    expect(await reports(cluster)).toEqual([fine])
  }),
)

it('warns of a few calls that are spread over the replicas', () =>
  withDatabase({ entry: { loadBalancing: { strategy: 'round_robin' } } }, async ({ cluster, call, repeat }) => {
    await repeat(80, (second) => second % 16 === 0 && call('n1', { fail: 'isError' }))
    expect(await reports(cluster)).toEqual([warned])
  }))

it("does not warn of one user's bad arguments while another's calls succeed on another node", () =>
  withDatabase({ entry: { isolation: 'principal' } }, async ({ cluster, call, repeat }) => {
    const { key } = await cluster.admin('POST /keys', { name: 'ada', roles: ['client'] })
    const said = await repeat(160, async (second) => {
      await call('n1', { fail: 'isError' })
      if (second % 50 === 0) await call('n3', {}, key)
    })
    expect(said).toEqual([fine])
    const { calls } = await cluster.admin('GET /calls?limit=200')
    const hostsOf = (kind) => [...new Set(calls.flatMap(({ outcome, replica }) => (outcome === kind ? replica : [])))]
    expect(new Set([...hostsOf('ok'), ...hostsOf('error')]).size).toBe(2)
    expect([hostsOf('ok').length, hostsOf('error').length]).toEqual([1, 1])
  }))

it('does not count invalid params, or calls that the node refuses', () =>
  withDatabase({}, async ({ cluster, call, repeat }) => {
    await cluster.admin('PUT /settings/auth.roles', { idle: { tools: ['other__*'] } })
    const { key } = await cluster.admin('POST /keys', { name: 'ada', roles: ['idle'] })
    const said = await repeat(100, async () => {
      await call('n1', { fail: 'error -32602' })
      await cluster.send(key, 'POST /tools/db__query/call', {})
    })
    expect(said).toEqual([fine])
  }))

it.each([
  ['after 15 minutes without a call', (cluster) => cluster.time.sleep(15 * 60_000)],
  ['when the server is changed', (cluster) => cluster.admin('PATCH /servers/db', { env: { URL: 'corrected' } })],
])('ends the warning %s', (_, end) =>
  withDatabase({}, async ({ cluster, call, repeat }) => {
    await repeat(90, () => call('n1', { fail: 'isError' }))
    expect(await reports(cluster)).toEqual([warned])
    await end(cluster)
    await cluster.time.sleep(40_000)
    expect(await reports(cluster)).toEqual([fine])
  }),
)

it('does not report a server that is disabled', () =>
  withDatabase({}, async ({ cluster, call, repeat }) => {
    await repeat(90, () => call('n1', { fail: 'isError' }))
    await cluster.admin('PATCH /servers/db', { disabled: true })
    await cluster.time.sleep(15_000)
    const { verdict, alerts } = await cluster.admin('GET /status')
    expect([verdict.problems, alerts]).toEqual([[], []])
  }))

it('keeps the warning while the alert is off', () =>
  withDatabase({}, async ({ cluster, call, repeat }) => {
    await cluster.admin('PUT /settings/alerts', { rules: { server_calls_failing: { enabled: false } } })
    await repeat(90, () => call('n1', { fail: 'isError' }))
    expect(await reports(cluster)).toEqual(['healthy, healthy, warning, shown'])
  }))

it('counts results with isError in a metric of their own', () =>
  withDatabase({}, async ({ cluster, call }) => {
    const scrape = async () =>
      (await cluster.admin('GET /metrics', undefined, { machine: cluster.machine('n1') })).metrics
    await call('n1')
    expect(await scrape()).toMatchObject({ 'quorate_tool_errors_total{server="db"}': 0 })
    for (const fail of ['isError', 'isError', 'error -32603']) await call('n1', { fail })
    expect(await scrape()).toMatchObject({
      'quorate_tool_errors_total{server="db"}': 2,
      'quorate_calls_total{server="db",outcome="result"}': 3,
    })
  }))
