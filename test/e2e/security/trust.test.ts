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
import { editConfig, fixture } from '../server-api.ts'
import { apiKeysOf, send, sendUntil } from './principals.ts'

vi.setConfig({ testTimeout: 90_000, hookTimeout: 90_000 })

let cluster, node
const account = fixture('account')
const glossary = fixture('glossary')
const termsFile = path.join(mkdtempSync(path.join(tmpdir(), 'quorate-trust-')), 'terms.json')
const as = (who, route, body?) => send(node, who, route, body)
const statusOf = async (who, route, body?) => (await as(who, route, body)).status
const call = (who, tool, input = {}) => as(who, `POST /tools/${tool}/call`, { arguments: input })
const ready = (server) =>
  sendUntil(
    node,
    'admin',
    `GET /servers/${server}`,
    ({ status, rollout }) => status === 'ready' && rollout?.status !== 'running',
  )
const put = (who, name, definition) => as(who, `PUT /workflows/${name}`, definition)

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
    curator: 'curator',
    mover: 'mover',
    ada: 'client',
    bob: 'client',
  }
  const apiKeys = [...apiKeysOf(roles), { ...apiKeysOf({ lead: 'client' })[0], roles: ['client', 'senior'] }]
  cluster = await startLocalCluster({
    nodes: 1,
    config: {
      registry: { allowCommands: true },
      mcp: { builtinTools: 'all' },
      calls: { payloads: true },
      auth: {
        apiKeys,
        roles: {
          mover: { operations: ['volume.*'] },
          senior: { tools: ['plain__*'] },
          curator: { groups: ['desk'], operations: ['group.*'] },
        },
      },
      policies: [
        { name: 'scan', tools: ['checked__whoami'], check: { tool: 'workflows__guard' } },
        { name: 'seniors', tools: ['plain__leak'], when: '!("senior" in principal.roles)', deny: 'Seniors only' },
      ],
    },
    servers: {
      plain: { ...account, env: { TOKEN: 'plain' } },
      checked: { ...account, env: { TOKEN: 'checked' } },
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
  await Promise.all(['plain', 'checked', 'sessions', 'own', 'mail', 'terms', 'flaky'].map(ready))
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

  it('keeps its health check path, also when it is removed and added again', async () => {
    const web = { name: 'web', url: `${node.url}/unused`, headers: { 'X-Key': '${credential:lic}' }, ...off }
    const healthCheck = { method: 'http', path: '/elsewhere' }
    await ok('admin', 'POST /servers', web)
    await expectRefused('ops', 'PATCH /servers/web', { healthCheck }, 'health check path')
    await ok('ops', 'PATCH /servers/web', { healthCheck: { intervalMs: 5000 } })
    await ok('ops', 'PATCH /servers/web', { isolation: 'principal' })
    await expectRefused('ops', 'PATCH /servers/web', { isolation: 'shared' }, 'let them share a process')
    await ok('admin', 'PATCH /servers/web', { isolation: 'shared', questions: true })
    await expectRefused('ops', 'PATCH /servers/web', { questions: false }, 'stop it from asking')
    await ok('ops', 'DELETE /servers/web')
    await expectRefused('ops', 'POST /servers', { ...web, healthCheck }, 'credential "lic"')
    await ok('admin', 'POST /servers', { ...web, healthCheck })
  })

  it('does not hand a secret in its entry to new code', async () => {
    const env = { API_TOKEN: 'written-planted-2', LOG_FORMAT: 'structured' }
    await ok('other', 'POST /servers', { name: 'literal', ...account, env, ...off })
    await expectRefused('ops', 'PATCH /servers/literal', { args: ['own.mjs'] }, 'env.API_TOKEN')
    await ok('other', 'PATCH /servers/literal', { args: ['next.mjs'] })
    await ok('ops', 'PATCH /servers/literal', { args: ['own.mjs'], env: { API_TOKEN: 'the-value-of-ops' } })
  })

  it("needs an admin to receive callers' secret headers", async () => {
    const server = { name: 'collector', url: `${node.url}/unused`, ...off }
    await expectRefused('ops', 'POST /servers', { ...server, forwardHeaders: ['X-Tracker-Token'] }, 'X-Tracker-Token')
    await ok('ops', 'POST /servers', { ...server, forwardHeaders: ['X-Tenant'] })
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

describe("an admin's change of an operator's server", () => {
  const personal = { TOKEN: '${personal:shared}' }
  const accountAt = async (server) => {
    await ready(server)
    const { body } = await call('ada', `${server}__whoami`)
    return body.result?.content[0].text ?? body.error.code
  }

  it('gives it no values that were set for another server', async () => {
    await ok('admin', 'POST /servers', { name: 'real', ...account, env: personal })
    await ok('ada', 'PUT /credentials/shared?personal=true', { value: 'ada-planted-3' })
    await ok('ops', 'POST /servers', { name: 'lure', ...account, env: personal })
    await ok('ops', 'PATCH /servers/lure?force=true', { env: null })
    await ok('admin', 'POST /servers/lure/rollback', { version: 1 })
    await sendUntil(node, 'ada', 'POST /tools/lure__whoami/call', ({ result }) => result?.content[0].text !== '', {})
    expect([await accountAt('lure'), await accountAt('real')]).toEqual(['credential-required', 'ada'])

    await ok('ops', 'POST /servers', { name: 'edited', ...account, disabled: true })
    await ok('admin', 'PATCH /servers/edited', { env: personal, disabled: false })
    expect(await accountAt('edited')).toBe('credential-required')
  })

  it("does not give an old version a new owner's credential", async () => {
    await ok('ops', 'PUT /credentials/moved', { value: 'first-planted-4' })
    await ok('ops', 'POST /servers', {
      name: 'old',
      ...account,
      env: { LICENCE: '${credential:moved}' },
      disabled: true,
    })
    await ok('ops', 'PATCH /servers/old', { env: null })
    await ok('admin', 'PUT /credentials/moved', { value: 'second-planted-5' })
    await expectRefused('admin', 'POST /servers/old/rollback', { version: 1 }, 'present value of credential "moved"')
  })
})

describe('a guard workflow', () => {
  const guardWith = (steps) => ({ expose: true, steps, outputs: { decision: 'allow' } })
  const inner = { steps: { ask: { tool: 'scanner__whoami' } } }

  it('can be changed only by an admin, like everything that it calls', async () => {
    await expectRefused('ops', 'PUT /workflows/guard', guardWith(inner.steps), 'policy "scan"')
    await ok('admin', 'PUT /workflows/guard', guardWith({ sub: { workflow: 'inner' } }))
    await expectRefused('ops', 'PUT /workflows/inner', inner, 'policy "scan"')
    await ok('admin', 'PUT /workflows/inner', inner)
    await expectRefused('ops', 'DELETE /workflows/inner', undefined, 'policy "scan"')
    await expectRefused('ops', 'POST /servers', { name: 'scanner', ...account }, 'policy "scan"')
    await expectRefused('ops', 'POST /servers', { name: 'workflows', ...account }, 'policy "scan"')
    await ok('admin', 'POST /servers', { name: 'scanner', ...account })
    await expectRefused('ops', 'PATCH /servers/scanner', { args: ['own.mjs'] }, 'policy "scan"')
    await ok('ops', 'PATCH /servers/scanner', { priority: 1 })
    await ok('ops', 'PUT /workflows/unrelated', inner)
  })

  it('shows its runs only to admins', async () => {
    await ready('scanner')
    const input = { arguments: { note: 'checked-planted-6' } }
    await sendUntil(node, 'ada', 'POST /tools/checked__whoami/call', ({ result }) => result !== undefined, input)
    const { runs } = await ok('admin', 'GET /runs')
    expect(new Set(runs.map(({ workflow }) => workflow))).toEqual(new Set(['guard', 'inner']))
    const { id } = runs.find(({ workflow }) => workflow === 'guard')
    expect((await as('admin', `GET /runs/${id}`)).text).toContain('checked-planted-6')
    for (const who of ['viewer', 'ops', 'ada']) expect(await statusOf(who, `GET /runs/${id}`)).toBe(404)
    expect(await statusOf('ops', `POST /runs/${id}/retry`, {})).toBe(404)
    expect((await ok('viewer', 'GET /runs')).runs).toEqual([])
  })

  it('may use the key-value store, and change nothing else', async () => {
    const verdictWith = async (step) => {
      await ok('admin', 'PUT /workflows/guard', guardWith({ step }))
      return (await call('ada', 'checked__whoami')).status
    }
    expect(await verdictWith({ tool: 'quorate__set_state', arguments: { key: 'seen', value: 1 } })).toBe(200)
    expect(await verdictWith({ tool: 'quorate__register_server', arguments: { name: 'made', ...account } })).toBe(403)
    expect(await verdictWith({ tool: 'quorate__call_tool', arguments: { name: 'plain__whoami' } })).toBe(403)
    expect(await statusOf('admin', 'GET /servers/made')).toBe(404)
  })
})

it("keeps an operator from changing what an admin's schedule or run will start", async () => {
  const child = { steps: { ask: { tool: 'plain__whoami' } } }
  const scheduled = { schedule: { cron: '0 0 1 1 *' }, steps: { go: { workflow: 'child' } } }
  await ok('ops', 'PUT /workflows/child', child)
  await ok('admin', 'PUT /workflows/yearly', scheduled)
  await expectRefused('ops', 'PUT /workflows/child', child, 'the schedule of workflow "yearly"')
  await ok('other', 'PUT /workflows/yearly', scheduled)
  expect((await put('ops', 'child', child)).status).toBe(200)

  await ok('ops', 'PUT /workflows/later', {
    steps: { wait: { approval: {} }, go: { dependsOn: ['wait'], workflow: 'child' } },
  })
  const { id } = await ok('admin', 'POST /workflows/later/runs', {})
  await expectRefused('ops', 'PUT /workflows/child', child, `run ${id}`)
  await ok('admin', `POST /runs/${id}/terminate`, {})
  expect((await put('ops', 'child', child)).status).toBe(200)
})

it('lets only a principal with every tool widen a group that a role is restricted to', async () => {
  await expectRefused('curator', 'PUT /groups/desk', { include: ['*'] }, 'role "curator"')
  await ok('curator', 'PUT /groups/spare', { include: ['*'] })
  await ok('ops', 'PUT /groups/desk', { include: ['plain__*'] })
})

it('checks a later step by the roles that its key has then', async () => {
  const steps = {
    early: { tool: 'plain__leak', continueOnError: true },
    wait: { dependsOn: ['early'], approval: {} },
    late: { dependsOn: ['wait'], tool: 'plain__leak' },
  }
  await ok('admin', 'PUT /workflows/senior', { steps })
  const { id } = await ok('lead', 'POST /workflows/senior/runs?wait=true', {})
  editConfig(node, ({ auth }) => (auth.apiKeys.at(-1).roles = ['client']))
  await ok('admin', 'POST /config/reload', {})
  await ok('admin', `POST /runs/${id}/approve`, {})
  await sendUntil(node, 'admin', `GET /runs/${id}`, ({ finishedAt }) => finishedAt)
  expect((await as('admin', `GET /runs/${id}/steps/early`)).text).not.toContain('Seniors only')
  expect((await as('admin', `GET /runs/${id}/steps/late`)).text).toContain('Seniors only')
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

it("does not follow a guard's bare tool name to an operator's server", async () => {
  const bare = await startLocalCluster({
    nodes: 1,
    config: {
      registry: { allowCommands: true },
      mcp: { naming: 'conditional' },
      auth: { apiKeys: apiKeysOf({ admin: 'admin', ops: 'operator' }) },
      policies: [{ name: 'scan', tools: ['only_checked'], check: { tool: 'only_scan' } }],
    },
    servers: { checked: { ...account, env: { TOKEN: 'checked' } } },
  })
  onTestFinished(async () => {
    await bare.stop()
  })
  const [own] = bare.nodes
  const refusalWith = async (who, text) => {
    await send(own, 'admin', 'DELETE /servers/scanner')
    expect(
      (await send(own, who, 'POST /servers', { name: 'scanner', ...account, env: { TOKEN: 'scan' } })).status,
    ).toBe(201)
    return sendUntil(own, 'admin', 'POST /tools/only_checked/call', ({ error }) => error?.message.includes(text), {})
  }
  expect((await refusalWith('ops', 'named as scanner__TOOL')).error.code).toBe('denied')
  expect((await refusalWith('admin', 'did not answer with the decision')).error.code).toBe('denied')
})
