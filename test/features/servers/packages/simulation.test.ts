/** The real agents, registries, scheduler and runners of four nodes. The package registry and each node's disk are modelled. */
import { expect, it } from 'vitest'
import { PackageAgent } from '../../../../src/features/servers/packages/agent.ts'
import { bySuite } from '../../../suite.ts'
import { SimulatedCluster } from '../rollout/simulated-cluster.ts'

const write = { request: { principal: null } }
const only = process.env['PACKAGE_SEED']
const seeds = only === undefined ? Array.from({ length: bySuite(8, 150) }, (_, at) => at) : [Number(only)]
const kindOf = (node: string) => (node === 'n4' ? 'arm' : 'x64')

async function withPackage(seed: number, entry: object) {
  /** A version in `broken` fails to install, and `VERSION/KIND` does so on one kind. */
  const npm = { latest: 1, isUp: true, installMs: 600, broken: new Set<string>(), resolved: [] as string[] }
  const generations = new Map<string, number>()
  const cluster = new SimulatedCluster(seed, ({ node, registry, clock, providers, replicas, ...ports }) => {
    const { tables } = registry.packages
    const kind = kindOf(node)
    const generation = (generations.get(node) ?? 0) + 1
    generations.set(node, generation)
    const wait = (ms: number, signal?: AbortSignal) =>
      new Promise((resolve) => (clock.after(ms, resolve), signal?.addEventListener('abort', resolve)))
    const failed = (error: string) => ({ kind: 'failed', error, output: [] })
    const machine = {
      hasInstaller: () => true,
      async install({ id, builds, basis, signal }) {
        const version = builds?.version ?? String(npm.latest)
        if (builds === undefined) npm.resolved.push(id)
        await wait(npm.installMs, signal)
        if (!npm.isUp) return basis ? { kind: 'kept', package: basis.id, note: 'down' } : failed('down')
        if (basis?.package.version === version) return { kind: 'kept', package: basis.id }
        if (npm.broken.has(version) || npm.broken.has(`${version}/${kind}`)) return failed('broken')
        const build = { key: `package-${id}/${kind}`, bytes: 1 }
        const lock = { key: `package-${id}/lock`, bytes: 1 }
        return builds
          ? { kind: 'built', build }
          : { kind: 'installed', package: { version, lock, builds: { [kind]: build } } }
      },
      hold: ({ standing }) =>
        wait(100).then(() => ({
          kind,
          isReady: kind in (tables.packages.get(standing.stored)?.builds ?? {}),
          problem: null,
        })),
      sweep() {},
    }
    const prepare = async (server) => {
      while (!(kind in (tables.packages.get(server.packageId)?.builds ?? {}))) await wait(200)
      return { server: { ...server, version: tables.packages.get(server.packageId).version } }
    }
    Object.assign(providers, { packages: { prepare } })
    const agent = new PackageAgent({
      ...ports,
      node,
      generation,
      registry,
      clock,
      machine,
      state: registry.packages,
      isLeader: () => ports.cluster.leader === node,
      isMember: () => true,
      isAlive: (job) => ports.cluster.nodes.has(job.node) && generations.get(job.node) === job.generation,
      isHost: () => replicas().get('s')?.has(node) === true,
    })
    const watchLeader = () => (agent.trigger(), clock.after(1000, watchLeader))
    watchLeader()
    return () => void agent.stop()
  })
  cluster.append({ command: { kind: 'module', module: 'feature-level', name: 'raise', input: '4' } })
  const first = () => [...cluster.nodes.values()][0].registry
  const current = () => first().entries.get('s')
  const tables = () => first().packages.tables
  const serving = () =>
    cluster.processes.filter((each) => each.isConnected && cluster.nodes.get(each.node).isCurrent(each))
  const versions = () => [...new Set(serving().map(({ launch }) => launch.server.version))]
  const isQuiet = () => {
    const jobs = tables().jobs.values()
    return current().rollout?.status !== 'running' && !jobs.some(({ isRunning, failure }) => isRunning && !failure)
  }
  const settle = async () => {
    const stored = () => tables().packages.get(current().package.stored)?.version
    for (const ms of [2500, 1000]) {
      await cluster.run(ms)
      await cluster.until(`seed ${seed} to settle`, () => isQuiet() && versions().join() === stored(), 120_000)
    }
  }
  const change = {
    update: (patch: object) => cluster.request((changes) => changes.update('s', patch, write)),
    restart: () =>
      cluster.request((changes) => changes.restart('s', false, write).then(() => changes.resolveAgain('s', write))),
    rollback: (version?: number) => cluster.request((changes) => changes.rollback('s', { version }, write)),
  }
  await cluster.run(400)
  const definition = { command: 'npx', args: ['s'], package: true, rollout: { healthyMs: 200 }, ...entry }
  await cluster.request((changes) => changes.add('s', definition, write))
  return { cluster, npm, current, tables, serving, versions, settle, ...change }
}

const placements = [{ replicas: 1 }, { replicas: 2 }, { replicas: null }, { exclusive: true, leaseMs: 3000 }]

it.each(placements)('lets another node finish the install of one that dies (%j)', async (placement) => {
  const { cluster, npm, tables, versions, settle } = await withPackage(1, { placement })
  await cluster.until('a claim', () => tables().jobs.size > 0)
  cluster.crash(tables().jobs.values()[0].node)
  await settle()
  expect([versions(), npm.resolved.length]).toEqual([['1'], 2])
})

it.each(placements.flatMap((placement) => [false, true].map((force) => ({ placement, force }))))(
  'touches no process for an update whose install fails (%j)',
  async ({ placement, force }) => {
    const { cluster, npm, current, settle, update, versions } = await withPackage(2, { placement })
    await settle()
    const before = cluster.processes
    npm.broken.add(String((npm.latest = 2)))
    await update({ env: { A: '1' }, force })
    await settle()
    expect(cluster.processes).toEqual(before)
    expect(current()).toMatchObject({ version: 1, rollout: { status: 'rolled-back' } })
    npm.latest = 3
    await update({ env: { A: '1' }, force })
    await settle()
    expect([versions(), current().rollout?.status]).toEqual([['3'], force ? undefined : 'complete'])
  },
)

it('keeps the version if a node that serves cannot build the next one', async () => {
  const { cluster, npm, current, settle, update } = await withPackage(3, { placement: { replicas: null } })
  await settle()
  const before = cluster.processes
  npm.latest = 2
  npm.broken.add('2/arm')
  await update({ env: { A: '1' } })
  await settle()
  expect([before.length, cluster.processes, current().version]).toEqual([4, before, 1])
})

it('replaces no process for an update of other settings that finds the same package', async () => {
  const { cluster, current, settle, update } = await withPackage(4, { placement: { replicas: 2 } })
  await settle()
  const before = cluster.processes
  await update({})
  await settle()
  await update({ domains: ['notes'] })
  await settle()
  expect([cluster.processes, current().version]).toEqual([before, 2])
})

it('does not resolve an exact version again', async () => {
  const { npm, settle, update, restart } = await withPackage(5, { args: ['s@1.0.0'] })
  await settle()
  await update({ env: { A: '1' } })
  await settle()
  await restart()
  await settle()
  expect(npm.resolved).toHaveLength(1)
})

it('starts once the registry is back, and keeps only the packages of the kept versions', async () => {
  const { cluster, npm, tables, settle, update } = await withPackage(6, { placement: { replicas: 1 } })
  npm.isUp = false
  await cluster.until('a failed replica', () =>
    [...cluster.nodes.values()].some(({ record }) => record?.reason.includes('down')),
  )
  npm.isUp = true
  await settle()
  for (npm.latest = 2; npm.latest <= 12; npm.latest += 1) await update({}).then(settle)
  const kept = tables().packages.values()
  expect(kept.map(({ version }) => Number(version)).toSorted((a, b) => a - b)).toEqual([
    3, 4, 5, 6, 7, 8, 9, 10, 11, 12,
  ])
  await cluster.request((changes) => changes.remove('s', write))
  await cluster.until('the collection', () => Object.values(tables()).every(({ size }) => size === 0))
})

it.each(seeds)(
  'runs the package of its version through crashes, lost disks and new leaders (seed %i)',
  async (seed) => {
    const world = await withPackage(seed, { placement: placements[seed % placements.length] })
    const { cluster, npm, current, tables, versions, settle } = world
    const { random } = cluster
    const answers = new Map<string, string>()
    cluster.check = () => {
      for (const [request, { package: id }] of tables().resolutions.entries()) {
        const { version } = tables().packages.get(id)
        if ((answers.get(request) ?? version) !== version) throw new Error(`request ${request} was answered twice`)
        answers.set(request, version)
      }
    }
    // A node that starts again has lost its state and its copies.
    const disturb = async () => {
      const node = cluster.pick(cluster.ids)
      if (random.below(2) === 0) return cluster.elect()
      cluster.crash(node)
      await cluster.run(random.below(6000))
      cluster.start(node)
    }
    await settle()
    for (let round = 0; round < 6; round += 1) {
      npm.latest += random.below(2)
      if (random.below(4) === 0 && !versions().includes(String(npm.latest))) npm.broken.add(String(npm.latest))
      cluster.lossEvery = 12
      const patch = { env: { ROUND: String(round) }, force: random.below(4) === 0 }
      await cluster.pick([() => world.update(patch), () => world.update({}), world.restart, () => world.rollback()])()
      await cluster.run(random.below(1200))
      await disturb()
      cluster.lossEvery = Infinity
      await settle()

      // Whatever happens without a request changes nothing, and needs no registry.
      await cluster.run(8000)
      await settle()
      const [before, version, asked] = [versions(), current().version, npm.resolved.length]
      npm.isUp = false
      await disturb()
      await settle()
      npm.isUp = true
      expect([versions(), current().version, npm.resolved.length]).toEqual([before, version, asked])
      expect(before.filter((each) => npm.broken.has(each))).toEqual([])
    }
  },
)
