import { cpSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { tryCli } from '../built-cli.ts'
import { getJson, putUntilDone } from '../http-json.ts'

const statusOf = (node) => getJson(`${node.url}/v1/status`)
const logOf = (node) => readFileSync(node.logFile, 'utf8')
const put = (node, key) =>
  waitFor(`the write of ${key}`, async () => (await putUntilDone(`${node.url}/v1/kv/${key}`, key)).status === 200)

async function startCluster() {
  const cluster = await startLocalCluster({ nodes: 3 })
  onTestFinished(() => cluster.stop())
  return cluster
}

it('repairs a copy from before the last start, without a supervisor', async () => {
  const cluster = await startCluster()
  const [n1, , victim] = cluster.nodes
  const copy = `${victim.dataDir}-copy`
  await put(victim, 'before')
  await victim.kill('SIGKILL')
  cpSync(victim.dataDir, copy, { recursive: true })
  await victim.restart()
  const generationOf = async () =>
    (await getJson(`${n1.url}/v1/members`)).members.find(({ id }) => id === victim.id).generation
  const generation = await generationOf()
  for (const key of ['a', 'b', 'c']) await put(victim, key)
  await victim.kill('SIGKILL')
  rmSync(victim.dataDir, { recursive: true })
  renameSync(copy, victim.dataDir)

  await victim.restart()
  await waitFor('the repair', async () => (await statusOf(victim).catch(() => ({}))).quarantine?.over)
  expect(logOf(victim)).toContain('the node starts again')
  await waitFor('a new generation', async () => (await generationOf()) > generation)
  expect((await getJson(`${victim.url}/v1/kv/c`)).value).toBe('c')
  await n1.kill('SIGKILL')
  await put(victim, 'needs-the-repaired-node')
})

it('stops the node with the writes that a restored majority lacks, and recovers its history', async () => {
  const cluster = await startCluster()
  const [n1, n2, n3] = cluster.nodes
  await put(n3, 'before')
  for (const node of [n1, n2]) {
    await node.kill('SIGSTOP')
    cpSync(node.dataDir, `${node.dataDir}-image`, { recursive: true })
    await node.kill('SIGCONT')
  }
  await put(n3, 'lost')
  for (const node of [n3, n1, n2]) await node.kill('SIGTERM')
  for (const { dataDir } of [n1, n2]) {
    rmSync(dataDir, { recursive: true })
    renameSync(`${dataDir}-image`, dataDir)
  }
  await Promise.all([n1.restart(), n2.restart()])
  await put(n1, 'later')

  await expect(n3.restart()).rejects.toThrow('history-diverged')
  expect(readFileSync(`${n3.dataDir}/refused`, 'utf8')).toMatch(/^history-diverged: .*do not wipe/)
  for (const node of [n1, n2])
    await waitFor('the verdict', async () => (await statusOf(node)).verdict.summary.includes('n3 has stopped, because'))

  for (const node of [n1, n2]) await node.kill('SIGKILL')
  expect(await tryCli(['raft', 'recover', '--data-dir', n3.dataDir, '--force-new-cluster', '--yes'])).toMatchObject({
    code: 0,
  })
  await n3.restart()
  expect((await getJson(`${n3.url}/v1/kv`)).entries.map(({ key }) => key)).toEqual(['before', 'lost'])
})
