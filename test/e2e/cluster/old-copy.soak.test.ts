import { cpSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { firstRelease, releasedBuild } from '../../../scripts/lib/released-build.ts'
import { waitFor } from '../../wait.ts'
import { getJson, putUntilDone } from '../http-json.ts'

vi.setConfig({ testTimeout: 180_000 })

const statusOf = (node) => getJson(`${node.url}/v1/status`)
const logOf = (node) => readFileSync(node.logFile, 'utf8')
const put = (node, key) =>
  waitFor(`the write of ${key}`, async () => (await putUntilDone(`${node.url}/v1/kv/${key}`, key)).status === 200)

async function startCluster(cli) {
  const cluster = await startLocalCluster({ nodes: 3, cli })
  onTestFinished(() => cluster.stop())
  return cluster
}

/** The victim is the leader, so its successor has never received an acknowledgement from it. */
async function expectQuarantineOfOldCopy(cluster, victim) {
  const others = cluster.nodes.filter((node) => node !== victim)
  const copy = `${victim.dataDir}-copy`
  await victim.kill('SIGSTOP')
  cpSync(victim.dataDir, copy, { recursive: true })
  await victim.kill('SIGCONT')
  // Each status that shows progress follows the announcement of a watermark.
  for (const key of ['a', 'b', 'c']) {
    const { commitIndex } = await statusOf(victim)
    await put(victim, key)
    await waitFor('a new status', async () => (await statusOf(victim)).commitIndex > commitIndex)
  }
  await waitFor(`${victim.id} to lead`, async () => {
    const leader = cluster.node(await cluster.leader())
    await fetch(`${leader.url}/v1/raft/transfer`, { method: 'POST', body: JSON.stringify({ to: victim.id }) })
    return (await cluster.leader()) === victim.id
  })
  await victim.kill('SIGKILL')
  await put(others[0], 'under-new-leader')
  rmSync(victim.dataDir, { recursive: true })
  renameSync(copy, victim.dataDir)

  await victim.restart()
  await waitFor('the repair', async () => (await statusOf(victim)).quarantine?.over)
  expect((await statusOf(victim)).quarantine.why).toMatch(/old copy.*n\d remembers/)
  expect(logOf(victim)).toContain('entries-lost')
  for (const key of ['a', 'b', 'c']) expect((await getJson(`${victim.url}/v1/kv/${key}`)).value).toBe(key)
  for (const node of others) expect(logOf(node)).not.toMatch(/entries-lost|frame-rejected/)
}

it('quarantines an old copy after a leader change, but not a node that crashed', async () => {
  const cluster = await startCluster(builtCli)
  const [n1, n2] = cluster.nodes
  await expectQuarantineOfOldCopy(cluster, n1)
  await n2.kill('SIGKILL')
  await put(n1, 'needs-the-repaired-node')
  await n2.restart()
  await put(n2, 'after-crash')
  expect((await statusOf(n2)).quarantine).toBeNull()
})

it('quarantines an old copy beside a released node', async () => {
  const cluster = await startCluster((await releasedBuild(firstRelease)).cli)
  const [n1, n2, released] = cluster.nodes
  await Promise.all([n1.restart(builtCli), n2.restart(builtCli)])
  await expectQuarantineOfOldCopy(cluster, n1)
  await n2.kill('SIGKILL')
  await put(released, 'needs-the-repaired-node')
})
