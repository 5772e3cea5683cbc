import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { api } from '../../../scripts/lib/workflow-api.ts'
import { waitFor } from '../../wait.ts'
import { tryCli } from '../built-cli.ts'

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-volumes-'))
const program = (file, ...args) => ({ command: process.execPath, args: [path.join(repositoryRoot, file), ...args] })
const stored = { volume: true, placement: { leaseMs: 3000 } }
const memory = {
  ...program('node_modules/@modelcontextprotocol/server-memory/dist/index.js'),
  env: { MEMORY_FILE_PATH: '${QUORATE_VOLUME}/memory.jsonl' },
  ...stored,
}
const scripted = program('test/fixtures/volume-server.mjs')
const config = { registry: { allowCommands: true }, alerts: { intervalMs: 100, resolveAfterMs: 0 } }
let cluster

beforeAll(async () => {
  const sql = { ...program('dist/demo/sql.js', '${QUORATE_VOLUME}/shop.db'), ...stored }
  cluster = await startLocalCluster({ nodes: 3, servers: { memory, sql }, config })
  await Promise.all(['memory', 'sql'].map((name) => hostOf(name)))
}, 120_000)

afterAll(async () => {
  await cluster?.stop()
  rmSync(folder, { recursive: true })
})

const lost = new Set()
const entry = () => cluster.nodes.find(({ id }) => !lost.has(id))
const show = (name, node = entry()) => api(node, `GET /v1/servers/${name}`)
const hostOf = (name, node = entry()) =>
  waitFor(
    `a replica of ${name}`,
    async () => {
      const { replicas = [], updating } = await show(name, node).catch(() => ({}))
      return !updating && replicas.find(({ status, node: host }) => status === 'ready' && !lost.has(host))?.node
    },
    90_000,
  )
const call = async (tool, input = {}, node = entry()) =>
  (await api(node, `POST /v1/tools/${tool}/call`, { arguments: input })).result.structuredContent
const run = async (code) => (await call('notes__write', { code })).value
const cli = (...args) => tryCli(args, { env: { QUORATE_URL: entry().url } })
const entity = (name) => ({ name, entityType: 'person', observations: ['was here'] })
const namesInGraph = async (node = entry()) =>
  (await call('memory__read_graph', {}, node)).entities.map(({ name }) => name)

it('volumes keep their files from their creation to the loss of a disk', { timeout: 600_000 }, async () => {
  await expectAddedVolume()
  await expectFullVolumeReported()
  await expectExportImportAndDeletion()
  await expectRestoreFromBackup()
  await expectRowSurvivesKill()
  await expectGraphSurvivesLostDisk()
})

/** Adds a volume to a running server, and keeps it through an update and a crash. */
async function expectAddedVolume() {
  await api(entry(), 'POST /v1/servers', { name: 'notes', ...scripted, isolation: 'auto', rollout: { healthyMs: 0 } })
  await hostOf('notes')
  expect(
    await cli(
      'server',
      'update',
      'notes',
      '--yes',
      '--volume',
      '--set',
      'volume.bytesMax=1MiB',
      '--set',
      'cwd=${QUORATE_VOLUME}',
    ),
  ).toMatchObject({ code: 0 })
  await hostOf('notes')
  await run(`fs.writeFileSync('note', 'kept')`)
  expect(await cli('server', 'update', 'notes', '--yes', '--env', 'A=1')).toMatchObject({ code: 0 })
  await expect(run(`fs.truncateSync('note'); process.exit(1)`)).rejects.toThrow('outcome-unknown')
  const read = () =>
    run(`return fs.readFileSync('note', 'utf8')`).then(
      (text) => ({ text }),
      () => false,
    )
  expect(await waitFor('the restart', read, 60_000)).toEqual({ text: 'kept' })
  expect((await cli('server', 'show', 'notes')).stdout).toContain('volume.bytes\t4\n')
}

/** Reports a full volume as an error and an alert, and keeps serving. */
async function expectFullVolumeReported() {
  const firing = async () =>
    (await api(entry(), 'GET /v1/alerts')).alerts.filter(
      ({ rule, state }) => rule === 'volume_full' && state === 'firing',
    )
  // More failures than open a circuit breaker.
  for (let count = 0; count < 8; count++)
    await expect(run(`fs.writeFileSync('big', Buffer.alloc(2e6))`)).rejects.toThrow(/504.*the volume is full/)
  expect(await waitFor('the alert', async () => (await firing())[0])).toMatchObject({ subject: 'notes' })
  expect((await show('notes')).volume).toMatchObject({ full: true, bytes: 4 })
  await run(`fs.rmSync('big')`)
  await waitFor('the alert to resolve', async () => (await firing()).length === 0)
}

/** Exports and imports a volume, and deletes it only on request. */
async function expectExportImportAndDeletion() {
  const [saved, source, seed] = ['saved.tar', 'source', 'seed.tgz'].map((name) => path.join(folder, name))
  expect(await cli('server', 'volume', 'export', 'notes', saved)).toMatchObject({ code: 0 })
  expect(execFileSync('tar', ['-xOf', saved, 'note'], { encoding: 'utf8' })).toBe('kept')
  mkdirSync(source)
  writeFileSync(path.join(source, 'seeded'), 'new')
  execFileSync('tar', ['-czf', seed, '-C', source, 'seeded'])
  expect(await cli('server', 'volume', 'import', 'notes', seed)).toMatchObject({ code: 0 })
  expect(await run('return fs.readdirSync(dir)')).toEqual(['seeded'])
  writeFileSync(seed, Buffer.alloc(20e6, 'x'))
  expect((await cli('server', 'volume', 'import', 'notes', seed)).stderr).toContain('not a tar file')
  const put = await fetch(`${entry().url}/v1/servers/notes/volume`, {
    method: 'PUT',
    body: await (await fetch(`${entry().url}/v1/servers/notes/volume`)).arrayBuffer(),
  })
  expect(await put.json()).toMatchObject({ bytes: 3, entries: 1 })

  await expect(api(entry(), 'DELETE /v1/servers/notes/volume')).rejects.toThrow('disable or remove the server first')
  await api(entry(), 'DELETE /v1/servers/notes')
  expect((await cli('server', 'volume', 'list')).stdout).toMatch(/^notes\t.*unused/m)
  expect(await cli('server', 'volume', 'delete', 'notes')).toMatchObject({ code: 0 })
  const hasTraces = ({ dataDir }) =>
    existsSync(path.join(dataDir, 'volumes/notes')) ||
    readdirSync(path.join(dataDir, 'blobs')).some((name) => name.includes('notes'))
  await waitFor('its files to go', () => !cluster.nodes.some(hasTraces), 60_000)
}

/** Restores and recovers volumes from a backup. */
async function expectRestoreFromBackup() {
  await call('memory__create_entities', { entities: [entity('Ada')] })
  const [file, dir] = ['backup', 'restored'].map((name) => path.join(folder, name))
  expect(JSON.parse((await cli('snapshot', 'save', file, '--json')).stdout)).toMatchObject({
    blobsMissing: 0,
    servers: 2,
    volumes: 2,
  })
  const dataDir = path.join(dir, 'n1/data')
  expect(await cli('snapshot', 'restore', file, '--data-dir', dataDir, '--node-id', 'n1')).toMatchObject({ code: 0 })
  const restored = await startLocalCluster({ nodes: 1, dir, servers: { memory } })
  onTestFinished(() => restored.stop())
  const [node] = restored.nodes
  await hostOf('memory', node)
  await call('memory__create_entities', { entities: [entity('Restored')] }, node)
  await node.kill('SIGKILL')
  expect(await cli('raft', 'recover', '--data-dir', dataDir, '--force-new-cluster', '--yes')).toMatchObject({
    code: 0,
  })
  await node.restart()
  await hostOf('memory', node)
  expect(await namesInGraph(node)).toEqual(['Ada', 'Restored'])
}

/** Keeps the example database's new row when its node is killed. */
async function expectRowSurvivesKill() {
  await hostOf('sql')
  await call('sql__execute', { sql: "INSERT INTO products (name, category, price) VALUES ('Kite', 'toys', 19)" })
  const host = cluster.node(await hostOf('sql'))
  await host.kill('SIGKILL')
  lost.add(host.id)
  await hostOf('sql')
  const { rows } = await call('sql__query', { sql: "SELECT price FROM products WHERE name = 'Kite'" })
  expect(rows).toEqual([[19]])
  await host.restart()
  lost.clear()
}

/** Keeps the published memory server's graph when its node and disk are lost. */
async function expectGraphSurvivesLostDisk() {
  const names = Array.from({ length: 20 }, (_, at) => `e${at}`)
  for (const name of names) await call('memory__create_entities', { entities: [entity(name)] })
  const host = cluster.node(await hostOf('memory'))
  await host.kill('SIGKILL')
  lost.add(host.id)
  rmSync(host.dataDir, { recursive: true })
  await hostOf('memory')
  expect(await namesInGraph()).toEqual(['Ada', ...names])
}
