/** A machine that is refused for good stays stopped under a supervisor, and no other does. */
import { expect, it } from 'vitest'
import { seedsOf } from '../../seeds.ts'
import { adminKey, leaderOf, OperatingError, simulate } from '../world/cluster.ts'
import {
  allVote,
  imageOf,
  refusedFileOf,
  retire,
  staysStopped,
  strangerAs,
  supervise,
  withoutRelays,
} from './retired-machines.ts'

const play = (scenario, options = {}) =>
  simulate({ config: withoutRelays, ...options }, async (cluster) => {
    cluster.onEnding = () => undefined
    await cluster.admin('PUT /kv/first', 1)
    await cluster.time.sleep(5000)
    await scenario(cluster)
  })

const exitOf = (cluster, machine) =>
  cluster.waitFor(`${machine.id} to stop`, () => !machine.isRunning && machine.ending)

async function refusalOf(cluster, machine) {
  await machine.start()
  return exitOf(cluster, machine)
}

function cloneOf(cluster, original) {
  const clone = strangerAs(cluster, original.id)
  imageOf(original)(clone)
  return clone
}

async function expectHealthy(cluster, machines = cluster.machines) {
  for (const machine of machines) {
    let verdict
    const isHealthy = async () =>
      (verdict = (await cluster.send(adminKey, 'GET /status', undefined, { machine })).body.verdict)?.state ===
      'healthy'
    await cluster.waitFor(() => `${machine.id} to say Healthy: ${JSON.stringify(verdict)}`, isHealthy, 120_000)
    expect(verdict.problems).toEqual([])
  }
}

it.each([1, 2, 3])('a clone stays stopped, and its original returns from a reboot, seed %i', (seed) =>
  play(
    async (cluster) => {
      const original = cluster.machine('n3')
      const clone = cloneOf(cluster, original)
      const end = supervise(cluster, clone)
      await cluster.time.sleep(60_000)
      expect(clone.log.generation).toBe(original.log.generation + 1)
      original.cutPower()
      await cluster.time.sleep(30_000)
      await cluster.start()
      await expectHealthy(cluster)
      await end()
      expect(clone.log.generation).toBe(original.log.generation)
      expect(clone.ending).toMatchObject({
        code: 'duplicate-node',
        message: expect.stringMatching(/has a copy.*stays stopped until you delete \/dev\/null\/n4\/refused$/),
      })
    },
    { seed },
  ),
)

it('an original that has yielded to its older clone starts again', () =>
  play(async (cluster) => {
    const original = cluster.machine('n3')
    const clone = cloneOf(cluster, original)
    for (let starts = 0; starts < 2; starts += 1) await original.terminate().then(() => cluster.start())
    await refusalOf(cluster, clone)
    await cluster.time.sleep(10_000)
    expect([clone, original].map(staysStopped)).toEqual([true, false])
    await cluster.start()
    await expectHealthy(cluster)
  }))

it('an original that was paused while its clone took its links starts again', () =>
  play(async (cluster) => {
    const original = cluster.machine('n3')
    const clone = cloneOf(cluster, original)
    // The two do not meet each other.
    clone.config.cluster.join = ['n1:6271', 'n2:6271']
    const thaw = original.freeze()
    await cluster.time.sleep(20_000)
    await clone.start()
    await cluster.waitFor('the clone', () => cluster.isReady(clone))
    thaw()
    expect(await exitOf(cluster, original)).toMatchObject({ code: 'duplicate-node' })
    expect(staysStopped(original)).toBe(false)
  }))

it('an original whose clone has taken its place stays stopped, and returns once its file is deleted', () =>
  play(async (cluster) => {
    const original = cluster.machine('n3')
    const clone = cloneOf(cluster, original)
    original.cutPower()
    await cluster.time.sleep(20_000)
    await clone.start()
    await cluster.waitFor('the clone', () => cluster.isReady(clone))
    await refusalOf(cluster, original)
    expect(staysStopped(original)).toBe(true)

    clone.cutPower()
    original.disk.system.remove(refusedFileOf(original))
    const end = supervise(cluster, original)
    await expectHealthy(cluster)
    await end()
  }))

it.each([1, 2])(
  "no trace of a clone remains once its original has returned with the clone's generation, seed %i",
  (seed) =>
    play(
      async (cluster) => {
        const original = cluster.machine('n3')
        const clone = cloneOf(cluster, original)
        original.cutPower()
        await clone.start()
        await cluster.time.sleep(20_000)
        clone.cutPower()
        await cluster.time.sleep(20_000)
        const end = supervise(cluster, original)
        await cluster.time.sleep(30_000)
        await expectHealthy(cluster)
        const { members } = await cluster.admin('GET /members', undefined, { machine: cluster.machine('n1') })
        expect(members[2].addresses).toEqual({ http: 'n3:6270', peer: 'n3:6271', raft: 'n3:6272' })
        await end()
      },
      { seed },
    ),
)

it('a replaced machine stays stopped through a power cut, until an operator takes it back', () =>
  play(async (cluster) => {
    const old = cluster.machine('n3')
    await retire(cluster, old, 'replace')
    cluster.machines.splice(-1, 1, old)
    const first = await refusalOf(cluster, old)
    const { generation } = old.log
    old.disk.powerCut()
    expect(await refusalOf(cluster, old)).toMatchObject({ code: 'removed', message: first.message })
    expect(old.log.generation).toBe(generation)

    await cluster.admin('POST /raft/learners', { id: 'n3', promote: true })
    old.disk.system.remove(/until you delete (\S+)$/.exec(first.message)[1])
    await cluster.start()
    await allVote(cluster)
  }))

it('a removed machine keeps trying, and returns when it is added again', () =>
  play(async (cluster) => {
    const old = cluster.machine('n3')
    await retire(cluster, old, 'remove')
    cluster.machines.splice(-1, 1, old)
    expect(await refusalOf(cluster, old)).toMatchObject({ code: 'removed' })
    await cluster.admin('POST /raft/learners', { id: 'n3', promote: true })
    await cluster.start()
  }))

it('a learner that has started once without its disk is taken back by the commands in its error', () =>
  play(async (cluster) => {
    const learner = strangerAs(cluster, 'n4')
    await cluster.admin('POST /raft/learners', { id: 'n4' })
    cluster.machines.push(learner)
    await cluster.start()
    await learner.terminate()
    const mount = imageOf(learner)
    const { directory } = learner.log
    await cluster.time.sleep(30_000)
    learner.wipe()
    await cluster.start()
    await learner.terminate()
    mount(learner)

    const { message } = await refusalOf(cluster, learner)
    expect(message).toContain('by a start with an empty data directory')
    expect(message).toContain('run "quorate raft remove n4" and "quorate raft add-learner n4" on a member')
    await cluster.admin('DELETE /raft/members/n4')
    await cluster.admin('POST /raft/learners', { id: 'n4' })
    learner.disk.system.remove(refusedFileOf(learner))
    const end = supervise(cluster, learner)
    await expectHealthy(cluster)
    await end()
    expect(learner.log.directory).toBe(directory)
  }))

it.each(seedsOf(6))('of an old and an empty directory that start together, one stays stopped, seed %i', (seed) =>
  play(
    async (cluster) => {
      const old = cluster.machine('n1')
      await cluster.time.sleep(30_000)
      await retire(cluster, old, 'remove')
      cluster.machines.pop()
      const empty = strangerAs(cluster, 'n1')
      await cluster.admin('POST /raft/learners', { id: 'n1', promote: true })
      const [first, second] = seed % 2 === 0 ? [old, empty] : [empty, old]
      const ends = [supervise(cluster, first)]
      await cluster.time.sleep(cluster.random.pick([0, 1, 5, 20, 50, 200]))
      ends.push(supervise(cluster, second))
      await cluster.time.sleep(60_000)
      const winners = [old, empty].filter((machine) => !staysStopped(machine))
      expect(winners.map(({ id }) => id)).toHaveLength(1)
      cluster.machines.push(winners[0])
      await allVote(cluster)
      await expectHealthy(cluster)
      await Promise.all(ends.map((end) => end()))
    },
    { seed, nodes: 5 },
  ),
)

it('a member starts again after peers took it for a duplicate of its previous process', () =>
  play(async (cluster) => {
    // An embedded node whose consensus has failed has unlocked its directory, and may still have its peer links.
    const previous = cluster.machine('n3')
    await previous.parts.consensus.started.consensus.stop()
    const next = cloneOf(cluster, previous)
    await next.start()
    await cluster.waitFor('a refusal', () => cluster.lines.some(({ fields }) => fields.code === 'duplicate-node'))
    expect(await exitOf(cluster, next)).toMatchObject({ code: 'duplicate-node' })
    previous.kill()
    cluster.machines.splice(2, 1, next)
    await cluster.start()
    await expectHealthy(cluster)
  }))

it('a replacement starts again after a member that has missed the replacement took it for a duplicate', () =>
  play(
    async (cluster) => {
      const [behind, old] = cluster.machines.slice(3)
      const majority = cluster.machines.slice(0, 3)
      for (const machine of [behind, old]) machine.cutPower()
      await cluster.waitFor('a leader', () => leaderOf(cluster))
      await retire(cluster, old, 'replace')
      cluster.machines.pop()
      for (const machine of majority) machine.cutPower()
      await Promise.all([behind.start(), old.start()])
      await cluster.time.sleep(5000)
      const successor = strangerAs(cluster, 'n5')
      expect(await refusalOf(cluster, successor)).toMatchObject({ code: 'duplicate-node' })
      await cluster.start()
      await exitOf(cluster, old)
      cluster.machines.push(successor)
      await cluster.start()
      await allVote(cluster)
    },
    { nodes: 5 },
  ))

it('a node whose history has diverged does not open its data again', () =>
  play(async (cluster) => {
    const machine = cluster.machine('n3')
    machine.parts.failed(new OperatingError('history-diverged', 'the leader lacks entry 7'))
    await exitOf(cluster, machine)
    const before = JSON.stringify(machine.log)
    expect(await refusalOf(cluster, machine)).toMatchObject({
      code: 'history-diverged',
      message: 'the leader lacks entry 7; the file /dev/null/n3/refused keeps this node stopped',
    })
    expect(JSON.stringify(machine.log)).toBe(before)
  }))
