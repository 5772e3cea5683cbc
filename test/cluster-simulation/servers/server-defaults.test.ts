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
    expect(warnings).toEqual([])
    await add(cluster, await keyOf(cluster, 'ada'), 'notes', 'private')
    expect(await add(cluster, await keyOf(cluster, 'bob'), 'notes', 'mine')).toBe('mine')
  }))

it('stores a plain entry as it was posted, and says at once that its users share a process', () =>
  simulate({ scripts }, async (cluster) => {
    const added = await cluster.admin('POST /servers', { name: 'notes', command: 'notes' })
    expect(added.definition).toEqual({ command: 'notes' })
    expect(added.warnings).toEqual([expect.stringContaining('all principals share one process')])
  }))

it('says the same of a file when its node starts', () => {
  const mcpServers = { notes: { command: 'notes' }, meant: { command: 'notes', isolation: 'shared' } }
  return simulate({ nodes: 1, scripts, config: { mcpServers } }, async ({ lines }) => {
    const warnings = lines
      .filter(({ event }) => event === 'servers-shared-by-default')
      .map(({ fields }) => fields.warning)
    expect(warnings).toEqual([expect.stringContaining('share one process of notes, and')])
  })
})

it('warns of lost data in a drain only for a stateful server that has been written to', () =>
  simulate({ scripts }, async (cluster) => {
    const states = ['stateful', 'stateless', 'unknown']
    for (const state of states) {
      await cluster.admin('POST /servers', { name: state, command: 'notes', state })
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
