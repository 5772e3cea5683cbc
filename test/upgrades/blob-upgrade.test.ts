import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { scriptCommand } from '../../scripts/lib/child-script.ts'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../scripts/lib/node-process.ts'
import { releasedBuild, secondRelease } from '../../scripts/lib/released-build.ts'
import { api, waitForRun } from '../../scripts/lib/workflow-api.ts'
import { waitFor } from '../wait.ts'

it(
  'keeps large run values and answers to calls with idempotency keys through an upgrade from 0.2.0',
  { timeout: 600_000 },
  async () => {
    const folder = mkdtempSync(path.join(tmpdir(), 'quorate-blobs-'))
    const servers = { fx: { ...scriptCommand('effects-server', folder), placement: { where: { node: 'n3' } } } }
    const cluster = await startLocalCluster({ nodes: 3, servers, cli: (await releasedBuild(secondRelease)).cli })
    onTestFinished(async () => {
      await cluster.stop()
      rmSync(folder, { recursive: true })
    })
    const { nodes } = cluster
    const [runs, answers] = [[], new Map()]
    const keyed = (node, key) =>
      api(node, 'POST /v1/tools/fx__act/call', { arguments: { bytes: 5000 + key.length } }, { 'idempotency-key': key })

    async function writeAndReadEverywhere() {
      for (const node of nodes)
        await waitFor('the tool', () => api(node, 'POST /v1/tools/fx__act/call', {}).catch(() => false), 90_000)
      const steps = { a: { tool: 'fx__act', arguments: { bytes: 1_500_000 } } }
      await api(nodes[0], 'PUT /v1/workflows/large', { steps })
      for (const node of nodes) {
        const { id } = await api(node, 'POST /v1/workflows/large/runs', { inputs: { pad: 'x'.repeat(9000) } })
        runs.push((await waitForRun(node, id, 'succeeded')).id)
        const key = 'k'.repeat(answers.size + 1)
        answers.set(key, (await keyed(node, key)).result)
      }
      for (const node of nodes) {
        for (const id of runs)
          expect((await api(node, `GET /v1/runs/${String(id)}`)).steps.a.output.data).toHaveLength(1_500_000)
        for (const [key, result] of answers) expect((await keyed(node, key)).result).toEqual(result)
      }
    }

    await writeAndReadEverywhere()
    await Promise.all(nodes.map((node) => node.kill('SIGTERM')))
    await Promise.all(nodes.map((node) => node.restart(builtCli)))
    await writeAndReadEverywhere()
  },
)
