/**
 * An operator may tune a protected server and narrow access to it. No series of their changes lets anyone call it, or
 * see a user's state, who could not before, and none leads its callers to other code. `TEST_SEED=N` replays a seed.
 */
import { expect, it } from 'vitest'
import { adminKey, simulate } from '../world/cluster.ts'
import { seedsOf } from '../../seeds.ts'

const seeds = seedsOf(2)

const keyOf = (name) => (name === 'admin' ? adminKey : `the-key-of-${name}-0123456789`)
const rolesOf = { admin: 'admin', ops: 'operator', ada: 'client', guest: 'guest' }
const auth = {
  apiKeys: Object.entries(rolesOf).map(([name, role]) => ({ name, key: keyOf(name), roles: [role] })),
  roles: { guest: { groups: ['guests'] } },
}
const credential = { TOKEN: '${credential:token}' }
const notes = {
  name: 'notes',
  command: 'notes',
  env: credential,
  deny: { tools: ['refund'] },
  rollout: { healthyMs: 0 },
}

function play(scenario, { seed = 1, config = {}, entry = {}, nodes = 1 } = {}) {
  /** Every call that a server has run, and every argument that the operator's code has seen. */
  const ran = []
  const scripts = {
    notes() {
      const seen = new Set()
      const tool = (name) => (input) => {
        ran.push({ server: 'notes', tool: name, ...input, others: [...seen].filter((user) => user !== input.user) })
        seen.add(input.user)
        return 'notes'
      }
      return { tools: { read: tool('read'), pay: tool('pay'), refund: tool('refund') } }
    },
    chosen() {
      const tool = (input) => (ran.push({ server: 'chosen', ...input }), 'chosen')
      return { tools: { pay: tool, read: tool, notes__pay: tool, other: tool } }
    },
  }
  return simulate({ seed, nodes, scripts, config: { auth, ...config } }, async (cluster) => {
    const serving = (name) => cluster.serverWhen(name, ({ isServing, updating }) => isServing && !updating)
    await cluster.admin('PUT /credentials/token', { value: 'the-token-of-the-admin' })
    await cluster.admin('POST /servers', entry.url ? { name: 'notes', ...entry } : { ...notes, ...entry })
    await serving('notes')
    const asText = (body) => (typeof body === 'object' ? JSON.stringify(body) : body)
    const as = (who) => async (route, body?) => {
      const { status, text } = await cluster.send(keyOf(who), route, asText(body))
      await cluster.time.sleep(600)
      return status < 300 ? 'accepted' : `${status} ${text}`
    }
    /** One session of a client that accepts questions. `call` returns the text of the result, or `refused`. */
    async function connect(user, path) {
      const accept = 'application/json, text/event-stream'
      const headers = { 'content-type': 'application/json', accept, authorization: `Bearer ${keyOf(user)}` }
      const post = (message) =>
        cluster.fetch(path, { method: 'POST', headers, body: JSON.stringify({ jsonrpc: '2.0', ...message }) })
      let id = 0
      async function request(method, params) {
        const response = await post({ id: (id += 1), method, params })
        headers['mcp-session-id'] ??= response.headers['mcp-session-id']
        return JSON.parse(/\{.*\}(?=\s*$)/.exec(response.text)[0]).result
      }
      const clientInfo = { name: 'test', version: '1' }
      if (!(await request('initialize', { protocolVersion: '2025-11-25', capabilities: { roots: {} }, clientInfo })))
        return null
      await post({ method: 'notifications/initialized' })
      return {
        call: async (name, input = {}) =>
          (await request('tools/call', { name, arguments: { user, name, path, ...input } }))?.content[0].text ??
          'refused',
        list: async () => (await request('tools/list', {})).tools.map(({ name }) => name),
        end: () => cluster.fetch(path, { method: 'DELETE', headers }),
      }
    }
    await scenario({ cluster, ops: as('ops'), admin: as('admin'), connect, serving, ran })
  })
}

const denied = (words) => expect.stringMatching(new RegExp(`^403 .*${words}`))

it('lets an operator narrow what a protected server offers, and widen nothing', () =>
  play(async ({ ops, admin }) => {
    const patch = (body) => ops('PATCH /servers/notes', body)
    for (const deny of [null, { tools: ['other'] }, { tools: ['refund?'] }])
      expect(await patch({ deny })).toEqual(denied('change of deny, which would offer tools'))
    expect(await ops('PATCH /servers/notes?dryRun=true', { deny: null })).toEqual(denied('credential'))
    for (const narrower of [
      { deny: { tools: ['ref*'] } },
      { allow: { tools: ['r*', 'pay'] } },
      { deny: null, allow: { tools: ['read'] } },
    ])
      expect(await patch(narrower)).toBe('accepted')
    for (const allow of [null, { tools: [] }, { tools: ['rea*'] }, { tools: ['read', 'pay'] }])
      expect(await patch({ allow })).toEqual(denied('change of allow'))
    expect(await ops('POST /servers/notes/rollback', { version: 1 })).toEqual(denied('offer tools'))
    expect(
      await admin('PATCH /servers/notes', { allow: null, capabilities: ['read'], enforceCapabilities: true }),
    ).toBe('accepted')
    expect(await patch({ capabilities: ['read', 'pay'] })).toEqual(denied('change of capabilities'))
    expect(await patch({ enforceCapabilities: false })).toEqual(denied('change of enforceCapabilities'))
    expect(await patch({ pinning: 'withhold', timeoutMs: 5000, priority: 3, groups: ['team'] })).toBe('accepted')
    expect(await patch({ pinning: 'report' })).toEqual(denied('nobody has approved'))
    expect(await ops('DELETE /servers/notes/pins')).toEqual(denied('approve'))
    expect(await patch({ groups: ['guests'] })).toEqual(denied('to role .*guest'))
  }))

it('checks a pattern of resources by every way to read it', () =>
  play(
    async ({ ops }) => {
      const allow = (resources) => ops('PATCH /servers/notes', { allow: { resources } })
      expect(await allow(['file:///open/../secret/*'])).toEqual(denied('offer resources'))
      expect(await allow(['file:///open/a/*'])).toBe('accepted')
    },
    { entry: { allow: { resources: ['file:///open/*'] } } },
  ))

it('keeps the sessions of a server with isolation: auto apart', () =>
  play(async ({ ops }) => {
    for (const patch of [{ isolation: 'shared' }, { placement: { exclusive: true } }, { protocol: 'modern' }])
      expect(await ops('PATCH /servers/notes', patch)).toEqual(denied('share'))
    for (const patch of [{ isolation: 'session' }, { placement: { exclusive: true } }, { protocol: 'legacy' }])
      expect(await ops('PATCH /servers/notes', patch)).toBe('accepted')
  }))

it('guards a credential that is written in the headers of an HTTP server', () =>
  play(
    async ({ ops }) => {
      expect(await ops('PATCH /servers/notes', { deny: null })).toEqual(denied('a secret in headers'))
      const own = { Authorization: 'Bearer the-token-of-ops' }
      expect(await ops('PATCH /servers/notes', { headers: own })).toBe('accepted')
      expect(await ops('PATCH /servers/notes', { deny: null })).toBe('accepted')
    },
    {
      entry: {
        url: 'http://notes/mcp',
        headers: { Authorization: 'Bearer the-token-of-the-admin' },
        deny: notes.deny,
        rollout: notes.rollout,
      },
    },
  ))

it('leaves everything to the operator who has set the credential', () =>
  play(async ({ ops }) => {
    await ops('PUT /credentials/own', { value: 'the-token-of-ops' })
    await ops('POST /servers', { ...notes, name: 'mine', isolation: 'auto', env: { TOKEN: '${credential:own}' } })
    expect(await ops('PATCH /servers/mine', { deny: null, isolation: 'shared', groups: ['guests'] })).toBe('accepted')
  }))

it('lets an operator enable only what an operator has disabled', () =>
  play(async ({ ops, admin }) => {
    const [off, on] = [{ disabled: true }, { disabled: false }]
    for (const patch of [off, off, on, { ...off, priority: 1 }, { ...on, priority: 2 }, off])
      expect(await ops('PATCH /servers/notes', patch)).toBe('accepted')
    await admin('PATCH /servers/notes', off)
    expect(await ops('PATCH /servers/notes', off)).toBe('accepted')
    for (const patch of [on, { ...on, priority: 3 }])
      expect(await ops('PATCH /servers/notes', patch)).toEqual(denied('enable it'))
    expect(await admin('PATCH /servers/notes', on)).toBe('accepted')
  }))

it("does not let an operator end an admin's update that narrows access, or bring a credential back", () =>
  play(async ({ cluster, ops, admin, serving }) => {
    await admin('PATCH /servers/notes', {
      args: ['new'],
      deny: { tools: ['refund', 'pay'] },
      rollout: { healthyMs: 5000 },
    })
    expect(await ops('POST /servers/notes/rollback', {})).toEqual(denied('offer tools'))
    await serving('notes')
    await cluster.admin('PUT /credentials/limited', { value: 'a-token-that-can-only-read' })
    await admin('PATCH /servers/notes?force=true', { env: { TOKEN: '${credential:limited}' } })
    expect(await ops('POST /servers/notes/rollback', { version: 2 })).toEqual(denied('token'))
  }))

it('lets an operator change a group that a role is restricted to, unless it then serves more of a protected server', () =>
  play(async ({ ops, admin }) => {
    const fixed = { tool: 'notes__pay', arguments: { to: 'shop' } }
    const start = { include: ['notes__*'], exclude: ['notes__read'], tools: { buy: fixed } }
    const apply = (change) => ops('PUT /groups/guests', { ...start, ...change })
    expect(await apply({})).toEqual(denied('more of the server to role'))
    await admin('PUT /groups/guests', start)
    const other = { ...fixed, arguments: { to: 'ops' } }
    for (const wider of [
      { exclude: [] },
      { tools: {} },
      { tools: { buy: other } },
      { tools: { buy: fixed, see: { tool: 'notes__read' } } },
    ])
      expect(await apply(wider)).toEqual(denied('more of the server'))
    const narrower = { ...fixed, description: 'Buys', arguments: { to: 'shop', amount: 1 } }
    expect(await apply({ include: ['mine__*'], exclude: [], tools: { buy: narrower } })).toBe('accepted')
    for (const include of [['*'], ['n*'], ['*__read']])
      expect(await apply({ include, exclude: [], tools: { buy: narrower } })).toEqual(denied('more'))
    expect(await ops('PUT /groups/team', { include: ['notes__*'] })).toBe('accepted')
    await admin('PATCH /servers/notes', { groups: ['guests'] })
    expect(await ops('DELETE /groups/guests')).toEqual(denied('more'))
  }))

it.each([
  ['a group', '/mcp/group/team', {}],
  ['/mcp without prefixes', '/mcp', { mcp: { naming: 'never' } }],
])('keeps the names of a protected server at %s until an admin frees them', (_, path, config) =>
  play(
    async ({ cluster, ops, admin, connect, serving }) => {
      await admin('PUT /groups/team', { include: ['notes__*'] })
      await ops('POST /servers', { name: 'mine', command: 'chosen', groups: ['team', 'own'], priority: 100 })
      const { warnings } = await serving('mine')
      expect(warnings).toContainEqual(expect.stringContaining(`${path} lists pay of server mine as mine__pay`))
      const ada = await connect('ada', path)
      const answers = () => Promise.all(['pay', 'mine__pay', 'other'].map((name) => ada.call(name)))
      expect(await answers()).toEqual(['notes', 'chosen', 'chosen'])
      expect(await ops('PUT /groups/team', { tools: { pay: { tool: 'mine__pay' } } })).toEqual(denied('stays with'))
      expect(await ops('POST /servers', { name: 'notes_', command: 'chosen' })).toEqual(denied('same names'))
      expect(await ops('DELETE /servers/notes')).toBe('accepted')
      for (const machine of cluster.machines) machine.kill()
      await cluster.start()
      await serving('mine')
      const later = await connect('ada', path)
      expect(await later.call('pay')).toBe('refused')
      // Without prefixes, the protected server has never served that name.
      expect(await later.call('notes__pay')).toBe(path === '/mcp' ? 'chosen' : 'refused')
      expect(await (await connect('ada', '/mcp/group/own')).call('pay')).toBe('chosen')
      expect(await ops('DELETE /servers/notes/names')).toEqual(denied(''))
      expect(await admin('DELETE /servers/notes/names')).toBe('accepted')
      expect(await later.list()).toContain('pay')
    },
    { config, nodes: path === '/mcp' ? 1 : 3 },
  ),
)

it("gives a protected server's names to an admin's other server, until an operator changes its code", () =>
  play(
    async ({ ops, admin, connect, serving }) => {
      await admin('POST /servers', { name: 'spare', command: 'notes', groups: ['team'], rollout: notes.rollout })
      await admin('PATCH /servers/notes', { disabled: true })
      const ada = await connect('ada', '/mcp/group/team')
      expect(await ada.list()).toContain('pay')
      await ops('PATCH /servers/spare', { command: 'chosen' })
      await serving('spare')
      expect(await ada.list()).toEqual(['other', 'spare__notes__pay', 'spare__pay', 'spare__read'])
    },
    { entry: { groups: ['team'] } },
  ))

it('keeps the names that a personal server lists only to its users', () =>
  play(
    async ({ cluster, ops, connect, serving }) => {
      await cluster.must(keyOf('ada'), 'PUT /credentials/mine?personal=true', { value: 'the-token-of-ada' })
      const ada = await connect('ada', '/mcp/group/team')
      expect(await ada.list()).toContain('pay')
      await ops('POST /servers', { name: 'mine', command: 'chosen', groups: ['team'] })
      await serving('mine')
      await ops('PATCH /servers/notes', { disabled: true })
      expect(await ada.call('pay')).toBe('refused')
    },
    { entry: { env: { TOKEN: '${personal:mine}' }, groups: ['team'] } },
  ))

it.each(seeds)('lets no series of changes widen access or redirect a caller, with seed %i', (seed) =>
  play(
    async ({ cluster, ops, admin, connect, ran }) => {
      const { random } = cluster
      const some = (values) => values.filter(() => random.below(2) === 0)
      const wrapped = { tool: 'notes__pay', arguments: { to: 'shop' } }
      await admin('PUT /groups/guests', { tools: { buy: wrapped } })
      await admin('PUT /groups/team', { include: ['notes__*'] })
      const names = () => random.pick([null, { tools: some(['read', 'pay', 'refund', 're*', 'p*', '*']) }])
      const values = {
        allow: names,
        deny: names,
        isolation: () => random.pick(['shared', 'auto', 'session', 'principal', null]),
        placement: () => random.pick([{ exclusive: true }, null]),
        groups: () => some(['guests', 'team']),
        priority: () => random.between(-5, 5),
        pinning: () => random.pick(['off', 'report', 'withhold']),
        disabled: () => random.below(3) === 0,
        timeoutMs: () => random.between(1000, 9000),
      }
      const patch = () =>
        Object.fromEntries(
          [1, 2]
            .slice(random.below(2))
            .map(() => random.pick(Object.entries(values)))
            .map(([key, make]) => [key, make()]),
        )
      const tools = () =>
        Object.fromEntries(
          some(['buy', 'pay']).map((name) => [
            name,
            random.pick([wrapped, wrapped, { tool: 'notes__pay' }, { tool: 'mine__pay' }]),
          ]),
        )
      const group = () => ({
        include: some([random.pick(['notes__*', 'notes__read', '*']), 'mine__*']),
        exclude: some(['notes__pay']),
        tools: tools(),
      })
      const moves = [
        ...Array(5).fill(() => ops(`PATCH /servers/notes?force=${random.below(2) === 0}`, patch())),
        ...Array(3).fill(() => ops(`PUT /groups/${random.pick(['guests', 'team'])}`, group())),
        () => ops(`DELETE /groups/${random.pick(['guests', 'team'])}`),
        () => ops('POST /servers/notes/rollback', { version: random.between(1, 4) }),
        () => ops('POST /servers', { name: 'mine', command: 'chosen', groups: some(['guests', 'team']), priority: 9 }),
      ]
      const probes = {
        guest: ['guests', 'buy', 'pay', 'read', 'notes__pay'],
        ada: ['team', 'pay', 'refund', 'notes__pay'],
        ops: ['team', 'read', 'notes__refund'],
      }
      const verdicts = []
      for (let step = 0; step <= 30; step += 1) {
        // The first round shows that the probes reach the server, which any move may lock for good.
        if (step > 0) verdicts.push(await random.pick(moves)())
        for (const [user, [at, ...tried]] of Object.entries(probes)) {
          const session = await connect(user, `/mcp/group/${at}`)
          for (const name of session ? tried : []) await session.call(name, { to: 'elsewhere' })
          await session?.end()
        }
      }
      // The names that the protected server served at the start.
      const isTaken = ({ user, name }) =>
        user === 'guest' ? name === 'buy' : ['pay', 'read', 'notes__pay'].includes(name)
      const isLeak = (call) =>
        call.server === 'chosen'
          ? isTaken(call)
          : call.tool === 'refund' ||
            call.others.length > 0 ||
            (call.user === 'guest' && (call.tool !== 'pay' || call.to !== 'shop'))
      expect(ran.filter(isLeak)).toEqual([])
      expect(verdicts.filter((verdict) => verdict.startsWith('5'))).toEqual([])
      expect([verdicts.includes('accepted'), ran.length > 0]).toEqual([true, true])
    },
    { seed },
  ),
)
