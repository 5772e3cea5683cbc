import { expect, it } from 'vitest'
import { bySuite } from '../../../suite.ts'
import { SimulatedVolumes } from './simulated-volumes.ts'

const replayed = process.env['VOLUME_SEED']
const seeds = replayed ? [Number(replayed)] : Array.from({ length: bySuite(12, 1000) }, (_, at) => at + 1)

async function simulate(seed) {
  const cluster = new SimulatedVolumes(seed)
  const { nodes, random } = cluster
  const pick = (list = nodes) => list[random.below(list.length)]
  const serving = () => nodes.filter(({ process }) => process?.server)
  const hasAllLayers = ({ disk }) => cluster.committed.tables.blobs.keys().every((key) => disk.has(key))
  let lastWipeAt = 0
  const faults = [
    () => cluster.place(pick()),
    () => cluster.place(pick()),
    (node) => cluster.restartServer(node),
    (node) => (cluster.stopServer(node, false), cluster.restartServer(node)),
    (node) => (cluster.kill(node), cluster.after(random.below(3000), () => node.process ?? cluster.boot(node))),
    // The server exits by itself, perhaps while its node has no majority.
    (node) => {
      node.isCut ||= random.below(2) === 0
      cluster.stopServer(node, true)
      cluster.after(1000, () => ((node.isCut = false), cluster.restartServer(node)))
    },
    // All nodes stop together, once the calls have ended, and the server returns to its node.
    async (node) => {
      await cluster.advance(1000)
      cluster.stopAll()
      await cluster.advance(4500)
      cluster.place(node)
    },
    (node) => (cluster.cutPower(node), cluster.after(random.below(3000), () => node.process ?? cluster.boot(node))),
    (node) => ((node.isCut = true), cluster.after(random.below(5000), () => (node.isCut = false))),
    // One disk at a time, with time for repair in between.
    (node) => {
      if (cluster.now - lastWipeAt < 20_000 || !nodes.every((other) => other === node || hasAllLayers(other))) return
      lastWipeAt = cluster.now
      cluster.wipe(node)
    },
  ]
  cluster.lossPercent = random.below(8)
  cluster.slowPerMille = 7
  cluster.place(nodes[0])
  for (let step = 0; step < 600; step++) {
    if (random.below(25) === 0) await pick(faults)(pick(serving().length > 0 ? serving() : nodes))
    if (serving().length === 0 && random.below(15) === 0) cluster.place(pick())
    for (const node of serving()) if (random.below(3) > 0) void cluster.write(node)
    await cluster.advance(random.below(200))
  }
  cluster.lossPercent = cluster.slowPerMille = 0
  await cluster.advance(30_000)
  // The last process starts on an empty disk, and checks every acknowledged write.
  const last = pick()
  cluster.wipe(last)
  cluster.place(last)
  await cluster.advance(20_000)
  const before = cluster.acknowledged.length
  void cluster.write(last)
  await cluster.advance(20_000)
  expect(cluster.violations, `seed ${seed}`).toEqual([])
  expect(cluster.acknowledged.length, `seed ${seed}: a write succeeds after the faults`).toBe(before + 1)
  const final = cluster.acknowledged.at(-1)
  for (const seen of cluster.acknowledged) expect(final.slice(0, seen.length), `seed ${seed}`).toEqual(seen)
  expect(serving()).toEqual([last])
  return cluster
}

it(
  'loses no acknowledged write and nothing saved at exit, and never lets two writers commit',
  { timeout: bySuite(120_000, 1_800_000) },
  async () => {
    const totals = { acknowledged: 0, unknown: 0, fenced: 0, merges: 0, starts: 0, keptAtExit: 0 }
    for (const seed of seeds) {
      const { counts, acknowledged } = await simulate(seed)
      for (const [name, count] of Object.entries({ ...counts, acknowledged: acknowledged.length }))
        totals[name] += count
    }
    // The runs must have reached the cases that matter.
    expect(Object.entries(totals).filter(([, count]) => count < seeds.length - 1)).toEqual([])
  },
)

it('collects every layer that the volume no longer needs', async () => {
  const cluster = await simulate(1)
  for (const node of cluster.nodes) cluster.boot(node)
  await cluster.advance(1_300_000)
  for (const { disk } of cluster.nodes)
    expect(new Set(disk.keys())).toEqual(new Set(cluster.committed.tables.blobs.keys()))
})
