/** Disks fill up and are freed again. Work must leave such a node, and each verdict must match what clients get. */
import { expect, it, vi } from 'vitest'
import { seedsOf } from '../../seeds.ts'
import { verdictAgainstClient } from '../checks/health.ts'
import { adminKey, leaderOf, simulate, type Cluster } from '../world/cluster.ts'
import type { Machine } from '../world/machine.ts'

vi.setConfig({ testTimeout: 300_000 })

/** Less than the reserve, but enough for the node to go on storing entries for a while. */
const withinReserve = 50 * 2 ** 20

function notes({ files, machine }) {
  const list = JSON.parse(files?.read('list') ?? '[]')
  const read = () => ({ content: [], structuredContent: { node: machine.id, list: [...list] } })
  const append = ({ note = 0 }) => {
    list.push(note)
    files?.write('list', JSON.stringify(list))
    return read()
  }
  return { tools: { read, append } }
}
const scripts = { notes }

async function addServer(cluster: Cluster, name: string, entry: object): Promise<Machine> {
  await cluster.admin('POST /servers', { name, command: 'notes', ...entry })
  const { replicas } = await cluster.serverWhen(name, ({ isServing }) => isServing)
  return cluster.machine(replicas[0].node)
}

const call = async (cluster: Cluster, machine: Machine, tool: string, input = {}) =>
  (await cluster.send(adminKey, `POST /tools/${tool}/call`, { arguments: input }, { machine })).body.result
    ?.structuredContent

const verdictOn = async (cluster: Cluster, machine: Machine) =>
  (await cluster.admin('GET /status', undefined, { machine })).verdict

const othersThan = (cluster: Cluster, machine: Machine) => cluster.machines.filter((each) => each !== machine)

it('is unavailable everywhere while both followers have full disks, and names both', () =>
  simulate({}, async (cluster) => {
    const full = othersThan(cluster, leaderOf(cluster))
    const frees = full.map((machine) => machine.fillDisk())
    await cluster.time.sleep(30_000)
    for (const machine of cluster.machines) {
      const { summary, problems, failureTolerance } = await verdictOn(cluster, machine)
      expect(summary).toContain(`Unavailable: The disks of ${full[0].id} and ${full[1].id} are full`)
      expect(problems.map(({ advice }) => advice)).toEqual(full.map(({ id }) => `Free some space on ${id}.`))
      expect(failureTolerance).toBe(0)
    }
    frees[0]()
    await cluster.time.sleep(5000)
    for (const machine of cluster.machines)
      expect((await verdictOn(cluster, machine)).state).toBe(machine === full[1] ? 'unavailable' : 'degraded')
  }))

it.each([0, withinReserve])('moves a volume off a disk with %i free bytes, with every acknowledged write', (bytes) =>
  simulate({ scripts }, async (cluster) => {
    const host = await addServer(cluster, 'kept', { volume: {} })
    const [entrance] = othersThan(cluster, host)
    expect(await call(cluster, entrance, 'kept__append', { note: 1 })).toEqual({ node: host.id, list: [1] })
    host.fillDisk(bytes)
    await cluster.time.sleep(40_000)
    const { node, list } = await call(cluster, entrance, 'kept__append', { note: 2 })
    expect([node === host.id, list]).toEqual([false, [1, 2]])
    const { replicas } = await cluster.admin('GET /servers/kept', undefined, { machine: entrance })
    expect(replicas).toMatchObject([{ node, status: 'ready' }])
    expect((await verdictOn(cluster, entrance)).problems).toMatchObject([{ kind: 'node', subject: host.id }])
  }),
)

it('does not store a file that the server has cut short on a full disk', () =>
  simulate({ nodes: 1, scripts }, async (cluster) => {
    const host = await addServer(cluster, 'kept', { volume: {} })
    await call(cluster, host, 'kept__append', { note: 1 })
    const free = host.fillDisk()
    expect(await call(cluster, host, 'kept__append', { note: 2 })).toBeUndefined()
    await cluster.time.sleep(5000)
    free()
    await cluster.time.sleep(60_000)
    await host.terminate()
    await cluster.start()
    expect((await call(cluster, host, 'kept__read'))?.list).toEqual([1])
  }))

it.each([1, 3])('does not store a cut file if an earlier commit is still refused, with %i nodes', (nodes) =>
  simulate({ nodes, scripts }, async (cluster) => {
    const host = await addServer(cluster, 'kept', { volume: {} })
    await call(cluster, host, 'kept__append', { note: 1 })
    for (const machine of cluster.machines) machine.fillDisk(2 ** 20)
    await cluster.time.sleep(2500)
    expect(await call(cluster, host, 'kept__append', { note: 2 })).toBeUndefined()
    const frees = cluster.machines.map((machine) => machine.fillDisk())
    expect(await call(cluster, host, 'kept__append', { note: 3 })).toBeUndefined()
    await cluster.time.sleep(30_000)
    for (const free of frees) free()
    await cluster.time.sleep(60_000)
    await cluster.admin('POST /servers/kept/restart', {})
    await cluster.time.sleep(30_000)
    expect((await call(cluster, host, 'kept__read'))?.list).toContain(1)
  }),
)

it('stops a node with a full disk without waiting for a lease that has run out', () =>
  simulate({ scripts }, async (cluster) => {
    const host = await addServer(cluster, 'kept', { volume: {} })
    host.fillDisk()
    await cluster.time.sleep(40_000)
    const since = cluster.time.elapsed
    await host.terminate()
    expect(cluster.time.elapsed - since).toBeLessThan(5000)
  }))

it.each([0, withinReserve])('replaces a server without a lease, and fails no call, with %i free bytes', (bytes) =>
  simulate({ scripts }, async (cluster) => {
    const host = await addServer(cluster, 'plain', { placement: { replicas: 1 }, affinity: 'none' })
    const [entrance] = othersThan(cluster, host)
    host.fillDisk(bytes)
    const nodes = []
    for (; nodes.length < 100; await cluster.time.sleep(200))
      nodes.push((await call(cluster, entrance, 'plain__read')).node)
    expect([nodes[0], nodes.slice(50).includes(host.id)]).toEqual([host.id, false])
  }),
)

it.each([0, withinReserve])('moves users with their own volumes off a disk with %i free bytes', (bytes) =>
  simulate({ scripts }, async (cluster) => {
    await addServer(cluster, 'own', { volume: { per: 'principal' } })
    await cluster.serverWhen('own', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 3)
    const [full, machine] = othersThan(cluster, leaderOf(cluster))
    const hire = async (name: string) =>
      (await cluster.admin('POST /keys', { name, roles: ['client'] }, { machine })).key
    const append = async (key: string, note: number) => {
      const send = () => cluster.send(key, 'POST /tools/own__append/call', { arguments: { note } }, { machine })
      const first = await send()
      // A user learns first that their process has been replaced.
      const { body, text } = first.body.error?.details?.wasSent === false ? await send() : first
      return body.result?.structuredContent ?? text
    }
    const [keys, hosts] = [[], []]
    for (let user = 0; user < 6; user += 1) keys.push(await hire(`user${user}`))
    for (const key of keys) hosts.push((await append(key, 1)).node)
    expect(hosts).toContain(full.id)
    full.fillDisk(bytes)
    await cluster.time.sleep(5000)
    const node = expect.not.stringMatching(full.id)
    for (const key of keys) expect(await append(key, 2)).toEqual({ node, list: [1, 2] })
    for (let user = 6; user < 12; user += 1)
      expect(await append(await hire(`user${user}`), 1)).toEqual({ node, list: [1] })
  }),
)

it('updates a server that has left a full disk', () =>
  simulate({ scripts }, async (cluster) => {
    const host = await addServer(cluster, 'plain', { placement: { replicas: 1 }, rollout: { healthyMs: 200 } })
    const [machine] = othersThan(cluster, host)
    host.fillDisk()
    await cluster.time.sleep(5000)
    await cluster.admin('PATCH /servers/plain', { env: { VERSION: '2' } }, { machine })
    await cluster.time.sleep(10_000)
    expect((await cluster.admin('GET /servers/plain', undefined, { machine })).rollout.status).toBe('complete')
  }))

it('places no new server on a full disk, and says so if no other node may run it', () =>
  simulate({ scripts }, async (cluster) => {
    const [full, machine] = othersThan(cluster, leaderOf(cluster))
    const free = full.fillDisk()
    await cluster.time.sleep(5000)
    const placement = { replicas: 1, where: { node: full.id } }
    await cluster.admin('POST /servers', { name: 'pinned', command: 'notes', placement }, { machine })
    await cluster.time.sleep(5000)
    expect((await cluster.admin('GET /servers/pinned', undefined, { machine })).problem).toContain('its disk is full')
    free()
    await cluster.serverWhen('pinned', ({ isServing }) => isServing)
  }))

it('finishes the runs of a node whose disk has filled, and gives it no new ones', () =>
  simulate({ scripts }, async (cluster) => {
    await addServer(cluster, 'everywhere', { affinity: 'none' })
    const [full, machine] = othersThan(cluster, leaderOf(cluster))
    const steps = { wait: { sleepMs: '10s' }, read: { tool: 'everywhere__read', dependsOn: 'wait' } }
    await cluster.admin('PUT /workflows/w', { steps })
    const startRuns = () =>
      Promise.all(Array.from({ length: 12 }, () => cluster.admin('POST /workflows/w/runs', {}, { machine })))
    await startRuns()
    full.fillDisk()
    await cluster.time.sleep(5000)
    await startRuns()
    await cluster.time.sleep(30_000)
    const { runs } = await cluster.admin('GET /runs', undefined, { machine })
    expect(runs.map(({ status }) => status)).toEqual(Array(24).fill('succeeded'))
  }))

it.each(seedsOf(4))('agrees with the clients whichever disks are full, with seed %i', (seed) =>
  simulate({ seed, nodes: [3, 5, 1, 3, 2][seed % 5], scripts }, async (cluster) => {
    const { random, time, machines } = cluster
    await addServer(cluster, 'kept', { volume: {} })
    await addServer(cluster, 'plain', { placement: { replicas: 1 } })
    const [acknowledged, load] = [[], { isOver: false }]
    const writing = (async () => {
      for (let note = 1; !load.isOver; note += 1, await time.sleep(random.between(100, 2000))) {
        const known = [...acknowledged]
        const answer = await call(cluster, random.pick(machines), 'kept__append', { note })
        if (answer === undefined) continue
        if (known.some((each) => !answer.list.includes(each))) cluster.violate('volume', `write ${note} misses another`)
        acknowledged.push(note)
      }
    })()
    const compare = async (full: readonly Machine[], dead?: Machine) => {
      await time.sleep(60_000)
      const options = { tools: ['kept__append', 'plain__read'], hasFault: full.length > 0 || dead !== undefined }
      const asked = machines.filter((machine) => machine !== dead)
      const found = await Promise.all(asked.map((machine) => verdictAgainstClient(cluster, machine, options)))
      expect(found.flat()).toEqual([])
      // A node that takes writes also reaches the servers, wherever they ran before.
      for (const machine of asked) {
        const { state, summary } = await verdictOn(cluster, machine)
        if (state === 'unavailable') continue
        const { status, text } = await cluster.send(adminKey, 'POST /tools/kept__append/call', {}, { machine })
        expect(status, `${machine.id} says "${summary}", and a call gets ${text}`).toBe(200)
      }
    }
    for (let round = 0; round < 3; round += 1) {
      const full = machines.filter(() => random.below(5) < 2)
      const frees = []
      for (const machine of full) frees.push(await time.sleep(random.below(3000)).then(() => machine.fillDisk()))
      const dead = random.below(4) === 0 ? random.pick(machines) : undefined
      dead?.kill()
      await compare(full, dead)
      for (const free of frees) free()
      await dead?.start()
    }
    await compare([])
    load.isOver = true
    await writing
    expect((await call(cluster, machines[0], 'kept__read')).list).toEqual(expect.arrayContaining(acknowledged))
  }),
)
