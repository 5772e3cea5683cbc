import { beforeEach, describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

let cluster
/** The requests about the one task of a server at a URL, with the node that made each. */
let requests
let job
let behavior

beforeEach(async () => {
  requests = []
  job = { taskId: 'job-1', status: 'working', pollInterval: 500 }
  behavior = (process) => {
    const answer = (method, reply) => (params) => (requests.push({ method, params, process }), reply())
    return {
      capabilities: { tools: {}, tasks: { cancel: {}, requests: { tools: { call: {} } } } },
      listings: { job: { execution: { taskSupport: 'required' } } },
      methods: {
        'tools/call': (params) => answer('start', () => (params.task ? { task: job } : new Promise(() => {})))(params),
        'tasks/get': answer('get', () => job),
        'tasks/result': answer('result', () => ({ content: [], structuredContent: { done: true } })),
        'tasks/cancel': answer('cancel', () => Object.assign(job, { status: 'cancelled' })),
      },
    }
  }
  cluster = await startWorkflows({ nodes: 3, server: { url: 'http://tools/mcp' }, behavior })
})

const count = (wanted) => requests.filter(({ method }) => method === wanted).length
const lastCaller = () => requests.at(-1).process.machine.id

/** Starts a run whose call goes to another node than its owner. */
async function start(tool = 'job') {
  const id = await cluster.start({ steps: { ok: { approval: {} }, train: { tool, dependsOn: 'ok' } } })
  const { owner } = await cluster.reach(id, 'waiting')
  await cluster.serveOn(['n1', 'n2', 'n3'].filter((node) => node !== owner))
  await cluster.call('run.approve', { id })
  await cluster.until(() => (tool === 'job' ? cluster.tables.tasks.get(`${id}/train`)?.toolTask : requests.length > 0))
  await cluster.advance(100)
  return { id, owner }
}

describe('a long call', () => {
  it('shows its progress on every node without a write', async () => {
    const { id } = await start('t')
    const [{ process, params }, before] = [requests[0], cluster.log.length]
    for (const [progress, node] of cluster.nodes.entries()) {
      const { progressToken } = params._meta
      process.send({ method: 'notifications/progress', params: { progressToken, progress, total: 3 } })
      await cluster.advance(10)
      const { steps } = await cluster.call('run.show', { id }, { node })
      expect(steps.train.progress).toEqual({ progress, total: 3 })
    }
    expect(cluster.log).toHaveLength(before)
  })

  it('keeps its task when the owner dies', async () => {
    const { id, owner } = await start()
    cluster.kill(owner)
    await cluster.advance(20_000)
    job.status = 'completed'
    expect((await cluster.reach(id)).steps.train).toMatchObject({ output: { done: true }, attempts: 1 })
    expect([count('start'), count('cancel')]).toEqual([1, 0])
  })

  it('hands its task to another node when the calling node is cut off', async () => {
    const { id } = await start()
    const first = lastCaller()
    cluster.cut(first)
    await cluster.until(() => lastCaller() !== first)
    expect(requests.at(-1)).toMatchObject({ method: 'get', params: { taskId: 'job-1' } })
    cluster.connect(first)
    await cluster.advance(10_000)
    expect(requests.slice(-5).map(({ process }) => process.machine.id)).not.toContain(first)
    job.status = 'completed'
    expect([(await cluster.reach(id)).status, count('start'), count('cancel')]).toEqual(['succeeded', 1, 0])
  })

  it('hands its task to another node, which asks the same endpoint, when the calling node dies', async () => {
    const endpoints = ['a', 'b'].map((name) => ({ url: `http://tools/${name}` }))
    cluster = await startWorkflows({ nodes: 3, server: { command: undefined, endpoints }, behavior })
    // The task then goes to another endpoint than a node's first call does.
    job.status = 'completed'
    await cluster.serveOn(['n1'])
    await cluster.run({ steps: { train: { tool: 'job' } } })
    Object.assign(job, { status: 'working' })
    requests.length = 0
    const id = await cluster.start({ steps: { train: { tool: 'job' } } })
    await cluster.until(() => cluster.tables.tasks.get(`${id}/train`)?.toolTask)
    await cluster.serveOn(['n1', 'n2', 'n3'])
    cluster.kill('n1')
    await cluster.until(() => lastCaller() !== 'n1')
    job.status = 'completed'
    expect([(await cluster.reach(id)).steps.train.output, count('start')]).toEqual([{ done: true }, 1])
    expect(new Set(requests.map(({ process }) => process.link.url))).toEqual(new Set(['http://tools/b']))
  })

  it('shows the message of its task, and cancels the task when the step times out', async () => {
    job.statusMessage = 'epoch 1'
    const id = await cluster.start({ steps: { train: { tool: 'job', timeoutMs: '3s', onUnknown: 'fail' } } })
    await cluster.advance(2000)
    expect((await cluster.call('run.show', { id })).steps.train.progress.message).toBe('epoch 1')
    expect((await cluster.reach(id)).error.message).toContain('did not finish within 3000 ms')
    expect(job.status).toBe('cancelled')
  })

  it('does not start a task again that the server has forgotten', async () => {
    const { id } = await start()
    job = { rpcError: { code: -32_602, message: 'not found' } }
    expect((await cluster.reach(id, 'paused')).steps.train).toMatchObject({ status: 'unknown', attempts: 1 })
    expect(count('start')).toBe(1)
  })

  it.each(['run.cancel', 'run.terminate'])('gives up its task after %s', async (operation) => {
    const { id } = await start()
    await cluster.call(operation, { id })
    await cluster.until(() => count('cancel') > 0)
    expect(requests.at(-1).params).toMatchObject({ taskId: 'job-1' })
  })
})
