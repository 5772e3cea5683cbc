/** Starts that share one core or one download line all finish, in about the time that they need together. */
import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

const ready = { tools: { hello: () => 'hello' } }
const stepMs = 100

/** Each start needs 2.5 s of one resource on its machine. `unseen` is a wait that no measurement shows. */
function sharing(resource: 'core' | 'line' | 'unseen') {
  const users = new Set()
  const script = async (process) => {
    script.starts += 1
    users.add(process)
    process.onExit(() => users.delete(process))
    process.runnable = Number(resource === 'core')
    for (let doneMs = 0; doneMs < 2500;) {
      await process.sleep(stepMs)
      doneMs += stepMs / [...users].filter(({ machine }) => machine === process.machine).length
      if (resource === 'core') process.cpuMs = doneMs
      if (resource === 'line') process.writtenBytes = Math.round(doneMs * 1000)
    }
    users.delete(process)
    process.runnable = 0
    return ready
  }
  script.starts = 0
  return script
}

const add = (cluster, name, command, more = {}) => cluster.admin('POST /servers', { name, command, ...more })
const addMany = (cluster, command, count = 40) =>
  Promise.all(Array.from({ length: count }, (_, at) => add(cluster, `s${at}`, command)))
const servingOf = async (cluster) =>
  (await cluster.admin('GET /servers')).servers.filter(({ isServing }) => isServing).length

it.each([
  ['core', 110_000, 40],
  ['line', 110_000, 40],
  ['unseen', 180_000, 80],
] as const)(
  'starts 40 servers that share a resource (%s) within %i ms and %i starts',
  (resource, withinMs, startsMax) => {
    const slow = sharing(resource)
    return simulate({ nodes: 1, scripts: { slow } }, async (cluster) => {
      await addMany(cluster, 'slow')
      await cluster.time.sleep(withinMs)
      expect(await servingOf(cluster)).toBe(40)
      expect(slow.starts).toBeLessThanOrEqual(startsMax)
    })
  },
)

it("starts a caller's process, and wakes a sleeping server, ahead of the queue", () =>
  simulate({ nodes: 1, scripts: { slow: sharing('core'), quick: () => ready } }, async (cluster) => {
    await add(cluster, 'own', 'quick', { isolation: 'principal' })
    await add(cluster, 'sleepy', 'quick', { isolation: 'shared', placement: { idleMs: 1000 } })
    await cluster.serverWhen('sleepy', ({ status }) => status === 'sleeping')
    await addMany(cluster, 'slow')
    await cluster.time.sleep(2000)
    const askedAt = cluster.time.elapsed
    for (const name of ['own', 'sleepy']) await cluster.admin(`POST /tools/${name}__hello/call`, { arguments: {} })
    expect(cluster.time.elapsed - askedAt).toBeLessThan(1000)
  }))

/** Restarts n2 with 20 servers, and calls the one whose start would come last. Returns the starts in their order. */
async function restartAndCall(cluster, through: string, started: string[]) {
  const add20 = Array.from({ length: 20 }, (_, at) =>
    add(cluster, `s${at}`, 'slow', { placement: { where: { node: 'n2' } } }),
  )
  await Promise.all(add20)
  await cluster.waitFor('all servers', async () => (await servingOf(cluster)) === 20, 120_000)
  const restart = async () => {
    cluster.machine('n2').kill()
    started.length = 0
    await cluster.start()
  }
  await restart()
  await cluster.waitFor('all starts', () => started.length === 20, 120_000)
  const last = started.at(-1)
  await restart()
  await cluster.time.sleep(500)
  const options = { machine: cluster.machine(through) }
  return { last, answer: cluster.admin(`POST /tools/${last}__hello/call`, { arguments: {} }, options) }
}

it.each(['n2', 'n1'])('starts the server that a call through %s waits for next, after a restart of n2', (through) => {
  const [started, slow] = [[], sharing('core')]
  const scripts = { slow: (process) => (started.push(process.server), slow(process)) }
  return simulate({ scripts }, async (cluster) => {
    const { last, answer } = await restartAndCall(cluster, through, started)
    await answer
    // Four starts were running when the call arrived.
    expect(started.indexOf(last)).toBe(4)
    await cluster.waitFor('all servers', async () => (await servingOf(cluster)) === 20, 120_000)
  })
})

it('holds other starts back while a call waits for one, but lets one begin every two seconds', () => {
  const startedAt = []
  const endless = (process) => ((process.runnable = 1), new Promise<never>(() => undefined))
  const quick = (process) => (startedAt.push(process.machine.time.elapsed), ready)
  return simulate({ nodes: 1, scripts: { endless, quick } }, async (cluster) => {
    cluster.machines[0].parts.servers.connections.pool.startTurns.hurryFor('wanted', 5000)
    await add(cluster, 'wanted', 'endless')
    await addMany(cluster, 'quick', 10)
    await cluster.time.sleep(4000)
    expect(startedAt).toHaveLength(2)
    await cluster.time.sleep(2000)
    expect(startedAt).toHaveLength(10)
  })
})

it('lets no hanging start hold up another, and gives it no more time', () =>
  simulate(
    { nodes: 1, scripts: { hung: () => new Promise<never>(() => undefined), quick: () => ready } },
    async (cluster) => {
      await addMany(cluster, 'hung', 12)
      await add(cluster, 'good', 'quick')
      await cluster.time.sleep(2000)
      expect(await servingOf(cluster)).toBe(1)
      const [first] = cluster.processesOf('s0')
      await cluster.time.sleep(62_000)
      expect(first.isAlive).toBe(false)
    },
  ))

it('adds, calls and updates servers while the disks, links and starts of all nodes are slow', () =>
  simulate({ scripts: { slow: sharing('core') } }, async (cluster) => {
    await cluster.time.sleep(3000)
    const termOf = () => cluster.machines[0].parts.consensus.status().raft.term
    const term = termOf()
    cluster.network.bytesPerMs = 500
    for (const machine of cluster.machines) machine.slowSyncMs = () => 700
    await addMany(cluster, 'slow', 8)
    await add(cluster, 'stored', 'slow', { volume: true })
    await cluster.waitFor('all servers', async () => (await servingOf(cluster)) === 9)
    await cluster.admin('PUT /workflows/greet', {
      steps: { a: { tool: 's0__hello' }, b: { tool: 'stored__hello', dependsOn: ['a'] } },
    })
    expect(await cluster.admin('POST /workflows/greet/runs?wait=true', {})).toMatchObject({ status: 'succeeded' })
    for (const name of ['s0', 'stored']) {
      await cluster.admin(`PATCH /servers/${name}`, { args: ['next'] })
      const { version } = await cluster.serverWhen(name, ({ rollout }) => !['none', 'running'].includes(rollout.status))
      expect(version).toBe(2)
    }
    expect(termOf()).toBe(term)
  }))
