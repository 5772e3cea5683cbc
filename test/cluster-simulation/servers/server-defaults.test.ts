import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

const notes = () => {
  const kept = []
  return { tools: { add: ({ text }) => (kept.push(text), kept.join()) } }
}
const scripts = { notes }
const add = (cluster, key, server, text) =>
  cluster
    .must(key, `POST /tools/${server}__add/call`, { arguments: { text } })
    .then(({ result }) => result.content[0].text)
const keyOf = async (cluster, name) => (await cluster.admin('POST /keys', { name, roles: ['client'] })).key
const isEverywhere = ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 3

it('gives a server from register_server the defaults of a new one', () =>
  simulate({ scripts, config: { mcp: { builtinTools: 'all' } } }, async (cluster) => {
    await cluster.admin('POST /tools/quorate__register_server/call', { arguments: { name: 'notes', command: 'notes' } })
    const { definition, warnings } = await cluster.serverWhen('notes', isEverywhere)
    expect(definition).toMatchObject({ isolation: 'principal', lostState: 'notify', placement: { users: 'spread' } })
    expect(warnings).toEqual([expect.stringContaining('without a sandbox')])
    await add(cluster, await keyOf(cluster, 'ada'), 'notes', 'private')
    expect(await add(cluster, await keyOf(cluster, 'bob'), 'notes', 'mine')).toBe('mine')
  }))

it('stores an entry that sets its isolation as it was posted', () =>
  simulate({ scripts }, async (cluster) => {
    const added = await cluster.admin('POST /servers', { name: 'notes', command: 'notes', isolation: 'auto' })
    expect(added.definition).toEqual({ command: 'notes', isolation: 'auto' })
    expect(added.warnings).toEqual([])
  }))

it('does not advise one replica in the answer to the update that sets one replica', () =>
  simulate({ scripts }, async (cluster) => {
    const advice = expect.stringContaining('--replicas 1')
    await cluster.admin('POST /servers', { name: 'notes', command: 'notes', placement: { replicas: 3 } })
    expect((await cluster.serverWhen('notes', isEverywhere)).warnings).toContainEqual(advice)
    const placement = { replicas: 1, where: { node: 'n3' } }
    for (const request of ['PATCH /servers/notes?dryRun=true', 'PATCH /servers/notes'])
      expect((await cluster.admin(request, { placement })).warnings, request).not.toContainEqual(advice)
  }))

it("explains a placement, and what a drain does to a server with users' processes", () =>
  simulate({ scripts }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'spread', command: 'notes', state: 'unknown' })
    await cluster.serverWhen('spread', isEverywhere)
    const { moves } = await cluster.admin('POST /nodes/n2/drain?dryRun=true', {})
    expect(moves).toEqual([{ server: 'spread', reason: 'its users get new processes on other nodes' }])

    await cluster.admin('POST /servers', { name: 'single', command: 'notes', placement: { replicas: 1 } })
    const single = await cluster.serverWhen('single', ({ isServing }) => isServing)
    expect(JSON.stringify(single)).toMatch(/replicas of other servers on the node: \d/)
  }))

it('warns of lost data in a drain only for a stateful server without a volume that has been written to', () =>
  simulate({ scripts }, async (cluster) => {
    const states = ['stateful', 'stateless', 'unknown']
    for (const state of states) {
      await cluster.admin('POST /servers', { name: state, command: 'notes', state, volume: false })
      await cluster.serverWhen(state, state === 'stateless' ? ({ isServing }) => isServing : isEverywhere)
    }
    const losses = async () => {
      const plans = await Promise.all(
        ['n1', 'n2', 'n3'].map((node) => cluster.admin(`POST /nodes/${node}/drain?dryRun=true`, {})),
      )
      return plans.flatMap(({ losesData }) => losesData.map(({ server }) => server))
    }
    expect(await losses()).toEqual([])
    const key = await keyOf(cluster, 'ada')
    for (const state of states) await add(cluster, key, state, 'x')
    await cluster.waitFor('a warning', async () => (await losses()).length > 0)
    expect(await losses()).toEqual(['stateful'])
  }))

it('gives the same defaults to every spelling of a command', () =>
  simulate({ nodes: 1, scripts }, async (cluster) => {
    const spellings = [
      { command: 'npx', args: ['-y', 'notes'] },
      { command: 'npx -y notes' },
      { command: ['npx', '-y', 'notes'] },
      { transport: { type: 'stdio', command: 'npx', args: ['-y', 'notes'] } },
    ]
    for (const [at, entry] of spellings.entries()) {
      const { definition } = await cluster.admin('POST /servers', { name: `s${at}`, state: 'unknown', ...entry })
      expect(definition, JSON.stringify(entry)).toMatchObject({ command: 'npx', package: true, isolation: 'principal' })
    }
  }))

it.each([
  [1, false],
  [3, true],
])('speaks of replicas only if there is a choice of nodes (%i)', (nodes, hasChoice) =>
  simulate({ scripts, nodes }, async (cluster) => {
    for (const state of ['unknown', 'stateless']) {
      const { defaults, definition } = await cluster.admin('POST /servers', { name: state, command: 'notes', state })
      expect(defaults.join().includes('--replicas')).toBe(hasChoice)
      expect([defaults[0], definition.placement.replicas]).toEqual([expect.stringContaining('data'), 1])
    }
  }),
)
