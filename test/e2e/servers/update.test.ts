/** Updates of real processes on three nodes, through the CLI. */
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { api, call, fixture, hostsOf, pidOf, serverWhen } from '../server-api.ts'
import { tryCli } from '../built-cli.ts'

let cluster: LocalCluster
let n1: LocalNode, n2: LocalNode, n3: LocalNode
const echo = { ...fixture('echo'), rollout: { healthyMs: 200 } }
const crashing = ['-e', 'console.error("unknown flag --prot"); process.exit(2)']
/** Runs the echo server after a statement. */
const after = (statement: string) => ['-e', `${statement}; import(${JSON.stringify(echo.args[0])})`]

const cli = (...args: string[]) => tryCli(['--url', n2.url, 'server', ...args])

async function add(name: string, entry: object, count = 1) {
  const { status, body } = await api(n1, 'POST /servers', { name, ...echo, ...entry })
  expect([status, body.error]).toEqual([201, undefined])
  onTestFinished(() => api(n1, `DELETE /servers/${name}`))
  await hostsOf(n3, name, count)
  await hostsOf(n2, name, count)
  return hostsOf(n1, name, count)
}

async function update(name: string, patch: object) {
  const { status, body } = await api(n1, `PATCH /servers/${name}`, patch)
  expect([status, body.error]).toEqual([200, undefined])
  return serverWhen(n1, name, ({ rollout }) => rollout.id === body.rolloutId && rollout.status !== 'running')
}

/** Calls the server through every node while `change` runs. Fails if any call does. */
async function underLoad<Result>(name: string, change: () => Promise<Result>) {
  const pids = new Set<number>()
  const state = { isOver: false }
  const load = cluster.nodes.map(async (node) => {
    while (!state.isOver) {
      pids.add(await pidOf(node, name))
      await new Promise((resolve) => setTimeout(resolve, 50))
    }
  })
  const [result] = await Promise.all([change().finally(() => (state.isOver = true)), ...load])
  return { result, pids }
}

const variablesOf = async (name: string) => JSON.stringify(await call(n3, `${name}__environment`))

beforeAll(async () => {
  cluster = await startLocalCluster({ nodes: 3, config: { registry: { allowCommands: true } } })
  ;[n1, n2, n3] = cluster.nodes
})
afterAll(async () => {
  const leaked = await cluster.stop()
  if (leaked.length > 0) throw new Error(`processes were left behind: ${JSON.stringify(leaked)}`)
})

it('rolls a typo back, prints the cause, and fails no call', async () => {
  await add('two', { placement: { replicas: 2 } }, 2)
  const { result, pids } = await underLoad('two', () => cli('update', 'two', '--', 'npxx', 'server'))
  expect(result.code).not.toBe(0)
  expect(result.stderr).toMatch(/version 2 failed, so server two is back at version 1: on n\d: .*npxx/)
  expect(result.stderr).not.toContain('--force')
  expect(pids.size).toBe(2)
  expect((await api(n3, 'GET /servers/two')).body).toMatchObject({
    version: 1,
    rollout: { status: 'rolled-back', version: 2 },
    definition: { command: echo.command },
  })
})

it('previews, updates, rolls back and restarts replica by replica, and fails no call', async () => {
  await add('pair', { placement: { replicas: 2 } }, 2)
  const underCalls = async (...args: string[]) => (await underLoad('pair', () => cli(...args))).result
  const dry = await cli('update', 'pair', '--where', 'node=n4', '--dry-run')
  expect(dry).toMatchObject({ stdout: expect.stringContaining('change.placement.where.node\t(unset) -> "n4"') })
  expect([dry.code === 0, dry.stderr]).toEqual([false, expect.stringContaining('lacks label node=n4')])

  const updated = await underCalls('update', 'pair', '-e', 'FRESH=secret-value')
  expect(updated).toMatchObject({ code: 0, stdout: expect.stringMatching(/^pair\tready/) })
  expect(await cli('rollback', 'pair', '--dry-run')).toMatchObject({
    stdout: expect.stringContaining('env.FRESH'),
    stderr: expect.stringContaining('would return to version 1'),
  })
  for (let count = 0; count < 2; count += 1) expect(await variablesOf('pair')).toContain('FRESH')
  const returned = await underCalls('rollback', 'pair')
  expect(returned).toMatchObject({ code: 0, stderr: expect.stringContaining('returns to version 1 as version 3') })
  expect(await variablesOf('pair')).not.toContain('FRESH')

  const before = [await pidOf(n1, 'pair'), await pidOf(n1, 'pair')]
  expect((await underCalls('restart', 'pair', '--rolling')).code).toBe(0)
  for (const _ of before) expect(before).not.toContain(await pidOf(n1, 'pair'))
})

it('stops an exclusive server first, and gives it its old version back on failure', async () => {
  // The lock file exists while a process runs, so an overlap would fail the update.
  const lock = JSON.stringify(path.join(cluster.dir, 'lock'))
  const args = after(
    `fs.writeFileSync(${lock}, '', { flag: 'wx' }); process.on('exit', () => fs.rmSync(${lock})); process.on('SIGTERM', () => process.exit())`,
  )
  await add('only', { args, placement: { exclusive: true } })
  const good = await underLoad('only', () => update('only', { env: { SECOND: '1' } }))
  expect([good.result.rollout.status, good.pids.size]).toEqual(['complete', 2])
  const bad = await underLoad('only', () => cli('update', 'only', '--', echo.command, ...crashing))
  expect(bad.result).toMatchObject({ stdout: expect.stringMatching(/^only\tready/) })
  expect(bad.result.stderr).toMatch(/unknown flag --prot[^]*back at version 2/)
  expect(await variablesOf('only')).toContain('SECOND')
})

it('names --force if an update is rolled back to a version that is failing too', async () => {
  const outage = `${cluster.dir}/outage`
  await add('down', {
    args: after(`if (fs.existsSync(${JSON.stringify(outage)})) process.exit(1)`),
    placement: { replicas: 1 },
  })
  writeFileSync(outage, '')
  await cli('restart', 'down')
  await serverWhen(n1, 'down', ({ status }) => status === 'failed')
  const { stderr } = await cli('update', 'down', '-e', 'STEP=1')
  expect(stderr).toMatch(/version 1 is failing too, .*server update down --force/)
})

it('runs a server that writes on every node with --replicas all, with a warning', async () => {
  const { command, args } = fixture('notebook')
  const added = await cli('add', 'many', '--replicas', 'all', '--set', 'isolation=auto', '--', command, ...args)
  expect(added).toMatchObject({ code: 0, stderr: expect.not.stringContaining('each gets a process') })
  await hostsOf(n2, 'many', 3)
  expect((await cli('show', 'many')).stdout).toMatch(/^warning\t3 replicas .*count.*--replicas 1/m)
})
