import { expect, it } from 'vitest'
import {
  MissingCopies,
  encodeMissing,
  missingBlobsKey,
} from '../../../src/features/cluster/node-reports/missing-copies.ts'
import { dataAtRisk } from '../../../src/features/observability/alerts/core/data-at-risk.ts'
import { SimulatedMembers } from '../../blobs/simulated-members.ts'
import { seedsOf } from '../../seeds.ts'

async function clusterOf(voters) {
  const cluster = new SimulatedMembers()
  for (const id of ['n2', 'n3'].slice(0, voters - 1)) {
    cluster.addLearner(id)
    await cluster.run(cluster.change('n1', 'promote', id))
  }
  await cluster.run(cluster.sleep(60_000))
  return cluster
}

it('promotes a learner only once it has the blobs', async () => {
  const cluster = await clusterOf(1)
  const key = await cluster.run(cluster.write('n1'))
  const learner = Object.assign(cluster.addLearner('n2'), { isFull: true })
  await expect(cluster.run(cluster.change('n1', 'promote', 'n2'))).rejects.toMatchObject({
    code: 'change-refused',
    message: expect.stringContaining('promote n2: it is still fetching 1 stored value (7 bytes)'),
  })
  // A learner that cannot store holds up no write.
  const later = await cluster.run(cluster.write('n1'))
  learner.isFull = false
  await cluster.run(cluster.change('n1', 'promote', 'n2'))
  expect(new Set(learner.disk.keys())).toEqual(new Set([key, later]))
})

it('asks for no inventory in a cluster without blobs', async () => {
  const cluster = await clusterOf(3)
  expect(cluster.configuration.voters).toEqual(['n1', 'n2', 'n3'])
  expect([...cluster.methods]).toEqual(['blobs.announce'])
})

it('copies a blob whose reference is committed only after the change', async () => {
  const cluster = await clusterOf(1)
  const writing = cluster.write('n1', { commitMs: 20_000 })
  await cluster.run(cluster.sleep(100))
  cluster.addLearner('n2')
  await cluster.run(cluster.change('n2', 'promote', 'n2'))
  expect(cluster.holdersOf(await cluster.run(writing))).toEqual(['n1', 'n2'])
})

it('takes away a needed copy only with force', async () => {
  const cluster = await clusterOf(3)
  cluster.nodes.get('n3').isFull = true
  await cluster.run(cluster.write('n1'))
  await expect(cluster.run(cluster.change('n2', 'remove', 'n1'))).rejects.toThrow(/n3 lacks 1;.* add --force/)
  await cluster.run(cluster.change('n2', 'remove', 'n1', { force: true }))
  expect(cluster.configuration.voters).toEqual(['n2', 'n3'])
})

it('demotes a voter only when the remaining voters have its blobs', async () => {
  const cluster = await clusterOf(3)
  cluster.nodes.get('n3').isFull = true
  const key = await cluster.run(cluster.write('n1'))
  await expect(cluster.run(cluster.change('n2', 'demote', 'n1'))).rejects.toThrow(/^demote n1: .*n3 lacks 1;/)
  cluster.nodes.get('n3').isFull = false
  await cluster.run(cluster.change('n2', 'demote', 'n1'))
  expect([cluster.configuration.learners, cluster.holdersOf(key)]).toEqual([['n1'], ['n2', 'n3']])
})

it('keeps a dead voter that may have the only copy, and lets a lost blob block nothing else', async () => {
  const cluster = await clusterOf(3)
  await cluster.run(cluster.write('n1'))
  await cluster.run(cluster.sleep(2000))
  for (const { disk } of cluster.nodes.values()) disk.clear()
  cluster.nodes.get('n3').isDown = true
  await expect(cluster.run(cluster.change('n1', 'remove', 'n3'))).rejects.toThrow('n3 may have the only copy')
  cluster.addLearner('n4')
  await cluster.run(cluster.change('n1', 'promote', 'n4'))
  await cluster.run(cluster.change('n1', 'remove', 'n2'))
  expect(cluster.configuration.voters).toEqual(['n1', 'n3', 'n4'])
})

it('counts the copies that members lack or that are unreachable, and alerts if one copy may be left', async () => {
  const cluster = await clusterOf(3)
  const node = (id) => cluster.nodes.get(id)
  const missing = new MissingCopies({
    node: 'n1',
    members: () => cluster.configuration,
    here: () => node('n1').store.missing,
    referencedCount: () => node('n1').store.referencedCount,
    published: (id) => new Map([[missingBlobsKey, encodeMissing(node(id).store.missing)]]),
    isReachable: (id) => !node(id).isDown,
  })
  const alerted = () => dataAtRisk(missing.ofAllMembers()).map(({ subject }) => subject)
  for (const each of [node('n3'), cluster.addLearner('n4')]) each.isFull = true
  await cluster.run(Promise.all([cluster.write('n1'), cluster.write('n1'), cluster.sleep(3000)]))
  expect([missing.total, alerted(), missing.isFetching('n4')]).toEqual([4, [], true])
  node('n2').isDown = true
  expect(alerted()).toEqual(['n2', 'n3'])
  node('n2').isDown = false
  for (const id of ['n3', 'n4']) node(id).isFull = false
  await cluster.run(cluster.sleep(12_000))
  expect([missing.total, alerted(), missing.isFetching('n4')]).toEqual([0, [], false])
  node('n2').isDown = true
  expect([missing.total, alerted()]).toEqual([2, []])
  // The learner n4 still has a second copy.
  node('n3').isDown = true
  expect(alerted()).toEqual([])
  node('n4').isDown = true
  expect(alerted()).toEqual(['n2', 'n3'])
})

it('keeps an announced change when the withdrawal of an earlier attempt comes late', () => {
  const { quorums } = new SimulatedMembers().addLearner('n2').store
  const blob = { key: 'volume/a', bytes: 1 }
  for (const attempt of ['first', 'second']) quorums.announce({ kind: 'promote', node: 'n2', attempt })
  quorums.withdraw('n2', 'first')
  expect(quorums.begin(blob)).toEqual([['n1'], ['n1', 'n2']])
  quorums.withdraw('n2', 'second')
  expect(quorums.begin(blob)).toEqual([['n1']])
})

it('writes for the voters after two announced changes, of which the node has applied neither', () => {
  const node = new SimulatedMembers().nodes.get('n1')
  node.configuration = { voters: ['n1', 'n2', 'n3', 'n4'], votersOutgoing: [], learners: [] }
  for (const id of ['n4', 'n3']) node.store.quorums.announce({ kind: 'remove', node: id })
  expect(node.store.quorums.begin({ key: 'volume/a', bytes: 1 })).toContainEqual(['n1', 'n2'])
})

/**
 * Grows from one node to five, replaces each of them, and shrinks to one. Disks differ in speed, and some nodes die
 * first.
 */
async function simulate(seed) {
  const cluster = new SimulatedMembers(seed)
  const { random } = cluster
  const pick = (list) => list[random.below(list.length)]
  const live = () => cluster.configuration.voters.filter((id) => !cluster.nodes.get(id).isDown)
  const short = new Set()
  cluster.onCommit = () => {
    for (const key of cluster.referenced.keys())
      if (cluster.holdersOf(key).length <= cluster.configuration.voters.length / 2) short.add(key)
  }
  const progress = { isDone: false }
  const write = async () => {
    for (let layers = []; !progress.isDone; await cluster.sleep(random.below(100))) {
      const replaces = random.below(6) === 0 ? layers : []
      const commitMs = random.below(random.below(8) === 0 ? 3000 : 20)
      const key = await cluster.write(pick(live()), { replaces, commitMs }).catch(() => null)
      if (key !== null) layers = [...layers.slice(replaces.length), key]
    }
  }
  const change = async (kind, node) => {
    for (let attempts = 1; ; attempts += 1) {
      const error = await cluster.change(pick(live()), kind, node).catch((refusal) => refusal)
      if (error === undefined) return
      if (attempts === 20) throw error
    }
  }
  const grow = () => {
    const id = `n${cluster.nodes.size + 1}`
    cluster.addLearner(id).diskMs = pick([0, 20, 200, 600])
    return change('promote', id)
  }
  const operate = async () => {
    await cluster.sleep(1000)
    for (let count = 0; count < 4; count += 1) await grow()
    for (const id of cluster.configuration.voters) {
      await grow()
      cluster.nodes.get(id).isDown = random.below(2) === 0
      await change(pick(['remove', 'demote']), id)
    }
    while (cluster.configuration.voters.length > 1) await change('remove', pick(cluster.configuration.voters))
  }
  await cluster.run(Promise.all([write(), write(), operate().finally(() => (progress.isDone = true))]))
  expect(short, `seed ${seed}`).toEqual(new Set())
  return cluster.writes
}

it('keeps every blob on a majority while the cluster grows and shrinks', { timeout: 1_800_000 }, async () => {
  for (const seed of seedsOf(10)) expect(await simulate(seed)).toBeGreaterThan(20)
})
