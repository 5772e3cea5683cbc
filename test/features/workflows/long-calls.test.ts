import { beforeEach, describe, expect, it } from 'vitest'
import { SimulatedCluster } from './simulated-cluster.ts'

let cluster, calls
beforeEach(() => {
  cluster = new SimulatedCluster()
  calls = []
  for (const node of cluster.nodes)
    node.process.services.runtime.options.tools.call = (call, _, signal, observer) =>
      new Promise((resolve) => {
        const finish = () => resolve({ kind: 'result', result: '{"structuredContent":{"done":true}}' })
        calls.push({ node: node.id, toolTask: call.toolTask, signal, observer, finish })
      })
})

const toolTask = { id: 'job-1', era: 'legacy' }

/** Starts a run whose call goes to another node than its owner. */
async function start() {
  const id = await cluster.start({ steps: { nap: { sleepMs: 100 }, train: { tool: 't', dependsOn: 'nap' } } })
  const owner = cluster.tables.runs.get(id).owner.node
  cluster.serverNodes = cluster.serverNodes.filter((node) => node !== owner)
  await cluster.until(() => calls.length === 1)
  return { id, owner }
}

async function startTask() {
  const started = await start()
  calls[0].observer.taskStarted(toolTask)
  await cluster.until(() => cluster.tables.tasks.get(`${started.id}/train`).toolTask)
  await cluster.advance(100)
  return started
}

describe('a long call', () => {
  it('shows its progress on every node without a write', async () => {
    const { id } = await start()
    const commands = () => cluster.log.filter(({ command }) => command).length
    const before = commands()
    for (const [progress, node] of cluster.nodes.entries()) {
      calls[0].observer.progress({ progress, total: 3 })
      const { steps } = await cluster.call('run.show', { id }, { node })
      expect(steps.train.progress).toEqual({ progress, total: 3 })
    }
    expect(commands()).toBe(before)
  })

  it('keeps its task when the owner dies', async () => {
    const { id, owner } = await startTask()
    cluster.kill(owner)
    await cluster.advance(20_000)
    expect(calls[0].signal.aborted).toBe(false)
    calls[0].finish()
    expect((await cluster.reach(id)).steps.train).toMatchObject({ output: { done: true }, attempts: 1 })
  })

  it('hands its task to another node when the calling node is cut off', async () => {
    const { id } = await startTask()
    cluster.node(calls[0].node).isCut = true
    await cluster.until(() => calls.length === 2)
    expect(calls[1].toolTask).toEqual(toolTask)
    cluster.node(calls[0].node).isCut = false
    await cluster.until(() => calls[0].signal.aborted)
    expect(calls[0].observer.isFollowedElsewhere(toolTask)).toBe(true)
    calls[1].finish()
    expect((await cluster.reach(id)).status).toBe('succeeded')
  })

  it.each(['run.cancel', 'run.terminate'])('gives up its task after %s', async (operation) => {
    const { id } = await startTask()
    await cluster.call(operation, { id })
    await cluster.until(() => calls[0].signal.aborted)
    expect(calls[0].observer.isFollowedElsewhere(toolTask)).toBe(false)
  })
})
