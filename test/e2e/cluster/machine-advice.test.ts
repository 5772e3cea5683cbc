/** A machine with a wrong clock or a wrong mount option. Each test does what the error says, and gets a working cluster. */
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { LocalRegistry } from '../../../scripts/lib/local-registry.ts'
import { waitFor } from '../../wait.ts'
import { CreatedCluster } from '../created-cluster.ts'
import { hasNamespaces, MachineNetwork } from '../machine-network.ts'

/** Each command takes CPU from the nodes, so it is repeated once a second. */
const until = <Value>(what: string, probe: () => Value) => waitFor(what, probe, 90_000, 1000)

const hasSandbox = spawnSync('bwrap', ['--unshare-all', '--ro-bind', '/', '/', 'true']).status === 0

function newCluster(setup: object): CreatedCluster {
  const cluster = new CreatedCluster(() => setup)
  onTestFinished(() => cluster.close())
  return cluster
}

const aheadMs = 30 * 86_400_000
const ahead = `const{now}=Date;Date.now=()=>now()+${aheadMs}`
/** OpenSSL has its own clock, so these processes must not verify certificates. */
const withClockAhead = {
  NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(ahead)}`,
  NODE_TLS_REJECT_UNAUTHORIZED: '0',
}

it('replaces a CA that was made while the clock was ahead, and keeps the data', async () => {
  const setup = { env: withClockAhead }
  const cluster = newCluster(setup)
  await cluster.create('a')
  await cluster.json('kv', 'put', 'kept', '1')
  await cluster.stop('a', 'SIGTERM')
  setup.env = {}
  void cluster.start('a').catch(() => undefined)

  const refusal = await until('the refusal', async () => {
    const { stderr } = await cluster.run(['status'])
    return stderr.includes('is not valid until') && stderr
  })
  expect(Date.parse(/is not valid until (\S+),/.exec(refusal)[1])).toBeGreaterThan(Date.now() + aheadMs * 0.9)
  const [, advised] = /run "quorate (secret [^"]+)"/.exec(refusal)
  await until('a new CA', async () => (await cluster.run(advised.split(' '))).code === 0)

  expect((await cluster.json('kv', 'get', 'kept')).value).toBe(1)
  const [link] = /quorate:\/\/[^\s"]+/.exec(JSON.stringify(await cluster.json('token', 'create')))
  expect((await cluster.join('b', link)).stderr).toContain('node n2 is ready')
  await until('health', async () => (await cluster.run(['status', '--healthy'])).code === 0)
})

it.runIf(hasNamespaces)("replaces such a CA behind NAT, and only from the node's machine", async () => {
  const network = new MachineNetwork()
  await network.add('a', '192.0.2.1')
  await network.add('router', '192.0.2.2')
  await network.add('laptop', '192.0.2.3')
  let env = withClockAhead
  const cluster = new CreatedCluster((machine) => ({ via: network.via(machine), env }))
  const forward = `net.createServer((from) => {
    const to = net.connect(6270, '192.0.2.1')
    stream.pipeline(from, to, from, () => to.destroy())
  }).listen(6270, () => console.log())`
  const router = spawn('env', [...network.via('router'), process.execPath, '--eval', forward])
  onTestFinished(async () => {
    router.kill()
    await cluster.close()
    network.close()
  })
  await once(router.stdout, 'data')
  await cluster.launch('a', ['create', cluster.at('a'), '--host', '192.0.2.2'])
  await cluster.stop('a', 'SIGTERM')
  env = {}
  await cluster.start('a')

  const rotate = ['secret', 'rotate', 'new-secret', '--new-ca']
  const withAdminLogin = { HOME: path.join(cluster.root, 'a') }
  expect(await cluster.run(rotate, 'laptop', withAdminLogin)).toMatchObject({
    code: 4,
    stderr: expect.stringContaining('on a node\'s machine, run "quorate secret rotate'),
  })
  await until('a new CA', async () => (await cluster.run(rotate)).code === 0)
  expect((await cluster.run(['kv', 'put', 'a', '1'], 'laptop', withAdminLogin)).code).toBe(0)
})

it.runIf(hasNamespaces && hasSandbox)(
  'names a data directory that is mounted with noexec, and runs its servers after a remount',
  async () => {
    const registry = await LocalRegistry.start({})
    onTestFinished(() => registry.stop())
    const source = readFileSync(path.resolve(import.meta.dirname, '../../fixtures/volume-server.mjs'), 'utf8')
    const files = { 'main.mjs': `#!/usr/bin/env node\n${source}` }
    registry.publish({ name: 'notes', version: '1.0.0', bin: { notes: 'main.mjs' } }, files)
    const setup = { via: [] as string[], env: { npm_config_registry: registry.url } }
    const cluster = newCluster(setup)
    const point = cluster.at('a')
    mkdirSync(point, { recursive: true })
    const script = 'mount -t tmpfs -o noexec none "$0"; echo; read _'
    const holder = spawn('unshare', ['--map-root-user', '--mount', 'sh', '-ec', script, point])
    onTestFinished(() => void holder.stdin.end())
    await once(holder.stdout, 'data')
    setup.via = ['nsenter', `--target=${holder.pid}`, '--user', '--mount', '--preserve-credentials', '--wd=.']
    const problem = `${point} is mounted with noexec`
    const created = await cluster.create('a')
    expect(created.stderr).toContain(problem)

    const servers = { packaged: [], launched: ['--no-package'] }
    for (const [name, flags] of Object.entries(servers)) {
      const { stdout, stderr } = await cluster.run(['server', 'add', name, ...flags, '--', 'npx', '-y', 'notes'])
      expect(stdout + stderr).toContain(problem)
      expect(stderr).not.toMatch(/use --no-package|as root/)
    }

    const [, remount] = /run "sudo (mount [^"]+)"/.exec(created.stderr)
    await cluster.stop('a', 'SIGTERM')
    execFileSync('env', [...setup.via, ...remount.split(' ')])
    await cluster.start('a')
    for (const name of Object.keys(servers)) {
      const call = () => cluster.run(['tool', 'call', `${name}__read`, '--args', '{"code":"return 1"}'])
      await until(`an answer of ${name}`, async () => (await call()).code === 0)
    }
  },
)
