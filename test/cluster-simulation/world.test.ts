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
