import { beforeEach, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

let cluster
beforeEach(async () => {
  cluster = await startWorkflows()
})

const step = (args = {}) => ({ tool: 't', arguments: args })
const commands = () => cluster.log.map(({ command }) => command).filter((name) => /^(?:start|update)/.test(name))
const start = (options = {}) => cluster.call('workflow.run', { name: 'w', inputs: {} }, options)

it('accepts a run and starts its first attempt in one commit, on the node that received it', async () => {
  cluster = await startWorkflows({ nodes: 3 })
  await cluster.apply({ steps: { a: step() } })
  const { id } = await start({ node: cluster.node('n3') })
  expect(await cluster.reach(id)).toMatchObject({ status: 'succeeded', owner: 'n3' })
  expect(commands()).toEqual(['startWithTurn', 'update'])
  expect(cluster.effects).toHaveLength(1)
})

it('runs nothing for a repeated start', async () => {
  await cluster.apply({ steps: { a: step() } })
  const { id } = await start({ idempotencyKey: 'k' })
  await cluster.reach(id)
  expect((await start({ idempotencyKey: 'k' })).id).toBe(id)
  await cluster.advance(5000)
  expect(cluster.effects).toHaveLength(1)
})

it('keeps a run queued that gets no slot', async () => {
  cluster = await startWorkflows({ nodes: 3 })
  await cluster.apply({ concurrencyMax: 1, steps: { a: step({ ms: 1000 }) } })
  const first = await start({ node: cluster.node('n1') })
  const second = await start({ node: cluster.node('n2') })
  await cluster.advance(500)
  expect(cluster.tables.runs.get(second.id)).toMatchObject({ sequence: 0, progress: { status: 'queued' } })
  expect(cluster.effects).toHaveLength(1)
  for (const { id } of [first, second]) expect((await cluster.reach(id)).status).toBe('succeeded')
  expect(cluster.effects).toHaveLength(2)
})

it('does not show a first step the stale log time of a quiet cluster', async () => {
  await cluster.apply({ steps: { a: step({ at: '${{ int(now()) }}' }) } })
  await cluster.skip(600_000)
  const startedAt = Math.floor(cluster.now / 1000)
  const { steps } = await cluster.reach((await start()).id)
  expect(steps.a.output.at).toBeGreaterThanOrEqual(startedAt)
})

it('spreads a burst of runs over the nodes', async () => {
  cluster = await startWorkflows({ nodes: 3 })
  await cluster.apply({ steps: { a: step({ ms: 1000 }) } })
  const burst = Promise.all(Array.from({ length: 18 }, () => cluster.invoke('workflow.run', { name: 'w', inputs: {} })))
  await cluster.advance(500)
  expect(new Set((await burst).map(({ owner }) => owner)).size).toBe(3)
})
