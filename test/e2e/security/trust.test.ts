/** What an operator who is not an admin, and a second user, can reach where features meet. */
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { findProcess } from '../../../scripts/lib/processes.ts'
import { openClient } from '../../library/helpers.ts'
import { waitFor } from '../../wait.ts'
import { fixture } from '../server-api.ts'
import { apiKeysOf, send, sendUntil } from './principals.ts'

vi.setConfig({ testTimeout: 90_000, hookTimeout: 90_000 })

let cluster, node
const account = fixture('account')
const glossary = fixture('glossary')
const termsFile = path.join(mkdtempSync(path.join(tmpdir(), 'quorate-trust-')), 'terms.json')
const as = (who, route, body?) => send(node, who, route, body)
const statusOf = async (who, route, body?) => (await as(who, route, body)).status
const ready = (server) =>
  sendUntil(
    node,
    'admin',
    `GET /servers/${server}`,
    ({ status, rollout }) => status === 'ready' && rollout?.status !== 'running',
  )

async function ok(who, route, body?) {
  const answer = await as(who, route, body)
  expect(answer.status, answer.text).toBeLessThan(300)
  return answer.body
}

async function expectRefused(who, route, body, reason) {
  const { status, body: answer } = await as(who, route, body)
  expect([status, answer.error?.message], route).toEqual([403, expect.stringContaining(reason)])
}

beforeAll(async () => {
  writeFileSync(termsFile, JSON.stringify({ quorum: 'a majority' }))
  const roles = {
    admin: 'admin',
    ops: 'operator',
    other: 'operator',
    viewer: 'viewer',
    mover: 'mover',
    ada: 'client',
    bob: 'client',
  }
  cluster = await startLocalCluster({
    nodes: 1,
    config: {
      registry: { allowCommands: true },
      calls: { payloads: true },
      auth: { apiKeys: apiKeysOf(roles), roles: { mover: { operations: ['volume.*'] } } },
    },
    servers: {
      sessions: { ...account, env: { TOKEN: 'sessions' }, isolation: 'session' },
      own: { ...account, env: { TOKEN: 'own' }, isolation: 'principal' },
      mail: { ...account, env: { TOKEN: '${personal:mail}' } },
      terms: {
        ...glossary,
        args: [...glossary.args, termsFile],
        env: { TOKEN: '${personal:terms}' },
        domains: ['terms'],
      },
      flaky: { ...account, env: { TOKEN: '${personal:flaky}' }, domains: ['flaky'] },
    },
  })
  node = cluster.nodes[0]
  await Promise.all(['sessions', 'own', 'mail', 'terms', 'flaky'].map(ready))
  await ok('admin', 'PUT /credentials/lic', { value: 'licence-planted-1' })
})
afterAll(async () => {
  await cluster?.stop()
  rmSync(path.dirname(termsFile), { recursive: true })
})

describe("a server that sees another's secret", () => {
  const off = { disabled: true }

  it('keeps its code even if the change drops the credential', async () => {
    await ok('admin', 'POST /servers', { name: 'notes', ...account, env: { LICENCE: '${credential:lic}' }, ...off })
    await expectRefused('ops', 'PATCH /servers/notes', { args: ['own.mjs'], env: null }, 'credential "lic"')
    await ok('ops', 'PATCH /servers/notes', { timeoutMs: 5000 })
    await ok('admin', 'PATCH /servers/notes', { args: [...account.args, '--new'] })
    await ok('ops', 'POST /servers/notes/rollback', { version: 1 })
  })

  it('shares its volume with no code of an operator, old or new', async () => {
    await ok('ops', 'POST /servers', { name: 'store', ...account, volume: true })
    await ready('store')
    await ok('admin', 'DELETE /servers/store')
    await ok('other', 'POST /servers', { name: 'store', ...account, volume: true })
    await ready('store')
    const exportAsMover = async () => statusOf('mover', 'GET /servers/store/volume')
    expect(await exportAsMover()).toBe(200)
    await ok('admin', 'PATCH /servers/store?force=true', { env: { LICENCE: '${credential:lic}' } })
    expect(await exportAsMover()).toBe(403)
    await expectRefused('mover', 'PUT /servers/store/volume', {}, 'may hold secrets')
    await expectRefused('ops', 'POST /servers/store/rollback', { version: 1 }, 'credential "lic"')
    await ok('ops', 'DELETE /servers/store')
    await expectRefused('ops', 'POST /servers', { name: 'store', ...account, volume: true }, 'stored volume')
    await expectRefused('ops', 'POST /servers', { name: 'store', ...account, ...off }, 'calls of a removed server')
    await ok('admin', 'POST /servers', { name: 'store', ...account, ...off })
    await expectRefused('ops', 'PATCH /servers/store', { volume: true }, 'stored volume')
  })
})

it('lets an operator change the health check path of a server only while it has no login', async () => {
  const issuer = createServer((request, response) => {
    const metadata = { issuer: url, authorization_endpoint: `${url}/authorize`, token_endpoint: `${url}/token` }
    const body = {
      '/.well-known/oauth-protected-resource/mcp': { resource: `${url}/mcp`, authorization_servers: [url] },
      '/.well-known/oauth-authorization-server': { ...metadata, code_challenge_methods_supported: ['S256'] },
      '/token': { access_token: 'login-planted-3', token_type: 'Bearer' },
    }[request.url]
    response.writeHead(body ? 200 : 401, { 'content-type': 'application/json' }).end(JSON.stringify(body ?? {}))
  })
  await once(issuer.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => issuer.close().closeAllConnections())
  const url = `http://127.0.0.1:${issuer.address().port}`
  const redirectUri = 'http://127.0.0.1:1/callback'
  await ok('ops', 'POST /servers', { name: 'hosted', url: `${url}/mcp`, oauth: { clientId: 'quorate' } })
  const { authorizationUrl, ticket } = await ok('admin', 'POST /servers/hosted/login', { redirectUri })
  const state = new URL(authorizationUrl).searchParams.get('state')
  await ok('admin', 'PUT /servers/hosted/login', { ticket, callbackUrl: `${redirectUri}?code=c&state=${state}` })
  const change = { healthCheck: { method: 'http', path: '/elsewhere' } }
  await expectRefused('ops', 'PATCH /servers/hosted', change, 'token of a stored login')
  await ok('ops', 'DELETE /servers/hosted/login')
  await ok('ops', 'PATCH /servers/hosted', change)
  await ok('ops', 'DELETE /servers/hosted')
})

it("gathers from the caller's own personal servers, and reports one that fails", async () => {
  const gather = (who, domain) => ok(who, 'POST /resources/gather', { domain, failFast: false })
  await ok('ada', 'PUT /credentials/terms?personal=true', { value: 'ada-planted-7' })
  await ok('ada', 'PUT /credentials/flaky?personal=true', { value: 'broken-planted-8' })
  expect(await gather('ada', 'terms')).toEqual({
    servers: [expect.objectContaining({ resources: expect.arrayContaining([expect.anything()]) })],
    failures: [],
  })
  expect(await gather('bob', 'terms')).toMatchObject({ servers: [{ resources: [] }], failures: [] })
  expect((await gather('ada', 'flaky')).failures).toMatchObject([{ server: 'flaky' }])
})

describe("a principal's own process", () => {
  beforeAll(() => ok('ada', 'PUT /credentials/mail?personal=true', { value: 'ada-planted-9' }))

  it("has its tools in that principal's searches alone", async () => {
    const found = async (who) => (await ok(who, 'GET /tools?query=only&server=mail')).tools.map(({ name }) => name)
    expect([await found('ada'), await found('bob')]).toEqual([['mail__only_ada'], []])
  })

  it.each(['own', 'mail'])('shows its stderr to an operator, and not to a viewer: %s', async (server) => {
    const starts = async (who) => (await ok(who, `GET /servers/${server}/logs`)).lines.length
    const shared = await starts('viewer')
    await ok('ada', `POST /tools/${server}__whoami/call`, {})
    await expect.poll(() => starts('ops'), { timeout: 30_000 }).toBe(shared + 1)
    expect([shared, await starts('viewer')]).toEqual(server === 'own' ? [1, 1] : [0, 0])
  })
})

it('leaves a new key of an old name no recent call and no process', async () => {
  const create = async () => (await ok('admin', 'POST /keys', { name: 'reused', roles: ['client'] })).key
  const first = await create()
  const { client } = await openClient(node.mcpUrl, { user: first })
  const { pid } = (await client.callTool({ name: 'sessions__whoami' })).structuredContent
  const [{ id }] = (await ok(first, 'GET /calls')).calls
  await ok('admin', 'DELETE /keys/reused')
  const second = await create()
  await waitFor("the session's process to end", () => findProcess(pid) === null)
  expect((await ok(second, 'GET /calls')).calls).toEqual([])
  expect(await statusOf(second, `GET /calls/${id}`)).toBe(404)
  expect((await ok('admin', `GET /calls/${id}`)).principal).toBe('key:reused')
})
