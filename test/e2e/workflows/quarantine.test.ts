import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { api, waitForRun } from '../../../scripts/lib/workflow-api.ts'
import { waitFor } from '../../wait.ts'

it('pauses a run that kills two owners, raises an alert, and keeps it paused across a restart', async () => {
  const nodeArgs = ['--import', path.resolve(import.meta.dirname, '../../fixtures/poison.mjs')]
  const cluster = await startLocalCluster({ nodes: 3, nodeArgs })
  onTestFinished(async () => {
    await cluster.stop()
  })
  const { nodes } = cluster
  const steps = { nap: { sleepMs: 2000 }, bad: { sleepMs: '${{ math.sqrt(1234567) }}', dependsOn: ['nap'] } }
  await api(nodes[0], 'PUT /v1/workflows/bad', { steps })
  const { id } = await api(nodes[0], 'POST /v1/workflows/bad/runs')
  const dead = () => nodes.filter(({ isRunning }) => !isRunning)
  await waitFor('two nodes to die', () => dead().length === 2, 60_000)
  await Promise.all(dead().map((node) => node.restart()))
  expect((await waitForRun(nodes[0], id, 'paused')).error).toMatchObject({ code: 'quarantined' })

  await Promise.all(nodes.map((node) => node.kill('SIGKILL')))
  await Promise.all(nodes.map((node) => node.restart()))
  const alerts = async () => JSON.stringify(await api(nodes[1], 'GET /v1/alerts').catch(() => null))
  await waitFor('the alert', async () => (await alerts()).includes('it is quarantined'), 60_000)
  expect((await waitForRun(nodes[2], id, 'paused')).error).toMatchObject({ code: 'quarantined' })
  await api(nodes[2], `POST /v1/runs/${id}/cancel`)
  await waitForRun(nodes[2], id, 'cancelled')
  expect(dead()).toEqual([])
}, 240_000)
