/** Signals and tasks on one real node, with servers that are built on the SDK. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { api, waitForRun } from '../../../scripts/lib/workflow-api.ts'
import { waitFor } from '../../wait.ts'
import { tryCli } from '../built-cli.ts'

const stdio = (file) => ({
  command: process.execPath,
  args: [path.join(import.meta.dirname, '../../..', file), 'stdio'],
})
let cluster, node

beforeAll(async () => {
  const servers = {
    everything: stdio('node_modules/@modelcontextprotocol/server-everything/dist/index.js'),
    modern: stdio('test/fixtures/modern-conformance.mjs'),
  }
  cluster = await startLocalCluster({ nodes: 1, servers })
  node = cluster.nodes[0]
  const isReady = async () => new Set((await api(node, 'GET /v1/tools')).tools.map(({ server }) => server)).size >= 2
  await waitFor('the tools', isReady, 90_000)
}, 180_000)

afterAll(() => cluster?.stop())

const cli = (...args) => tryCli(args, { env: { QUORATE_URL: node.url } })

async function start(definition, inputs = {}) {
  await api(node, 'PUT /v1/workflows/w', definition)
  return (await api(node, 'POST /v1/workflows/w/runs', { inputs })).id
}

async function finished(id) {
  await waitForRun(node, id, ({ finishedAt }) => finishedAt)
  return api(node, `GET /v1/runs/${id}`)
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
    await waitForRun(node, id, 'waiting')
    const { output: url } = await api(node, `GET /v1/runs/${id}/steps/url`)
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
})

it('drafts and runs a file from the command line without storing it', async () => {
  const file = path.join(cluster.dir, 'draft.yaml')
  writeFileSync(file, (await cli('workflow', 'draft', '--goal', 'everything__echo')).stdout)
  expect((await cli('workflow', 'run', file, '--once', '-i', 'message=1.10')).stdout).toContain('Echo: 1.10')
})
