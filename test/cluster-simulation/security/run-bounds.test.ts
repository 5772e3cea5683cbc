/** A run keeps the bounds of the key, grant and endpoint that started it. */
import { expect, it, vi } from 'vitest'
import { grantTo, publicUrl } from '../sign-in.ts'
import { adminKey, simulate } from '../world/cluster.ts'
import { dropField } from '../world/inside.ts'

vi.setConfig({ testTimeout: 300_000 })

const keyOf = (name) => `the-key-of-${name}-0123456789`
const fileKey = (name, role, key = keyOf(name)) => ({ name, key, roles: [role] })
const apiKeys = [
  fileKey('admin', 'admin', adminKey),
  fileKey('ops', 'operator'),
  fileKey('viewer', 'viewer'),
  fileKey('lead', 'lead'),
  fileKey('chief', 'chief'),
  fileKey('bob', 'client'),
]
const roles = { lead: { tools: ['none'] }, chief: { tools: ['none'] } }
const note = (text, server = 'desk') => ({ tool: `${server}__note`, arguments: { text } })
const late = (text) => ({ steps: { nap: { sleepMs: 8000 }, late: { ...note(text), dependsOn: ['nap'] } } })

/** The scenario gets the texts that the servers have received, and a client key `ada`. */
function play(scenario, policies = [], settings = {}) {
  const notes = []
  const script = () => ({ tools: { note: ({ text }) => (notes.push(text), `noted ${text}`), pin: () => 'pinned' } })
  const config = {
    auth: { apiKeys, roles, authorizationServer: true },
    http: { publicUrl },
    mcp: { builtinTools: 'all', planningTools: true },
    policies,
    ...settings,
  }
  return simulate({ nodes: 1, config, scripts: { script } }, async (cluster) => {
    for (const [name, isolation] of Object.entries({ desk: 'shared', own: 'principal' })) {
      await cluster.admin('POST /servers', { name, command: 'script', isolation })
      await cluster.serverWhen(name, ({ isServing }) => isServing)
    }
    const { key: ada } = await cluster.admin('POST /keys', { name: 'ada', roles: ['client'] })
    const ended = (id) =>
      cluster.waitFor(`run ${id} to end`, async () => {
        const run = await cluster.admin(`GET /runs/${id}`)
        return run.finishedAt && run
      })
    async function reload(change) {
      change(cluster.machines[0].config)
      await cluster.admin('POST /config/reload', {})
    }
    await scenario({ cluster, notes, ada, ended, reload })
  })
}

/** Returns a function that calls a tool with a token that the key's holder has consented to. */
async function signIn(cluster, key, path) {
  const token = await grantTo({ cluster, entrance: () => cluster.next() }, key, path)
  return async (name, input) => {
    const _meta = {
      'io.modelcontextprotocol/protocolVersion': '2026-07-28',
      'io.modelcontextprotocol/clientCapabilities': {},
    }
    const headers = {
      authorization: `Bearer ${token}`,
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
      'mcp-protocol-version': '2026-07-28',
      'mcp-method': 'tools/call',
      'mcp-name': name,
    }
    const params = { name, arguments: input, _meta }
    const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params })
    const { text } = await cluster.fetch(path, { method: 'POST', headers, body, timeoutMs: 60_000 })
    const { result, error } = JSON.parse(text.startsWith('{') ? text : text.match(/(?<=^data: )\{.*$/gm).at(-1))
    return { ...result?.structuredContent, text: JSON.stringify(result ?? error) }
  }
}

it('ends the runs of a revoked grant, with their children, compensations and retries', () =>
  play(async ({ cluster, notes, ada, ended }) => {
    await cluster.admin('PUT /workflows/later', late('child'))
    const use = await signIn(cluster, ada, '/mcp')
    const steps = {
      early: { ...note('early'), compensate: note('undo') },
      child: { workflow: 'later', dependsOn: ['early'] },
    }
    const runs = [
      await use('quorate__execute_workflow', { definition: { steps } }),
      await use('quorate__run_workflow', { name: 'later' }),
    ]
    const withKey = await cluster.must(ada, 'POST /runs', { definition: late('key') })
    await cluster.waitFor('the first step', () => notes.includes('early'))
    const { grants } = await cluster.admin('GET /grants')
    await cluster.admin(`DELETE /grants/${grants[0].id}`)

    const [oneOff, stored] = [await ended(runs[0].id), await ended(runs[1].id)]
    expect([oneOff.status, stored.status]).toEqual(['compensation-failed', 'cancelled'])
    expect(oneOff.steps.early.compensation.error.message).toContain('the grant that started this run')
    await cluster.admin(`POST /runs/${oneOff.id}/retry`, {})
    expect([(await ended(oneOff.id)).status, (await ended(withKey.id)).status]).toEqual([
      'compensation-failed',
      'succeeded',
    ])
    expect(notes).toEqual(['early', 'key'])
  }))

it("ends a one-off run with its key, and leaves a stored workflow's run to the name", () =>
  play(async ({ cluster, notes, ada, ended }) => {
    await cluster.admin('PUT /workflows/later', late('stored'))
    await cluster.admin('PUT /workflows/inner', late('started by a step'))
    const start = { tool: 'quorate__run_workflow', arguments: { name: 'inner' } }
    const oneOff = await cluster.must(ada, 'POST /runs', { definition: { steps: { ...late('once').steps, start } } })
    const stored = await cluster.must(ada, 'POST /workflows/later/runs', {})
    await cluster.time.sleep(1000)
    await cluster.admin('DELETE /keys/ada')
    const { key } = await cluster.admin('POST /keys', { name: 'ada', roles: ['client'], fresh: false })

    expect([(await ended(oneOff.id)).status, (await ended(stored.id)).status]).toEqual(['cancelled', 'succeeded'])
    const { runs } = await cluster.admin('GET /runs?workflow=inner')
    expect((await ended(runs[0].id)).status).toBe('cancelled')
    expect(notes).toEqual(['stored'])
    expect((await cluster.must(key, `GET /runs/${oneOff.id}`)).steps.start.output).toContain('withheld')
  }))

it('continues a one-off run through the rotation of its key, also in a file', () =>
  play(async ({ cluster, notes, ada, ended, reload }) => {
    const runs = [
      await cluster.must(ada, 'POST /runs', { definition: late('ada') }),
      await cluster.must(keyOf('bob'), 'POST /runs', { definition: late('bob') }),
    ]
    await cluster.must(ada, 'POST /keys/ada/rotate', {})
    await reload(({ auth }) => auth.apiKeys.push(fileKey('bob', 'client', keyOf('bob-again'))))
    await reload(({ auth }) => (auth.apiKeys = auth.apiKeys.filter(({ key }) => key !== keyOf('bob'))))
    for (const { id } of runs) expect((await ended(id)).status).toBe('succeeded')
    expect(notes.toSorted()).toEqual(['ada', 'bob'])
  }))

it("keeps what a group's token starts within the group", () =>
  play(async ({ cluster, notes, ada }) => {
    await cluster.admin('PUT /workflows/served', { expose: true, steps: { a: note('served', 'own') } })
    await cluster.admin('PUT /workflows/other', { steps: { a: note('other', 'own') } })
    await cluster.serverWhen('workflows', ({ isServing }) => isServing)
    const builtins = ['execute_workflow', 'run_workflow', 'call_tool'].map((name) => `quorate__${name}`)
    await cluster.admin('PUT /groups/front', {
      include: ['desk__note', 'workflows__served', ...builtins],
      tools: { pinned: { tool: 'desk__pin', arguments: { board: 'public' } } },
    })
    const use = await signIn(cluster, ada, '/mcp/group/front')
    const execute = (step) => use('execute_workflow', { definition: { steps: { a: step } }, wait: true })

    for (const step of [note('inside'), { tool: 'quorate__call_tool', arguments: { name: 'workflows__served' } }]) {
      const { status, text } = await execute(step)
      expect(status, text).toBe('succeeded')
    }
    for (const step of [note('outside', 'own'), { tool: 'desk__pin' }])
      expect((await execute(step)).text).toContain('no server offers you the tool')
    const relayed = { name: 'own__note', arguments: { text: 'relayed' } }
    for (const refused of [
      await execute({ workflow: 'other' }),
      await execute({ tool: 'quorate__call_tool', arguments: relayed }),
      await use('run_workflow', { name: 'other', wait: true }),
      await use('call_tool', relayed),
    ])
      expect(refused.text).toContain('with a token for group front')
    expect(notes).toEqual(['inside', 'served'])
  }))

it('binds the route for one-off runs by the policies on execute_workflow', () =>
  play(
    async ({ cluster, notes, ada, reload }) => {
      const request = { definition: { steps: { a: note('once') } }, wait: true }
      const { status, body } = await cluster.send(ada, 'POST /runs', request)
      expect([status, body.error.message]).toEqual([403, expect.stringContaining('No plans')])

      await reload((config) => {
        config.mcp.planningTools = false
        config.policies = [{ name: 'ask', tools: ['quorate__execute_workflow'], approval: {} }]
      })
      expect(await cluster.admin('GET /policies')).toMatchObject({ policies: [{ toolCount: 1 }], warnings: [] })
      expect((await cluster.send(ada, 'POST /runs', { definition: { steps: {} } })).status).toBe(400)
      const held = cluster.send(ada, 'POST /runs', request)
      const pending = async () => (await cluster.admin('GET /approvals?status=pending')).approvals[0]
      const { id, arguments: shown } = await cluster.waitFor('the approval', pending)
      expect([shown.definition, notes]).toEqual([request.definition, []])
      await cluster.admin(`POST /approvals/${id}/approve`, {})
      expect((await held).body).toMatchObject({ status: 'succeeded', startedBy: 'key:ada' })
      expect(notes).toEqual(['once'])
    },
    [{ name: 'never', tools: ['quorate__execute_workflow'], deny: 'No plans' }],
  ))

it("shows a viewer no value of a one-off run, or of a run that used a user's own process", () =>
  play(async ({ cluster, ada }) => {
    const failing = { dependsOn: ['a'], value: '${{ int(steps.a.output) }}' }
    await cluster.admin('PUT /workflows/common', { steps: { a: note('planted') } })
    await cluster.admin('PUT /workflows/personal', { steps: { a: note('planted', 'own'), failing } })
    await cluster.admin('PUT /workflows/parent', { steps: { a: { workflow: 'personal' } } })
    const stored = (name) => cluster.must(ada, `POST /workflows/${name}/runs?wait=true`, {})
    const oneOff = await cluster.must(ada, 'POST /runs', { definition: { steps: { a: note('planted') } }, wait: true })
    const sees = async (key, route) => JSON.stringify(await cluster.must(key, route)).includes('planted')

    expect(await sees(keyOf('viewer'), `GET /runs/${(await stored('common')).id}`)).toBe(true)
    for (const { id } of [oneOff, await stored('personal')])
      for (const route of [`GET /runs/${id}`, `GET /runs/${id}/steps/a`]) {
        const readers = [ada, keyOf('ops'), keyOf('viewer')]
        expect(await Promise.all(readers.map((key) => sees(key, route))), route).toEqual([true, true, false])
      }
    const { id } = await stored('parent')
    for (const route of [`GET /runs/${id}`, `GET /runs/${id}/report`])
      expect((await cluster.must(keyOf('viewer'), route)).error.message, route).toContain('withheld')
    const { runs } = await cluster.must(keyOf('viewer'), 'GET /runs?status=failed')
    expect(runs.map(({ error }) => error.message.includes('withheld'))).toEqual([true, true, true])
  }))

it.each(['this release', '0.4.0'])('checks a step of %s by its server as it was then', (release) =>
  play(async ({ cluster, ada }) => {
    if (release === '0.4.0') dropField(cluster, 'workflows', 'isPrivate')
    await cluster.admin('PUT /workflows/personal', { steps: { a: note('planted', 'own') } })
    async function runAfter(route, body) {
      await cluster.admin(route, body)
      await cluster.time.sleep(2000)
      await cluster.serverWhen('own', ({ isServing }) => isServing)
      return (await cluster.must(ada, 'POST /workflows/personal/runs?wait=true', {})).id
    }
    const isShown = async (id) =>
      JSON.stringify(await cluster.must(keyOf('viewer'), `GET /runs/${id}/steps/a`)).includes('noted planted')

    const before = await runAfter('GET /servers/own', undefined)
    const after = await runAfter('PATCH /servers/own?force=true', { isolation: 'shared' })
    expect([await isShown(before), await isShown(after)]).toEqual([false, true])
    await cluster.admin('DELETE /servers/own')
    const anew = await runAfter('POST /servers', { name: 'own', command: 'script', isolation: 'shared' })
    expect([await isShown(before), await isShown(anew)]).toEqual([false, true])
  }),
)

it("blocks an answer of a file's server after a reload has made it shared", () =>
  play(
    async ({ cluster, ada, reload }) => {
      await cluster.serverWhen('filed', ({ isServing }) => isServing)
      await cluster.admin('PUT /workflows/personal', { steps: { a: note('planted', 'filed') } })
      const run = async () => (await cluster.must(ada, 'POST /workflows/personal/runs?wait=true', {})).id
      const output = async (id) => (await cluster.must(keyOf('viewer'), `GET /runs/${id}`)).steps.a.output
      const before = await run()
      await reload(({ mcpServers }) => (mcpServers.filed.isolation = 'shared'))
      await cluster.time.sleep(5000)
      expect([await output(before), await output(await run())]).toEqual([
        expect.stringContaining('withheld'),
        'noted planted',
      ])
    },
    [],
    { mcpServers: { filed: { command: 'script', isolation: 'principal' } } },
  ))

it('lets only the roles that a policy names now release a held call', () =>
  play(
    async ({ cluster, notes, ada, reload }) => {
      const held = cluster.send(ada, 'POST /tools/desk__note/call', { arguments: { text: 'held' } })
      const { id } = await cluster.waitFor('the hold', async () => (await cluster.admin('GET /approvals')).approvals[0])
      await reload(({ policies }) => (policies[0].approval.roles = ['chief']))
      const approve = async (who) => (await cluster.send(keyOf(who), `POST /approvals/${id}/approve`, {})).status
      expect([await approve('lead'), notes]).toEqual([404, []])
      expect([await approve('chief'), (await held).status, notes]).toEqual([200, 200, ['held']])
    },
    [{ name: 'ask', tools: ['desk__note'], approval: { roles: ['lead'] } }],
  ))

it('tests a policy for a fresh key under its own id', () =>
  play(
    async ({ cluster }) => {
      const { key } = await cluster.admin('POST /keys', { name: 'eve', roles: ['client'], fresh: true })
      const { principal: id } = await cluster.must(key, 'GET /whoami')
      expect(id).toMatch(/^key:eve#/)
      for (const principal of ['eve', id])
        expect((await cluster.admin('POST /policies/test', { tool: 'desk__note', principal })).principal.id).toBe(id)
    },
    [{ name: 'never', tools: ['desk__pin'], deny: 'No' }],
  ))

it('says that a policy on another built-in tool leaves its route open', () =>
  play(
    async ({ cluster }) => {
      const open = [expect.stringMatching(/^policy "set_state": .*PUT \/v1\/kv.*quorate__set_state\) stays open/)]
      await cluster.time.sleep(2000)
      expect((await cluster.admin('GET /policies')).warnings).toEqual(open)
      expect((await cluster.admin('GET /status')).warnings).toEqual(expect.arrayContaining(open))
      const tested = async (tool) => (await cluster.admin('POST /policies/test', { tool })).warnings
      expect([await tested('quorate__set_state'), await tested('quorate__execute_workflow')]).toEqual([open, []])
    },
    ['set_state', 'execute_workflow'].map((name) => ({ name, tools: [`quorate__${name}`], deny: 'No' })),
  ))
