/** A machine that goes back to an image lacks stored data that it once had, so another may hold the only copy. */
import { expect, it } from 'vitest'
import { seedsOf } from '../../seeds.ts'
import { adminKey, simulate } from '../world/cluster.ts'
import { allVote, imageOf, supervise } from './retired-machines.ts'

const scripts = {
  files: ({ files }) => ({
    tools: { put: ({ name }) => (files.write(name, name), name), get: ({ name }) => files.read(name) ?? 'missing' },
  }),
}

async function call(cluster, tool: string, name: string): Promise<string> {
  const send = () => cluster.send(adminKey, `POST /tools/s__${tool}/call`, { arguments: { name } })
  return cluster.waitFor(`${tool} ${name}`, async () => (await send()).body.result?.content[0].text)
}

/** Ends with n1 alone holding the newest files of a volume. n2 has missed them, and n3 has gone back to an image. */
async function leaveOneCopy(cluster, missBy: (machine) => () => unknown, restarts = 0) {
  const [, n2, n3] = cluster.machines
  await cluster.admin('POST /servers', { name: 's', command: 'files', volume: true })
  await call(cluster, 'put', 'old')
  await allVote(cluster)
  await cluster.time.sleep(3000)
  const restore = imageOf(n3)
  for (let count = 0; count < restarts; count += 1) await n3.terminate().then(() => cluster.start())
  const bringBack = missBy(n2)
  await cluster.time.sleep(10_000)
  for (const name of ['new', 'newer']) await call(cluster, 'put', name)
  await cluster.time.sleep(3000)
  n3.cutPower()
  restore(n3)
  return () => Promise.all([n3.start(), bringBack()])
}

const ways = [(machine) => (machine.cutPower(), () => machine.start()), (machine) => machine.freeze()]
const verdictOf = async (cluster, machine) =>
  (await cluster.send(adminKey, 'GET /status', undefined, { machine })).body.verdict

it.each(seedsOf(4))('survives a failure as soon as any verdict says so, seed %i', (seed) =>
  simulate({ seed, scripts }, async (cluster) => {
    const [n1] = cluster.machines
    const start = await leaveOneCopy(cluster, ways[seed % 2])
    for (const machine of cluster.machines.slice(1)) machine.fileMsMax = cluster.random.pick([0, 20, 200])
    await start()
    const survives = async () =>
      (await Promise.all(cluster.machines.map((machine) => verdictOf(cluster, machine)))).some(
        (verdict) => verdict?.state === 'healthy' && verdict.failureTolerance === 1,
      )
    expect(await cluster.time.until(survives, 60_000, 25)).toBe(true)
    n1.cutPower()
    expect(await call(cluster, 'get', 'newer')).toBe('newer')
  }),
)

it.each([1, 2])('counts on a restored machine whose generation has been used before, seed %i', (seed) =>
  simulate({ seed, scripts }, async (cluster) => {
    cluster.onEnding = () => undefined
    const [n1, , n3] = cluster.machines
    const start = await leaveOneCopy(cluster, ways[0], 1)
    await start()
    const end = supervise(cluster, n3)
    await cluster.time.sleep(30_000)
    expect((await verdictOf(cluster, n1)).summary).toContain('survives 1 failure')
    await end()
  }),
)

it('fetches what a restored machine lacks as soon as it has caught up with the log', () =>
  simulate({ scripts }, async (cluster) => {
    const n3 = cluster.machine('n3')
    const start = await leaveOneCopy(cluster, ways[0])
    await start()
    const hasAll = () =>
      n3.parts.blobs.referenced().every(({ key }) => n3.disk.system.find(`${n3.dataDir}/blobs/${key}`))
    await cluster.time.until(() => n3.parts.catchUp.isDone, 60_000, 10)
    // Virtual time: a node that is only a little behind waits half a second.
    expect(await cluster.time.until(hasAll, 200, 10)).toBe(true)
  }))

it('names the voter whose copies are missing, until it has them', () =>
  simulate({ scripts }, async (cluster) => {
    const [n1, , n3] = cluster.machines
    const start = await leaveOneCopy(cluster, ways[0])
    const { system } = n3.disk
    const open = system.open.bind(system)
    system.open = (file, flags, ...rest) => {
      if (file.includes('/blobs/') && String(flags).startsWith('w'))
        throw Object.assign(new Error('EIO'), { code: 'EIO' })
      return open(file, flags, ...rest)
    }
    await start()
    await cluster.time.sleep(10_000)
    expect(await verdictOf(cluster, n1)).toMatchObject({
      summary: 'Healthy: all 3 nodes are up. Some stored data may have only one copy, until n3 has fetched it.',
      failureTolerance: 0,
    })
    system.open = open
    await cluster.waitFor('the copies', async () => (await verdictOf(cluster, n1)).failureTolerance === 1)
  }))
