/** Policies bind every way to a tool on two nodes, although only the first node's file has them. */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { parse, stringify } from 'yaml'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { fixture } from '../mcp-client.ts'
import { answering, modernRequest, withTasks } from '../modern-client.ts'
import { storedText } from '../stored-text.ts'
import { apiKeysOf, keyOf, send, sendUntil } from './principals.ts'
import { execCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 90_000, hookTimeout: 120_000 })

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-policies-'))
const ledger = path.join(folder, 'ledger')
const finance = { roles: ['finance'] }
const policies = [
  { name: 'huge', tools: ['pay__refund'], when: 'arguments.amount > 1000', deny: 'At most 1000' },
  { name: 'big', tools: ['pay__refund'], when: 'arguments.amount > 100', approval: finance },
  { name: 'forced', tools: ['pay__refund'], when: 'has(arguments.force)', approval: {} },
  { name: 'risky', tools: ['pay__crash', 'pay__ask', 'pay__job'], approval: finance },
  { name: 'brief', tools: ['pay__echo'], when: 'has(arguments.brief)', approval: { timeoutMs: 300 } },
  { name: 'trial', tools: ['pay__echo'], when: 'has(arguments.trial)', deny: 'Not yet', mode: 'report' },
  { name: 'inbound', tools: ['pay__fetch', 'pay__report'], check: { tool: 'guard__scan', on: 'result' } },
  { name: 'outbound', tools: ['pay__post', 'guard__*'], check: { tool: 'guard__scan' } },
  {
    name: 'unmasked',
    tools: ['pay__post'],
    when: 'has(arguments.to) && arguments.to == "[address]"',
    deny: 'No address',
  },
  { name: 'absent', tools: ['pay__echo'], when: 'has(arguments.absent)', check: { tool: 'missing__scan' } },
  { name: 'no-keys', tools: ['quorate__search_tools'], when: '"client" in principal.roles', deny: 'No searching' },
]
let cluster, n1, n2

const executions = (id) =>
  readFileSync(ledger, 'utf8')
    .split('\n')
    .filter((line) => line.includes(`"id":"${id}"`))
const call = (node, tool, given, rest = {}, who = 'agent') =>
  send(node, who, `POST /tools/${tool}/call`, { arguments: given, ...rest })
const decide = (who, id, verdict = 'approve', body = {}) => send(n2, who, `POST /approvals/${id}/${verdict}`, body)
const statusIs = (id, status) => sendUntil(n2, 'admin', `GET /approvals/${id}`, (body) => body.status === status)
const headersOf = (who) => ({ authorization: `Bearer ${keyOf(who)}` })
const modern = (node, method, params, options = {}, who = 'agent') =>
  modernRequest(`${node.url}/mcp`, method, params, { headers: headersOf(who), ...options })
const cli = (who, ...words) =>
  execCli([...words, '--url', n2.url], {
    env: { ...process.env, QUORATE_API_KEY: keyOf(who) },
  })

async function pending(id) {
  const isIt = (each) => each.arguments?.id === id
  const { approvals } = await sendUntil(n2, 'admin', 'GET /approvals?status=pending', (body) =>
    body.approvals.some(isIt),
  )
  return approvals.find(isIt)
}

/** Holds a call and leaves, as a client does after its timeout. */
async function held(tool, given, rest = {}, who = 'agent') {
  const { body } = await call(n1, tool, given, { timeoutMs: 50, ...rest }, who)
  expect(body.error.code).toBe('approval-pending')
  return body.error.details.approval
}

/** A legacy session that sends params as raw text. */
async function session(node, endpoint = '/mcp') {
  const headers = {
    ...headersOf('agent'),
    'content-type': 'application/json',
    accept: 'application/json, text/event-stream',
  }
  const post = (body) => fetch(node.url + endpoint, { method: 'POST', headers, body })
  const read = async (response) => {
    const text = await response.text()
    const messages = (text.match(/(?<=^data: ).+$/gm) ?? [text]).map((each) => JSON.parse(each))
    return { ...messages.at(-1), text, notifications: messages.slice(0, -1) }
  }
  const params = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
  const opened = await post(JSON.stringify({ jsonrpc: '2.0', id: 0, method: 'initialize', params }))
  headers['mcp-session-id'] = opened.headers.get('mcp-session-id')
  await opened.text()
  const request = async (method, given) =>
    read(
      await post(
        `{"jsonrpc":"2.0","id":1,"method":"${method}","params":${given.trim ? given : JSON.stringify(given)}}`,
      ),
    )
  const resume = async (eventId) =>
    read(await fetch(node.url + endpoint, { headers: { ...headers, 'last-event-id': eventId } }))
  return { request, resume }
}

function reload(next) {
  const file = path.join(cluster.dir, 'n1', 'cluster.yaml')
  writeFileSync(file, stringify({ ...parse(readFileSync(file, 'utf8')), policies: next }))
  return send(n1, 'admin', 'POST /config/reload', {})
}

async function replicated(next) {
  expect((await reload(next)).status).toBe(200)
  await sendUntil(n2, 'admin', 'GET /policies', (body) => body.policies.length === next.length)
}

async function startRun(name, steps) {
  const body = JSON.stringify({ name, steps })
  const headers = { ...headersOf('admin'), 'content-type': 'application/yaml' }
  expect((await fetch(`${n1.url}/v1/workflows/${name}`, { method: 'PUT', headers, body })).ok).toBe(true)
  return (await send(n1, 'agent', `POST /workflows/${name}/runs`, {})).body.id
}
const runIs = (id, status) => sendUntil(n2, 'admin', `GET /runs/${id}`, (body) => body.status === status)

beforeAll(async () => {
  writeFileSync(ledger, '')
  const pay = { command: process.execPath, args: [fixture('ledger')], env: { LEDGER: ledger } }
  const roles = { admin: 'admin', ops: 'operator', agent: 'client', other: 'client', viewer: 'viewer' }
  cluster = await startLocalCluster({
    nodes: 2,
    config: {
      auth: {
        apiKeys: apiKeysOf({ ...roles, clerk: 'finance', boss: 'finance' }),
        roles: { finance: { tools: ['pay__*'] } },
      },
      mcp: { builtinTools: 'all' },
      alerts: { intervalMs: 200 },
      groups: { desk: { tools: { goodwill: { tool: 'pay__refund', arguments: { amount: 200 } } } } },
    },
    servers: {
      pay: { ...pay, tools: { crash: { idempotent: true } }, placement: { replicas: 1 } },
      guard: { command: process.execPath, args: [path.resolve('dist/demo/guard.js')], placement: { replicas: 1 } },
      scarce: { ...pay, rateLimit: { requests: 2, perMs: 3_600_000, per: 'principal' }, placement: { replicas: 1 } },
    },
  })
  ;[n1, n2] = cluster.nodes
  await replicated(policies)
  for (const node of cluster.nodes)
    await sendUntil(node, 'admin', 'GET /tools', ({ tools }) =>
      ['pay', 'guard', 'scarce'].every((name) => tools.some(({ server }) => server === name)),
    )
})
afterAll(async () => {
  await cluster?.stop()
  rmSync(folder, { recursive: true })
})

describe('denials', () => {
  it('bind the HTTP API, both eras, the server endpoint, built-in tools and steps', async () => {
    const given = { id: 'denied', amount: 5000 }
    const message = 'policy "huge" denies this call of pay__refund: At most 1000'
    expect(await call(n2, 'pay__refund', given)).toMatchObject({ status: 403, body: { error: { message } } })
    const refund = { name: 'pay__refund', arguments: given }
    expect((await modern(n2, 'tools/call', refund)).error.message).toBe(message)
    const [all, own] = [await session(n2), await session(n2, '/mcp/pay')]
    expect((await all.request('tools/call', refund)).error.message).toBe(message)
    expect((await own.request('tools/call', { ...refund, name: 'refund' })).error.message).toBe(message)
    expect((await all.request('tools/call', { name: 'quorate__call_tool', arguments: refund })).text).toContain(
      'At most',
    )
    const search = { name: 'quorate__search_tools', arguments: { query: 'refund' } }
    expect((await all.request('tools/call', search)).error.message).toContain('No searching')
    const run = await startRun('denied', { refund: { tool: 'pay__refund', arguments: given } })
    expect((await runIs(run, 'failed')).steps.refund.error.message).toBe(message)
    expect(executions('denied')).toEqual([])
    expect((await call(n2, 'pay__refund', { id: 'small', amount: 100 })).status).toBe(200)
  })

  it.each([
    ['{"name":"refund","name":"free","arguments":{"id":"twice","amount":5000}}', 'is repeated'],
    ['{"name":"free","Name":"refund","arguments":{"id":"twice","amount":5000}}', 'differ only in case'],
    ['{"name":"refund","arguments":{"id":"twice","amount":5000},"arguments":{"amount":1}}', 'is repeated'],
    ['{"name":"refund","arguments":{"id":"twice","amount":5000,"\\u0061mount":1}}', 'is repeated'],
    ['{"name":" REFUND","arguments":{"id":"twice","amount":5000}}', 'only resembles pay__refund'],
    ['{"name":["refund"],"arguments":{"id":"twice","amount":5000}}', 'must be a string'],
    ['{"name":"refund","arguments":{"id":"twice"}}', 'cannot evaluate'],
  ])('refuse %s', async (params, reason) => {
    const own = await session(n2, '/mcp/pay')
    expect((await own.request('tools/call', params)).error.message).toContain(reason)
    expect(executions('twice')).toEqual([])
  })

  it('leave a tool without policies its bytes', async () => {
    await (
      await session(n2, '/mcp/pay')
    ).request('tools/call', '{"name":"free","arguments":{"id":"bytes","a":1,"a":2}}')
    expect(executions('bytes')[0]).toContain('"a":1,"a":2')
  })

  it('only audit in report mode', async () => {
    expect((await call(n2, 'pay__echo', { trial: true })).status).toBe(200)
    const { records } = await sendUntil(n1, 'admin', 'GET /audit?kind=policy', (body) => body.records.length > 0)
    expect(records).toMatchObject([
      { policy: 'trial', code: 'would-deny', target: 'pay__echo', principal: 'key:agent' },
    ])
  })

  it('are explained without a call', async () => {
    const words = ['policy', 'test', 'pay__refund', '--args', '{"id":"dry","amount":5000}', '--principal', 'agent']
    const { stdout } = await cli('viewer', ...words)
    expect(stdout).toMatch(/decision\s+deny[^]*key:agent \(roles: client\)[^]*At most 1000[^]*approval by finance/)
    expect(executions('dry')).toEqual([])
  })

  it('stay in force when a reload is refused', async () => {
    const { status, body } = await reload([{ name: 'typo', tools: ['*'], when: 'argument.x', deny: 'No' }])
    expect(status).toBe(400)
    expect(body.error.message).toMatch(/:\d+: policies\[0\]\.when: policy "typo": unknown variable "argument"/)
    expect((await call(n1, 'pay__refund', { amount: 5000 })).status).toBe(403)
    await replicated(policies)
  })
})

describe('approvals', () => {
  it('hold a call with progress, attach retries through any node, and run it once', async () => {
    const given = { id: 'held', amount: 200, password: 'planted-argument' }
    const params = { name: 'pay__refund', arguments: given, _meta: { progressToken: 'p' } }
    const first = (await session(n1)).request('tools/call', params)
    const { id, ...approval } = await pending('held')
    expect(approval).toMatchObject({ policy: 'big', principal: 'key:agent', tool: 'pay__refund', arguments: given })
    const reordered = { password: given.password, amount: 200, id: 'held' }
    expect((await call(n2, 'pay__refund', reordered, { timeoutMs: 50 })).body.error.details.approval).toBe(id)
    const alerts = await sendUntil(n1, 'viewer', 'GET /alerts?rule=approval_pending', (body) => body.alerts.length)
    expect(alerts.alerts[0].subject).toBe(id)
    expect((await send(n2, 'viewer', `GET /approvals/${id}`)).text).not.toContain('planted-argument')
    expect((await send(n2, 'other', 'GET /approvals')).body.approvals).toEqual([])
    const statuses = { agent: 403, ops: 403, admin: 403, viewer: 403, other: 404 }
    for (const [who, status] of Object.entries(statuses)) expect((await decide(who, id)).status, who).toBe(status)
    expect(executions('held')).toEqual([])

    expect((await cli('clerk', 'approval', 'show', id)).stdout).toContain('"amount": 200')
    await cli('clerk', 'approval', 'approve', id, '--comment', 'fine')
    const { result, notifications } = await first
    expect(JSON.parse(result.content[0].text)).toEqual(given)
    expect(notifications[0].params).toMatchObject({ progressToken: 'p', message: expect.stringContaining(id) })
    expect((await statusIs(id, 'executed')).decisions).toMatchObject([{ by: 'key:clerk', comment: 'fine' }])
    expect((await decide('boss', id)).status).toBe(409)
    expect(executions('held')).toHaveLength(1)
    expect(await held('pay__refund', given)).not.toBe(id)
    expect(storedText(cluster.dir)).not.toContain('planted-argument')
  })

  it('run a call whose client has left, and keep a large answer for its key', async () => {
    const [given, key] = [{ id: 'left', amount: 200, size: 100_000 }, { idempotencyKey: 'left' }]
    const id = await held('pay__refund', given, key)
    expect((await call(n2, 'pay__refund', { ...given, amount: 300 }, key)).status).toBe(400)
    await decide('clerk', id)
    await statusIs(id, 'executed')
    for (const node of cluster.nodes)
      expect((await call(node, 'pay__refund', given, key)).body.result.content[0].text).toHaveLength(100_002)
    expect(executions('left')).toHaveLength(1)
  })

  it('need each matching policy, and never the caller', async () => {
    const id = await held('pay__refund', { id: 'both', amount: 200, force: true }, {}, 'clerk')
    expect((await decide('clerk', id)).body.error.message).toContain('nobody may approve their own call')
    expect((await decide('boss', id)).body.status).toBe('pending')
    await decide('ops', id)
    await statusIs(id, 'executed')
    expect(executions('both')).toHaveLength(1)
  })

  it('tell the caller of a rejection or expiry', async () => {
    const rejected = call(n1, 'pay__refund', { id: 'no', amount: 200 })
    await decide('clerk', (await pending('no')).id, 'reject', { comment: 'wrong order' })
    expect((await rejected).body.error).toMatchObject({
      code: 'denied',
      message: expect.stringContaining('wrong order'),
    })
    const { error } = (await call(n2, 'pay__echo', { id: 'no', brief: true })).body
    expect(error.message).toContain('expired')
    expect((await decide('ops', error.details.approval)).status).toBe(409)
    expect(executions('no')).toEqual([])
  })

  it('check rights and policies again before the call', async () => {
    const { key } = (await send(n1, 'admin', 'POST /keys', { name: 'temporary', roles: ['client'] })).body
    const revoked = await held('pay__refund', { id: 'late', amount: 200 }, {}, key)
    const outlawed = await held('pay__refund', { id: 'late', amount: 201 })
    await send(n1, 'admin', 'DELETE /keys/temporary')
    await replicated([...policies, { name: 'new', tools: ['refund'], when: 'arguments.amount == 201', deny: 'No' }])
    for (const id of [revoked, outlawed]) await decide('clerk', id)
    await Promise.all([statusIs(revoked, 'cancelled'), statusIs(outlawed, 'refused')])
    expect(executions('late')).toEqual([])
    await replicated(policies)
  })

  it('keep a retry attached after its policy is removed', async () => {
    const given = { id: 'lifted', amount: 200 }
    const id = await held('pay__refund', given)
    await replicated([])
    expect(await held('pay__refund', given)).toBe(id)
    expect((await decide('agent', id, 'reject')).body.status).toBe('cancelled')
    expect((await call(n1, 'pay__refund', given)).status).toBe(200)
    await replicated(policies)
  })

  it('give a task to a client of either era that wants one', async () => {
    const options = { capabilities: withTasks }
    const { result } = await modern(
      n1,
      'tools/call',
      { name: 'pay__refund', arguments: { id: 'task', amount: 200 } },
      options,
    )
    expect(result).toMatchObject({ resultType: 'task', status: 'working' })
    const legacy = await session(n2)
    const created = await legacy.request('tools/call', {
      name: 'pay__job',
      arguments: { id: 'job' },
      task: {},
      _meta: { 'quorate/idempotencyKey': 'job' },
    })
    const { taskId } = created.result.task
    expect((await legacy.request('tasks/get', { taskId })).result).toMatchObject({ taskId, status: 'working' })
    for (const id of ['task', 'job']) await decide('clerk', (await pending(id)).id)

    expect((await legacy.request('tasks/result', { taskId })).result.content[0].text).toBe('{"id":"job"}')
    const poll = async () => (await modern(n2, 'tasks/get', { taskId: result.taskId }, options)).result.result
    expect((await waitFor(() => 'the task', poll, 30_000)).content[0].text).toBe('{"id":"task","amount":200}')
    expect([executions('task').length, executions('job').length]).toEqual([1, 1])
  })

  it('cover the later rounds of a call that asks for input, each once', async () => {
    const [params, options] = [{ name: 'pay__ask', arguments: { id: 'ask' } }, { capabilities: { elicitation: {} } }]
    const first = modern(n1, 'tools/call', params, options)
    const { id } = await pending('ask')
    await decide('clerk', id)
    const answer = answering((await first).result, { action: 'accept', content: {} })
    expect((await modern(n2, 'tools/call', { ...params, ...answer }, options)).result.content[0].text).toBe('"accept"')
    await statusIs(id, 'executed')
    expect(executions('ask')).toHaveLength(1)
  })

  it('hold a step, and share the inbox with approval steps', async () => {
    const run = await startRun('refund', {
      refund: { tool: 'pay__refund', arguments: { id: 'step', amount: 200 } },
      confirm: { approval: { message: 'Close the ticket?' }, dependsOn: ['refund'] },
    })
    const approval = await pending('step')
    expect(approval).toMatchObject({ run, step: 'refund', principal: 'key:agent' })
    await decide('clerk', approval.id)
    const isStep = (each) => each.kind === 'step'
    const { approvals } = await sendUntil(n2, 'ops', 'GET /approvals', (body) => body.approvals.some(isStep))
    expect(approvals.find(isStep)).toMatchObject({ id: `${run}:confirm`, message: 'Close the ticket?' })
    expect((await decide('clerk', `${run}:confirm`)).status).toBe(404)
    await cli('ops', 'approval', 'approve', `${run}:confirm`)
    await runIs(run, 'succeeded')
    expect(executions('step')).toHaveLength(1)
  })

  it('end with the run of a held step', async () => {
    const run = await startRun('dropped', {
      refund: { tool: 'pay__refund', arguments: { id: 'dropped', amount: 200 } },
    })
    const { id } = await pending('dropped')
    await send(n1, 'agent', `POST /runs/${run}/cancel`, {})
    await statusIs(id, 'cancelled')
    expect(executions('dropped')).toEqual([])
  })

  it("hold a group's tool under its real name, with its fixed arguments", async () => {
    const desk = await session(n1, '/mcp/group/desk')
    const answer = desk.request('tools/call', { name: 'goodwill', arguments: { id: 'group', amount: 1 } })
    const { id, ...approval } = await pending('group')
    expect(approval).toMatchObject({ tool: 'pay__refund', arguments: { amount: 200 } })
    await decide('clerk', id)
    expect((await answer).result.content[0].text).toBe('{"id":"group","amount":200}')
  })

  it('attach the retry of a call_tool with an idempotency key, and tell a waiting CLI', async () => {
    const given = { id: 'relayed', amount: 200 }
    const options = { meta: { 'quorate/idempotencyKey': 'relayed' } }
    const params = { name: 'quorate__call_tool', arguments: { name: 'pay__refund', arguments: given, timeoutMs: 50 } }
    expect((await modern(n1, 'tools/call', params, options)).error.data.code).toBe('approval-pending')
    const waiting = cli('agent', 'tool', 'call', 'pay__refund', '--args', JSON.stringify(given))
    await once(waiting.child.stderr, 'data')
    await decide('clerk', (await pending('relayed')).id)
    expect(await waiting).toMatchObject({
      stdout: `${JSON.stringify(given)}\n`,
      stderr: expect.stringContaining('waits for approval'),
    })
    params.arguments.timeoutMs = 30_000
    const { result, error } = await modern(n2, 'tools/call', params, options)
    expect(error ?? result.content[0].text).toBe(JSON.stringify(given))
    expect(executions('relayed')).toHaveLength(1)
  })

  it('cannot be decided by a built-in tool', async () => {
    const { tools } = (await send(n1, 'admin', 'GET /tools')).body
    expect(tools.filter(({ name }) => /approv|reject/.test(name))).toEqual([])
  })
})

describe('checks', () => {
  const mail = 'ada@example.org'

  it('redact arguments, which every policy then evaluates again', async () => {
    expect((await call(n2, 'pay__post', { id: 'post', text: `write to ${mail}` })).status).toBe(200)
    expect(executions('post').join()).toContain('write to [address]')
    expect((await call(n2, 'pay__post', { to: mail })).body.error.message).toContain('No address')
    const key = await call(n2, 'pay__post', { id: 'key', text: '-----BEGIN PRIVATE KEY-----' })
    expect([key.status, executions('key')]).toEqual([403, []])
  })

  it('say that the call ran when they block its result', async () => {
    const { result } = (await call(n2, 'pay__fetch', { text: '-----BEGIN RSA PRIVATE KEY-----' })).body
    const text = 'The call ran, but policy "inbound" withheld its result: it contains a private key'
    expect(result).toEqual({ content: [{ type: 'text', text }], isError: true })
  })

  it('see results that are replayed, resumed or fetched from a task', async () => {
    const answers = []
    for (const node of cluster.nodes) {
      answers.push(await call(node, 'pay__fetch', { id: 'replay', mail }, { idempotencyKey: 'replay' }))
      const { request, resume } = await session(node)
      const streamed = await request('tools/call', {
        name: 'pay__fetch',
        arguments: { mail },
        _meta: { progressToken: 1 },
      })
      answers.push(streamed, await resume(/^id: (.+)$/m.exec(streamed.text)[1]))
      const { task } = (await request('tools/call', { name: 'pay__report', arguments: { mail }, task: {} })).result
      answers.push(await request('tasks/result', { taskId: task.taskId }))
    }
    expect(answers.filter(({ text }) => text.includes(mail) || !text.includes('[address]'))).toEqual([])
    expect(executions('replay')).toHaveLength(1)
  })

  it('deny while the guard is missing', async () => {
    expect((await call(n2, 'pay__echo', { absent: true })).body.error.message).toContain(
      'missing__scan is not available',
    )
    expect((await send(n2, 'admin', 'GET /status')).text).toContain('no server lists the guard')
  })
})

it("counts a server's rate limit per principal", async () => {
  const statuses = []
  for (const who of ['agent', 'agent', 'agent', 'other'])
    statuses.push((await call(n1, 'scarce__free', {}, {}, who)).status)
  expect(statuses).toEqual([200, 200, 429, 200])
})

it('never repeats an approved call, even if its tool is idempotent', async () => {
  const id = await held('pay__crash', { id: 'once' })
  await decide('clerk', id)
  await statusIs(id, 'unknown')
  expect(executions('once')).toHaveLength(1)
})
