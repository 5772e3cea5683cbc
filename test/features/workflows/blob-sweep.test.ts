import { expect, it } from 'vitest'
import { SimulatedCluster } from './simulated-cluster.ts'

const twoSweepsMs = 1_300_000
const log = (count) => String(count).repeat(5000)

function polledCluster() {
  const cluster = new SimulatedCluster()
  cluster.serve = () => ({ structuredContent: { log: log(cluster.effects.length) } })
  return cluster
}

it('deletes replaced poll results that a restart left behind', async () => {
  const cluster = polledCluster()
  const until = { condition: 'false', maxPolls: 3, intervalMs: 2000 }
  const { id } = await cluster.run({ steps: { a: { tool: 't' }, b: { tool: 't', dependsOn: 'a', until } } })
  const { id: node, disk } = cluster.nodes[2]
  await cluster.advance(1000)
  cluster.kill(node)
  cluster.restart(node, { fromSnapshot: true })
  await cluster.advance(50_000)
  expect(disk.size).toBe(4)
  await cluster.advance(twoSweepsMs)
  expect(new Set(disk.keys())).toEqual(new Set(cluster.tables.blobs.keys()))
  const { steps } = await cluster.call('run.show', { id })
  expect([steps.a.output.log, steps.b.output.log]).toEqual([log(1), log(4)])
})

it('keeps a poll result that waits to be committed, however long that takes', async () => {
  const cluster = polledCluster()
  const stalled = []
  for (const { process } of cluster.nodes) {
    const blobs = process.services.runtime.blobs.store
    const replicate = blobs.replicate.bind(blobs)
    blobs.replicate = (...blob) => replicate(...blob).then(() => new Promise((resolve) => stalled.push(resolve)))
  }
  const id = await cluster.start({ steps: { a: { tool: 't', until: 'true' } } })
  await cluster.advance(twoSweepsMs)
  expect([cluster.tables.blobs.size, ...cluster.nodes.map(({ disk }) => disk.size)]).toEqual([0, 1, 1, 1])
  for (const resume of stalled) resume()
  expect((await cluster.reach(id)).steps.a.output.log).toBe(log(1))
})
