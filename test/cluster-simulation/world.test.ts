import { expect, it } from 'vitest'
import { simulate } from './world/cluster.ts'

const scripts = { echo: () => ({ tools: { say: ({ text }) => text } }) }

it('serves a tool from another node after its own is killed', () =>
  simulate({ scripts }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'echo', command: 'echo', placement: { replicas: 1 } })
    await cluster.serverWhen('echo', ({ isServing }) => isServing)
    const [{ machine }] = cluster.processesOf('echo')
    machine.kill()
    await cluster.serverWhen('echo', ({ replicas }) =>
      replicas.some((each) => each.isServing && each.node !== machine.id),
    )
    const { result } = await cluster.admin('POST /tools/echo__say/call', { arguments: { text: 'hello' } })
    expect(result.content).toEqual([{ type: 'text', text: 'hello' }])
  }))

it('admits a node with a token, and lets every node stop cleanly', () =>
  simulate({}, async (cluster) => {
    const joined = await cluster.join()
    await cluster.waitFor('the new node', () => cluster.isReady(joined))
    expect((await cluster.admin('GET /members')).members).toHaveLength(4)
    await Promise.all(cluster.machines.map((machine) => machine.terminate()))
  }))

it("runs a package's release with a volume that follows it to another node", () => {
  const notes = ({ files, packageRelease }) => ({
    tools: {
      write: ({ text }) => (files.write('note', text), 'ok'),
      read: () => `${packageRelease}: ${files.read('note')}`,
    },
  })
  return simulate({ scripts: { notes } }, async (cluster) => {
    cluster.registry.latest = '1.2.0'
    await cluster.admin('POST /servers', {
      name: 'notes',
      command: 'npx',
      args: ['notes'],
      package: true,
      volume: true,
    })
    await cluster.serverWhen('notes', ({ isServing }) => isServing)
    await cluster.admin('POST /tools/notes__write/call', { arguments: { text: 'kept' } })
    cluster.registry.latest = '1.3.0'
    cluster.processesOf('notes')[0].machine.cutPower()
    await cluster.waitFor('another process', () => cluster.processesOf('notes').length > 0)
    const { result } = await cluster.admin('POST /tools/notes__read/call', {})
    expect(result.content[0].text).toBe('1.2.0: kept')
  })
})
