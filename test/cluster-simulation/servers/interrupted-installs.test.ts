/** An install on nodes that are so busy that their links time out now and then. */
import { expect, it, vi } from 'vitest'
import { seedsOf } from '../../seeds.ts'
import { adminKey, newestParts, simulate } from '../world/cluster.ts'

vi.setConfig({ testTimeout: 600_000 })

const scripts = new Proxy({}, { get: () => async () => ({ tools: {} }) })

const duringInstall = ({ installMs = 60_000, ...options }, scenario) =>
  simulate({ nodes: 3, scripts, ...options }, async (cluster) => {
    const npm = Object.assign(cluster.registry, { latest: 1, installMs })
    const parts = newestParts(cluster)
    const tables = () => parts().servers.registry.packages.tables
    const job = () => tables().jobs.values()[0]
    const cutOff = (node: string) =>
      cluster.network.cut(
        [node],
        cluster.machines.map(({ id }) => id).filter((id) => id !== node),
      )
    /** Cuts off the node that has the install until another has begun it again, with the next release. */
    async function interrupt() {
      const { node } = job()
      npm.latest += 1
      const heal = cutOff(node)
      await cluster.waitFor('another attempt', () => npm.resolved.length === npm.latest && job().node !== node)
      return { node, heal }
    }
    const installed = async () => (await cluster.serverWhen('s', ({ isServing }) => isServing)).package.version
    const definition = { name: 's', command: 'npx', args: ['s'], package: true, placement: { replicas: null } }
    await cluster.admin('POST /servers', definition)
    await cluster.waitFor('an install', () => npm.resolved.length > 0)
    await scenario({ cluster, npm, tables, job, cutOff, interrupt, installed })
  })

it.each(seedsOf(2, 2))('finishes although the installing node is cut off again and again (seed %i)', (seed) =>
  duringInstall({ seed }, async ({ cluster, npm, tables, job, cutOff, installed }) => {
    npm.onResolve = () => (npm.latest += 1)
    for (let round = 0; round < 6 && job() !== undefined; round += 1) {
      const heal = cutOff(job().node)
      await cluster.time.sleep(cluster.random.between(12_000, 20_000))
      heal()
      await cluster.time.sleep(cluster.random.between(5000, 15_000))
    }
    expect([job(), await installed()]).toEqual([undefined, '1'])
    expect(npm.resolved.length).toBeLessThanOrEqual(3)
    await cluster.time.sleep(npm.installMs)
    expect(tables().packages.values()).toMatchObject([{ version: '1' }])
    expect(cluster.processesOf('s').map(({ packageRelease }) => packageRelease)).toEqual(['1', '1', '1'])
  }),
)

it('keeps the first result if the node that began earlier returns with another release', () =>
  duringInstall({}, async ({ cluster, tables, interrupt, installed }) => {
    const { heal } = await interrupt()
    await cluster.time.sleep(55_000)
    await cluster.waitFor('the result', () => tables().packages.size > 0)
    heal()
    await cluster.time.sleep(30_000)
    expect(await installed()).toBe('2')
    expect(cluster.processesOf('s').map(({ packageRelease }) => packageRelease)).toEqual(['2', '2', '2'])
  }))

it('finishes the install of a node that returns after the next attempt has failed', () =>
  duringInstall({}, async ({ cluster, npm, job, interrupt, installed }) => {
    npm.installMs = 2000
    npm.broken.add('2')
    const { heal } = await interrupt()
    await cluster.waitFor('the failure', () => job().failure !== null)
    heal()
    await cluster.time.sleep(30_000)
    expect(await installed()).toBe('1')
  }))

it('stores the result of a node that is cut off when its installer ends', () =>
  duringInstall({}, async ({ cluster, interrupt, installed }) => {
    await cluster.time.sleep(40_000)
    const { heal } = await interrupt()
    await cluster.time.sleep(25_000)
    heal()
    expect(await installed()).toBe('1')
  }))

it('begins no attempt on a node that was only cut off itself', () =>
  duringInstall({}, async ({ cluster, npm, job, cutOff }) => {
    for (const { id } of cluster.machines.filter((each) => each.id !== job().node)) {
      const heal = cutOff(id)
      await cluster.time.sleep(14_000)
      heal()
      await cluster.time.sleep(10_000)
    }
    expect(npm.resolved).toHaveLength(1)
  }))

it('does not report the failure of an attempt that another has replaced', () =>
  duringInstall({}, async ({ cluster, npm, interrupt, installed }) => {
    npm.broken.add('1')
    ;(await interrupt()).heal()
    await cluster.waitFor('the failure', () => cluster.lines.some(({ event }) => event === 'package-install-failed'))
    await cluster.time.sleep(1000)
    expect((await cluster.admin('GET /servers/s')).install).toMatchObject({ status: 'installing', error: null })
    expect(await installed()).toBe('2')
  }))

it('begins no third attempt if the second node dies while the first is back', () =>
  duringInstall({}, async ({ cluster, npm, job, interrupt }) => {
    ;(await interrupt()).heal()
    await cluster.time.sleep(10_000)
    cluster.machine(job().node).kill()
    await cluster.waitFor('the result', () => job() === undefined)
    expect(npm.resolved).toHaveLength(2)
  }))

it('shows repeated attempts in the server and in the status, until the install has ended', () =>
  duringInstall({}, async ({ cluster, interrupt, installed }) => {
    const problems = async () =>
      (await cluster.send(adminKey, 'GET /status')).body.verdict.problems.filter(({ kind }) => kind === 'server')
    expect([(await cluster.admin('GET /servers/s')).install.attempts, await problems()]).toEqual([1, []])
    const { node, heal } = await interrupt()
    heal()
    await cluster.time.sleep(10_000)
    expect((await cluster.admin('GET /servers/s')).install).toMatchObject({ status: 'installing', attempts: 2 })
    const message = `The install of server s has begun 2 times, because ${node} stopped responding.`
    expect(await problems()).toMatchObject([{ subject: 's', severity: 'warning', message }])
    await installed()
    expect(await problems()).toEqual([])
  }))

it('lets only the latest attempt finish below feature level 14', () =>
  duringInstall({ config: { cluster: { featureLevelMax: 13 } } }, async ({ cluster, job, interrupt, installed }) => {
    ;(await interrupt()).heal()
    expect(job()).not.toHaveProperty('replaced')
    await cluster.time.sleep(30_000)
    expect(await installed()).toBe('2')
  }))
