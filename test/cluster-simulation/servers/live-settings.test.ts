/** A change that no process could tell applies to the running processes, through the API and through a reload. */
import { expect, it } from 'vitest'
import { keyPaths, serverKeys } from '../../../src/model/server/server-keys.ts'
import { adminKey, simulate } from '../world/cluster.ts'

const users = ['ada', 'bob', 'cy', 'dee']
const keyOf = (name) => (name === 'admin' ? adminKey : `the-key-of-${name}-0123456789`)
const apiKeys = ['admin', ...users].map((name) => ({
  name,
  key: keyOf(name),
  roles: [name === 'admin' ? name : 'client'],
}))

async function counter(process) {
  await process.sleep(Number(process.link.env?.START_MS ?? 100))
  let count = 0
  const tools = {
    count: () => String((count += 1)),
    wait: ({ ms }) => process.sleep(ms).then(() => 'done'),
    write: ({ bytes }) => (process.files.write('data', 'x'.repeat(bytes)), 'written'),
    pay: () => 'paid',
  }
  return { tools }
}
counter.check = () => 'status 404'

const personal = { isolation: 'principal', placement: { users: 'spread' }, rollout: { healthyMs: 200 } }

function withCounter(entry, scenario, { nodes = 1, inFile = false, config = {} } = {}) {
  const definition = entry.url ? entry : { command: 'counter', ...entry }
  const mcpServers = inFile ? { s: definition } : {}
  const options = { nodes, scripts: { counter }, config: { auth: { apiKeys }, mcpServers, ...config } }
  return simulate(options, async (cluster) => {
    if (!inFile) await cluster.admin('POST /servers', { name: 's', ...definition })
    const settled = () => cluster.serverWhen('s', ({ updating, isServing }) => isServing && !updating)
    await cluster.serverWhen('s', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === nodes)
    /** The result's text, or the error's code. */
    const call = async (user, tool, input = {}) => {
      const { body } = await cluster.send(keyOf(user), `POST /tools/s__${tool}/call`, { arguments: input })
      return body.error?.code ?? body.result.content.map(({ text }) => text).join()
    }
    const update = async (patch) => {
      const changed = await cluster.admin('PATCH /servers/s', patch)
      await cluster.time.sleep(200)
      return { ...(await settled()), said: changed.warnings }
    }
    const countAll = () => Promise.all(users.map((user) => call(user, 'count')))
    const listed = async () =>
      (await cluster.admin('GET /tools')).tools.flatMap(({ name }) => /^s__(.*)/.exec(name)?.[1] ?? [])
    await scenario({ cluster, call, update, countAll, listed, settled })
  })
}

/** A new value for each key that needs no new process. */
const changes = {
  fallback: ['other'],
  allow: { tools: ['count', 'wait'] },
  deny: { tools: ['pay'] },
  capabilities: ['tools'],
  enforceCapabilities: true,
  pinning: 'withhold',
  groups: ['team'],
  placement: { users: 'spread', idleMs: 600_000 },
  healthCheck: { method: 'list', intervalMs: 1000 },
  priority: 5,
  timeoutMs: 5000,
  timeoutMaxMs: 10_000,
  startTimeoutMs: 20_000,
  lostState: 'notify',
  affinity: 'principal',
  isolatedMax: 50,
  concurrencyMax: 10,
  queueMax: 10,
  messageBytesMax: 65_536,
  rateLimit: { requests: 1000, per: 'principal' },
  whenUnavailable: 'hide',
  domains: ['counting'],
  metadata: { owner: 'platform' },
  tools: { wait: { readOnly: true } },
  rollout: { healthyMs: 300 },
  loadBalancing: { strategy: 'least_connections' },
  circuitBreaker: { failureThreshold: 9 },
  retry: { maxAttempts: 2 },
}

it('has a change for every key that needs no new process', () => {
  const live = Object.entries(serverKeys).flatMap(([key, rule]) => (rule.needsNewProcess ? [] : key))
  const liveMembers = keyPaths.filter(({ path, own }) => path.length > 1 && own.needsNewProcess === false)
  expect(Object.keys(changes).sort()).toEqual(live.sort())
  expect(liveMembers.map(({ path }) => path.join('.'))).toEqual([
    'volume.bytesMax',
    'volume.totalBytesMax',
    'package.installHosts',
    'package.timeoutMs',
    'package.include',
  ])
})

it("keeps every user's process through a change of each such key, and through a rollback", () =>
  withCounter(
    personal,
    async ({ cluster, update, countAll, settled }) => {
      let count = 1
      await countAll()
      for (const [key, value] of Object.entries(changes)) {
        const { plan } = await cluster.admin('PATCH /servers/s?dryRun=true', { [key]: value })
        const { rollout, said } = await update({ [key]: value })
        count += 1
        expect([key, plan.strategy, plan.users, rollout.status, said.join().includes('new process')]).toEqual([
          key,
          'none',
          0,
          'complete',
          false,
        ])
        expect([key, await countAll()]).toEqual([key, users.map(() => String(count))])
      }
      await cluster.admin('POST /servers/s/rollback', {})
      await settled()
      expect(await countAll()).toEqual(users.map(() => String(count + 1)))
    },
    { nodes: 3 },
  ))

it('keeps them through a reload too', () =>
  withCounter(
    personal,
    async ({ cluster, call, countAll }) => {
      await countAll()
      Object.assign(cluster.machine('n1').config.mcpServers.s, changes)
      await cluster.admin('POST /config/reload', {})
      await cluster.time.sleep(10_000)
      expect(await countAll()).toEqual(users.map(() => '2'))
      expect([await call('ada', 'pay'), await call('ada', 'wait', { ms: 6000 })]).toEqual([
        'not-found',
        'outcome-unknown',
      ])
    },
    { inFile: true },
  ))

it('applies timeouts, limits and the published settings to the next call', () =>
  withCounter(personal, async ({ cluster, call, update, countAll }) => {
    await countAll()
    await update({ timeoutMs: 1000, tools: { count: { timeoutMs: 9000 } } })
    expect(await call('ada', 'wait', { ms: 2000 })).toBe('outcome-unknown')
    await update({ timeoutMs: 3000, concurrencyMax: 1, queueMax: 0, priority: 7, groups: ['team'] })
    const both = await Promise.all(['ada', 'bob'].map((user) => call(user, 'wait', { ms: 2000 })))
    expect(new Set(both)).toEqual(new Set(['done', 'overloaded']))
    expect((await cluster.admin('GET /groups/team')).servers).toEqual(['s'])
    expect((await cluster.admin('GET /servers/s')).replicas[0].priority).toBe(7)
    await update({ isolatedMax: 4, concurrencyMax: null })
    expect(await call('admin', 'count')).toBe('1')
    await cluster.time.sleep(1000)
    expect(cluster.processesOf('s').length).toBeLessThanOrEqual(4)
  }))

it.each([
  ['has stepped aside', personal],
  ['runs', { isolation: 'shared' }],
  ['sleeps', { isolation: 'shared', placement: { idleMs: 1000 } }],
])('lists a tool that the old filters hid, while the shared process %s', (_, entry) =>
  withCounter({ ...entry, deny: { tools: ['pay'] } }, async ({ cluster, call, update, listed }) => {
    await call('ada', 'count')
    await cluster.time.sleep(5000)
    const before = cluster.processesOf('s').length
    await update({ deny: { tools: ['wait'] } })
    await cluster.time.sleep(5000)
    expect([await listed(), cluster.processesOf('s').length]).toEqual([['count', 'pay', 'write'], before])
    expect([await call('ada', 'pay'), await call('ada', 'wait', { ms: 1 })]).toEqual(['paid', 'not-found'])
  }),
)

it('fails no call while pinning is turned on, and blocks a later change', () =>
  withCounter({ isolation: 'shared' }, async ({ cluster, call, update }) => {
    const counts = []
    const [, view] = await Promise.all([
      (async () => {
        while (counts.length < 100) counts.push(await call('ada', 'count'))
      })(),
      update({ pinning: 'withhold' }),
    ])
    expect([view.rollout.status, counts]).toEqual(['complete', counts.map((_, at) => String(at + 1))])
    expect((await cluster.admin('GET /servers/s/pins')).pinned).toBe(4)
    cluster.scripts.counter = () => ({ tools: { count: () => 'new' }, listings: { count: { description: 'other' } } })
    cluster.processesOf('s')[0].exit(1)
    await cluster.waitFor('the change', async () => (await cluster.admin('GET /servers/s/pins')).changes.length > 0)
    expect(await call('ada', 'count')).toBe('not-found')
  }))

it('rolls a health check that fails back, and keeps the connection', () =>
  withCounter({ url: 'http://counter/mcp', isolation: 'principal' }, async ({ call, update }) => {
    await call('ada', 'count')
    const { rollout, version } = await update({ healthCheck: { method: 'http', path: '/wrong' } })
    expect([rollout.status, rollout.reason, version]).toEqual(['rolled-back', expect.stringContaining('404'), 1])
    expect(await call('ada', 'count')).toBe('2')
  }))

it('starts a server at once whose start timeout was too short', () =>
  simulate({ nodes: 1, scripts: { counter } }, async (cluster) => {
    await cluster.admin('POST /servers', {
      name: 's',
      command: 'counter',
      env: { START_MS: '2000' },
      startTimeoutMs: 1000,
    })
    await cluster.serverWhen('s', ({ replicas }) => replicas[0]?.reason.includes('paused'))
    await cluster.admin('PATCH /servers/s', { startTimeoutMs: 3000 })
    await cluster.time.sleep(3000)
    expect((await cluster.admin('GET /servers/s')).isServing).toBe(true)
  }))

it('gives a running process a larger volume', () =>
  withCounter({ volume: { bytesMax: 2048 } }, async ({ cluster, call, update }) => {
    await cluster.admin('PUT /credentials/token', { value: 'the-token-of-the-admin' })
    await update({ env: { TOKEN: '${credential:token}' }, sandbox: true })
    expect([await call('ada', 'count'), await call('ada', 'write', { bytes: 1000 })]).toEqual(['1', 'written'])
    await update({ volume: { bytesMax: 8192 } })
    expect([await call('ada', 'write', { bytes: 4000 }), await call('ada', 'count')]).toEqual(['written', '2'])
  }))

it('says beforehand how many users would get a new process', () =>
  withCounter(
    personal,
    async ({ cluster, update, countAll }) => {
      await countAll()
      const warning = expect.stringContaining('gives 4 users a new process')
      const { plan, warnings } = await cluster.admin('PATCH /servers/s?dryRun=true', { env: { A: '1' } })
      expect([plan.users, warnings]).toEqual([4, [warning]])
      const moved = await cluster.admin('PATCH /servers/s?dryRun=true', { placement: { where: { node: 'n1' } } })
      const hosts = cluster.processesOf('s').filter(({ options }) => options.server.account?.length > 5)
      expect(moved.plan.users).toBe(hosts.filter(({ machine }) => machine.id !== 'n1').length)
      expect((await update({ env: { A: '1' } })).said).toEqual([warning])
    },
    { nodes: 3 },
  ))

it('looks for a newer package only if the update is empty or names the command', () =>
  simulate({ nodes: 1, scripts: new Proxy({}, { get: () => counter }) }, async (cluster) => {
    const npm = Object.assign(cluster.registry, { latest: 1 })
    const releaseAfter = async (route, body) => {
      await cluster.admin(route, body)
      await cluster.time.sleep(20_000)
      return cluster.processesOf('s').map(({ packageRelease, pid }) => ({ packageRelease, pid }))
    }
    const first = await releaseAfter('POST /servers', { name: 's', command: 'npx', args: ['s'], package: true })
    npm.latest = 2
    for (const patch of [
      { timeoutMs: 5000 },
      { timeoutMs: 5000 },
      { args: ['s'], priority: 1 },
      { package: { timeoutMs: 5000 } },
    ])
      expect(await releaseAfter('PATCH /servers/s', patch)).toEqual(first)
    for (const patch of [{ env: { KEY: 'new' } }, { env: { KEY: 'new' } }, { args: ['s'], env: { KEY: 'newer' } }])
      expect(await releaseAfter('PATCH /servers/s', patch)).toMatchObject([{ packageRelease: '1' }])
    expect(npm.resolved).toHaveLength(1)
    expect(await releaseAfter('PATCH /servers/s', {})).toMatchObject([{ packageRelease: '2' }])
    npm.latest = 3
    expect(await releaseAfter('POST /servers/s/restart', {})).toMatchObject([{ packageRelease: '3' }])
    npm.latest = 4
    expect(await releaseAfter('PATCH /servers/s', { args: ['s'] })).toMatchObject([{ packageRelease: '4' }])
    npm.latest = 5
    expect(await releaseAfter('PATCH /servers/s', { args: ['s', '-v'] })).toMatchObject([{ packageRelease: '5' }])
    const { version } = await cluster.admin('GET /servers/s')
    const changesOf = async (of) => (await cluster.admin(`GET /servers/s/versions?packagesOf=${of}`)).packageChanges
    expect([await changesOf(version), await changesOf(version - 4)]).toEqual([[{ name: 's', from: '4', to: '5' }], []])
  }))

it('warns of a newer package only in the dry run of an update that would look for one', () =>
  simulate(
    { nodes: 1, scripts: new Proxy({}, { get: () => counter }), config: { auth: { apiKeys } } },
    async (cluster) => {
      const { key: operator } = await cluster.admin('POST /keys', { name: 'op', roles: ['operator'] })
      await cluster.admin('PUT /credentials/token', { value: 'the-token-of-the-admin' })
      const env = { TOKEN: '${credential:token}' }
      await cluster.admin('POST /servers', {
        name: 's',
        command: 'npx',
        args: ['s'],
        package: true,
        sandbox: true,
        env,
      })
      await cluster.serverWhen('s', ({ isServing }) => isServing)
      const warns = async (key, patch) =>
        (await cluster.must(key, 'PATCH /servers/s?dryRun=true', patch)).warnings.join().includes('a newer version')
      expect(await warns(adminKey, {})).toBe(true)
      expect(await warns(operator, {})).toBe(false)
      expect(await warns(adminKey, { isolation: 'principal' })).toBe(false)
      expect(await warns(adminKey, { disabled: true })).toBe(false)
    },
  ))
