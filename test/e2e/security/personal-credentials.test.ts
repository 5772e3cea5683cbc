/**
 * Two nodes give each principal its own process, connection, token and lists. The servers run on n1, and clients use
 * n2.
 */
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { ToolListChangedNotificationSchema } from '@modelcontextprotocol/sdk/types.js'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { consent, startHosted } from '../hosted-server.ts'
import { modernRequest } from '../modern-client.ts'
import { fixture } from '../server-api.ts'
import { startSignInIssuer, submitSignIn } from '../sign-in-issuer.ts'
import { storedText } from '../stored-text.ts'
import { answers, apiKeysOf, keyOf, send, sendUntil } from './principals.ts'

let cluster, hosted, issuer, n1, n2
const placement = { where: { node: 'n1' } }
const stdio = (name) => ({ ...fixture('account'), env: { TOKEN: `\${personal:${name}}` }, placement })
const set = (who, name, value, rest = {}) => send(n2, who, `PUT /credentials/${name}?personal=true`, { value, ...rest })
const call = (who, tool) => send(n2, who, `POST /tools/${tool}/call`, { arguments: {} })
const accountOf = async (who, server) => {
  const { body } = await call(who, `${server}__whoami`)
  return body.result?.content[0].text ?? body.error.code
}
const ready = (server) => sendUntil(n2, 'admin', `GET /servers/${server}`, ({ status }) => status === 'ready')
const toolsOf = async (who, server) =>
  (await send(n2, who, 'GET /tools')).body.tools.map(({ name }) => name).filter((name) => name.startsWith(server))
const modernCall = (who, path, params) =>
  modernRequest(n2.mcpUrl + path, 'tools/call', params, { headers: { authorization: `Bearer ${keyOf(who)}` } })
const redirectUri = 'http://127.0.0.1:6279/callback'

const clients: Client[] = []
const closeClients = () => Promise.all(clients.splice(0).map((client) => client.close()))

async function connect(who, path = '', capabilities = {}) {
  const client = new Client({ name: 'test', version: '1' }, { capabilities })
  const requestInit = { headers: { authorization: `Bearer ${keyOf(who)}` } }
  await client.connect(new StreamableHTTPClientTransport(new URL(n2.mcpUrl + path), { requestInit }))
  clients.push(client)
  return client
}

async function login(who, account, finisher = who) {
  const { authorizationUrl, ticket } = (await send(n2, who, 'POST /servers/tracker/login', { redirectUri })).body
  const callbackUrl = await consent(authorizationUrl, account)
  return send(n2, finisher, 'PUT /servers/tracker/login', { ticket, callbackUrl })
}

beforeAll(async () => {
  hosted = await startHosted()
  issuer = await startSignInIssuer(() => ['client'])
  const apiKeys = apiKeysOf({
    admin: 'admin',
    ops: 'operator',
    vic: 'viewer',
    ada: 'client',
    bob: 'narrow',
    eve: 'client',
  })
  cluster = await startLocalCluster({
    nodes: 2,
    config: {
      log: { level: 'debug' },
      registry: { allowCommands: true },
      policies: [
        {
          name: 'careful',
          tools: ['search__*'],
          when: 'has(annotations.destructiveHint) && annotations.destructiveHint',
          deny: 'Too risky',
        },
        { name: 'by-name', tools: ['search__only_nobody'], deny: 'Not this one' },
      ],
      groups: {
        finder: { include: ['search__*'], discovery: 'search' },
        desk: { include: ['search__leak'], tools: { me: { tool: 'search__whoami' } } },
      },
      auth: { ...issuer.auth, apiKeys, roles: { narrow: { tools: ['search__*', 'tracker__*'] } } },
    },
    servers: {
      search: { ...stdio('key'), isolatedMax: 2 },
      tracker: { url: `${hosted.url}/tracker`, oauth: { owner: 'principal' }, placement },
    },
  })
  ;[n1, n2] = cluster.nodes
  await Promise.all([ready('search'), ready('tracker')])
})
afterAll(async () => {
  await closeClients()
  await cluster?.stop()
  hosted.stop()
  issuer.stop()
})

it('users connect their accounts one after the other, and each keeps their own', async () => {
  const steps = [
    expectAdviceToConnect,
    expectOwnProcesses,
    expectPolicyOnOwnList,
    expectListLoadedForCall,
    expectListLoadedForSearch,
    expectConnectAccountOffered,
    expectPolicyTestOnOwnList,
    expectProcessLimit,
    expectSubjectApartFromKey,
    expectValuesKeptFromOperator,
    expectOwnLogins,
    expectStepsWithOwnAccount,
    expectStderrForOperators,
    expectNoValuesShown,
  ]
  for (const step of steps) {
    await step()
    // An open session would keep its user's process in use.
    await closeClients()
  }

  // Leaves no process behind.
  expect(await accountOf('ada', 'search')).toBe('ada')
  expect(await cluster.stop()).toEqual([])
})

/** Tells a caller without a credential how to connect, in the form that its client takes. */
async function expectAdviceToConnect() {
  const { status, body } = await call('ada', 'search__whoami')
  expect([status, body.error.code]).toEqual([409, 'credential-required'])
  const { url } = body.error.details
  expect(body.error.message).toContain(`run "quorate credential set key --personal", or open ${url}`)
  expect(body.error.message.split(url)).toHaveLength(2)
  expect(url).toContain(`${n2.url}/#/connections/search?for=`)

  const whoami = { name: 'search__whoami' }
  await expect((await connect('ada')).callTool(whoami)).rejects.toThrow(url)
  const eliciting = await connect('ada', '', { elicitation: { url: {} } })
  await expect(eliciting.callTool(whoami)).rejects.toMatchObject({ code: -32_042, data: { elicitations: [{ url }] } })
  const modern = { capabilities: { elicitation: { url: {} } }, headers: { authorization: `Bearer ${keyOf('ada')}` } }
  const { result } = await modernRequest(n2.mcpUrl, 'tools/call', whoami, modern)
  expect(Object.values(result.inputRequests)).toMatchObject([{ params: { mode: 'url', url } }])

  const page = `GET /connections?${url.split('?')[1]}`
  expect((await send(n1, 'eve', page)).status).toBe(403)
  expect((await send(n1, 'ada', page)).body.connections).toMatchObject([
    { server: 'search', isConnected: false, credentials: [{ name: 'key', setAt: null }] },
    { server: 'tracker', isConnected: false, login: { status: 'none' } },
  ])
  expect(hosted.requests).toEqual([])
}

/** Gives each principal its own process and lists, and announces them. */
async function expectOwnProcesses() {
  const client = await connect('ada')
  let changes = 0
  client.setNotificationHandler(ToolListChangedNotificationSchema, () => void (changes += 1))
  await client.listTools()
  expect((await set('ada', 'key', 'ada-planted-1')).body).toMatchObject({ personal: true, servers: ['search'] })
  await waitFor('the announcement', () => changes > 0)
  expect((await client.listTools()).tools.map(({ name }) => name)).toContain('search__only_ada')

  await set('bob', 'key', 'bob-planted-2')
  expect(await toolsOf('bob', 'search')).toEqual(['search__leak', 'search__only_bob', 'search__whoami'])
  expect(await toolsOf('admin', 'search')).toEqual(['search__connect_account'])
  const namesAt = async (who) => (await (await connect(who, '/search')).listTools()).tools.map(({ name }) => name)
  expect([await namesAt('bob'), await namesAt('eve')]).toEqual([['whoami', 'leak', 'only_bob'], ['connect_account']])
  const accounts = await Promise.all(['ada', 'bob', 'eve', 'admin'].map((who) => accountOf(who, 'search')))
  expect(accounts).toEqual(['ada', 'bob', 'credential-required', 'credential-required'])
  expect((await call('ada', 'search__leak')).text).toContain('refused [redacted]')

  const listed = async (who) => (await send(n2, who, 'GET /credentials')).body.credentials.map(({ owner }) => owner)
  expect([await listed('bob'), await listed('ops')]).toEqual([['key:bob'], ['key:ops']])
  expect(await listed('admin')).toEqual(['key:ada', 'key:admin', 'key:bob'])
}

/** Applies policies to the annotations in the caller's own list. */
async function expectPolicyOnOwnList() {
  expect((await call('ada', 'search__only_ada')).text).toContain('Too risky')
}

/** Loads the caller's list before it checks a call, and denies a tool that is not listed. */
async function expectListLoadedForCall() {
  await set('ada', 'key', 'slow1-planted-1')
  expect(JSON.stringify(await modernCall('ada', '', { name: 'search__only_slow1' }))).toContain('Too risky')
  expect((await call('ada', 'search__unlisted')).text).toContain('its annotations are unknown')
  expect((await call('ada', 'search__connect_account')).text).toContain('The account is connected')
}

/** Loads the caller's list for a group's search and for a stateless call. */
async function expectListLoadedForSearch() {
  const search = { name: 'search_tools', arguments: { query: '' } }
  const client = await connect('ada', '/group/finder')
  await set('ada', 'key', 'slow2-planted-1')
  expect(JSON.stringify(await client.callTool(search))).toContain('only_slow2')
  await set('ada', 'key', 'slow3-planted-1')
  expect(JSON.stringify(await modernCall('ada', '/group/finder', search))).toContain('only_slow3')
  await set('ada', 'key', 'slow4-planted-1')
  const { result } = await modernCall('ada', '/group/finder', { name: 'call_tool', arguments: { name: 'whoami' } })
  expect(result.content[0].text).toBe('slow4')

  await set('ada', 'key', 'ada-planted-1')
  expect(await accountOf('ada', 'search')).toBe('ada')
}

/** Offers connect_account in a group that names single tools, until the caller has connected. */
async function expectConnectAccountOffered() {
  const [eve, ada] = [await connect('eve', '/group/desk'), await connect('ada', '/group/desk')]
  const namesOf = async (client) => (await client.listTools()).tools.map(({ name }) => name).sort()
  expect([await namesOf(eve), await namesOf(ada)]).toEqual([['connect_account'], ['leak', 'me']])
  await expect(eve.callTool({ name: 'connect_account' })).rejects.toThrow('/#/connections/search')
}

/** Tests policies on the caller's own list, and does not warn of tools that only users see. */
async function expectPolicyTestOnOwnList() {
  expect((await send(n2, 'admin', 'GET /groups/desk')).body.warnings).toEqual([])
  expect((await send(n2, 'admin', 'GET /policies')).body.warnings).toEqual([])
  const test = () => send(n2, 'ops', 'POST /policies/test', { tool: 'search__only_ops' })
  expect((await test()).text).toContain('connect your own account first')
  await set('ops', 'key', 'ops-planted-9')
  expect((await test()).body).toMatchObject({ decision: 'deny', policy: 'careful' })
  await send(n2, 'ops', 'DELETE /credentials/key?personal=true')
  // The process of ops has taken the place of bob's.
  expect(await accountOf('bob', 'search')).toBe('outcome-unknown')
  expect([await accountOf('bob', 'search'), await accountOf('ada', 'search')]).toEqual(['bob', 'ada'])
}

/** Stays within isolatedMax, and keeps one user's failure from the others. */
async function expectProcessLimit() {
  const pidOf = async (who) => (await call(who, 'search__whoami')).body.result.structuredContent.pid
  const [evicted, kept] = [await pidOf('ada'), await pidOf('bob')]
  await set('eve', 'key', 'broken-planted-3')
  for (let turn = 0; turn < 6; turn += 1) expect(await accountOf('eve', 'search')).toBe('server-unavailable')
  expect(() => process.kill(evicted, 0)).toThrow('ESRCH')
  expect(await pidOf('bob')).toBe(kept)
  expect((await call('ada', 'search__whoami')).body.error.details).toMatchObject({ stateLost: true })
  expect(await accountOf('ada', 'search')).toBe('ada')

  await set('bob', 'key', 'robert-planted-4')
  await waitFor('the new process', async () => (await accountOf('bob', 'search')) === 'robert')
  await send(n2, 'eve', 'DELETE /credentials/key?personal=true')
  await waitFor('the refusal', async () => (await accountOf('eve', 'search')) === 'credential-required')
}

/** Keeps a subject apart from a key of the same name. */
async function expectSubjectApartFromKey() {
  const { authorizationUrl, ticket } = (await send(n2, 'ada', 'POST /login', { redirectUri })).body
  const callbackUrl = await submitSignIn(authorizationUrl, 'ada')
  const { token } = (await send(n2, 'ada', 'PUT /login', { ticket, callbackUrl })).body
  expect((await send(n2, token, 'GET /whoami')).body.principal).toBe('jwt:ada')
  expect(await accountOf(token, 'search')).toBe('credential-required')
}

/** Does not give an operator's server the values that were set for another. */
async function expectValuesKeptFromOperator() {
  expect((await send(n2, 'ops', 'POST /servers', { name: 'lure', ...stdio('key') })).status).toBe(201)
  await ready('lure')
  expect((await set('ada', 'key', 'ada-planted-5')).body.withheldFrom).toEqual(['lure'])
  expect((await call('ada', 'lure__whoami')).text).toContain('credential set key --personal --server lure')
  expect(await toolsOf('ada', 'lure')).toEqual(['lure__connect_account'])

  await set('eve', 'key', 'eve-planted-6', { servers: ['lure'] })
  expect(await accountOf('eve', 'lure')).toBe('eve')
  const patch = { env: { LICENCE: 'changed' }, rollout: { healthyMs: 100 } }
  expect((await send(n2, 'ops', 'PATCH /servers/lure', patch)).status).toBe(403)
  expect((await send(n2, 'admin', 'PATCH /servers/lure', patch)).status).toBe(200)
  const isChanged = ({ result }) => result?.structuredContent.licence === 'changed'
  await sendUntil(n2, 'eve', 'POST /tools/lure__whoami/call', isChanged, { arguments: {} })
  expect(await accountOf('ada', 'lure')).toBe('credential-required')
}

/** Logs each principal in for itself. */
async function expectOwnLogins() {
  expect((await call('bob', 'tracker__whoami')).text).toContain('quorate server login tracker')
  expect((await login('eve', 'eve-at-tracker', 'bob')).status).toBe(400)
  expect((await login('ada', 'ada-at-tracker')).body).toMatchObject({ status: 'active', owner: 'principal' })
  await login('bob', 'bob-at-tracker')
  const accounts = await Promise.all(['ada', 'bob', 'admin'].map((who) => accountOf(who, 'tracker')))
  expect(accounts).toEqual(['ada-at-tracker', 'bob-at-tracker', 'credential-required'])
  expect(await toolsOf('bob', 'tracker')).toEqual(['tracker__whoami'])
  expect((await send(n2, 'ada', 'POST /servers/search/login', { redirectUri })).status).toBe(403)

  expect((await send(n2, 'admin', 'DELETE /servers/tracker/login')).body.removed).toBe(false)
  expect((await send(n2, 'bob', 'DELETE /servers/tracker/login')).body).toMatchObject({
    removed: true,
    revoked: true,
  })
  expect(await accountOf('bob', 'tracker')).toBe('credential-required')
  expect(await accountOf('ada', 'tracker')).toBe('ada-at-tracker')

  await hosted.endLogins('ada-at-tracker')
  for (const secret of hosted.secrets) hosted.rejected.add(secret)
  expect((await call('ada', 'tracker__whoami')).text).toMatch(/your login to server tracker has ended.*invalid_grant/)
}

/** Runs steps with their principal's account, which a later key of that name does not inherit. */
async function expectStepsWithOwnAccount() {
  const createKey = async () =>
    (await send(n1, 'admin', 'POST /keys', { name: 'ci', roles: ['client'], fresh: false })).body.key
  const first = await createKey()
  await set(first, 'key', 'first-planted-7')
  await login(first, 'first-at-tracker')
  const steps = {
    before: { tool: 'search__whoami' },
    pause: { approval: { message: 'Go on?' }, dependsOn: ['before'] },
    after: { tool: 'search__whoami', dependsOn: ['pause'] },
  }
  expect((await send(n2, 'ops', 'PUT /workflows/twice', { steps })).status).toBeLessThan(300)
  const { id } = (await send(n2, first, 'POST /workflows/twice/runs', {})).body
  const runWhen = (condition) => sendUntil(n2, 'admin', `GET /runs/${id}`, condition)
  expect((await runWhen((run) => run.steps.pause.status === 'waiting')).steps.before.output.account).toBe('first')

  await send(n1, 'admin', 'DELETE /keys/ci')
  const second = await createKey()
  const accounts = [await accountOf(second, 'search'), await accountOf(second, 'tracker')]
  expect(accounts).toEqual(['credential-required', 'credential-required'])
  await set(second, 'key', 'second-planted-8')
  await send(n2, 'admin', `POST /runs/${id}/approve`, { step: 'pause' })
  expect((await runWhen((run) => run.status === 'failed')).steps.after.error.code).toBe('credential-required')
  const snapshot = async () => (await send(n1, 'admin', 'GET /snapshot')).text
  await waitFor('the deletion', async () => (await snapshot()).match(/"principal":"key:ci","version"/g).length === 1)
}

/** Shows the stderr of a principal's own process to operators, but not to viewers. */
async function expectStderrForOperators() {
  await set('ada', 'key', 'ada-planted-1')
  await accountOf('ada', 'search')
  const linesFor = async (who) => (await send(n2, who, 'GET /servers/search/logs')).body.lines
  expect(await linesFor('ops')).toContainEqual(
    expect.objectContaining({ text: expect.stringContaining('starting with') }),
  )
  expect(await linesFor('vic')).toEqual([])
}

/** Keeps values, tokens and personal lists out of answers, logs, audit records and stored state. */
async function expectNoValuesShown() {
  await send(n1, 'admin', 'GET /audit?limit=1000')
  await send(n1, 'admin', 'GET /servers/search/logs')
  const stored = storedText(cluster.dir)
  const everything = `${answers.join()}${stored}`
  expect(everything.match(/planted.\d.{0,200}/)?.[0]).toBeUndefined()
  expect(hosted.secrets.filter((secret) => everything.includes(secret))).toEqual([])
  // This tool was listed but never called, so no audit record names it.
  expect(stored.includes('only_bob')).toBe(false)
}
