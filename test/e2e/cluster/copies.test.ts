import { rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { api } from '../../../scripts/lib/workflow-api.ts'
import { waitFor } from '../../wait.ts'

it('reports a voter that lacks a volume, and lets no other go until it has it', { timeout: 240_000 }, async () => {
  const args = [path.join(repositoryRoot, 'test/fixtures/volume-server.mjs')]
  const cluster = await startLocalCluster({
    nodes: 3,
    servers: { notes: { command: process.execPath, args, volume: true, placement: { where: { node: 'n1' } } } },
    config: { alerts: { intervalMs: 100, resolveAfterMs: 0, rules: { data_at_risk: { forMs: 0 } } } },
  })
  onTestFinished(() => cluster.stop())
  const [n1, n2, n3] = cluster.nodes
  const until = (route, condition, body?) =>
    waitFor(
      route,
      () =>
        api(n1, route, body).then(
          (answer) => condition(answer) && answer,
          () => false,
        ),
      90_000,
    )
  const atRisk = ({ alerts }) => alerts.filter(({ rule }) => rule === 'data_at_risk').map(({ subject }) => subject)

  // A file in place of the folder makes every write of a blob fail.
  const obstacle = path.join(n3.dataDir, 'blobs')
  writeFileSync(obstacle, '')
  await until('POST /v1/tools/notes__write/call', Boolean, { arguments: { code: `fs.writeFileSync(dir + '/a', 'a')` } })
  const status = await until('GET /v1/status', (each) => each.blobs.missingCopies > 0)
  // The other two nodes have the value.
  expect([status.blobs, atRisk(status)]).toEqual([{ missingCopies: 1 }, []])
  expect(await (await fetch(`${n1.url}/metrics`)).text()).toContain('quorate_blob_copies_missing 1\n')

  await expect(api(n1, 'DELETE /v1/raft/members/n2')).rejects.toThrow(/change-refused.*n3 lacks 1/)
  await api(n1, 'POST /v1/nodes/n2/leave', {})
  await until('GET /v1/members', ({ members }) => members.some(({ leaveWaitsFor }) => /n3 lacks 1/.test(leaveWaitsFor)))

  rmSync(obstacle)
  await waitFor('n2 to leave', () => n2.exitCode === 0, 90_000)
  await until('GET /v1/status', (each) => each.blobs.missingCopies === 0 && atRisk(each).length === 0)
})
