/** What a volume keeps when calls time out, servers exit and all nodes stop, on real nodes. */
import { spawnSync } from 'node:child_process'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { repositoryRoot } from '../../../scripts/lib/node-process.ts'
import { api } from '../../../scripts/lib/workflow-api.ts'
import { waitFor } from '../../wait.ts'
import { execCli } from '../built-cli.ts'

const scripted = { command: process.execPath, args: [path.join(repositoryRoot, 'test/fixtures/volume-server.mjs')] }
const hasSandbox = spawnSync('bwrap', ['--unshare-all', '--ro-bind', '/', '/', 'true']).status === 0
let cluster

beforeAll(async () => {
  const notes = { ...scripted, volume: true, cwd: '${QUORATE_VOLUME}', placement: { leaseMs: 6000 } }
  cluster = await startLocalCluster({ nodes: 3, servers: { notes }, config: { registry: { allowCommands: true } } })
}, 120_000)

afterAll(() => cluster?.stop())

const ask = (route, body) => api(cluster.nodes[0], route, body)
const cli = (...args) => execCli(args, { env: { QUORATE_URL: cluster.nodes[0].url } })
const call = async (tool, code, more = {}) =>
  (await ask(`POST /v1/tools/${tool}/call`, { arguments: { code }, ...more })).result.structuredContent
/** Waits until the server answers. */
const read = async (server, code) =>
  (await waitFor(`an answer of ${server}`, () => call(`${server}__read`, code).catch(() => false), 90_000, 100)).value
const stored = async (server, file) => {
  const archive = await (await fetch(`${cluster.nodes[0].url}/v1/servers/${server}/volume`)).arrayBuffer()
  return spawnSync('tar', ['-xO', file], { input: Buffer.from(archive), encoding: 'utf8' }).stdout
}

it('stores nothing of a call that timed out while it counts as running', async () => {
  await read('notes', '')
  await call('notes__write', `fs.writeFileSync('a', 'old')`)
  const slow = `fs.writeFileSync('a', 'ha'); await new Promise((resolve) => (globalThis.go = resolve)); fs.writeFileSync('a', 'whole')`
  await expect(call('notes__write', slow, { timeoutMs: 1000 })).rejects.toThrow('outcome-unknown')
  expect(await call('notes__read', `return fs.readFileSync('a', 'utf8')`)).toEqual({ value: 'ha' })
  const next = call('notes__write', `fs.writeFileSync('b', 'next')`)
  await waitFor('the next write', () => read('notes', `return fs.existsSync('b')`))
  expect(await stored('notes', 'a')).toBe('old')
  await read('notes', 'go()')
  await next
  expect([await stored('notes', 'a'), await stored('notes', 'b')]).toEqual(['whole', 'next'])
})

it('keeps what a server saves before it exits by itself', async () => {
  const pid = await read(
    'notes',
    `setTimeout(() => (fs.writeFileSync('a', 'own exit'), process.exit(0)), 200); return process.pid`,
  )
  await waitFor('a new process', async () => (await read('notes', 'return process.pid')) !== pid)
  expect(await read('notes', `return fs.readFileSync('a', 'utf8')`)).toBe('own exit')
})

it('keeps what a server saves at exit when all nodes stop together', async () => {
  // It takes a while, so that the other nodes are gone by then.
  const save = `Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 700); fs.writeFileSync('a', 'all stopped')`
  await read('notes', `process.on('exit', () => { ${save} })`)
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')))
  await Promise.all(cluster.nodes.map((node) => node.restart()))
  expect(await read('notes', `return fs.readFileSync('a', 'utf8')`)).toBe('all stopped')
  expect(await stored('notes', 'a')).toBe('all stopped')
}, 180_000)

it.runIf(hasSandbox)(
  "makes a sandboxed server's home its volume with --volume, and freezes its background writer",
  async () => {
    await ask('POST /v1/servers', {
      name: 'homely',
      ...scripted,
      sandbox: true,
      isolation: 'auto',
      placement: { replicas: 1 },
      rollout: { healthyMs: 0 },
    })
    await read('homely', `fs.writeFileSync(process.env.HOME + '/earlier', 'kept')`)
    expect((await cli('server', 'update', 'homely', '--yes', '--volume')).stderr).toContain('the volume is the $HOME')
    const busy = `process.chdir(process.env.HOME)
    setInterval(() => { for (const name of ['a-data', 'z-index']) fs.appendFileSync(name, 'x') }, 1)
    for (let count = 0; count < 300; count++) fs.writeFileSync('f' + count, '')`
    await waitFor('the new home', () => read('homely', 'return process.env.HOME === dir'))
    await call('homely__write', busy)
    for (const text of ['1', '2', '3']) await call('homely__write', `fs.writeFileSync('later', '${text}')`)
    expect([await stored('homely', 'earlier'), await stored('homely', 'later')]).toEqual(['kept', '3'])
    expect(await ask('GET /v1/servers/homely')).toMatchObject({ definition: { volume: { home: true } }, warnings: [] })
  },
  120_000,
)
