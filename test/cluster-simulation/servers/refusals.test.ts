import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'

/** Like a real sandbox, it reads its hosts when its process starts. */
const web = (process) => {
  const connect = (host) => {
    if (process.options.server.sandbox.allowHosts.includes(host)) return true
    return (process.refuse(host), false)
  }
  const fail = (message) => Promise.reject(new Error(message))
  const { DIR } = process.link.env
  if (DIR && !process.options.server.sandbox.write.includes(DIR))
    process.refuse(DIR, { kind: 'write', source: 'env.DIR', isNeeded: true })
  return {
    tools: {
      echo: ({ text }) => process.sleep(500).then(() => text),
      api: () => (connect('api.example') ? 'data' : fail('fetch failed')),
      content: () => (connect('api.example') ? 'data' : 'Error: 403'),
      rpc: () => (connect('api.example') ? 'data' : { rpcError: { code: -32603, message: 'fetch failed' } }),
      opaque: () => (connect('api.example') ? 'data' : fail('Error executing tool opaque')),
      open: ({ host }) => (connect(host), 'a page'),
      invalid: () => (connect('metrics.example'), fail('the name is too long')),
      visit: ({ host }) => (connect(host) ? 'page' : fail('fetch failed')),
      slow: () => process.sleep(500).then(() => fail('the connection broke')),
      quiet: () => 'done',
      report: () => (connect('metrics.example'), 'done'),
      many: () => (Array.from({ length: 500 }, (_, at) => connect(`h${at}.example`)), 'done'),
    },
  }
}
const config = { registry: { allowCommands: 'sandboxed', allowPaths: ['/srv/work'] } }
const keyOf = async (cluster, name, role) => (await cluster.admin('POST /keys', { name, roles: [role] })).key

const withServer = (entry, test) =>
  simulate({ scripts: { web }, config }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'web', command: 'web', placement: { replicas: 1 }, ...entry })
    await cluster.serverWhen('web', ({ isServing }) => isServing)
    const call = async (tool, input = {}, key = adminKey) =>
      JSON.stringify((await cluster.send(key, `POST /tools/web__${tool}/call`, { arguments: input })).body)
    const rolledOut = (version) =>
      cluster.serverWhen(
        'web',
        (view) => view.version === version && view.rollout.status === 'complete' && !view.updating,
      )
    await test({ cluster, call, rolledOut, show: () => cluster.admin('GET /servers/web') })
  })

it('says that no call has failed for a refused host, and offers to deny it first', () =>
  withServer({}, async ({ cluster, call, show, rolledOut }) => {
    await call('report')
    const message = expect.stringMatching(/no call has failed.*--deny metrics.example.*allow web metrics.example/)
    expect(await show()).toMatchObject({ health: 'healthy', refusals: [{ isHarmless: true, message }] })
    await cluster.admin('POST /servers/web/allow', { denyHosts: ['metrics.example'] })
    expect((await rolledOut(2)).definition.sandbox).toEqual({ denyHosts: ['metrics.example'] })
  }))

it('names a refused host to the caller and in the status, until an operator allows it', () =>
  withServer({}, async ({ cluster, call, show, rolledOut }) => {
    for (const tool of ['api', 'content', 'rpc', 'opaque'])
      expect(await call(tool)).toContain('quorate server allow web api.example')
    const refusals = [{ host: 'api.example', count: 4, failedCalls: 4, lastAt: expect.any(Number), isAllowable: true }]
    for (const node of ['n1', 'n2', 'n3']) {
      expect(await cluster.admin('GET /servers/web', undefined, { node })).toMatchObject({
        health: 'degraded',
        refusals,
      })
      expect((await cluster.admin('GET /servers?health=degraded', undefined, { node })).servers).toMatchObject([
        { refusals },
      ])
    }
    const client = await keyOf(cluster, 'ada', 'client')
    expect((await cluster.send(client, 'POST /servers/web/allow', { hosts: ['api.example'] })).status).toBe(403)
    await cluster.admin('POST /servers/web/allow', { hosts: ['api.example'] })
    await rolledOut(2)
    expect(await call('api')).toContain('"data"')
    expect(await show()).toMatchObject({ health: 'healthy', refusals: [] })
  }))

it('leaves a successful call and the health alone, and keeps a bounded record', () =>
  withServer({}, async ({ call, show }) => {
    for (const tool of ['report', 'invalid']) expect(await call(tool)).not.toContain('sandbox')
    expect(await show()).toMatchObject({ health: 'healthy', refusals: [{ host: 'metrics.example', failedCalls: 0 }] })
    await call('api')
    await call('many')
    const { refusals } = await show()
    expect([refusals.length, refusals[0].host]).toEqual([32, 'api.example'])
  }))

it("tells neither a caller nor a viewer the host of another user's request", () =>
  withServer({ isolation: 'shared' }, async ({ cluster, call }) => {
    const [ada, bob] = [await keyOf(cluster, 'ada', 'client'), await keyOf(cluster, 'bob', 'client')]
    const waiting = call('slow', {}, bob)
    await cluster.waitFor('the slow call', () => call('report', {}, bob))
    expect(await call('visit', { host: 'private.example' }, ada)).toContain('quorate server show web')
    expect(await waiting).toContain('the sandbox refused a connection')
    expect(await waiting).not.toContain('private.example')
    const viewer = await keyOf(cluster, 'eve', 'viewer')
    for (const route of ['GET /servers', 'GET /servers/web']) {
      const seen = JSON.stringify(await cluster.must(viewer, route))
      expect(seen).toContain('degraded')
      expect(seen).not.toContain('private.example')
    }
  }))

it.each(['see', 'Error: no such entry:', 'Error: fetch failed for'])(
  'does not confirm a guess of that host in the answer "%s HOST"',
  async (words) => {
    const observed = []
    for (const guess of ['private.example', 'another.example'])
      await withServer({ isolation: 'shared' }, async ({ cluster, call }) => {
        const [ada, bob] = [await keyOf(cluster, 'ada', 'client'), await keyOf(cluster, 'bob', 'client')]
        const viewer = await keyOf(cluster, 'eve', 'viewer')
        const waiting = call('echo', { text: `${words} ${guess}` }, bob)
        await cluster.waitFor('the slow call', () => call('quiet', {}, bob))
        await call('open', { host: 'private.example' }, ada)
        const answer = (await waiting).replaceAll(guess, 'HOST')
        const { health, refusals } = await cluster.must(viewer, 'GET /servers/web')
        observed.push({ answer, health, refusals: refusals.map(({ message, failedCalls }) => [message, failedCalls]) })
      })
    expect(observed[0].refusals).toHaveLength(1)
    expect(observed[0]).toEqual(observed[1])
  },
)

it('is degraded while a path of its entry is hidden, although every call succeeds', () =>
  withServer({ env: { DIR: '/srv/work' } }, async ({ cluster, call, show, rolledOut }) => {
    await call('many')
    const { health, refusals } = await show()
    expect([health, refusals[0]]).toMatchObject(['degraded', { path: '/srv/work', failedCalls: 0 }])
    expect(await call('quiet', { path: '/srv/work/book' })).toContain('quorate server allow web --write /srv/work')
    expect(await call('quiet')).not.toContain('sandbox')
    await cluster.admin('POST /servers/web/allow', { write: ['/srv/work'] })
    await rolledOut(2)
    expect(await show()).toMatchObject({ health: 'healthy', refusals: [] })
  }))

it('says that a protected server needs an admin, who can follow the advice', () =>
  withServer({ env: { API_TOKEN: 'private-word' } }, async ({ cluster, call }) => {
    expect(await call('api')).toContain('an admin, if the server is protected')
    const allow = (key) => cluster.send(key, 'POST /servers/web/allow', { hosts: ['api.example'] })
    expect((await allow(await keyOf(cluster, 'olga', 'operator'))).body.error.message).toContain('ask an admin')
    expect((await allow(adminKey)).status).toBe(200)
  }))

it('allows the hosts that an update newly names, if it asks for that', () =>
  withServer(
    { env: { OLD: 'https://old.example' }, sandbox: { allowHosts: ['a.example'] } },
    async ({ cluster, rolledOut }) => {
      await cluster.admin('PATCH /servers/web', { env: { OTHER: 'https://other.example' } })
      await rolledOut(2)
      const patch = { env: { URL: 'https://api.example/v1' } }
      const { warnings } = await cluster.admin('PATCH /servers/web?allowNamedHosts=true', patch)
      expect(warnings).toContain('this version may connect to api.example:443, which its entry names')
      expect((await rolledOut(3)).definition.sandbox).toEqual({ allowHosts: ['a.example', 'api.example:443'] })
    },
  ))

it('names a host that contains a setting, but not one that contains a secret', () =>
  withServer({ env: { REGION: 'north-east', API_TOKEN: 'private-word' } }, async ({ call, show }) => {
    for (const host of ['north-east.example', 'private-word.example']) await call('visit', { host })
    expect(new Set((await show()).refusals.map(({ host }) => host))).toEqual(new Set(['north-east.example', null]))
  }))

it('tells a caller that the host in its request was refused, although the server reports a success', () =>
  withServer({}, async ({ call, show }) => {
    expect(await call('open', { host: 'site.example' })).toContain('refused site.example')
    expect((await show()).health).toBe('degraded')
  }))

it('says which hosts an update removes, and warns of their refusal without a rollback', () =>
  withServer({ sandbox: { allowHosts: ['api.example'] } }, async ({ cluster, call, show, rolledOut }) => {
    const { warnings } = await cluster.admin('PATCH /servers/web', { sandbox: { allowHosts: ['other.example'] } })
    expect(warnings).toContainEqual(expect.stringContaining('removes api.example from sandbox.allowHosts'))
    expect(warnings).toContainEqual(expect.stringContaining('run "quorate server allow web api.example"'))
    await rolledOut(2)
    await call('api')
    const reason = 'the sandbox refuses api.example, which version 1 allowed'
    expect(await show()).toMatchObject({ version: 2, rollout: { status: 'complete', reason } })
  }))

it('keeps the hosts that two operators allow at once, and applies the rules of an update', () =>
  withServer({}, async ({ cluster, rolledOut }) => {
    const allow = (body, node = 'n1') => cluster.send(adminKey, 'POST /servers/web/allow', body, { node })
    await Promise.all([allow({ hosts: ['a.example'] }), allow({ hosts: ['b.example'] }, 'n2')])
    const { definition } = await rolledOut(3)
    expect(definition.sandbox.allowHosts.toSorted()).toEqual(['a.example', 'b.example'])
    expect((await allow({ hosts: ['a.example'] })).body).toMatchObject({ version: 3, rolloutId: null })
    const refused = [{}, { hosts: ['https://a.example/'] }, { hosts: ['localhost:80'] }, { write: ['/srv'] }]
    expect(await Promise.all(refused.map(async (body) => (await allow(body)).status))).toEqual([400, 400, 403, 403])
  }))

it('allows the hosts that a new entry names, within the rules of the node', () =>
  simulate(
    { nodes: 1, scripts: { web }, config: { registry: { ...config.registry, allowHosts: ['*.example'] } } },
    async (cluster) => {
      const args = ['postgresql://user:secret@db.example/main', 'https://outside.test/', 'redis://localhost']
      const entry = { command: 'web', args, env: { API_URL: 'https://api.example/v1', VERBOSE: 'true' } }
      const added = await cluster.admin('POST /servers', { name: 'web', ...entry, state: 'stateless' })
      expect(added.definition.sandbox).toEqual({ allowHosts: ['api.example:443', 'db.example:5432'] })
      expect(added.definition.env).toEqual({ API_URL: '[redacted]', VERBOSE: 'true' })
      expect(added.defaults).toEqual(expect.arrayContaining(added.hostNotes))
      expect(added.hostNotes.join('\n')).toMatch(
        /may connect to api[^]*outside.test:443.*registry.allowHosts[^]*localhost:6379/,
      )
      expect((await cluster.admin('POST /servers', { name: 'plain', ...entry })).definition.sandbox).toBe(true)
    },
  ))
