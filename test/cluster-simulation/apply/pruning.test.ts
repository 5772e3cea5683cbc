/** `--prune` removes only what the same files made, and nothing while their servers do not work. */
import { expect, it } from 'vitest'
import { restoreBackup, simulate } from '../world/cluster.ts'
import { apply, exported } from './applying.ts'

const broken = () => {
  throw new Error('does not start')
}
const one = { nodes: 1, scripts: { notes: () => ({ tools: { read: () => 'read', drop: () => 'dropped' } }), broken } }
const filesOf = (name: string, command = 'notes') => ({
  mcpServers: { [name]: { command, state: 'stateless' } },
  groups: { [name]: { include: [`${name}__*`] } },
  auth: { roles: { [name]: { groups: [name] } } },
  policies: [{ name, tools: [`${name}__drop`], deny: 'closed' }],
})
const keyOf = async (cluster, name) => (await cluster.admin('POST /keys', { name, roles: ['admin'] })).key
const kindsOf = async (cluster, name) =>
  (await cluster.admin(`GET /managed?name=${name}`)).objects.flatMap(({ kind, exists }) => (exists ? kind : []))
const allKinds = ['group', 'policy', 'role', 'server']
const prune = true

it.each(['key', 'repository'])('removes nothing that another %s has applied under the same owner', (differing) =>
  simulate(one, async (cluster) => {
    const runOf = async (team) =>
      differing === 'key' ? { prune, key: await keyOf(cluster, team) } : { prune, repository: `example.org/${team}` }
    const [first, second] = [await runOf('first'), await runOf('second')]
    await apply(cluster, filesOf('a'), first)
    await restoreBackup(cluster)
    for (const takeOver of [false, true]) {
      const { warnings } = await apply(cluster, filesOf('b'), { ...second, takeOver })
      expect(warnings).toContainEqual(expect.stringMatching(/^not pruning group a, policy a, .*first, while .*second;/))
    }
    await apply(cluster, filesOf('c'), second)
    expect([await kindsOf(cluster, 'a'), await kindsOf(cluster, 'b')]).toEqual([allKinds, []])
    await apply(cluster, filesOf('c'), { ...second, owner: 'team' })
    expect(await kindsOf(cluster, 'a')).toEqual([])
  }),
)

it("gives a moved repository advice that spares another team's objects", () =>
  simulate(one, async (cluster) => {
    await apply(cluster, filesOf('a'), { repository: 'first' })
    await apply(cluster, filesOf('b'), { repository: 'second' })
    const moved = { prune, repository: 'moved' }
    const edited = { ...filesOf('a'), groups: { a: { include: ['a__read'] } } }
    const { warnings } = await apply(cluster, edited, moved)
    expect(warnings).toContainEqual(expect.stringMatching(/^changing group a, .*run once with --take-over$/))
    await apply(cluster, edited, { ...moved, takeOver: true })
    await apply(cluster, filesOf('c'), moved)
    expect([await kindsOf(cluster, 'a'), await kindsOf(cluster, 'b')]).toEqual([[], allKinds])
  }))

it('keeps the old server, its group, role and policy in every run in which the new server fails', () =>
  simulate(one, async (cluster) => {
    await apply(cluster, filesOf('old'))
    for (let run = 0; run < 3; run += 1) {
      await expect(apply(cluster, filesOf('next', 'broken'), { prune })).rejects.toThrow('server next does not work')
      expect(await kindsOf(cluster, 'old')).toEqual(allKinds)
      expect((await cluster.admin('GET /groups/old')).definition.include).toEqual(['old__*'])
    }
    await apply(cluster, filesOf('next'), { prune })
    expect([await kindsOf(cluster, 'old'), await kindsOf(cluster, 'next')]).toEqual([[], allKinds])
  }))

it('prunes nothing while a declared server can run on no node, and fails again for one that does not start', () =>
  simulate(one, async (cluster) => {
    await apply(cluster, filesOf('old'))
    const nowhere = { mcpServers: { next: { command: 'notes', placement: { where: { zone: 'none' } } } } }
    for (let run = 0; run < 2; run += 1) {
      await expect(apply(cluster, nowhere, { prune })).rejects.toThrow('stopped before pruning')
      await expect(apply(cluster, filesOf('bad', 'broken'), { owner: 'other' })).rejects.toThrow('bad does not start')
    }
    expect(await kindsOf(cluster, 'old')).toEqual(allKinds)
  }))

it('names what was made by hand', () =>
  simulate({ ...one, config: { mcpServers: { filed: { command: 'notes' } } } }, async (cluster) => {
    await apply(cluster, filesOf('a'))
    await apply(cluster, filesOf('b'), { owner: 'others' })
    await cluster.admin('POST /servers', { name: 'stray', command: 'notes' })
    const { changes, plan } = await apply(cluster, filesOf('a'), { prune, onlyCompares: true })
    expect([changes, plan.unmanaged]).toEqual([[], [{ kind: 'server', name: 'stray' }]])
  }))

const ticking = { name: 'tick', schedule: '* * * * * *', steps: { one: { value: 1 } } }

it('exports a pause, which then holds in another cluster from the first moment', async () => {
  const text = await simulate(one, async (cluster) => {
    await apply(cluster, ticking)
    await cluster.admin('POST /workflows/tick/pause', {})
    const paused = await exported(cluster)
    expect(await apply(cluster, paused)).toMatchObject({ writes: [], warnings: [] })
    return paused
  })
  await simulate(one, async (cluster) => {
    await apply(cluster, text)
    await cluster.time.sleep(5000)
    expect((await cluster.admin('GET /runs')).runs).toEqual([])
    const key = await keyOf(cluster, 'other')
    expect((await apply(cluster, text.replace('paused: true', 'paused: false'), { key })).writes).toEqual([
      'workflow.resume',
    ])
    expect((await cluster.admin('GET /workflows/tick')).schedule).toMatchObject({ paused: false, runsAs: 'key:admin' })
  })
})
