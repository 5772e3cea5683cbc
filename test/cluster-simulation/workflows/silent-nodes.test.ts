/** Steps are not sent to a node that has fallen silent. */
import { expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

/** Starts a run whose second step becomes due just after the node of its first step has frozen. */
async function runIntoSilence(server, second = {}) {
  const workflows = await startWorkflows({ nodes: 3, server })
  const owner = workflows.leader
  await workflows.serveOn(workflows.nodes.filter((node) => node !== owner).map(({ id }) => id))
  const steps = {
    a: { tool: 'a' },
    nap: { sleepMs: 500, dependsOn: 'a' },
    b: { tool: 'b', dependsOn: 'nap', ...second },
  }
  for (;;) {
    workflows.effects = []
    const id = await workflows.start({ steps })
    if (workflows.tables.runs.get(id).owner.node !== owner.id) {
      await workflows.reach(id)
      continue
    }
    await workflows.until(() => workflows.tables.tasks.get(`${id}/a`)?.finishedAt !== undefined)
    const [{ node: host }] = workflows.effects
    await workflows.advance(350)
    workflows.freeze(host)
    await workflows.advance(300)
    const nodesOfB = () => workflows.effects.filter(({ tool }) => tool === 'b').map(({ node }) => node)
    return { workflows, id, host, nodesOfB }
  }
}

it('sends a step without affinity elsewhere at once', async () => {
  const { host, nodesOfB } = await runIntoSilence({ affinity: 'none' }, { forEach: [1, 2, 3, 4] })
  expect(nodesOfB()).toHaveLength(4)
  expect(nodesOfB()).not.toContain(host)
})

it.each([100, 2000])('keeps a run on its replica if that answers %i ms later', async (ms) => {
  const { workflows, id, host, nodesOfB } = await runIntoSilence({})
  await workflows.advance(ms)
  workflows.thaw(host)
  expect(await workflows.reach(id)).toMatchObject({ status: 'succeeded' })
  expect(nodesOfB()).toEqual([host])
})

it('sends a step elsewhere once its node is given up, without an unknown outcome', async () => {
  const { workflows, id, host, nodesOfB } = await runIntoSilence({})
  expect(await workflows.reach(id)).toMatchObject({ status: 'succeeded' })
  workflows.thaw(host)
  await workflows.advance(5000)
  expect(nodesOfB()).toEqual([expect.not.stringMatching(host)])
})

it.each(['run.cancel', 'run.pause'])('does not send a delayed step after %s', async (operation) => {
  const { workflows, id, host, nodesOfB } = await runIntoSilence({}, { compensate: { tool: 'undo' } })
  await workflows.call(operation, { id })
  await workflows.advance(50)
  workflows.thaw(host)
  await workflows.advance(5000)
  expect(nodesOfB()).toEqual([])
})

it('reports the keys of unsent items as failed when their run is terminated', async () => {
  const { workflows, id } = await runIntoSilence({}, { forEach: [1, 2, 3], once: 'item' })
  await workflows.call('run.terminate', { id })
  const { workflow } = await workflows.reach(id)
  const { keys, failed } = await workflows.call('workflow.memory', { name: workflow })
  expect([keys, failed.length]).toEqual([3, 3])
})

it('frees the keys of items that were still unsent when their run was cancelled', async () => {
  const { workflows, id, host, nodesOfB } = await runIntoSilence({}, { forEach: [1, 2, 3], once: 'item' })
  await workflows.call('run.cancel', { id })
  const { workflow, status } = await workflows.reach(id)
  workflows.thaw(host)
  await workflows.advance(5000)
  expect([status, nodesOfB()]).toEqual(['cancelled', []])
  expect(await workflows.call('workflow.memory', { name: workflow })).toMatchObject({ keys: 0, failed: [] })
})
