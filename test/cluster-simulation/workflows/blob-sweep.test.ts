import { expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

const log = (count) => String(count).repeat(5000)

async function polledCluster(nodes) {
  const cluster = await startWorkflows({ nodes })
  cluster.serve = () => ({ structuredContent: { log: log(cluster.effects.length) } })
  return cluster
}

async function sweepTwice(cluster) {
  for (let sweep = 0; sweep < 2; sweep++) await cluster.skip(600_000).then(() => cluster.advance(5000))
}

it('deletes replaced poll results that a restart left behind', async () => {
  const cluster = await polledCluster(3)
  const until = { condition: 'false', maxPolls: 3, intervalMs: 2000 }
  const { id } = await cluster.run({ steps: { a: { tool: 't' }, b: { tool: 't', dependsOn: 'a', until } } })
  // After a snapshot, the restarted node sees the current state but not the changes that led to it.
  cluster.node('n3').parts.consensus.snapshots.request()
  await cluster.advance(1000)
  cluster.restart('n3')
  await cluster.advance(5000)
  await cluster.skip(50_000)
  expect(cluster.blobs()[2]).toHaveLength(4)
  await sweepTwice(cluster)
  expect(new Set(cluster.blobs()[2])).toEqual(new Set(cluster.tables.blobs.keys()))
  const { steps } = await cluster.call('run.show', { id })
  expect([steps.a.output.log, steps.b.output.log]).toEqual([log(1), log(4)])
})

it('keeps a poll result that waits to be committed, however long that takes', async () => {
  const cluster = await polledCluster(1)
  const stalled = []
  for (const {
    parts: { blobs },
  } of cluster.nodes) {
    const replicate = blobs.replicate.bind(blobs)
    blobs.replicate = (...blob) => replicate(...blob).then(() => new Promise((resolve) => stalled.push(resolve)))
  }
  const id = await cluster.start({ steps: { a: { tool: 't', until: 'true' } } })
  await cluster.until(() => stalled.length > 0)
  await sweepTwice(cluster)
  expect([cluster.tables.blobs.size, ...cluster.blobs().map(({ length }) => length)]).toEqual([0, 1])
  for (const resume of stalled) resume()
  expect((await cluster.reach(id)).steps.a.output.log).toBe(log(1))
})
