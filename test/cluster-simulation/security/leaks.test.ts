/** A rotation with `endGrants` ends what the old secret has left pending, and lists what stays. */
import { expect, it, vi } from 'vitest'
import { accessState } from '../../../src/features/security/access/state.ts'
import { drawKey, tokenOf } from '../people.ts'
import { adminKey, simulate } from '../world/cluster.ts'
import { rewriteCommands } from '../world/inside.ts'
import { isAccepted, publicUrl, signIn } from './oauth-client.ts'

vi.setConfig({ testTimeout: 300_000 })

const note = (text) => ({ tool: 'desk__note', arguments: { text } })
const late = (text) => ({ steps: { nap: { sleepMs: 40_000 }, late: { ...note(text), dependsOn: ['nap'] } } })
const textsOf = (holdings) => holdings.map(({ text }) => text)
const kindsOf = (holdings) => holdings.map(({ kind }) => kind)
const invite = async (cluster, key, name) =>
  tokenOf((await cluster.must(key, 'POST /invitations', { name, roles: ['admin'] })).link)
const works = async (cluster, token) => (await cluster.send(null, 'POST /invitation/preview', { token })).status === 200

/** The scenario gets the texts that the server has received, and the admin key `ada`. */
function play({ nodes = 1, ...settings }, scenario) {
  const notes = []
  const record = ({ text }) => (notes.push(text), 'noted')
  const config = {
    auth: { apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }], authorizationServer: true },
    http: { publicUrl },
    policies: [{ name: 'ask', tools: ['desk__pay'], approval: {} }],
    ...settings,
  }
  const script = () => ({ tools: { note: record, pay: record } })
  return simulate({ nodes, config, scripts: { script } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'desk', command: 'script', isolation: 'shared' })
    await cluster.serverWhen('desk', ({ isServing }) => isServing)
    const { key: ada } = await cluster.admin('POST /keys', { name: 'ada', roles: ['admin'] })
    await scenario({ cluster, notes, ada })
  })
}

/** Returns a function that says which of the things are still pending. */
async function leavePending(cluster, key, label) {
  const link = await invite(cluster, key, label)
  const { tokens } = await signIn(cluster, key)
  const joinToken = await cluster.must(key, 'POST /tokens', {})
  const run = await cluster.must(key, 'POST /runs', { definition: late(label) })
  const held = await cluster.send(key, 'POST /tools/desk__pay/call', { arguments: { text: label }, timeoutMs: 500 })
  const params = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo: { name: label, version: '1' } }
  const headers = {
    authorization: `Bearer ${key}`,
    'content-type': 'application/json',
    accept: 'application/json, text/event-stream',
  }
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params })
  const session = (await cluster.fetch('/mcp', { method: 'POST', headers, body })).headers['mcp-session-id']
  return async () => {
    const isPending = {
      grants: await isAccepted(cluster, tokens),
      invitations: await works(cluster, link),
      'join-tokens':
        (await cluster.admin('GET /tokens')).tokens.find(({ id }) => id === joinToken.id).status === 'usable',
      runs: (await cluster.admin(`GET /runs/${run.id}`)).status !== 'cancelled',
      'held-calls': (await cluster.admin(`GET /approvals/${held.body.error.details.approval}`)).status === 'pending',
      sessions: (await cluster.admin('GET /sessions')).sessions.some(({ id }) => id === session),
    }
    return Object.keys(isPending).filter((kind) => isPending[kind])
  }
}

const pendingKinds = ['grants', 'invitations', 'join-tokens', 'runs', 'held-calls', 'sessions']

it('ends what is pending and lists the rest, while a plain rotation ends nothing', () =>
  play({}, async ({ cluster, notes, ada }) => {
    await cluster.admin('POST /keys', { name: 'bob', roles: ['client'] })
    await cluster.must(ada, 'POST /keys/bob/rotate', {})
    await cluster.must(ada, 'POST /keys', { name: 'spare', roles: ['admin'] })
    await cluster.must(ada, 'POST /servers', { name: 'mine', command: 'script' })
    await cluster.must(ada, 'PUT /credentials/db', { value: 'a-secret' })
    await cluster.must(ada, 'PUT /groups/front', { include: ['desk__*'] })
    await cluster.must(ada, 'PUT /workflows/nightly', { ...late('stored'), schedule: { cron: '0 3 1 1 *' } })
    await cluster.admin('PUT /groups/others', { include: ['desk__*'] })
    await cluster.must(ada, 'POST /workflows/nightly/runs', {})
    const [leaked, others] = [
      await leavePending(cluster, ada, 'leaked'),
      await leavePending(cluster, adminKey, 'other'),
    ]
    expect(await cluster.admin('POST /keys/ada/rotate', {})).not.toHaveProperty('ended')
    await cluster.time.sleep(5000)
    expect(await leaked()).toEqual(pendingKinds)

    const { key, ended, stays, unattributed, warnings } = await cluster.admin('POST /keys/ada/rotate', {
      endGrants: true,
    })
    expect([kindsOf(ended), kindsOf(unattributed), warnings]).toEqual([pendingKinds, ['other'], []])
    expect(textsOf(stays).slice(1)).toEqual([
      '2 keys (spare, bob)',
      '1 stored credential (db)',
      '1 server definition (mine)',
      '1 group (front)',
      '1 workflow (nightly)',
      '1 schedule (nightly)',
      '1 run (nightly)',
    ])
    const later = await leavePending(cluster, key, 'later')
    await cluster.admin('POST /keys/ada/rotate', {})
    await cluster.time.sleep(60_000)
    expect([await leaked(), await others(), await later()]).toEqual([[], pendingKinds, pendingKinds])
    expect(notes.toSorted((a, b) => a.localeCompare(b))).toEqual(['later', 'other', 'stored'])
  }))

it('is finished by the other nodes if its node dies, and is safe to repeat', () =>
  play({ nodes: 3 }, async ({ cluster, ada }) => {
    const leaked = await leavePending(cluster, ada, 'leaked')
    const leader = cluster.machine((await cluster.admin('GET /status')).leader)
    const machine = cluster.machines.find((each) => each !== leader)
    const change = { endGrants: true, newKey: drawKey(cluster.random) }
    const answer = cluster.send(adminKey, 'POST /keys/ada/rotate', change, { machine })
    const isCommitted = () => leader.parts.cluster.module(accessState).tables.leaks.has('ada')
    while (!isCommitted()) await cluster.time.sleep(1)
    machine.kill()
    expect((await answer).status).toBe(0)
    await cluster.waitFor('the end', async () => (await leaked()).length === 0)
    const later = await leavePending(cluster, change.newKey, 'later')
    expect((await cluster.admin('POST /keys/ada/rotate', change)).ended).toEqual([])
    expect(await later()).toEqual(pendingKinds)
  }))

it('lets the leaked secret leave nothing during an overlap, and cancels what it has approved', () =>
  play(
    {
      policies: ['one', 'two'].map((name) => ({
        name,
        tools: ['desk__pay'],
        approval: { roles: [name === 'one' ? 'admin' : 'viewer'] },
      })),
    },
    async ({ cluster, notes, ada }) => {
      const { key: bob } = await cluster.admin('POST /keys', { name: 'bob', roles: ['client'] })
      const held = await cluster.send(bob, 'POST /tools/desk__pay/call', {
        arguments: { text: 'paid' },
        timeoutMs: 500,
      })
      const approval = `/approvals/${held.body.error.details.approval}`
      await cluster.must(ada, `POST ${approval}/approve`, {})
      const { ended, warnings } = await cluster.admin('POST /keys/ada/rotate', { endGrants: true, overlapMs: 600_000 })
      expect([textsOf(ended), warnings]).toEqual([
        ['1 approved call (desk__pay)'],
        [expect.stringContaining('overlap')],
      ])
      const link = await invite(cluster, ada, 'eve')
      await cluster.must(ada, 'POST /tokens', {})
      await cluster.must(ada, 'POST /runs', { definition: late('overlap') })
      await expect(signIn(cluster, ada)).rejects.toBeDefined()
      await cluster.admin('POST /keys/ada/rotate', {})
      await cluster.time.sleep(60_000)
      const [{ status }] = (await cluster.admin('GET /tokens')).tokens
      expect([await works(cluster, link), status, (await cluster.admin(`GET ${approval}`)).status, notes]).toEqual([
        false,
        'revoked',
        'cancelled',
        [],
      ])
    },
  ))

it('lists a stored setting, also after another admin has changed its section', () =>
  play({}, async ({ cluster, ada }) => {
    const roles = { wide: { tools: ['*'] } }
    await cluster.must(ada, 'PUT /settings/auth.roles', roles)
    const remedy = () => cluster.admin('POST /keys/ada/rotate', { endGrants: true })
    expect(textsOf((await remedy()).stays)).toContain('1 stored setting (auth.roles)')
    await cluster.admin('PUT /settings/auth.roles', { ...roles, narrow: { tools: ['desk__note'] } })
    expect(textsOf((await remedy()).stays)).toContain('1 stored setting (auth.roles)')
  }))

it('names a group that has no recorded author to an admin', () =>
  play({}, async ({ cluster, ada }) => {
    // Releases up to 0.5.0 noted no author.
    rewriteCommands(cluster, 'authors', ({ name, input }) => ({ name, input: { ...input, key: 'unrelated' } }))
    await cluster.must(ada, 'PUT /groups/front', { include: ['desk__*'] })
    const { unattributed } = await cluster.admin('POST /keys/ada/rotate', { endGrants: true })
    expect(kindsOf(unattributed)).toEqual(['groups', 'other'])
    const { key } = await cluster.admin('POST /keys', { name: 'bob', roles: ['client'] })
    expect((await cluster.must(key, 'POST /keys/bob/rotate', { endGrants: true })).unattributed).toEqual([])
  }))

it("keeps a link ended when a new key gets its inviter's name", () =>
  play({}, async ({ cluster }) => {
    const { key } = await cluster.admin('POST /keys', { name: 'brief', roles: ['admin'], expiresInMs: 5000 })
    const link = await invite(cluster, key, 'eve')
    await cluster.time.sleep(10_000)
    await cluster.admin('POST /keys', { name: 'brief', roles: ['admin'] })
    expect(await works(cluster, link)).toBe(false)
  }))

it('proposes nothing for a secret in place of a name', () =>
  play({}, async ({ cluster, ada }) => {
    const link = await invite(cluster, ada, 'eve')
    await cluster.time.sleep(5000)
    const applied = () => cluster.machines[0].parts.cluster.state.appliedIndex
    const before = applied()
    for (const route of [`DELETE /invitations/${link}`, `DELETE /keys/${ada}`, `POST /keys/${ada}/rotate`])
      expect((await cluster.send(adminKey, route, route.startsWith('POST') ? {} : undefined)).status).toBe(404)
    expect(applied()).toBe(before)
    await cluster.time.sleep(2000)
    expect(JSON.stringify([await cluster.admin('GET /audit'), cluster.lines])).not.toMatch(/q[ki]1\./)
  }))
