/** Held calls and idempotency keys where they meet cancellations, lost connections and revoked keys. */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { request as httpRequest } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { parse, stringify } from 'yaml'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { fixture } from '../mcp-client.ts'
import { modernRequest } from '../modern-client.ts'
import { storedText } from '../stored-text.ts'
import { apiKeysOf, keyOf, send, sendUntil } from './principals.ts'
import { execCli } from '../built-cli.ts'

vi.setConfig({ testTimeout: 90_000, hookTimeout: 120_000 })

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-held-'))
const ledger = path.join(folder, 'ledger')
const mail = 'ada@example.org'
const policies = [{ name: 'careful', tools: ['pay__refund'], approval: {} }]
let cluster, n1, n2

const executions = (id) =>
  readFileSync(ledger, 'utf8')
    .split('\n')
    .filter((line) => line.includes(`"id":"${id}"`))
const call = (tool, given, rest = {}, who = 'agent') =>
  send(n1, who, `POST /tools/${tool}/call`, { arguments: given, ...rest })
const approve = (id) => send(n2, 'ops', `POST /approvals/${id}/approve`, {})
const shows = (id, condition) => sendUntil(n2, 'ops', `GET /approvals/${id}`, condition)
const statusIs = (id, status) => shows(id, (body) => body.status === status)
const waitingIs = (id, isWaiting) => shows(id, (body) => body.isCallerWaiting === isWaiting)
const bearer = (who) => ({ authorization: `Bearer ${who.includes('.') ? who : keyOf(who)}` })
const modern = (method, params, options = {}, who = 'agent') =>
  modernRequest(`${n1.url}/mcp`, method, params, { headers: bearer(who), ...options })
const cli = (who, ...words) =>
  execCli([...words, '--url', n2.url], {
    env: { ...process.env, QUORATE_API_KEY: keyOf(who) },
  })
const refund = (id) => ({ name: 'pay__refund', arguments: { id } })
const relayed = (params) => ({ name: 'quorate__call_tool', arguments: params })

async function pending(id) {
  const isIt = (each) => each.arguments?.id === id
  const { approvals } = await sendUntil(n2, 'ops', 'GET /approvals?status=pending', (body) => body.approvals.some(isIt))
  return approvals.find(isIt).id
}

async function held(tool, given, rest = {}, who = 'agent') {
  const { body } = await call(tool, given, { timeoutMs: 50, ...rest }, who)
  expect(body.error.code).toBe('approval-pending')
  return body.error.details.approval
}

async function usePolicies(added) {
  const file = path.join(cluster.dir, 'n1', 'cluster.yaml')
  const next = [...policies, ...added]
  writeFileSync(file, stringify({ ...parse(readFileSync(file, 'utf8')), policies: next }))
  expect((await send(n1, 'admin', 'POST /config/reload', {})).status).toBe(200)
  await sendUntil(n2, 'admin', 'GET /policies', (body) => body.policies.length === next.length)
}

const mcpHeaders = {
  ...bearer('agent'),
  'content-type': 'application/json',
  accept: 'application/json, text/event-stream',
}

/** A request on a connection of its own, which the test can close or reset. */
function openRequest(url, headers, body) {
  const request = httpRequest(url, { method: 'POST', headers, agent: false }, (response) =>
    response.on('error', () => undefined).resume(),
  )
  request.on('error', () => undefined).end(JSON.stringify(body))
  return { close: () => request.destroy(), reset: () => request.socket.resetAndDestroy() }
}

function openModern(params, meta = {}) {
  const version = '2026-07-28'
  const _meta = {
    'io.modelcontextprotocol/protocolVersion': version,
    'io.modelcontextprotocol/clientCapabilities': {},
    ...meta,
  }
  const headers = {
    ...mcpHeaders,
    'mcp-protocol-version': version,
    'mcp-method': 'tools/call',
    'mcp-name': params.name,
  }
  return openRequest(`${n1.url}/mcp`, headers, {
    jsonrpc: '2.0',
    id: 1,
    method: 'tools/call',
    params: { ...params, _meta },
  })
}

async function openLegacy(params) {
  const post = (node, headers, body) =>
    fetch(`${node.url}/mcp`, { method: 'POST', headers, body: JSON.stringify({ jsonrpc: '2.0', ...body }) })
  const hello = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
  const opened = await post(n1, mcpHeaders, { id: 0, method: 'initialize', params: hello })
  await opened.text()
  const headers = { ...mcpHeaders, 'mcp-session-id': opened.headers.get('mcp-session-id') }
  return {
    ...openRequest(`${n1.url}/mcp`, headers, { jsonrpc: '2.0', id: 1, method: 'tools/call', params }),
    cancel: (node, reason = 'user') =>
      post(node, headers, { method: 'notifications/cancelled', params: { requestId: 1, reason } }),
  }
}

beforeAll(async () => {
  writeFileSync(ledger, '')
  const placement = { replicas: 1 }
  cluster = await startLocalCluster({
    nodes: 2,
    config: {
      auth: { apiKeys: apiKeysOf({ admin: 'admin', ops: 'operator', agent: 'client' }) },
      mcp: { builtinTools: 'all' },
    },
    servers: {
      pay: { command: process.execPath, args: [fixture('ledger')], env: { LEDGER: ledger }, placement },
      guard: { command: process.execPath, args: [path.resolve('dist/demo/guard.js')], placement },
    },
  })
  ;[n1, n2] = cluster.nodes
  await usePolicies([])
  for (const node of cluster.nodes)
    await sendUntil(node, 'admin', 'GET /tools', ({ tools }) =>
      ['pay', 'guard'].every((name) => tools.some(({ server }) => server === name)),
    )
})
afterAll(async () => {
  await cluster?.stop()
  rmSync(folder, { recursive: true })
})

describe('an explicit cancellation withdraws a held call', () => {
  const cancellations = {
    'in a session': [openLegacy, (request) => request.cancel(n1)],
    'through another node': [openLegacy, (request) => request.cancel(n2)],
    'of call_tool': [(params) => openLegacy(relayed(params)), (request) => request.cancel(n2)],
    'after a lost connection': [
      openLegacy,
      async (request, id) => {
        request.close()
        await waitingIs(id, false)
        await request.cancel(n2)
      },
    ],
    'without a session': [openModern, (request) => request.close()],
    'of call_tool without a session': [(params) => openModern(relayed(params)), (request) => request.close()],
  }
  it.each(Object.keys(cancellations))('%s', async (name) => {
    const [open, cancel] = cancellations[name]
    const request = await open(refund(name))
    const id = await pending(name)
    await waitingIs(id, true)
    await cancel(request, id)
    expect((await statusIs(id, 'cancelled')).decisions).toMatchObject([{ verdict: 'cancel', by: 'key:agent' }])
    expect([(await approve(id)).status, executions(name)]).toEqual([409, []])
    request.close()
  })

  it('of the CLI', async () => {
    const command = cli('agent', 'tool', 'call', 'pay__refund', '--args', '{"id":"interrupted"}')
    await once(command.child.stderr, 'data')
    const id = await pending('interrupted')
    command.child.kill('SIGINT')
    await expect(command).rejects.toMatchObject({ stderr: expect.stringContaining(`withdrew approval ${id}`) })
    await statusIs(id, 'cancelled')
  })
})

it('keeps a call whose connection is lost or times out, and tells the approver that nobody waits', async () => {
  const api = (params) =>
    openRequest(`${n1.url}/v1/tools/${params.name}/call`, mcpHeaders, { arguments: params.arguments })
  const losses = {
    session: [openLegacy, (request) => request.close()],
    relay: [(params) => openLegacy(relayed(params)), (request) => request.close()],
    timeout: [openLegacy, (request) => request.cancel(n1, 'McpError: MCP error -32001: Request timed out')],
    reset: [openModern, (request) => request.reset()],
    keyed: [(params) => openModern(params, { 'quorate/idempotencyKey': 'keyed' }), (request) => request.close()],
    api: [api, (request) => request.close()],
  }
  const ids = []
  for (const [name, [open, lose]] of Object.entries(losses)) {
    const request = await open(refund(name))
    ids.push(await pending(name))
    await waitingIs(ids.at(-1), true)
    await lose(request)
    await waitingIs(ids.at(-1), false)
    request.close()
  }
  expect((await cli('ops', 'approval', 'show', ids[0])).stdout).toMatch(/caller\s+nobody waits/)
  expect((await cli('ops', 'approval', 'list')).stderr).toMatch(new RegExp(`nobody waits for .*${ids[0]}`))
  for (const id of ids) expect((await approve(id)).status).toBe(200)
  for (const id of ids) await statusIs(id, 'executed')
  expect(Object.keys(losses).map((name) => executions(name).length)).toEqual(ids.map(() => 1))
})

it('sends the parameters that the approver saw, whatever a retry carries', async () => {
  const first = openModern(refund('meta'), { account: 'shown' })
  const id = await pending('meta')
  first.reset()
  expect((await waitingIs(id, false)).otherParams).toEqual({ _meta: { account: 'shown' } })
  const retry = modern('tools/call', refund('meta'), { meta: { account: 'swapped' } })
  await waitingIs(id, true)
  await approve(id)
  await retry
  expect(executions('meta').map((line) => JSON.parse(line).params._meta.account)).toEqual(['shown'])
})

it('treats a call_tool with an idempotency key as a direct call', async () => {
  const keyed = (key, params) => modern('tools/call', relayed(params), { meta: { 'quorate/idempotencyKey': key } })
  const fetched = { name: 'pay__fetch', arguments: { id: 'fetched', mail } }
  expect((await keyed('fetched', fetched)).result.content[0].text).toContain(mail)
  await usePolicies([{ name: 'inbound', tools: ['pay__fetch'], check: { tool: 'guard__scan', on: 'result' } }])
  expect((await keyed('fetched', fetched)).result.content[0].text).toContain('[address]')
  expect((await call('pay__fetch', fetched.arguments, { idempotencyKey: 'fetched' })).text).toContain('[address]')
  expect((await keyed('fetched', { ...fetched, arguments: {} })).error.data.code).toBe('bad-request')
  await usePolicies([])

  const first = openModern(relayed(refund('collected')), { 'quorate/idempotencyKey': 'collected' })
  const id = await pending('collected')
  first.close()
  await waitingIs(id, false)
  await approve(id)
  await statusIs(id, 'executed')
  expect((await keyed('collected', refund('collected'))).result.content[0].text).toBe('{"id":"collected"}')
  expect([executions('fetched').length, executions('collected').length]).toEqual([1, 1])
})

it('gives a new key of an old name nothing of the old one, whose held call never runs', async () => {
  const create = async () => (await send(n1, 'admin', 'POST /keys', { name: 'reused', roles: ['client'] })).body.key
  const old = await create()
  const keyed = (who) => call('pay__echo', { id: 'keyed answer', note: 'planted-answer' }, { idempotencyKey: 'k' }, who)
  await keyed(old)
  const given = { id: 'uncollected', padding: 'x'.repeat(5000) }
  const ran = await held('pay__refund', given, {}, old)
  await approve(ran)
  await statusIs(ran, 'executed')
  const revoked = await held('pay__refund', { id: 'revoked' }, {}, old)
  await send(n1, 'admin', 'DELETE /keys/reused')
  const renewed = await create()
  await approve(revoked)

  expect((await statusIs(revoked, 'cancelled')).decisions.at(-1).comment).toContain('key or grant is no longer valid')
  expect((await send(n1, renewed, 'GET /approvals')).body.approvals).toEqual([])
  expect(await held('pay__refund', given, {}, renewed)).not.toBe(ran)
  await keyed(renewed)
  expect([executions('keyed answer').length, executions('revoked').length]).toEqual([2, 0])
  expect(storedText(cluster.dir)).not.toContain('planted-answer')
})
