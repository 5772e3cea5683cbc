/**
 * One server with a volume, under every fault that concerns it. Its tool appends a number to a list, and tears the file
 * meanwhile. `TEST_SEED=N` replays a seed.
 */
import { expect, it, vi } from 'vitest'
import { abandonedMs } from '../../../src/features/servers/volumes/session.ts'
import {
  adminKey,
  blobsOn,
  injectLosses,
  isolate,
  newestParts,
  onCommand,
  runningMachines,
  simulate,
  suspend,
  volumesState,
} from '../world/cluster.ts'
import { areSeedsUsual, seedsOf } from '../../seeds.ts'

vi.setConfig({ testTimeout: 600_000 })

const seeds = seedsOf(2)

async function withVolume(cluster, limits) {
  const { random } = cluster
  const parts = newestParts(cluster)
  const tables = () => parts().cluster.module(volumesState).tables
  const violate = (detail) => cluster.violate('volume', detail)
  const world = {
    tables,
    slowPerMille: 0,
    /** For each acknowledged write, the list as the server held it afterwards. */
    acknowledged: [],
    counts: { unknown: 0, fenced: 0, merges: 0, starts: 0, keptAtExit: 0 },
    /**
     * What a server saved at its exit. The next process must find it, unless another node claims the volume, or its own
     * node crashes.
     */
    saved: null,
    onAnswer: null,
    place: ({ id }) => cluster.send(adminKey, 'PATCH /servers/s', { placement: { where: { node: id } } }),
    async write() {
      const { body } = await cluster.send(adminKey, 'POST /tools/s__append/call', { timeoutMs: 4000 })
      if (body.result) world.acknowledged.push(body.result.structuredContent.list)
      if (body.error?.code === 'outcome-unknown') world.counts.unknown += 1
    },
  }
  let lastWrite = 0

  cluster.scripts.list = (process) => {
    const { files, machine } = process
    if (machine.children.size > 1) violate('two processes share a directory')
    if (files.read('list') === '') violate('a torn file was restored')
    const list = JSON.parse(files.read('list') || '[]')
    const lost = world.acknowledged.find((seen) => seen.some((item, at) => list[at] !== item))
    if (lost) violate(`write ${lost.at(-1)} was lost`)
    if (world.saved?.node === machine.id) {
      if (Number(files.read('at-exit')) < world.saved.number) violate('what a server saved at exit was lost')
      world.counts.keptAtExit += 1
    }
    world.counts.starts += 1
    const { writer } = tables().volumes.get('s')
    const finished = []
    let [writing, cancelled, answerReadAt] = [0, 0, 0]
    process.save = () => {
      files.write('at-exit', String(++lastWrite))
      const record = tables().volumes.get('s')
      // The node reads no answer once it has begun to stop the process.
      const endedAt = Math.min(cluster.time.elapsed, process.closedAt)
      const isIdle = writing + cancelled === 0 && endedAt > answerReadAt + 1 && process.node.state === 'running'
      if (record.node === machine.id && record.writer === writer && isIdle)
        world.saved = { node: machine.id, number: lastWrite, process }
    }
    async function append(_input, _params, request) {
      const seen = [...list, ++lastWrite]
      list.push(lastWrite)
      writing += 1
      files.write('list', '')
      if (random.below(3) === 0) files.remove(`other-${random.below(5)}`)
      else files.write(`other-${random.below(5)}`, String(lastWrite))
      // The client of a slow call gives up, and the server goes on.
      const isSlow = random.below(1000) < world.slowPerMille
      await process.sleep(isSlow ? 7000 : random.between(1, random.below(10) === 0 ? 300 : 10))
      // Like a server with a lock, it answers only once the file is whole.
      if (--writing > 0) await new Promise((resolve) => finished.push(resolve))
      else files.write('list', JSON.stringify(list))
      for (const answer of writing === 0 ? finished.splice(0) : []) answer()
      // The node reads the answer a millisecond later, or when it thaws.
      answerReadAt = cluster.time.elapsed + 1
      process.node.later(1, () => (answerReadAt = Math.max(answerReadAt, cluster.time.elapsed)))
      // A cancelled call gets no answer, so the node cannot know that it has ended, and counts it as running for a while.
      if (request.isCancelled) {
        cancelled += 1
        process.node.later(abandonedMs, () => (cancelled -= 1))
      }
      world.onAnswer?.(machine)
      return { content: [], structuredContent: { list: seen } }
    }
    // The node cannot tell an exit that crosses a call from a crash in that call, which may have torn a file.
    function onUnread(method) {
      if (method === 'tools/call' && world.saved?.process === process) world.saved = null
    }
    return { tools: { append }, onStop: process.save, onUnread }
  }

  const epochs = new Map()
  let sequence = 0
  onCommand(cluster, volumesState, ({ name, input, result }) => {
    if (name === 'claim' && result !== 'fenced') {
      if (world.saved?.node !== input.node) world.saved = null
      epochs.set(result, input.epoch)
    }
    if (name !== 'commit') return
    if (result === 'fenced') world.counts.fenced += 1
    if (sequence === (sequence = tables().volumes.get('s').sequence)) return
    if (input.usage === null) world.counts.merges += 1
    if (epochs.get(input.writer) !== Math.max(...epochs.values())) violate('a replaced writer has committed')
  })

  for (const machine of cluster.machines) machine.fileMsMax = 2
  const settings = { volume: true, placement: { leaseMs: 1000 }, rollout: { healthyMs: 100 }, ...limits }
  await cluster.admin('POST /servers', { name: 's', command: 'list', circuitBreaker: { enabled: false }, ...settings })
  await cluster.serverWhen('s', ({ isServing }) => isServing)
  return world
}

function faultsOf(cluster, world) {
  const { random, time, machines } = cluster
  const startLater = (machine) => time.after(random.below(3000), () => machine.start())
  const forgetSaved = ({ id }) => world.saved?.node === id && (world.saved = null)
  const hasAllLayers = (machine) =>
    world
      .tables()
      .blobs.keys()
      .every((key) => blobsOn(machine).includes(key))
  let lastWipeAt = 0
  return [
    () => void world.place(random.pick(machines)),
    () => void cluster.send(adminKey, 'PATCH /servers/s', { placement: { where: null } }),
    () => void cluster.send(adminKey, 'POST /servers/s/restart', {}),
    ({ children }) => children.forEach((process) => process.exit(1)),
    (machine) => (machine.kill(), forgetSaved(machine), startLater(machine)),
    // The server exits by itself, perhaps while its node has no majority.
    ({ id, children }) => {
      if (random.below(2) === 0) time.after(random.below(3000), isolate(cluster, id))
      for (const process of children) {
        process.save?.()
        process.exit(0)
      }
    },
    // All nodes stop together, so the last checkpoint finds no majority. Then the machines lose power.
    async () => {
      await time.sleep(1000)
      const repairs = machines.map(({ id }) => isolate(cluster, id))
      for (const machine of machines) if (machine.node === null) forgetSaved(machine)
      await Promise.all(machines.map((machine) => machine.terminate()))
      for (const machine of machines) machine.cutPower()
      for (const repair of repairs) repair()
      await cluster.start()
    },
    (machine) => (machine.cutPower(), forgetSaved(machine), startLater(machine)),
    ({ id }) => time.after(random.below(8000), isolate(cluster, id)),
    // A frozen node cannot end its process when its lease does: only the volume's own fencing stops that one.
    async (machine) => {
      await cluster.send(adminKey, 'PATCH /servers/s', { placement: { where: null } })
      void world.write()
      await time.sleep(random.below(25))
      time.after(random.between(4000, 10_000), machine.freeze())
    },
    // One disk at a time, with time for repair in between.
    (machine) => {
      if (time.elapsed - lastWipeAt < 20_000 || !machines.every((each) => each === machine || hasAllLayers(each)))
        return
      lastWipeAt = time.elapsed
      loseFiles(machine)
      forgetSaved(machine)
      void machine.start()
    },
  ]
}

function loseFiles(machine) {
  machine.kill()
  machine.disk.wipe()
}

/** Random faults seldom hit the few milliseconds between an answer and its commit. */
async function freezeBeforeCommit({ time }, world) {
  const answered = new Promise((resolve) => (world.onAnswer = resolve))
  void world.write()
  const machine = await answered
  await time.sleep(3)
  const thaw = machine.freeze()
  await time.sleep(10_000)
  thaw()
}

async function underFaults(cluster, steps = 500) {
  const { random, time } = cluster
  const world = await withVolume(cluster, random.below(3) === 0 ? { concurrencyMax: 1 } : {})
  await freezeBeforeCommit(cluster, world)
  const [losses, faults] = [injectLosses(cluster), faultsOf(cluster, world)]
  losses.percent = random.below(5)
  world.slowPerMille = 7
  for (let step = 0; step < steps; step++) {
    const host = cluster.processesOf('s')[0]?.machine ?? random.pick(cluster.machines)
    if (random.below(25) === 0) await random.pick(faults)(host)
    if (random.below(3) > 0 && runningMachines(cluster).length > 0) void world.write()
    await time.sleep(random.below(200))
  }
  losses.percent = world.slowPerMille = 0
  await time.sleep(20_000)

  // The last process starts on an empty disk, and checks every acknowledged write.
  const last = random.pick(cluster.machines)
  loseFiles(last)
  world.saved = null
  await cluster.start()
  await cluster.waitFor('the move', async () => (await world.place(last)).status === 200)
  await cluster.serverWhen('s', ({ replicas, rollout }) => {
    return rollout.status !== 'running' && replicas.some(({ node, isServing }) => isServing && node === last.id)
  })
  await time.sleep(1000)
  const before = world.acknowledged.length
  await world.write()
  expect(world.acknowledged.length, 'a write succeeds after the faults').toBe(before + 1)
  const final = world.acknowledged.at(-1)
  for (const seen of world.acknowledged) expect(final.slice(0, seen.length)).toEqual(seen)
  expect(cluster.processesOf('s').map(({ machine }) => machine.id)).toEqual([last.id])
  expect(cluster.lines.filter(({ event }) => event === 'volume-failed')).toEqual([])
  return world
}

const totals = { acknowledged: 0, unknown: 0, fenced: 0, merges: 0, starts: 0, keptAtExit: 0 }

it.each(seeds)('loses no acknowledged write and nothing saved at exit, and has one writer (seed %i)', async (seed) => {
  const { counts, acknowledged } = await simulate({ seed }, underFaults)
  for (const [name, count] of Object.entries({ ...counts, acknowledged: acknowledged.length })) totals[name] += count
})

it.runIf(areSeedsUsual)('has reached the cases that matter with those seeds', () => {
  expect(Object.entries(totals).filter(([, count]) => count < seeds.length / 4)).toEqual([])
})

it('collects every layer that the volume no longer needs', () =>
  simulate({}, async (cluster) => {
    const { tables } = await underFaults(cluster, 100)
    for (const machine of cluster.machines) machine.kill()
    await cluster.start()
    for (let sweep = 0; sweep < 2; sweep++) {
      await suspend(cluster, 600_000)
      await cluster.time.sleep(15_000)
    }
    for (const machine of cluster.machines) expect(blobsOn(machine)).toEqual(tables().blobs.keys().toSorted())
  }))
