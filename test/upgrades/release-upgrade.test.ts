/**
 * Three nodes of each release are killed during writes, while one of them lags. This build opens their directories, and
 * a backup from before the kill. mixed-releases.test.ts upgrades the last release without a stop.
 */
import { execFile } from 'node:child_process'
import { readFile, rm } from 'node:fs/promises'
import path from 'node:path'
import { promisify } from 'node:util'
import { expect, it, onTestFinished } from 'vitest'
import { inlineServer } from '../../scripts/lib/inline-server.ts'
import { startLocalCluster, type LocalNode } from '../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../scripts/lib/node-process.ts'
import { releasedBuild, releases } from '../../scripts/lib/released-build.ts'
import { lowestFeatureLevel, supportedFeatureLevel } from '../../src/model/cluster/feature-level.ts'
import { checkInterval } from '../../src/state/machine/checks.ts'
import { frozenApi, frozenCliEnv } from '../fixtures/releases/frozen-node.ts'
import { served } from '../fixtures/releases/level-3.ts'
import { waitFor } from '../wait.ts'
import { fillLog, lostWrites, WriteLoad } from '../e2e/write-load.ts'

const deadlineMs = 120_000
const headers = { authorization: `Bearer ${frozenCliEnv.QUORATE_API_KEY}` }
const quorate = (cli: string, ...args: string[]) =>
  promisify(execFile)(process.execPath, [cli, ...args], { env: frozenCliEnv })

/** `UPGRADE_FROM=0.1.0,0.8.0` selects releases. */
const chosen = releases.filter(({ version }) => process.env['UPGRADE_FROM']?.split(',').includes(version) ?? true)

async function startRelease(release) {
  const { cli } = await releasedBuild(release)
  const auth = { apiKeys: [{ name: 'admin', key: frozenCliEnv.QUORATE_API_KEY, roles: ['admin'] }] }
  const cluster = await startLocalCluster({
    nodes: 3,
    cli,
    // The first releases refuse the key `sandbox`, which a test cluster would add.
    servers: { filed: { ...inlineServer({ read: `() => 'from the file'` }), sandbox: undefined } },
    config: {
      ...(release.featureLevel >= 2 && { auth, registry: { allowCommands: true } }),
      node: { drainTimeoutMs: 1000 },
      consensus: { snapshotEntries: 100 },
    },
  })
  onTestFinished(async () => {
    await cluster.stop()
  })
  return { cluster, cli }
}

const report = {
  steps: {
    // Large enough to be stored as a blob.
    make: { tool: 'sealed__make', arguments: { times: 5000 } },
    review: { approval: { message: 'Publish?' }, dependsOn: ['make'] },
  },
  outputs: { start: '${{ steps.make.output.substring(0, 12) }}' },
}
const store = inlineServer({
  write: `({ text }) => (fs.writeFileSync(process.env.FOLDER + '/note', text), text)`,
  read: `() => fs.readFileSync(process.env.FOLDER + '/note', 'utf8')`,
})

/** Stores what the release can: from level 2 a server with a secret, an API key and a waiting run, and from 3 a volume. */
async function populate(node: LocalNode, level: number) {
  if (level < 2) return {}
  const api = frozenApi(node)
  const sealed = inlineServer({ make: `({ times = 1 } = {}) => process.env.NOTE.repeat(times)` })
  await api('POST /servers', { name: 'sealed', ...sealed, env: { NOTE: 'sealed-value' } })
  await served(api, 'sealed__make')
  const { key } = await api('POST /keys', { name: 'reader', roles: ['viewer'] })
  await api('PUT /workflows/report', { name: 'report', ...report })
  const { id: run } = await api('POST /workflows/report/runs', {})
  await waitFor('the approval', async () => (await api(`GET /runs/${run}`)).status === 'waiting', deadlineMs)
  if (level >= 3) {
    await api('POST /servers', { name: 'store', ...store, env: { FOLDER: '${QUORATE_VOLUME}' }, volume: true })
    await served(api, 'store__write', { arguments: { text: 'in the volume' } })
  }
  return { key, run }
}

async function expectPopulated(node: LocalNode, level: number, { key, run }, { isRestored = false } = {}) {
  const api = frozenApi(node)
  expect(await api('GET /upgrade')).toMatchObject({ featureLevel: supportedFeatureLevel })
  expect(await served(api, 'filed__read')).toBe('from the file')
  if (level < 2) return
  expect(await served(api, 'sealed__make')).toBe('sealed-value')
  expect(await frozenApi(node, key)('GET /whoami')).toMatchObject({ principal: 'key:reader' })
  if (isRestored) await api(`POST /runs/${run}/resume`, {})
  await api(`POST /runs/${run}/approve`, { step: 'review' })
  await waitFor('the run', async () => (await api(`GET /runs/${run}`)).finishedAt, deadlineMs)
  expect(await api(`GET /runs/${run}`)).toMatchObject({ status: 'succeeded', outputs: { start: 'sealed-value' } })
  if (level < 3) return
  expect(await served(api, 'store__read')).toBe('in the volume')
}

it.each(chosen)('opens three killed nodes of $version, and their backup', { timeout: 600_000 }, async (release) => {
  const { cluster, cli } = await startRelease(release)
  const [n1, n2, n3] = cluster.nodes
  const populated = await populate(n1, release.featureLevel)
  const writes = new WriteLoad(cluster.nodes, 'load', headers)
  const moreWrites = (count = writes.acknowledged.size + 150) =>
    waitFor('more writes', () => writes.acknowledged.size > count, deadlineMs)
  const backup = path.join(cluster.dir, 'backup.snap')

  writes.start()
  await moreWrites()
  const backedUp = new Map(writes.acknowledged)
  await quorate(cli, 'snapshot', 'save', backup, '--url', n1.url)
  await n3.kill('SIGKILL')
  await moreWrites()
  await Promise.all([n1, n2].map((node) => node.kill('SIGKILL')))
  await Promise.all(cluster.nodes.map((node) => node.restart(builtCli)))
  await moreWrites()
  await writes.stop()

  expect(writes.failures).toEqual([])
  for (const node of cluster.nodes) expect(await lostWrites(node, writes.acknowledged, headers)).toEqual([])
  await expectPopulated(n3, release.featureLevel, populated)
  const lastRevision = Math.max(...writes.acknowledged.values())
  await fillLog(n1, checkInterval - (lastRevision % checkInterval), headers)
  const haveEqualDigests = async () => {
    const { stateCheck } = await frozenApi(n1)('GET /status')
    return stateCheck?.index >= lastRevision && stateCheck.agreed.length === 3
  }
  await waitFor('all three digests to agree', haveEqualDigests, deadlineMs)
  for (const node of cluster.nodes)
    expect((await readFile(node.logFile, 'utf8')).match(/.*(state-di|command-malformed|command-failed).*/g)).toBeNull()

  await Promise.all(cluster.nodes.map((node) => node.kill('SIGKILL')))
  await rm(n1.dataDir, { recursive: true })
  await quorate(builtCli, 'snapshot', 'restore', backup, '--data-dir', n1.dataDir, '--node-id', 'n1')
  await n1.restart()
  expect(await lostWrites(n1, backedUp, headers)).toEqual([])
  await expectPopulated(n1, release.featureLevel, populated, { isRestored: true })
})

it.each(chosen.filter(({ featureLevel }) => [1, lowestFeatureLevel - 1].includes(featureLevel)))(
  'exits among running nodes of $version, says why, and can go back',
  { timeout: 600_000 },
  async (release) => {
    const { cluster, cli } = await startRelease(release)
    const [n1, n2] = cluster.nodes
    await expect(n1.restart(builtCli)).rejects.toThrow('stop all nodes')
    await frozenApi(n2)('PUT /kv/meanwhile', { n: 1 })
    await n1.restart(cli)
    expect(await frozenApi(n1)('GET /kv/meanwhile')).toMatchObject({ value: { n: 1 } })
  },
)
