/** Policies bind every way to a tool on two nodes, although only the first node's file has them. */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { fixture } from '../mcp-client.ts'
import { answering, modernRequest, withTasks } from '../modern-client.ts'
import { editConfig } from '../server-api.ts'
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
  { name: 'risky', tools: ['pay__ask', 'pay__job'], approval: finance },
  { name: 'inbound', tools: ['pay__fetch', 'pay__report'], check: { tool: 'guard__scan', on: 'result' } },
  { name: 'outbound', tools: ['pay__post', 'guard__*'], check: { tool: 'guard__scan' } },
  {
    name: 'unmasked',
    tools: ['pay__post'],
    when: 'has(arguments.to) && arguments.to == "[address]"',
    deny: 'No address',
  },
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
    },
    servers: {
      pay: { ...pay, placement: { replicas: 1 } },
      guard: { command: process.execPath, args: [path.resolve('dist/demo/guard.js')], placement: { replicas: 1 } },
    },
  })
  ;[n1, n2] = cluster.nodes
  editConfig(n1, (config) => Object.assign(config, { policies }))
  await send(n1, 'admin', 'POST /config/reload', {})
  await sendUntil(n2, 'admin', 'GET /policies', (body) => body.policies.length === policies.length)
  for (const node of cluster.nodes)
    await sendUntil(node, 'admin', 'GET /tools', ({ tools }) =>
      ['pay', 'guard'].every((name) => tools.some(({ server }) => server === name)),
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

  it('leave a tool without policies its bytes', async () => {
    await (
      await session(n2, '/mcp/pay')
    ).request('tools/call', '{"name":"free","arguments":{"id":"bytes","a":1,"a":2}}')
    expect(executions('bytes')[0]).toContain('"a":1,"a":2')
  })

  it('stay in force when a reload is refused, which names the line', async () => {
    const typo = { name: 'typo', tools: ['*'], when: 'argument.x', deny: 'No' }
    const restore = editConfig(n1, (config) => Object.assign(config, { policies: [typo] }))
    onTestFinished(async () => {
      restore()
      await send(n1, 'admin', 'POST /config/reload', {})
    })
    const { body } = await send(n1, 'admin', 'POST /config/reload', {})
    expect(body.error.message).toMatch(/:\d+: policies\[0\]\.when: policy "typo"/)
    expect((await call(n1, 'pay__refund', { amount: 5000 })).status).toBe(403)
  })

  it('are explained without a call', async () => {
    const words = ['policy', 'test', 'pay__refund', '--args', '{"id":"dry","amount":5000}', '--principal', 'agent']
    const { stdout } = await cli('viewer', ...words)
    expect(stdout).toMatch(/decision\s+deny[^]*key:agent \(roles: client\)[^]*At most 1000[^]*approval by finance/)
    expect(executions('dry')).toEqual([])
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
    await sendUntil(n1, 'viewer', 'GET /alerts?rule=approval_pending', (body) =>
      body.alerts.some(({ subject }) => subject === id),
    )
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

  it('never come from the caller, even one with the role', async () => {
    const id = await held('pay__refund', { id: 'own', amount: 200 }, {}, 'clerk')
    expect((await decide('clerk', id)).body.error.message).toContain('nobody may approve their own call')
    expect(executions('own')).toEqual([])
    await decide('boss', id)
    await statusIs(id, 'executed')
    expect(executions('own')).toHaveLength(1)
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
})
