import { cpSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../scripts/lib/node-process.ts'
import { releasedBuild } from '../../scripts/lib/released-build.ts'
import { getJson, putUntilDone } from '../e2e/http-json.ts'
import { waitFor } from '../wait.ts'

const statusOf = (node) => getJson(`${node.url}/v1/status`)
const logOf = (node) => readFileSync(node.logFile, 'utf8')
const put = (node, key) =>
  waitFor(`the write of ${key}`, async () => (await putUntilDone(`${node.url}/v1/kv/${key}`, key)).status === 200)

// The victim is the leader, so its successor has never received an acknowledgement from it.
it('quarantines an old copy beside a released node', async () => {
  const cluster = await startLocalCluster({ nodes: 3, cli: (await releasedBuild()).cli })
  onTestFinished(() => cluster.stop())
  const [victim, other, released] = cluster.nodes
  await Promise.all([victim.restart(builtCli), other.restart(builtCli)])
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
  await put(other, 'under-new-leader')
  rmSync(victim.dataDir, { recursive: true })
  renameSync(copy, victim.dataDir)

  await victim.restart()
  await waitFor('the repair', async () => (await statusOf(victim)).quarantine?.over)
  expect((await statusOf(victim)).quarantine.why).toMatch(/old copy.*n\d remembers/)
  expect(logOf(victim)).toContain('entries-lost')
  for (const key of ['a', 'b', 'c']) expect((await getJson(`${victim.url}/v1/kv/${key}`)).value).toBe(key)
  for (const node of [other, released]) expect(logOf(node)).not.toMatch(/entries-lost|frame-rejected/)
  await other.kill('SIGKILL')
  await put(released, 'needs-the-repaired-node')
})
