import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished } from 'vitest'
import { scriptCommand } from '../../../scripts/lib/child-script.ts'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { api, chain, effectsOf, waitForRun } from '../../../scripts/lib/workflow-api.ts'
import { Links } from '../../../scripts/partition/links.ts'
import { changeLinks } from '../../../scripts/partition/step-links.ts'
import { waitFor } from '../../wait.ts'

// No step is marked idempotent and no process is killed, so every run must end by itself with exactly these calls.
const expected = {
  succeeded: ['s0', 's1', 's2', 's3', 'end'],
  compensated: ['s0', 's1', 's2', 's3', 's2:compensate', 's1:compensate', 's0:compensate', 'end'],
}

it(
  'runs every step once and compensates in order through partitions and a rolling restart',
  { timeout: 300_000 },
  async () => {
    const folder = mkdtempSync(path.join(tmpdir(), 'quorate-workflows-'))
    const links = new Links(1)
    const cluster = await startLocalCluster({
      nodes: 3,
      servers: { fx: scriptCommand('effects-server', folder) },
      fronted: (plans) => Promise.all(plans.map(({ id, fronts }) => links.add(id, fronts))),
    })
    const load = new AbortController()
    onTestFinished(async () => {
      load.abort()
      await cluster.stop()
      await links.close()
      rmSync(folder, { recursive: true })
    })
    const { nodes } = cluster
    const call = { tool: 'fx__act', arguments: { sleepMs: 150 } }
    const step = { ...call, compensate: call }
    const steps = chain([
      step,
      { ...step, arguments: { bytes: 10_000 } },
      step,
      { ...call, arguments: '${{ inputs }}' },
    ])
    await api(nodes[0], 'PUT /v1/workflows/saga', { steps, finally: { end: call } })

    const accepted = []
    const clients = nodes.map(async (node) => {
      for (let count = 0; !load.signal.aborted; count++, await sleep(400)) {
        const fail = count % 2 === 1
        const start = () =>
          api(node, 'POST /v1/workflows/saga/runs', { inputs: { fail } }, { 'idempotency-key': `${node.id}-${count}` })
        const { id } = await waitFor('a run to be accepted', () => start().catch(() => sleep(200, false)), 90_000)
        accepted.push({ id, status: fail ? 'compensated' : 'succeeded' })
      }
    })
    const allEnded = async () => {
      for (const { id, status } of accepted.slice()) await waitForRun(nodes[0], id, status)
    }
    const ids = nodes.map(({ id }) => id)
    for (const fault of [
      (leader) => ({ verb: 'isolate', node: leader }),
      (leader) => ({ verb: 'bridge', node: leader }),
      (leader) => ({ verb: 'cut', ways: { from: ids.filter((id) => id !== leader), to: [leader], isBothWays: false } }),
      () => ({ verb: 'split', sides: ids.map((id) => [id]) }),
    ]) {
      await sleep(2000)
      changeLinks(links, fault(await cluster.leader()), ids)
      await sleep(8000)
      links.heal()
      await allEnded()
    }
    for (const node of nodes) await node.restart()
    load.abort()
    await Promise.all(clients)
    await allEnded()

    expect(accepted.length).toBeGreaterThan(50)
    expect((await api(nodes[0], 'GET /v1/runs?limit=1000')).runs).toHaveLength(accepted.length)
    for (const { id, status } of accepted) expect(effectsOf(folder, id), id).toEqual(expected[status])
    expect(links.failures).toEqual([])
  },
)
