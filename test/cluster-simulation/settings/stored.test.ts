import { expect, it } from 'vitest'
import { apply, exported } from '../apply/applying.ts'
import { analyst, apiKeys, jwt, keyOf, login, noDrop, play } from './team.ts'

const webhook = {
  url: 'https://chat.example.org/hooks/the-secret-of-the-hook',
  headers: { 'x-token': 'a-secret-header' },
}
const llm = { baseUrl: 'https://models.example.org/v1', model: 'small', apiKey: 'the-secret-of-the-model' }

it('applies stored roles and policies on every node at once, and says whom they affect', () =>
  play(async (cluster, { allowed, origins, warnings, quiet }) => {
    expect(await allowed()).toBe('bob read, bob drop')
    expect(await warnings()).toContain('the role "analyst" is not defined, so it grants nothing to key "ada"')
    const sections = { 'auth.roles': { analyst }, policies: [noDrop] }
    const plan = await cluster.admin('PATCH /settings', { sections, dryRun: true })
    expect(plan.changes).toMatchObject([
      { name: 'analyst', action: 'add', affects: { keys: ['ada'], tokens: false } },
      { name: 'no-drop', action: 'add', affects: { keys: ['admin', 'ops', 'bob'] } },
    ])
    expect(await origins()).toEqual({})
    const { revision, unconfirmed } = await cluster.admin('PATCH /settings', { sections })
    expect([unconfirmed, await allowed()]).toEqual([[], 'ada read, bob read'])
    expect(await origins()).toEqual({ 'auth.roles.analyst': 'stored', 'policies.no-drop': 'stored' })
    await quiet()

    const spelledOut = { analyst: { ...analyst, prompts: [] } }
    expect(await cluster.admin('PUT /settings/auth.roles', spelledOut)).toMatchObject({ revision, changes: [] })
    const removal = await cluster.admin('DELETE /settings/auth.roles')
    expect(removal.warnings).toEqual(['the role "analyst" ends, but is still held by 1 key'])
    expect(await allowed()).toBe('bob read')
  }))

it('lets a file win by name, and says so', () =>
  play(async (cluster, { allowed, origins, reload, warned, quiet }) => {
    const n2 = cluster.machine('n2')
    await reload(n2, (file) => (file.auth.roles = { analyst: { tools: ['sql__*'] } }))
    const { overridden } = await cluster.admin('PUT /settings/auth.roles', { analyst, auditor: {} })
    expect(overridden).toEqual([{ key: 'auth.roles.analyst', files: ['n2'] }])
    expect(await origins()).toEqual({ 'auth.roles.analyst': 'file n2', 'auth.roles.auditor': 'stored' })
    expect(await allowed()).toContain('ada drop')
    await warned(/the file of n2 wins over the stored value of auth\.roles\.analyst/)
    await reload(n2, (file) => delete file.auth.roles)
    expect(await allowed()).toBe('ada read, bob read, bob drop')
    await quiet()
  }))

it('seals secrets, shows none, and keeps one only for the same destination', () =>
  play(
    async (cluster, { refusal }) => {
      const sections = { 'auth.jwt': jwt, 'auth.login': login, alerts: { webhook }, llm }
      await cluster.admin('PATCH /settings', { sections })
      const shown = await cluster.admin('GET /settings')
      const { parts } = cluster.machine('n1')
      const audit = await cluster.admin('GET /audit')
      expect(JSON.stringify([shown, parts.cluster.capture(), audit, cluster.lines])).not.toMatch(
        /the-secret-of|a-secret-header/,
      )
      expect(JSON.stringify(audit)).toContain('auth.jwt, auth.login, alerts, llm')
      expect(shown.stored.llm).toEqual({ ...llm, apiKey: '[stored]' })
      expect((await cluster.admin('PATCH /settings', { sections: shown.stored })).changes).toEqual([])

      const tuned = await cluster.admin('PUT /settings/llm', { ...shown.stored.llm, model: 'large' })
      expect(tuned.changes).toMatchObject([{ action: 'change', keys: ['model'] }])
      expect(parts.settings.local.get('llm').value).toMatchObject({ model: 'large', apiKey: llm.apiKey })
      const elsewhere = 'https://other.example.org'
      for (const moved of [
        { llm: { ...shown.stored.llm, baseUrl: elsewhere } },
        { alerts: { webhook: { ...shown.stored.alerts.webhook, url: elsewhere } } },
        { 'auth.login': { ...shown.stored['auth.login'], tokenUrl: elsewhere } },
        { 'auth.jwt': { ...jwt, issuer: elsewhere }, 'auth.login': shown.stored['auth.login'] },
      ])
        expect(await refusal('PATCH /settings', { sections: moved })).toMatch(/^400 .*whose destination changes/)
      expect(await refusal('PUT /settings/llm', { ...llm, headers: { key: '[stored]' } })).toContain(
        'no secret to keep',
      )

      expect(parts.access.policies.loginSettings().login.clientSecret).toBe(login.clientSecret)
      const { warnings } = await cluster.admin('PUT /settings/auth.jwt', { ...jwt, issuer: elsewhere })
      expect([warnings, parts.access.policies.loginSettings()]).toEqual([
        [expect.stringContaining('previous issuer')],
        null,
      ])
    },
    { nodes: 1 },
  ))

it('refuses what a stored setting must not do, and changes nothing', () =>
  play(
    async (cluster, { refusal }) => {
      await cluster.admin('PUT /settings/auth.roles', { analyst: { operations: ['*.*', 'settings.*'] } })
      const { revision } = await cluster.admin('GET /settings')
      for (const who of ['ops', 'ada'])
        for (const route of ['GET /settings', 'DELETE /settings/policies', 'POST /settings/adopt'])
          expect(await refusal(route, undefined, who)).toMatch(/^403/)
      for (const [section, value, message] of [
        ['auth.apiKeys', [], 'section'],
        ['auth.roles', { analyst: { tool: [] } }, 'did you mean tools'],
        ['auth.roles', { admin: { tools: ['a'] } }, 'a built-in role accepts only rateLimit'],
        ['auth.roles', [], 'auth.roles'],
        ['auth.login', login, 'needs auth.jwt'],
        ['auth.jwt', { ...jwt, defaultRoles: ['anlyst'] }, 'unknown role "anlyst"'],
        ['auth.jwt', { ...jwt, issuer: 'http://id.example.org' }, 'https'],
        ['auth.jwt', { ...jwt, jwksUrl: 'https://keys.example.com' }, 'not in registry.allowHosts'],
        ['policies', [{ ...noDrop, when: 'arguments.' }], 'policy "no-drop"'],
        ['policies', [noDrop, noDrop], 'same name'],
        ['policies', {}, 'policies'],
        ['alerts', { webhook: { url: 'http://169.254.0.1/' } }, 'link-local'],
        ['llm', { ...llm, baseUrl: 'https://example.com' }, 'not in registry.allowHosts'],
      ] as [string, unknown, string][])
        expect(await refusal(`PUT /settings/${section}`, value)).toMatch(new RegExp(`^400 .*${message}`, 's'))
      const mixed = { sections: { policies: [noDrop], llm: { model: 1 } } }
      expect(await refusal('PATCH /settings', mixed)).toMatch(/^400/)
      expect(await refusal('PUT /settings/policies?ifRevision=0', [noDrop])).toMatch(/^409/)
      expect((await cluster.admin('GET /settings')).revision).toBe(revision)

      const { warnings } = await cluster.admin('PUT /settings/llm', { ...llm, apiKey: '${MACHINE}' })
      expect(warnings).toEqual([expect.stringContaining('llm.apiKey: a node never expands')])
      expect(cluster.machine('n1').parts.settings.local.get('llm').value.apiKey).toBe('${MACHINE}')
    },
    { nodes: 1, config: { registry: { allowHosts: ['*.example.org'], allowEnv: ['MACHINE'] } } },
  ))

it('cannot turn authentication on', () =>
  play(
    async (cluster, { refusal }) => {
      expect(await refusal('PUT /settings/auth.jwt', jwt)).toMatch(/^409 authentication is off/)
      await cluster.admin('PUT /settings/policies', [noDrop])
      expect((await cluster.send(null, 'POST /tools/sql__drop/call', {})).status).toBe(403)
    },
    { nodes: 1, config: { auth: {} } },
  ))

it('refuses a change that leaves no admin', () =>
  play(
    async (cluster, { refusal, reload }) => {
      await cluster.admin('PUT /settings/auth.roles', { analyst: { operations: ['admin'] } })
      await reload(cluster.machine('n1'), (file) => (file.auth.apiKeys = apiKeys.slice(1)))
      expect(await refusal('DELETE /settings/auth.roles', undefined, 'ada')).toMatch(/^409 .*without an admin/)
      await cluster.must(keyOf('ada'), 'PUT /settings/policies', [noDrop])
    },
    { nodes: 1 },
  ))

it("warns while one node's file has the only webhook or model, and adopts them", () =>
  play(
    async (cluster, { warned, warnings, origins, reload, quiet }) => {
      await cluster.admin('PUT /settings/auth.roles', { analyst })
      await warned(
        /only the file of n1 has an alert webhook.*adopt --node n1[^]*queries to n1, n3 have no model.*adopt --node n2/,
      )
      const { departures } = await cluster.admin('GET /settings')
      expect(departures.map(({ settings }) => settings)).toEqual([['alerts'], ['llm'], []])
      for (const node of ['n1', 'n2'])
        await cluster.admin('POST /settings/adopt', { node }, { machine: cluster.machine('n3') })
      await quiet()
      const { local } = cluster.machine('n3').parts.settings
      expect([local.get('alerts').value.webhook, local.get('llm').value]).toMatchObject([webhook, llm])
      expect((await cluster.admin('GET /settings')).stored.llm).toEqual({ ...llm, apiKey: '[stored]' })

      await reload(cluster.machine('n2'), (file) => (file.llm = { ...llm, model: 'other' }))
      expect(await warnings()).toContain('the file of n2 wins over the stored value of llm')
      await reload(cluster.machine('n2'), (file) => delete file.llm)
      await reload(cluster.machine('n1'), (file) => delete file.alerts)
      expect(await origins()).toMatchObject({ alerts: 'stored', llm: 'stored' })
      await reload(cluster.machine('n3'), (file) => (file.registry.allowHosts = ['chat.example.org']))
      expect(await warnings(cluster.machine('n3'))).toContain('this node does not use the stored llm')
      expect(local.get('llm').value.baseUrl).toBeNull()
    },
    { configure: ({ id, config }) => Object.assign(config, { n1: { alerts: { webhook } }, n2: { llm } }[id]) },
  ))

it("does not take the server of exposed workflows for one from a node's file", () =>
  play(
    async (cluster) => {
      await cluster.admin('PUT /workflows/report', { expose: true, steps: { read: { tool: 'sql__read' } } })
      await cluster.time.sleep(5000)
      const [{ settings }] = (await cluster.admin('GET /settings')).departures
      expect(settings.filter((key) => key.startsWith('mcpServers.'))).toEqual(['mcpServers.sql'])
    },
    { nodes: 1 },
  ))

const recordedArguments = async (cluster, marker: string) => {
  for (const machine of cluster.machines)
    await cluster.must(keyOf('bob'), 'POST /tools/sql__read/call', { arguments: { marker } }, { machine })
  await cluster.time.sleep(2000)
  const { records } = await cluster.admin('GET /audit?target=sql__read')
  return records.flatMap((record) => (JSON.stringify(record).includes(marker) ? record.node : [])).toSorted()
}

it('records arguments on every node once audit.arguments is applied, until it is pruned', () =>
  play(async (cluster, { origins }) => {
    const file = 'audit: { arguments: true }'
    expect(await recordedArguments(cluster, 'before')).toEqual([])
    expect((await apply(cluster, file)).changes).toEqual(['add section audit.arguments'])
    expect(await recordedArguments(cluster, 'stored')).toEqual(['n1', 'n2', 'n3'])
    expect(await origins()).toEqual({ 'audit.arguments': 'stored' })
    expect((await apply(cluster, await exported(cluster))).changes).toEqual([])
    expect((await apply(cluster, 'audit: { arguments: false }')).changes).toEqual(['change section audit.arguments'])
    expect(await recordedArguments(cluster, 'switched-off')).toEqual([])
    await apply(cluster, file)
    await apply(cluster, 'groups: { empty: {} }', { prune: true })
    expect(await recordedArguments(cluster, 'pruned')).toEqual([])
    await expect(apply(cluster, 'audit: { stdout: true }')).rejects.toThrow(
      "audit.stdout: belongs in a node's own file",
    )
    await expect(apply(cluster, 'audit: { arguments: all }')).rejects.toThrow('audit.arguments: expected true or false')
    await expect(apply(cluster, 'audit: true')).rejects.toThrow('audit: expected')
    await cluster.admin('PUT /settings/audit.arguments', true)
    expect(await origins()).toEqual({ 'audit.arguments': 'stored' })
  }))

it("lets a node's file switch audit.arguments on, and adopts that", () =>
  play(async (cluster, { origins, reload }) => {
    await reload(cluster.machine('n2'), (file) => (file.audit = { ...file.audit, arguments: true }))
    expect([await recordedArguments(cluster, 'own'), await origins()]).toEqual([
      ['n2'],
      { 'audit.arguments': 'file n2' },
    ])
    await expect(apply(cluster, 'audit: { arguments: false }')).rejects.toThrow('file of n2 has another value')
    await cluster.admin('POST /settings/adopt', { node: 'n2' })
    expect(await recordedArguments(cluster, 'adopted')).toEqual(['n1', 'n2', 'n3'])
  }))

it('stores no audit.arguments below feature level 14', () =>
  play(
    async (cluster) => {
      await expect(apply(cluster, 'audit: { arguments: true }')).rejects.toThrow('from feature level 14')
      await cluster.admin('POST /settings/adopt', { node: 'n1' })
      expect((await cluster.admin('GET /settings')).stored).not.toHaveProperty(['audit.arguments'])
    },
    { config: { cluster: { featureLevelMax: 13 }, audit: { arguments: true } } },
  ))
