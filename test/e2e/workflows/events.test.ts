import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import path from 'node:path'
import { json } from 'node:stream/consumers'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { api, waitForRun } from '../../../scripts/lib/workflow-api.ts'
import { waitFor } from '../../wait.ts'
import { tryCli } from '../built-cli.ts'

/** Endpoints whose tasks outlive a connection, and end when the test says so. Each knows only its own tasks. */
const tasks = []
const taskOf = ({ taskId }, url) => tasks.find((task) => task.taskId === taskId && task.url === url)
const methods = {
  initialize: () => ({
    protocolVersion: '2025-11-25',
    capabilities: { tools: {}, tasks: { cancel: {}, requests: { tools: { call: {} } } } },
    serverInfo: { name: 'jobs', version: '1' },
  }),
  ping: () => ({}),
  'tools/list': () => ({
    tools: [{ name: 'train', inputSchema: { type: 'object' }, execution: { taskSupport: 'required' } }],
  }),
  'tools/call'(_, url) {
    tasks.push({ taskId: randomUUID(), status: 'working', statusMessage: 'epoch 1', pollInterval: 100, url })
    return { task: tasks.at(-1) }
  },
  'tasks/get': taskOf,
  'tasks/result': () => ({ content: [], structuredContent: { loss: 0.25 } }),
  'tasks/cancel': (params, url) => Object.assign(taskOf(params, url) ?? {}, { status: 'cancelled' }),
}
const jobs = createServer((request, response) => void serveJob(request, response))

async function serveJob(request, response) {
  if (request.method !== 'POST') return void response.writeHead(405).end()
  const { id, method, params } = await json(request)
  if (id === undefined) return void response.writeHead(202).end()
  const result = methods[method]?.(params, request.url)
  const answer = result ? { result } : { error: { code: method in methods ? -32_602 : -32_601, message: 'not found' } }
  response.setHeader('content-type', 'application/json').end(JSON.stringify({ jsonrpc: '2.0', id, ...answer }))
}

const stdio = (file, node) => ({
  command: process.execPath,
  args: [path.join(import.meta.dirname, '../../..', file), 'stdio'],
  placement: { where: { node } },
})
let cluster, n3

beforeAll(async () => {
  await once(jobs.listen(0, '127.0.0.1'), 'listening')
  const servers = {
    everything: stdio('node_modules/@modelcontextprotocol/server-everything/dist/index.js', 'n1'),
    modern: stdio('test/fixtures/modern-conformance.mjs', 'n2'),
    jobs: { endpoints: ['a', 'b'].map((name) => ({ url: `http://127.0.0.1:${jobs.address().port}/${name}` })) },
  }
  cluster = await startLocalCluster({ nodes: 3, servers })
  n3 = cluster.nodes[2]
  const isReady = async () => new Set((await api(n3, 'GET /v1/tools')).tools.map(({ server }) => server)).size >= 3
  await waitFor('the tools', isReady, 90_000)
}, 180_000)

afterAll(async () => {
  await cluster?.stop()
  jobs.closeAllConnections()
  jobs.close()
})

const cli = (...args) => tryCli(args, { env: { QUORATE_URL: n3.url } })

async function start(definition, inputs = {}) {
  await api(n3, 'PUT /v1/workflows/w', definition)
  return (await api(n3, 'POST /v1/workflows/w/runs', { inputs })).id
}

async function finished(id, node = n3) {
  await waitForRun(node, id, ({ finishedAt }) => finishedAt)
  return api(node, `GET /v1/runs/${id}`)
}

async function startJob(options = {}) {
  const count = tasks.length
  const id = await start({ steps: { train: { tool: 'jobs__train', ...options } } })
  const run = await waitForRun(n3, id, ({ steps }) => steps.train.progress?.message === 'epoch 1')
  return { id, run, task: tasks[count] }
}

describe('events in workflows', { timeout: 120_000 }, () => {
  it('takes a webhook, a signal and approval data, and hides a secret input', async () => {
    const id = await start(
      {
        inputs: { properties: { token: { writeOnly: true } } },
        steps: {
          url: { value: '${{ signalUrl("hook") }}' },
          hook: { signal: { schema: { required: ['ok'] } }, timeoutMs: '2h' },
          manual: { signal: {}, dependsOn: 'review' },
          review: { approval: {} },
          echo: { tool: 'everything__echo', arguments: { message: '${{ inputs.token }}' } },
        },
        outputs: '${{ [steps.hook.output, steps.manual.output, steps.review.output.data, steps.echo.output] }}',
      },
      { token: 'tok-4f9a1c77e2b0' },
    )
    await waitForRun(n3, id, 'waiting')
    const { output: url } = await api(n3, `GET /v1/runs/${id}/steps/url`)
    const post = async (body) => (await fetch(`${url}?attempt=1`, { method: 'POST', body })).status
    expect([await post('{}'), await post('{"ok":true}'), await post('{"ok":false}')]).toEqual([400, 200, 409])
    expect(await cli('run', 'signal', id, 'manual', '--data', '[1]')).toMatchObject({ code: 0 })
    expect(await cli('run', 'approve', id, '--data', '{"limit":5}')).toMatchObject({ code: 0 })
    expect((await finished(id)).outputs).toEqual([{ ok: true }, [1], { limit: 5 }, 'Echo: [redacted]'])
  })

  it('follows the tasks of both eras, and shows progress in run watch', async () => {
    const id = await start({
      steps: {
        gate: { sleepMs: '2s' },
        research: { tool: 'everything__simulate-research-query', arguments: { topic: 'raft' }, dependsOn: 'gate' },
        long: { tool: 'everything__trigger-long-running-operation', arguments: { duration: 10, steps: 20 } },
        failing: { tool: 'modern__failing_job', continueOnError: true },
        asking: { tool: 'modern__confirm_delete', continueOnError: true },
      },
    })
    const { code, stderr } = await cli('run', 'watch', id)
    expect([code, stderr]).toEqual([0, expect.stringMatching(/long +running .* \d+%/)])
    const { steps } = await finished(id)
    expect(steps.research.output).toContain('# Research Report: raft')
    expect(steps.failing.error).toEqual({ code: 'tool-error', message: 'failed' })
    expect(steps.asking.error.message).toContain('asks for input')
  })

  it('cancels the task of a cancelled run, and of a step that times out', async () => {
    const { id, task } = await startJob()
    await api(n3, `POST /v1/runs/${id}/cancel`)
    await waitFor('the cancellation', () => task.status === 'cancelled')

    const late = await start({ steps: { train: { tool: 'jobs__train', timeoutMs: '3s', onUnknown: 'fail' } } })
    expect((await finished(late)).error.message).toContain('did not finish within 3000 ms')
    expect(tasks.at(-1).status).toBe('cancelled')
  })

  it('does not start a task again that the server has forgotten', async () => {
    const { id, task } = await startJob()
    task.taskId = 'forgotten'
    const { steps } = await waitForRun(n3, id, 'paused')
    expect(steps.train).toMatchObject({ status: 'unknown', attempts: 1 })
  })

  it('follows a task from another node when the calling node dies', async () => {
    const { id, run, task } = await startJob()
    const count = tasks.length
    // The owner commits the id of the task no later than it processes this request.
    await api(n3, `POST /v1/runs/${id}/resume`)
    const { node } = run.steps.train
    const survivor = cluster.nodes.find((each) => each.id !== node)
    await cluster.nodes.find((each) => each.id === node).kill('SIGKILL')
    task.statusMessage = 'epoch 2'
    await waitForRun(survivor, id, ({ steps }) => steps.train.progress?.message === 'epoch 2')
    task.status = 'completed'
    expect((await finished(id, survivor)).steps.train.output).toEqual({ loss: 0.25 })
    expect(tasks).toHaveLength(count)
  })
})
