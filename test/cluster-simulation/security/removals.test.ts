/** The removal of a person leaves nothing that acts for them. */
import { expect, it, vi } from 'vitest'
import { apply } from '../apply/applying.ts'
import { tokenOf } from '../people.ts'
import { adminKey, isolate, leaderOf, onEveryRun } from '../world/cluster.ts'
import { note, play, tokenFor } from './company.ts'
import { isAccepted, signIn } from './oauth-client.ts'

vi.setConfig({ testTimeout: 300_000 })

const ticking = { steps: { one: note('tick') }, schedule: { cron: '*/20 * * * * *' } }
const saga = {
  steps: {
    book: { ...note('book'), compensate: note('unbook') },
    nap: { sleepMs: 90_000, dependsOn: ['book'] },
    late: { ...note('late'), dependsOn: ['nap'] },
  },
}
const textsOf = (holdings) => holdings.map(({ text }) => text.replace(/ \(.*/, ''))
const mail = (cluster, key, machine?) =>
  cluster.send(key, 'POST /tools/mail__note/call', { arguments: { text: 'mail' } }, { machine })
const ownProcesses = (cluster) => cluster.processesOf('mail').filter(({ link }) => link.env.TOKEN === 'her-own-token')

/** Returns a function that says which of her things still act. */
async function settleIn(cluster, key) {
  await cluster.must(key, 'PUT /credentials/token?personal=true', { value: 'her-own-token' })
  await cluster.waitFor('her process', async () => (await mail(cluster, key)).status === 200)
  await cluster.must(key, 'PUT /credentials/db', { value: 'a-shared-secret' })
  await cluster.must(key, 'PUT /workflows/tick', ticking)
  await cluster.must(key, 'PUT /workflows/saga', saga)
  const run = await cluster.must(key, 'POST /workflows/saga/runs', {})
  const link = tokenOf((await cluster.must(key, 'POST /invitations', { name: 'friend', roles: ['admin'] })).link)
  const joinToken = await cluster.must(key, 'POST /tokens', {})
  const held = await cluster.send(key, 'POST /tools/desk__pay/call', { arguments: { text: 'pay' }, timeoutMs: 500 })
  const headers = {
    authorization: `Bearer ${key}`,
    'content-type': 'application/json',
    accept: 'application/json, text/event-stream',
  }
  const params = { protocolVersion: '2025-06-18', capabilities: {}, clientInfo: { name: 'editor', version: '1' } }
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params })
  const session = (await cluster.fetch('/mcp', { method: 'POST', headers, body })).headers['mcp-session-id']
  let hasStream = true
  const ended = () => (hasStream = false)
  cluster.fetch('/v1/events', { headers, timeoutMs: 600_000 }).then(ended, ended)
  await cluster.time.sleep(1000)
  const acting = async () => {
    const acts = {
      process: ownProcesses(cluster).length > 0,
      schedule: !(await cluster.admin('GET /workflows/tick')).schedule.paused,
      run: !(await cluster.admin(`GET /runs/${run.id}`)).finishedAt,
      invitation: (await cluster.send(null, 'POST /invitation/preview', { token: link })).status === 200,
      joinToken: (await cluster.admin('GET /tokens')).tokens.find(({ id }) => id === joinToken.id).status === 'usable',
      heldCall: (await cluster.admin(`GET /approvals/${held.body.error.details.approval}`)).status === 'pending',
      session: (await cluster.admin('GET /sessions')).sessions.some(({ id }) => id === session),
      stream: hasStream,
    }
    return Object.keys(acts).filter((kind) => acts[kind])
  }
  expect(await acting()).toHaveLength(8)
  return { acting, run }
}

it.each(['jwt:ada', 'key:ada'])(
  'ends all that acts for %s, names the rest, and revives nothing for a successor',
  (id) =>
    play({}, async (cluster, calls) => {
      const isKey = id.startsWith('key:')
      const newKey = async () =>
        (await cluster.admin('POST /keys', { name: 'ada', roles: ['admin'], fresh: false })).key
      const key = isKey ? await newKey() : tokenFor('ada', ['platform'])
      const grant = isKey ? await signIn(cluster, key) : null
      const { acting, run } = await settleIn(cluster, key)
      const keyed = (token) =>
        cluster.must(token, 'POST /tools/desk__note/call', { arguments: { text: 'keyed' }, idempotencyKey: 'k' })
      await keyed(key)
      const { removal } = await cluster.admin('GET /people/ada')

      const removed = await cluster.admin('DELETE /people/ada')
      calls.length = 0
      expect(removed).toMatchObject({ id, ...removal, unconfirmed: [], warnings: [] })
      expect(removed.ends.map(({ kind }) => kind)).toEqual([
        'files',
        'accounts',
        ...(isKey ? ['grants'] : []),
        'invitations',
        'join-tokens',
        'runs',
        'held-calls',
        'sessions',
      ])
      expect([textsOf(removed.pauses), textsOf(removed.stays)]).toEqual([
        ['1 schedule'],
        ['1 stored credential', '2 workflows', '1 run'],
      ])
      expect(removed.runsToUndo).toEqual([{ id: run.id, workflow: 'saga', steps: ['book'] }])
      expect((await cluster.send(key, 'GET /whoami')).status).toBe(401)
      const grantState = grant && [await isAccepted(cluster, grant.tokens), (await grant.refresh(grant.tokens)).error]
      expect(grantState).toEqual(isKey ? [false, 'invalid_grant'] : null)
      await cluster.waitFor('the end', async () => (await acting()).length === 0, 10_000)
      expect(await cluster.admin(`DELETE /people/${id}`)).toMatchObject({ ends: [], runsToUndo: removed.runsToUndo })
      expect(await cluster.admin(`GET /people/${id}`)).toMatchObject({
        status: 'removed',
        removedBy: 'key:admin',
        roles: [],
      })
      expect((await cluster.send(adminKey, 'POST /workflows/tick/resume', {})).body.error.message).toContain(
        'apply the workflow again with "quorate workflow apply"',
      )

      expect((await cluster.send(adminKey, `POST /people/${id}/readmit`, {})).status).toBe(isKey ? 409 : 200)
      const next = isKey ? await newKey() : key
      expect((await mail(cluster, next)).body.error.code).toBe('credential-required')
      expect((await cluster.send(adminKey, `POST /runs/${run.id}/retry`, {})).body.error.message).toContain(
        `quorate run resolve ${run.id} book --outcome succeeded`,
      )
      await cluster.admin(`POST /runs/${run.id}/resolve`, { step: 'book', outcome: 'succeeded' })
      await cluster.time.sleep(100_000)
      expect([calls, await acting()]).toEqual([[], []])
      await keyed(next)
      expect((await cluster.must(next, 'PUT /workflows/tick', ticking)).schedule).toMatchObject({
        paused: false,
        runsAs: id,
      })
      await cluster.time.sleep(20_000)
      expect(calls).toEqual(['keyed', 'tick'])
      const { records } = await cluster.admin('GET /audit?action=person.remove')
      expect(records.map(({ target }) => target)).toEqual([id, id])
    }),
)

it('is finished by the other nodes if its node dies', () =>
  play({ nodes: 3 }, async (cluster) => {
    const { acting } = await settleIn(cluster, tokenFor('ada', ['platform']))
    const leader = leaderOf(cluster)
    const machine = cluster.machines.find((each) => each !== leader)
    const { removals, uncleared } = leader.parts.access.policies.state.tables
    const answer = cluster.send(adminKey, 'DELETE /people/jwt:ada', undefined, { machine })
    while (!removals.has('jwt:ada')) await cluster.time.sleep(1)
    machine.kill()
    expect((await answer).status).toBe(0)
    await cluster.waitFor('the end', async () => (await acting()).length === 0 && uncleared.size === 0)
  }))

it('reaches a node that has missed both the removal and the readmission', () =>
  play({ nodes: 3 }, async (cluster) => {
    const ada = tokenFor('ada', ['staff'])
    await cluster.must(ada, 'PUT /credentials/token?personal=true', { value: 'her-own-token' })
    await cluster.waitFor('her process', async () => (await mail(cluster, ada)).status === 200)
    const [{ machine: away, options }] = ownProcesses(cluster)
    const swept = new Set()
    onEveryRun(cluster, ({ programs }, { id }) => {
      programs.removeEndedHomes = async (hasEnded) => {
        if (hasEnded(options.server.account)) swept.add(id)
      }
    })
    const repair = isolate(cluster, away.id)
    const others = { machine: cluster.machines.find((each) => each !== away) }
    await cluster.time.sleep(10_000)
    expect((await cluster.admin('DELETE /people/ada', undefined, others)).unconfirmed).toEqual([away.id])
    await cluster.admin('POST /people/ada/readmit', {}, others)
    await cluster.must(ada, 'PUT /credentials/token?personal=true', { value: 'her-new-token' }, others)
    expect(swept).not.toContain(away.id)
    repair()
    await cluster.waitFor(
      'her old process and files to go',
      () => ownProcesses(cluster).length === 0 && swept.has(away.id),
    )
    await cluster.waitFor('her new account', async () =>
      (await mail(cluster, ada, away)).text.includes('her-new-token'),
    )
  }))

it('lets apply give an unchanged schedule a new principal', () =>
  play({}, async (cluster, calls) => {
    const file = { name: 'tick', ...ticking }
    await apply(cluster, file, { key: tokenFor('ada', ['platform']) })
    expect((await apply(cluster, file)).changes).toEqual([])
    await cluster.admin('DELETE /people/ada')
    expect(await apply(cluster, file)).toMatchObject({
      changes: ['change workflow tick'],
      warnings: [expect.stringMatching(/^changing workflow tick, .* from jwt:ada/)],
    })
    await cluster.waitFor('a firing', () => calls.includes('tick'))
    expect((await apply(cluster, file)).changes).toEqual([])
  }))

it('refuses a user who has never called, and does not echo a secret', () =>
  play({}, async (cluster) => {
    expect((await cluster.admin('DELETE /people/jwt:auth0%7Cnew')).warnings).toEqual([
      expect.stringContaining('check the id'),
    ])
    expect((await cluster.send(tokenFor('auth0|new', ['staff']), 'GET /whoami')).text).toContain('has been removed')
    const { key } = await cluster.admin('POST /keys', { name: 'bob', roles: ['client'] })
    for (const name of ['nobody', 'key:nobody', 'system', key])
      expect((await cluster.send(adminKey, `DELETE /people/${name}`)).status).toBe(404)
    await cluster.time.sleep(2000)
    expect(JSON.stringify([await cluster.admin('GET /audit'), cluster.lines])).not.toContain(key)
  }))
