import { expect, it } from 'vitest'
import { archiveOf, restoreBackup, simulate } from '../world/cluster.ts'
import { apply, exported } from './applying.ts'

const notes = () => ({ tools: { read: () => 'read', write: () => 'written' } })
const broken = () => {
  throw new Error('does not start')
}
const scripts = { notes, broken }
const one = { nodes: 1, scripts }
const nightly = { name: 'nightly', schedule: { cron: '0 3 * * *' }, steps: { read: { tool: 'notes__read' } } }
const team = {
  mcpServers: { notes: { command: 'notes', env: { TOKEN: 'first-secret' } } },
  groups: { reading: { include: ['notes__read'] } },
  auth: { roles: { reader: { groups: ['reading'] } } },
  policies: [{ name: 'no-writes', tools: ['notes__write'], deny: 'closed' }],
}
const namesOf = async (cluster) => (await cluster.admin('GET /managed')).objects.map(({ name }) => name)
const keyOf = async (cluster, name, role) => (await cluster.admin('POST /keys', { name, roles: [role] })).key
const definitionOf = async (cluster, name) => (await cluster.admin(`GET /servers/${name}`)).definition

it('creates everything, and then writes nothing', () =>
  simulate({ scripts }, async (cluster) => {
    const first = await apply(cluster, [team, nightly])
    expect(first.changes).toEqual([
      'add role reader',
      'add policy no-writes',
      'add server notes',
      'add group reading',
      'add workflow nightly',
    ])
    expect(first.plan.schedules).toEqual([{ workflow: 'nightly', runsAs: 'key:admin' }])
    expect(first.warnings).toEqual([])
    const other = await keyOf(cluster, 'other', 'admin')
    const second = await apply(cluster, [team, nightly], { key: other, prune: true })
    expect(second).toMatchObject({ changes: [], writes: [], warnings: [] })
    expect(second.plan.schedules).toEqual(first.plan.schedules)

    await keyOf(cluster, 'ada', 'reader')
    await keyOf(cluster, 'watcher', 'viewer')
    const rotated = { mcpServers: { notes: { command: 'notes', env: { TOKEN: 'second-secret' } } } }
    await cluster.admin('POST /tools/notes__read/call', { arguments: {} })
    const { plan } = await apply(cluster, rotated)
    expect(plan.changes).toMatchObject([{ keys: [{ key: 'env.TOKEN' }], users: 1, affects: 'ada, admin, other' }])
    expect(JSON.stringify(plan.changes)).not.toContain('-secret')
  }))

it('warns of a rule that protects nothing, and of a schedule that a restore has paused', () =>
  simulate({ scripts }, async (cluster) => {
    const mistyped = {
      ...team,
      auth: { roles: { reader: { groups: ['readin'] } } },
      policies: [{ ...team.policies[0], tools: ['notes__wirte'] }],
    }
    expect((await apply(cluster, [mistyped, nightly])).warnings).toEqual([
      expect.stringContaining('notes__wirte'),
      expect.stringMatching(/restricted to readin, but there is no such group/),
    ])
    expect((await apply(cluster, [team, nightly])).warnings).toEqual([])

    await restoreBackup(cluster)
    expect(await apply(cluster, [team, nightly], { onlyCompares: true })).toMatchObject({
      changes: [],
      warnings: [expect.stringMatching(/nightly is paused.*"quorate workflow resume nightly"/)],
    })
    await cluster.admin('POST /workflows/nightly/resume', {})
    expect((await apply(cluster, [team, nightly])).warnings).toEqual([])
  }))

it('changes nothing if any object has a mistake, and names the line of each', () =>
  simulate(one, async (cluster) => {
    const text = `
groups: { fine: { include: ['a__*'] } }
mcpServers:
  fine: { command: notes }
  wrong:
    command: notes
    timeoutMs: soon
---
alerts:
  webhook: { url: '[stored]' }
`
    const error = await apply(cluster, text).catch((thrown) => thrown)
    expect(error.details.problems).toEqual([
      expect.stringMatching(/^team.yaml:10: alerts.webhook.url: is a placeholder/),
      expect.stringMatching(/^team.yaml:7: mcpServers.wrong.timeoutMs: expected/),
    ])
    expect([await namesOf(cluster), await exported(cluster)]).toEqual([[], ''])
  }))

it('finishes after an interruption at any write, and can then prune all that it has made', () =>
  simulate(one, async (cluster) => {
    const keep = { groups: { keep: { include: ['x__*'] } } }
    const changed = {
      ...team,
      mcpServers: { notes: { command: 'notes', deny: { tools: ['write'] } } },
      policies: [{ name: 'no-writes', tools: ['notes__erase'], deny: 'closed' }],
    }
    await apply(cluster, keep)
    const empty = await exported(cluster)
    for (let writes = 1, wasInterrupted = true; wasInterrupted; writes += 1) {
      wasInterrupted = false
      for (const files of [[keep, team, nightly], [keep, changed], [keep]]) {
        let count = 0
        const afterWrite = () => (count += 1) === writes && Promise.reject((wasInterrupted = true))
        await apply(cluster, files, { prune: true, afterWrite }).catch(
          (error) => error === true || Promise.reject(error),
        )
        await apply(cluster, files, { prune: true })
        expect((await apply(cluster, files, { prune: true })).writes).toEqual([])
        expect(await exported(cluster)).not.toContain(':next')
      }
      expect([await exported(cluster), await namesOf(cluster)]).toEqual([empty, ['keep']])
    }
  }))

it('prunes only what it has made for this owner', () =>
  simulate(one, async (cluster) => {
    const keep = { groups: { keep: { include: ['x__*'] } } }
    await cluster.admin('POST /servers', { name: 'earlier', command: 'notes' })
    await apply(cluster, { auth: { roles: { theirs: { tools: ['*'] } } } }, { owner: 'others' })
    await apply(cluster, [keep, team, nightly, { mcpServers: { earlier: { command: 'notes' } } }])
    // A person deletes each object, and makes another of its name.
    await cluster.admin('DELETE /servers/notes')
    await cluster.admin('POST /servers', { name: 'notes', command: 'notes' })
    await cluster.admin('DELETE /groups/reading')
    await cluster.admin('PUT /groups/reading', { include: ['notes__*'] })
    await cluster.admin('DELETE /workflows/nightly')
    await cluster.admin('PUT /workflows/nightly', nightly)
    await cluster.admin('DELETE /settings/policies')
    await cluster.admin('PUT /settings/policies', team.policies)
    // An edit does not end a claim.
    await cluster.admin('PUT /settings/auth.roles', { theirs: { tools: ['*'] }, reader: { tools: ['*'] } })

    expect((await apply(cluster, keep)).writes).toEqual([])
    const { changes, plan } = await apply(cluster, keep, { prune: true })
    expect(changes).toEqual(['remove role reader'])
    expect(plan.kept).toMatchObject([{ name: 'earlier', prunable: false }])
    expect((await apply(cluster, keep, { prune: true, takeOver: true })).changes).toEqual(['remove server earlier'])
    expect(await namesOf(cluster)).toEqual(['keep', 'theirs'])
  }))

it('warns of a change by hand, which the next run undoes', () =>
  simulate(one, async (cluster) => {
    await apply(cluster, [team, nightly])
    const edits = [
      await cluster.admin('PATCH /servers/notes', { timeoutMs: 5000 }),
      await cluster.admin('PUT /groups/reading', { include: ['notes__*'] }),
      await cluster.admin('DELETE /workflows/nightly'),
      await cluster.admin('PUT /settings/auth.roles', { reader: { tools: ['*'] } }),
    ]
    for (const { warnings } of edits) expect(warnings).toContainEqual(expect.stringContaining('is managed by "team"'))
    const { changes, warnings } = await apply(cluster, [team, nightly])
    expect(changes).toEqual([
      'change role reader',
      'change server notes',
      'change group reading',
      'add workflow nightly',
    ])
    expect(warnings).toEqual([])
  }))

it('does not take a server for its own that a person has added after an interruption', () =>
  simulate(one, async (cluster) => {
    const afterWrite = () => Promise.reject(new Error('interrupted'))
    await expect(apply(cluster, team, { afterWrite })).rejects.toThrow('interrupted')
    await cluster.admin('POST /servers', { name: 'notes', command: 'notes' })
    expect((await apply(cluster, { groups: team.groups }, { prune: true })).changes).toEqual(['add group reading'])
  }))

it("refuses another owner's object until it is taken over", () =>
  simulate(one, async (cluster) => {
    const files = { groups: team.groups }
    await apply(cluster, files, { owner: 'others' })
    await expect(apply(cluster, files)).rejects.toThrow(/group reading is managed by "others".*--take-over/)
    expect((await apply(cluster, files, { takeOver: true })).writes).toEqual(['managed.claim'])
    expect((await apply(cluster, nightly, { owner: 'others', prune: true })).changes).toEqual(['add workflow nightly'])
  }))

it('gives an operator no more than the ordinary operations do', () =>
  simulate(one, async (cluster) => {
    await cluster.admin('PUT /credentials/licence', { value: 'private-licence' })
    const entry = { command: 'notes', env: { KEY: '${credential:licence}' } }
    await apply(cluster, { mcpServers: { notes: entry } })
    const key = await keyOf(cluster, 'ops', 'operator')
    const changed = { mcpServers: { notes: { ...entry, args: ['--print-env'] } }, groups: team.groups }
    await expect(apply(cluster, changed, { key })).rejects.toMatchObject({ code: 'denied' })
    await expect(apply(cluster, { policies: team.policies }, { key })).rejects.toMatchObject({ code: 'denied' })
    const claim = { owner: 'ops', objects: [{ kind: 'role', name: 'reader' }] }
    expect((await cluster.send(key, 'POST /managed/claim', claim)).status).toBe(403)
    expect(await namesOf(cluster)).toEqual(['notes'])
    expect((await apply(cluster, [{ groups: team.groups }, nightly], { key })).changes).toHaveLength(2)
  }))

it("refuses what a node's file declares differently, and names the node", () => {
  const config = { mcpServers: { notes: { command: 'notes' } }, groups: team.groups, policies: team.policies }
  return simulate({ ...one, config }, async (cluster) => {
    await cluster.serverWhen('notes', ({ isServing }) => isServing)
    await cluster.waitFor('the policy', async () => (await cluster.admin('GET /settings')).settings.length > 0)
    const differing = {
      mcpServers: { notes: { command: 'notes', timeoutMs: 1234 } },
      groups: { reading: { include: ['notes__*'] } },
      policies: [{ ...team.policies[0], deny: 'open' }],
    }
    const { details } = await apply(cluster, differing).catch((error) => error)
    expect(details.problems).toEqual(Array(3).fill(expect.stringContaining('file of n1')))
    expect((await apply(cluster, config)).changes).toEqual(['add policy no-writes'])
  })
})

it("keeps a new server's defaults, unless the file sets the keys", () =>
  simulate(one, async (cluster) => {
    const applied = async (keys) => {
      await apply(cluster, { mcpServers: { notes: { command: 'notes', ...keys } } })
      const { command: _, ...definition } = await definitionOf(cluster, 'notes')
      return definition
    }
    const timeoutMaxMs = 1_800_000
    const defaults = {
      isolation: 'principal',
      lostState: 'fail',
      volume: { home: true, exclude: ['.cache'], bytesMax: '1GiB', per: 'principal' },
      placement: { users: 'spread', replicas: 1 },
      questions: true,
      timeoutMaxMs,
    }
    expect(await applied({ state: 'stateful' })).toEqual(defaults)
    expect(await applied({ timeoutMs: 5000 })).toEqual({ ...defaults, timeoutMs: 5000 })
    expect(await applied({ placement: { replicas: 2 } })).toEqual({ ...defaults, placement: { replicas: 2 } })
    expect(await applied({ timeoutMaxMs: 90_000 })).toEqual({ ...defaults, timeoutMaxMs: 90_000 })
    expect(await applied({})).toEqual(defaults)
    expect(await applied({ state: 'stateless' })).toEqual({
      isolation: 'shared',
      placement: { replicas: 1 },
      questions: true,
      timeoutMaxMs,
    })
    await cluster.admin('PATCH /servers/notes', { disabled: true })
    await applied({ state: 'stateless' })
    expect((await cluster.admin('GET /servers/notes')).disabled).toBe(false)
  }))

it('stops at a rollback, and widens nothing', () =>
  simulate(one, async (cluster) => {
    await apply(cluster, team)
    const failing = { ...team, mcpServers: { notes: { command: 'broken' } }, policies: [] }
    await expect(apply(cluster, failing, { prune: true })).rejects.toThrow('rolled back')
    expect((await apply(cluster, team, { onlyCompares: true })).changes).toEqual([])
  }))

const registry = { allowCommands: true, allowEnv: ['REGION'] }
const everything = `
mcpServers:
  plain: { command: notes, state: stateless, disabled: true }
  secret:
    command: notes
    args: [--token, hidden-1, '--api-key=\${credential:licence}']
    env: { A: hidden-2, B: '\${credential:licence}', C: '\${REGION:-hidden-3}', D: 1234567 }
  stored: { command: notes, volume: true, env: { FILE: '\${QUORATE_VOLUME}/notes.db' } }
  boxed: { command: notes, args: ['https://api.example.org/v1'], sandbox: true }
  hosted:
    url: https://mcp.example.org/mcp?key=hidden-4
    headers: { Authorization: 'Bearer \${credential:licence}', X-Key: hidden-5 }
    disabled: true
groups:
  fixed:
    instructions: 'Costs $\${PRICE}'
    tools: { mine: { tool: plain__read, arguments: { user: '\${{ principal.id }}' } } }
auth:
  roles: { reader: { tools: ['\${SERVER}__*'] } }
policies: [{ name: b, tools: [x__y], deny: 'not $\${THIS}' }, { name: a, tools: [x__z], approval: {} }]
alerts: { webhook: { url: 'https://hooks.example.org/\${HOOK}' } }
llm: { baseUrl: 'https://llm.example.org/v1', model: small, apiKey: hidden-7 }
`

it('exports no secret, and what it exports makes no difference', () =>
  simulate({ ...one, config: { registry } }, async (cluster) => {
    await cluster.admin('PUT /credentials/licence', { value: 'hidden-licence' })
    await apply(cluster, everything, { env: { HOOK: 'hidden-6', SERVER: 'plain' } })
    await cluster.admin('POST /servers', { name: 'bare', command: 'npx', args: ['-y', 'notes'], disabled: true })
    await cluster.admin('POST /servers', { name: 'packaged', command: 'npx -y notes', state: 'unknown' })
    await cluster.admin('PUT /workflows/nightly', nightly)
    const text = await exported(cluster)
    expect(text).not.toMatch(/hidden|1234567/)
    for (const kept of [
      'Bearer ${credential:licence}',
      '--api-key=${credential:licence}',
      '${QUORATE_VOLUME}/notes.db',
    ])
      expect(text).toContain(kept)
    expect((await apply(cluster, text, { owner: 'export', onlyCompares: true })).changes).toEqual([])

    const edited = (from: string, to: string) => apply(cluster, text.replace(from, to), { onlyCompares: true })
    const { plan } = await edited('- --token', '- --verbose\n      - --token')
    expect(plan.changes).toMatchObject([{ name: 'secret', keys: [{ key: 'args' }] }])
    await expect(edited('- --token', '- --name')).rejects.toThrow('args[1]: is a placeholder')
    await expect(edited('url: "[stored]"\n    headers', 'url: https://other.example.org\n    headers')).rejects.toThrow(
      'headers.X-Key: [stored] cannot keep a secret whose destination changes',
    )
  }))

it('finds no difference after applying any form of a server, also in its export', () =>
  simulate({ ...one, config: { registry } }, async (cluster) => {
    const headers = { 'content-type': 'application/octet-stream' }
    const { digest } = await cluster.admin('POST /packages', archiveOf({ release: 'one', needs: 'part' }), { headers })
    const forms = [
      { command: 'npx -y notes', package: false },
      { command: ['npx', '-y', 'notes@1.0.0'], type: 'stdio', timeout: 30 },
      { command: 'notes', package: { upload: digest } },
      { command: 'uv run notes', package: { upload: digest } },
      { command: 'uv run notes', package: { upload: digest, install: false } },
      { command: 'node main.js', package: { upload: digest, install: true } },
      { command: 'notes', timeoutMs: null, env: { EMPTY: '', NONE: null, ON: true }, args: [8080] },
      { command: 'notes', placement: { replicas: null }, isolation: 'session' },
      { command: 'notes', placement: { exclusive: true }, sandbox: false },
      { command: 'notes', env: { API: 'https://api.example.org' }, sandbox: { allowHosts: ['other.example.org'] } },
      { command: 'notes', isolation: 'principal', metadata: { token: 'hidden' }, groups: ['g'] },
      { command: 'notes', env: { OWN: '${personal:key}' } },
      { endpoints: [{ url: 'https://a.example.org/mcp?key=hidden' }, { url: 'https://b.example.org/mcp' }] },
      { url: 'https://a.example.org/${REGION:-eu}', oauth: { clientId: 'id', clientSecret: 'hidden' } },
    ]
    for (const form of forms) {
      const files = {
        mcpServers: {
          changed: { ...form, disabled: true },
          [`new${forms.indexOf(form)}`]: { ...form, disabled: true },
        },
      }
      await apply(cluster, files, { prune: true })
      expect((await apply(cluster, files)).writes, JSON.stringify(form)).toEqual([])
      const text = await exported(cluster)
      expect([text.includes('changed:'), text.includes('hidden')]).toEqual([true, false])
      expect((await apply(cluster, text)).plan.changes).toEqual([])
    }
    const wrong = { mcpServers: { each: { command: 'notes', timeoutMs: '5000' } } }
    await expect(apply(cluster, wrong)).rejects.toThrow(/team.yaml:4: mcpServers.each.timeoutMs: .*remove the quotes/)
  }))

it('replaces the issuer and its client while servers come and go', () =>
  simulate(one, async (cluster) => {
    const filesOf = (name: string) => ({
      mcpServers: { [name]: { command: 'notes' } },
      auth: {
        roles: { [name]: { tools: [`${name}__*`] } },
        jwt: { issuer: `https://${name}.example.org`, audience: 'quorate', defaultRoles: [name] },
        login: { clientId: 'id', clientSecret: 'hidden' },
      },
    })
    await apply(cluster, filesOf('old'))
    const { warnings } = await apply(cluster, filesOf('new'), { prune: true })
    const text = await exported(cluster)
    expect([warnings, /hidden|old/.test(text)]).toEqual([[], false])
    for (const files of [filesOf('new'), text])
      expect((await apply(cluster, files, { prune: true })).writes).toEqual([])
  }))

it('exports what a new cluster takes', async () => {
  const files = [{ ...team, mcpServers: { notes: { command: 'notes', state: 'stateful' } } }, nightly]
  const text = await simulate(one, (cluster) => apply(cluster, files).then(() => exported(cluster)))
  expect(await simulate(one, (cluster) => apply(cluster, text).then(() => exported(cluster)))).toBe(text)
})
