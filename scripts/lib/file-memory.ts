/** Measures how much each node's resident memory grows while a file passes through a workflow. Linux only. */
import { createHash } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { request } from 'undici'
import { waitFor } from '../../test/wait.ts'
import { scriptCommand } from './child-script.ts'
import { startLocalCluster, type LocalNode } from './local-cluster.ts'
import { api, waitForRun } from './workflow-api.ts'

const MiB = 1024 * 1024
const file = "${{ steps.write.files['data'] }}"
const steps = (place: 'dir' | 'url'): object => ({
  write: {
    tool: 'a__write',
    timeoutMs: '20m',
    arguments: { to: `\${{ step.${place} }}/data`, bytes: '${{ inputs.bytes }}' },
    files: { out: ['data'] },
  },
  read: {
    tool: 'b__hash',
    timeoutMs: '20m',
    arguments: { from: `\${{ step.${place} }}/data` },
    files: { in: { data: file } },
  },
})

function statusMiB({ pid }: LocalNode, field: 'VmRSS' | 'VmHWM'): number {
  return Number(new RegExp(`${field}:\\s+(\\d+)`).exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1]) / 1024
}

/** The file is written on n1, read on n2 and downloaded from n3. */
export async function measureFileMemory(mebibytes: number): Promise<string[][]> {
  const server = (node: string) => ({ ...scriptCommand('files-server'), placement: { where: { node } } })
  const cluster = await startLocalCluster({ nodes: 3, servers: { a: server('n1'), b: server('n2') } })
  const n3 = cluster.node('n3')
  async function pass(place: string, bytes: number): Promise<void> {
    const { id } = await api(n3, `POST /v1/workflows/${place}/runs`, { inputs: { bytes } })
    await waitForRun(n3, id, ({ finishedAt }) => finishedAt, 1_200_000)
    const run = await api(n3, `GET /v1/runs/${id}`)
    if (run.status !== 'succeeded') throw new Error(`the run failed: ${JSON.stringify(run.error)}`)
    const hash = createHash('sha256')
    for await (const part of (await request(`${n3.url}/v1/runs/${id}/steps/write/files/data`)).body)
      hash.update(part as Buffer)
    const hashes = Object.values(run.steps).map(({ output }) => (output as { sha256: string }).sha256)
    if (new Set([...hashes, hash.digest('hex')]).size !== 1) throw new Error('the file changed on its way')
    await api(n3, `DELETE /v1/runs/${id}`)
  }
  try {
    await waitFor('the tools', async () => (await api<{ tools: [] }>(n3, 'GET /v1/tools')).tools.length >= 8, 120_000)
    for (const place of ['dir', 'url'] as const) {
      await api(n3, `PUT /v1/workflows/${place}`, { steps: steps(place) })
      await pass(place, 1000)
    }
    const before = cluster.nodes.map((node) => statusMiB(node, 'VmRSS'))
    const rows: string[][] = []
    for (const place of ['dir', 'url']) {
      // Resets the kernel's record of the peak.
      for (const { pid } of cluster.nodes) writeFileSync(`/proc/${pid}/clear_refs`, '5')
      const start = performance.now()
      await pass(place, mebibytes * MiB)
      const growth = cluster.nodes.map((node, at) => (statusMiB(node, 'VmHWM') - (before[at] ?? 0)).toFixed(0))
      console.error(`measured step.${place}: ${growth.join(', ')} MiB`)
      rows.push(
        [`${mebibytes} MiB through step.${place}, s`, ((performance.now() - start) / 1000).toFixed(1), ''],
        ['peak RSS growth of n1, n2, n3, MiB', growth.join(', '), 'under 64'],
      )
    }
    return rows
  } finally {
    await cluster.stop()
  }
}
