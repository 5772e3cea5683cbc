/** One packaged server on four nodes, of which the last needs a build of its own. `TEST_SEED=N` replays a seed. */
import { expect, it, vi } from 'vitest'
import { changeLeader, injectLosses, suspend } from '../world/cluster.ts'
import { onFourNodes } from './four-nodes.ts'
import { seedsOf } from '../../seeds.ts'

vi.setConfig({ testTimeout: 600_000 })

const seeds = seedsOf(1, 2)

const withPackage = (seed: number, entry: object, scenario) =>
  onFourNodes(seed, async (world) => {
    const { cluster, entry: current } = world
    const npm = Object.assign(cluster.registry, { latest: 1 })
    cluster.machine('n4').kind = 'arm'
    const tables = () => world.registry().packages.tables
    const versions = () => [...new Set(world.serving().map(({ packageRelease }) => packageRelease))]
    const pids = () => world.processes().map(({ machine, pid }) => `${machine.id} ${pid}`)
    const isQuiet = () => {
      const jobs = tables().jobs.values()
      return current().rollout?.status !== 'running' && !jobs.some(({ isRunning, failure }) => isRunning && !failure)
    }
    const settle = async () => {
      const stored = () => tables().packages.get(current().package.stored)?.version
      for (const ms of [2500, 1000]) {
        await cluster.time.sleep(ms)
        await cluster.waitFor('the package to settle', () => isQuiet() && versions().join() === stored())
      }
    }
    const definition = { name: 's', command: 'npx', args: ['s'], package: true, rollout: { healthyMs: 200 }, ...entry }
    await cluster.admin('POST /servers', definition)
    const restart = () => world.request('POST /servers/s/restart')
    await scenario({ ...world, npm, current, tables, versions, pids, settle, restart })
  })

const placements = [{ replicas: 1 }, { replicas: 2 }, { replicas: null }, { exclusive: true, leaseMs: 3000 }]

it.each(placements)('lets another node finish the install of one that dies (%j)', (placement) =>
  withPackage(1, { placement }, async ({ cluster, npm, tables, versions, settle }) => {
    await cluster.waitFor('an install', () => npm.resolved.length > 0)
    cluster.machine(tables().jobs.values()[0].node).kill()
    await settle()
    expect([versions(), npm.resolved.length]).toEqual([['1'], 2])
  }),
)

it.each(placements.flatMap((placement) => [false, true].map((force) => ({ placement, force }))))(
  'touches no process for an update whose install fails (%j)',
  ({ placement, force }) =>
    withPackage(2, { placement }, async ({ npm, current, settle, update, versions, pids }) => {
      await settle()
      const before = pids()
      npm.broken.add(String((npm.latest = 2)))
      await update({ args: ['s', '--verbose'], force })
      await settle()
      expect(pids()).toEqual(before)
      expect(current()).toMatchObject({ version: 1, rollout: { status: 'rolled-back' } })
      npm.latest = 3
      await update({ args: ['s', '--verbose'], force })
      await settle()
      expect([versions(), current().rollout?.status]).toEqual([['3'], force ? undefined : 'complete'])
    }),
)

it('keeps the version if a node that serves cannot build the next one', () =>
  withPackage(3, { placement: { replicas: null } }, async ({ npm, current, settle, update, pids }) => {
    await settle()
    const before = pids()
    npm.latest = 2
    npm.broken.add('2/arm')
    await update({ args: ['s', '--verbose'] })
    await settle()
    expect([before.length, pids(), current().version]).toEqual([4, before, 1])
  }))

it('replaces no process for an update of other settings that finds the same package', () =>
  withPackage(4, { placement: { replicas: 2 } }, async ({ current, settle, update, pids }) => {
    await settle()
    const before = pids()
    await update({})
    await settle()
    await update({ domains: ['notes'] })
    await settle()
    expect([pids(), current().version]).toEqual([before, 2])
  }))

it('does not resolve an exact version again', () =>
  withPackage(5, { args: ['s@1.0.0'] }, async ({ npm, settle, update, restart, versions }) => {
    await settle()
    await update({ args: ['s@1.0.0', '--verbose'] })
    await settle()
    await restart()
    await settle()
    expect([npm.resolved.length, versions()]).toEqual([1, ['1.0.0']])
  }))

it.each([1, null])(
  'raises no alert if a node is away for a moment of a long first install (replicas: %s)',
  (replicas) =>
    withPackage(1, { placement: { replicas } }, async ({ cluster, npm }) => {
      npm.installMs = 90_000
      const view = await cluster.serverWhen('s', (each) => each.replicas.length > 0)
      const away = view.replicas.at(-1).node
      const others = cluster.machines.map(({ id }) => id).filter((id) => id !== away)
      const heal = cluster.network.cut([away], others)
      await cluster.time.sleep(8000)
      heal()
      await cluster.time.sleep(30_000)
      expect((await cluster.admin('GET /servers/s')).status).toBe('starting')
      expect(cluster.lines.filter(({ fields }) => fields?.rule === 'server_down')).toEqual([])
    }),
)

it('starts once the registry is back, and keeps only the packages of the kept versions', () =>
  withPackage(6, { placement: { replicas: 1 } }, async ({ cluster, npm, tables, settle, update }) => {
    npm.isUp = false
    await cluster.serverWhen('s', ({ replicas }) => replicas.some(({ reason }) => reason.includes('is down')))
    npm.isUp = true
    await settle()
    for (npm.latest = 2; npm.latest <= 12; npm.latest += 1) await update({}).then(settle)
    const kept = tables().packages.values()
    expect(kept.map(({ version }) => Number(version)).toSorted((a, b) => a - b)).toEqual([
      3, 4, 5, 6, 7, 8, 9, 10, 11, 12,
    ])
    await cluster.admin('DELETE /servers/s')
    await cluster.time.sleep(2000)
    await suspend(cluster, 7 * 86_400_000)
    await cluster.waitFor('the collection', () => Object.values(tables()).every(({ size }) => size === 0))
  }))

it.each(seeds)('runs the package of its version through crashes, lost disks and new leaders (seed %i)', (seed) =>
  withPackage(seed, { placement: placements[seed % placements.length] }, async (world) => {
    const { cluster, npm, current, tables, versions, settle, update } = world
    const { random, time } = cluster
    const losses = injectLosses(cluster)
    const answers = new Map<string, string>()
    world.always(() => {
      for (const [request, { package: id }] of tables().resolutions.entries()) {
        const { version } = tables().packages.get(id)
        if ((answers.get(request) ?? version) !== version) cluster.violate('package', `${request} was answered twice`)
        answers.set(request, version)
      }
    })
    const disturb = async () => {
      const machine = random.pick(cluster.machines)
      if (random.below(2) === 0) return changeLeader(cluster)
      machine.kill()
      machine.disk.system.remove(`${machine.dataDir}/packages`)
      await time.sleep(random.below(6000))
      return machine.start()
    }
    await settle()
    for (let round = 0; round < 6; round += 1) {
      npm.latest += random.below(2)
      // A release that was installed once is stored, and a rollback rightly returns to it.
      const wasInstalled = [...answers.values()].includes(String(npm.latest))
      if (random.below(4) === 0 && !wasInstalled) npm.broken.add(String(npm.latest))
      losses.percent = 4
      const patch = { args: ['s', String(round)], force: random.below(4) === 0 }
      const rollback = () => world.request('POST /servers/s/rollback')
      await random.pick([() => update(patch), () => update({}), world.restart, rollback])()
      await time.sleep(random.below(1200))
      await disturb()
      losses.percent = 0
      await settle()

      // Whatever happens without a request changes nothing, and needs no registry.
      await time.sleep(8000)
      await settle()
      const [before, version, asked] = [versions(), current().version, npm.resolved.length]
      npm.isUp = false
      await disturb()
      await settle()
      npm.isUp = true
      expect([versions(), current().version, npm.resolved.length]).toEqual([before, version, asked])
      expect(before.filter((each) => npm.broken.has(each))).toEqual([])
    }
  }),
)

it('begins to install on a host of the server as soon as that has its replica', () =>
  withPackage(1, { placement: { replicas: 1 } }, async ({ cluster, settle }) => {
    await settle()
    // The nodes then see the server for a while without its replicas.
    Object.assign(cluster.network, { latencyMs: 15 })
    await cluster.admin('POST /servers', { name: 't', command: 'npx', args: ['t'], package: true })
    await cluster.time.sleep(400)
    const started = cluster.lines.filter(({ event }) => event === 'package-install-started')
    expect(started.map(({ fields }) => fields.server)).toContain('t')
  }))
