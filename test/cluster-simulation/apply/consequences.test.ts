/** A change says what it strands, and the status says what is broken. */
import { describe, expect, it } from 'vitest'
import { jwt, tokenFor } from '../security/company.ts'
import { entries, inOffice, places } from '../user-files/office.ts'
import { adminKey } from '../world/cluster.ts'
import { apply } from './applying.ts'

const one = { nodes: 1 }
const plain = { command: 'notes', state: 'stateless', sandbox: true }
const using = (tool: string, more = {}) => ({ name: 'report', steps: { read: { tool } }, ...more })
const statusOf = async (cluster, key = adminKey) => (await cluster.must(key, 'GET /status')).warnings
const preview = async (cluster, change, key = adminKey) =>
  (await cluster.must(key, 'POST /changes/preview', change)).consequences

describe('references', () => {
  it("names another owner's workflow, its parent and a group in the plan, and then in the status", () =>
    inOffice(one, async ({ cluster }) => {
      await apply(cluster, { mcpServers: { old: plain, kept: plain } })
      const theirs = [
        using('old__read'),
        { name: 'outer', steps: { inner: { workflow: 'report' } } },
        { groups: { desk: { include: ['old__*', '*__read'] } } },
      ]
      await apply(cluster, theirs, { owner: 'others' })
      expect(await statusOf(cluster)).toEqual([])
      const faults = [
        'workflow report calls old__read, but there is no server old',
        'workflow outer starts workflow report, which has a step that cannot run',
        'group desk includes old__*, but there is no server old',
      ]
      const { warnings } = await apply(cluster, { mcpServers: { kept: plain } }, { prune: true })
      expect(warnings).toEqual(faults.map((fault) => `after this change, ${fault}`))
      expect(await statusOf(cluster)).toEqual(faults)
      expect((await apply(cluster, theirs, { owner: 'others', onlyCompares: true })).warnings).toEqual(faults)
      expect((await apply(cluster, { mcpServers: { old: plain } })).warnings).toEqual([])
      expect(await statusOf(cluster)).toEqual([])
    }))

  it('warns of nothing if the same run renames a server in its workflow too', () =>
    inOffice(one, async ({ cluster }) => {
      for (const name of ['old', 'next'])
        expect(
          (await apply(cluster, [{ mcpServers: { [name]: plain } }, using(`${name}__read`)], { prune: true })).warnings,
        ).toEqual([])
    }))

  it('gives the same answer to each single command, and only counts what the caller may not read', () =>
    inOffice(one, async ({ cluster, add, hire }) => {
      await add('s', plain)
      await cluster.admin('PUT /workflows/report', using('s__read'))
      const warningsOf = async (patch) => (await cluster.admin('PATCH /servers/s?dryRun=true', patch)).warnings.join()
      expect(await warningsOf({ deny: { tools: ['re*'] } })).toContain('calls s__read, but server s hides it')
      expect(await warningsOf({ disabled: true })).toContain('calls s__read, but server s is disabled')
      expect(await warningsOf({ deny: { tools: ['write'] }, args: ['-v'] })).not.toContain('report')

      const viewer = await hire('viewer', { roles: ['viewer'] })
      await expect(preview(cluster, { servers: { s: null } }, viewer)).rejects.toThrow('right to server.remove')
      await cluster.admin('PUT /settings/auth.roles', {
        keeper: { tools: ['*'], operations: ['server.*', 'cluster.status'] },
      })
      const keeper = await hire('keeper', { roles: ['keeper'] })
      const counted = ['1 object that you may not read is affected (workflow); ask an admin']
      expect((await cluster.must(keeper, 'DELETE /servers/s')).warnings).toEqual(counted)
      expect(await statusOf(cluster, keeper)).toEqual(counted)
    }))

  it('names the ended key as the cause if a run of a stored workflow is denied', () =>
    inOffice(one, async ({ cluster, add, hire }) => {
      await add('s', plain)
      const steps = { gate: { approval: { message: 'go?' } }, read: { tool: 's__read', dependsOn: ['gate'] } }
      await cluster.admin('PUT /workflows/report', { name: 'report', steps })
      const { id } = await cluster.must(await hire('ci', { roles: ['operator'] }), 'POST /workflows/report/runs', {})
      const show = () => cluster.admin(`GET /runs/${id}`)
      await cluster.waitFor('the approval', async () => (await show()).status === 'waiting')
      await cluster.admin('DELETE /keys/ci')
      await cluster.admin(`POST /runs/${id}/approve`, {})
      await cluster.waitFor('the failure', async () => (await show()).status === 'failed')
      expect((await show()).error.message).toContain(
        'no longer valid: key:ci was revoked, or has expired; start a new run',
      )
    }))

  it('warns of a schedule whose key was revoked, until it is taken over', () =>
    inOffice(one, async ({ cluster, hire }) => {
      const files = [{ mcpServers: { s: plain } }, using('s__read', { schedule: '0 3 * * *' })]
      const runOf = async (name) => ({ key: await hire(name, { roles: ['operator'] }), repository: 'infra' })
      const [old, next] = [await runOf('ci'), await runOf('ci-2')]
      await apply(cluster, files, old)
      expect((await apply(cluster, files, { ...next, takeOver: true })).changes).toEqual([])
      expect((await preview(cluster, { keys: { ci: ['viewer'] } }))[0].text).toContain('may not call s__read')
      const warned = [expect.stringContaining('the schedule of workflow report runs as key:ci, which has ended')]
      expect((await cluster.admin('DELETE /keys/ci')).warnings).toEqual(warned)
      expect(await statusOf(cluster)).toEqual(warned)
      expect(await apply(cluster, files, next)).toMatchObject({ writes: [], warnings: warned })
      expect((await apply(cluster, files, { ...next, takeOver: true })).warnings).toEqual([])
      expect((await cluster.admin('GET /workflows/report')).schedule.runsAs).toBe('key:ci-2')
    }))
})

describe('files and accounts', () => {
  it.each(places)('names whose files in a %s a removal or an update strands', (place) =>
    inOffice({}, async ({ cluster, add, hire, write, read }) => {
      await add('s', entries[place])
      await write(await hire('ada'), 's', 'note')
      await read(await hire('reader'), 's')
      const stranded = [{ kind: 'files', name: 's', count: 1, users: ['key:ada'] }]
      expect(await preview(cluster, { servers: { s: { ...entries[place], timeoutMs: 9000 } } })).toEqual([])
      expect(
        await preview(cluster, {
          servers: {
            s: {
              ...entries[place],
              state: 'stateless',
              isolation: undefined,
              volume: undefined,
              placement: undefined,
              lostState: undefined,
            },
          },
        }),
      ).toMatchObject(stranded)
      expect(await preview(cluster, { servers: { s: null } })).toMatchObject(stranded)
      const { warnings } = await cluster.must(await hire('ops', { roles: ['operator'] }), 'DELETE /servers/s')
      expect(warnings).toEqual([
        expect.stringMatching(/^removing server s leaves the files of 1 user [^(]* unreachable/),
      ])
    }),
  )

  const noHome = { volume: { per: 'principal' } }
  const byPath = { args: ['${QUORATE_VOLUME}/notes'] }
  const byVariable = { ...noHome, env: { HOME: '${QUORATE_VOLUME}' } }
  it.each([
    [{}, noHome, true],
    [byPath, { ...byPath, ...noHome }, true],
    [{ ...byPath, ...noHome }, noHome, true],
    [byVariable, noHome, true],
    [{}, byVariable, false],
    [byVariable, {}, false],
    [{}, { ...byPath, ...noHome }, false],
    [noHome, {}, false],
  ])('tells whether a server stops looking in its volumes: from %j to %j', (before, after, isStranded) =>
    inOffice(one, async ({ cluster, add, hire, write }) => {
      await add('s', { ...entries.volume, ...before })
      await write(await hire('ada'), 's', 'note')
      const files = { mcpServers: { s: { ...entries.volume, ...after } } }
      const { warnings } = await apply(cluster, files, { onlyCompares: true })
      expect(warnings.join().includes('does not use the files of 1 user (key:ada) in volumes')).toBe(isStranded)
    }),
  )

  it('counts them before the issuer changes, and keeps the volumes in the status', () =>
    inOffice(one, async ({ cluster, add, hire, write }) => {
      await cluster.admin('PUT /settings/auth.jwt', jwt)
      await cluster.admin('PUT /settings/policies', [
        { name: 'not-bob', tools: ['volume__read'], when: 'principal.id == "jwt:bob"', deny: 'no' },
      ])
      await add('volume')
      await cluster.admin('POST /servers', { name: 'mail', command: 'notes', env: { TOKEN: '${personal:token}' } })
      const ada = tokenFor('ada', ['staff'])
      for (const key of [ada, await hire('keyed')]) await write(key, 'volume', 'note')
      await cluster.must(ada, 'PUT /credentials/token?personal=true', { value: 'personal-token' })
      const changing = (more) => preview(cluster, { settings: { 'auth.jwt': { ...jwt, ...more } } })
      expect(await changing({ nameClaim: 'mail' })).toEqual([])
      expect(await changing({ subjectClaim: 'oid' })).toMatchObject([
        { kind: 'files' },
        { kind: 'accounts' },
        { kind: 'policy', name: 'not-bob' },
      ])
      const moved = { issuer: 'https://new.example.org' }
      expect(await changing(moved)).toMatchObject([
        { kind: 'files', users: ['jwt:ada'], text: expect.stringContaining(`person transfer --issuer ${jwt.issuer}`) },
        { kind: 'accounts', users: ['jwt:ada'] },
      ])
      await cluster.admin('PUT /settings/auth.jwt', { ...jwt, ...moved })
      expect((await statusOf(cluster)).join()).toContain('the volumes of 1 user (jwt:ada) belong to an earlier issuer')
      await cluster.admin('PUT /settings/auth.jwt', jwt)
      expect((await statusOf(cluster)).join()).not.toContain('earlier issuer')
    }))
})

it.each([
  [{ roleMap: { staff: ['client'] } }, 409],
  [{ roleMap: { others: ['admin'] } }, 409],
  [{ rolesClaim: 'teams' }, 409],
  [{ subjectClaim: 'oid' }, 409],
  [{ roleMap: { platform: ['admin'], others: ['admin'] } }, 200],
])('after the change %j, the removal of the last admin key gets %i', (change, status) =>
  inOffice(one, async ({ cluster }) => {
    await cluster.admin('PUT /settings/auth.jwt', jwt)
    await cluster.must(tokenFor('boss', ['platform']), 'GET /whoami')
    await cluster.admin('PUT /settings/auth.jwt', { ...jwt, ...change })
    expect((await cluster.send(adminKey, 'DELETE /people/admin')).status).toBe(status)
  }),
)
