/** Nodes start from images of their disks, or from copies. images.test.ts does the same at random. */
import { describe, expect, it } from 'vitest'
import { adminKey, historiesState, isolate, leaderOf, simulate, suspend } from '../world/cluster.ts'
import { committedOn, cutPower, keysOn, verdictOf, verdictWhen } from './images.ts'
import {
  allVote,
  imageOf,
  refusedFileOf,
  staysStopped,
  strangerAs,
  supervise,
  withoutRelays,
} from './retired-machines.ts'

const play = (scenario, { config = {}, ...options } = {}) =>
  simulate({ ...options, config: { ...withoutRelays, ...config } }, async (cluster) => {
    cluster.onEnding = () => undefined
    await cluster.admin('PUT /kv/first', 1)
    await cluster.time.sleep(5000)
    await scenario(cluster, ...cluster.machines)
  })

const start = (machines) => Promise.all(machines.map((machine) => machine.start()))
const exitOf = (cluster, machine) =>
  cluster.waitFor(`${machine.id} to stop`, () => !machine.isRunning && machine.ending)
const isHealthy = ({ state }) => state === 'healthy'
const namesLostWrites = ({ summary }) => /n3 has stopped, because it has writes that the other nodes lack/.test(summary)

function cloneOf(cluster, original) {
  const clone = strangerAs(cluster, original.id)
  imageOf(original)(clone)
  return clone
}

async function put(cluster, machine, ...keys) {
  for (const key of keys) await cluster.admin(`PUT /kv/${key}`, 1, { machine })
  await cluster.time.sleep(1000)
}

async function elect(cluster) {
  const leader = leaderOf(cluster)
  await leader.terminate()
  await cluster.start()
  await cluster.time.sleep(2000)
}

/** n3 has the key "lost", and is off. n1 and n2 are back at their images, and have written the key "later". */
async function loseWrites(cluster, between = async () => undefined) {
  const [n1, n2, n3] = cluster.machines
  const images = [n1, n2].map(imageOf)
  await between()
  await put(cluster, n3, 'lost')
  cutPower(cluster.machines)
  images.forEach((restore, at) => restore(cluster.machines[at]))
  await start([n1, n2])
  await put(cluster, n1, 'later')
}

async function expectDiverged(cluster, machine) {
  const before = committedOn(machine)
  void machine.start()
  const reads = []
  const ending = await cluster.waitFor(`${machine.id} to stop`, async () => {
    reads.push(await keysOn(cluster, machine))
    return !machine.isRunning && machine.ending
  })
  expect(ending).toMatchObject({ code: 'history-diverged', message: expect.stringContaining('do not wipe') })
  expect(reads.filter(Boolean)).toEqual([])
  expect(committedOn(machine)).toEqual(before)
  expect(staysStopped(machine)).toBe(true)
}

describe('a moved disk whose source boots again', () => {
  it.each([1, 2, 3, 4])('does not vote, so a write survives a power cut, seed %i', (seed) =>
    play(
      async (cluster, n1, n2, old) => {
        await old.terminate()
        const moved = strangerAs(cluster, 'n3')
        imageOf(old)(moved)
        cluster.machines[2] = moved
        await cluster.start()
        await cluster.time.sleep(5000)
        await n2.terminate()
        await put(cluster, n1, 'paid')
        cutPower([n1, moved])
        // Its state loads long after its Raft links have opened.
        n2.stateLoadMs = seed % 2 === 0 ? 5000 : 0
        const ends = [n2, old].map((machine) => supervise(cluster, machine))
        await cluster.time.sleep(30_000)
        expect(leaderOf(cluster)).toBeUndefined()
        expect((await verdictOf(cluster, n2)).summary).toBe(
          'Unavailable: n3 cannot vote, because its log is damaged or is an old copy, and n2 does not reach n1.',
        )
        ends.push(...[n1, moved].map((machine) => supervise(cluster, machine)))
        await cluster.time.sleep(60_000)
        await Promise.all(ends.map((end) => end()))
        const running = [n1, n2, old, moved].filter((machine) => !staysStopped(machine))
        expect(running).toHaveLength(3)
        for (const machine of running) expect(await keysOn(cluster, machine)).toEqual(['first', 'paid'])
      },
      { seed },
    ),
  )
})

describe('one restored image beside two running nodes', () => {
  it.each([0, 1, 3])('is repaired without a command, after %i starts since the image', (starts) =>
    play(async (cluster, n1, _n2, n3) => {
      const restore = imageOf(n3)
      for (let count = 0; count < starts; count += 1) await n3.terminate().then(() => cluster.start())
      await put(cluster, n1, 'kept')
      n3.cutPower()
      restore(n3)
      const end = supervise(cluster, n3)
      await verdictWhen(cluster, n3, ({ state, failureTolerance }) => state === 'healthy' && failureTolerance === 1)
      await end()
      expect(await keysOn(cluster, n3)).toEqual(['first', 'kept'])
      const events = cluster.lines.filter(({ node }) => node === 'n3').map(({ event }) => event)
      expect(events).toEqual(expect.arrayContaining(['entries-lost', 'quarantine-ended']))
    }),
  )

  it('is noticed although it was the leader, whose successor has no acknowledgement from it', () =>
    play(async (cluster) => {
      const old = leaderOf(cluster)
      const [other, crashed] = cluster.machines.filter((machine) => machine !== old)
      const quarantineOf = async (machine) => (await cluster.admin('GET /status', undefined, { machine })).quarantine
      const restore = imageOf(old)
      await put(cluster, old, 'kept')
      old.kill()
      await cluster.time.sleep(5000)
      await put(cluster, other, 'later')
      restore(old)
      await cluster.start()
      await cluster.waitFor('the repair', async () => (await quarantineOf(old))?.over)
      expect((await quarantineOf(old)).why).toMatch(/old copy.*n\d remembers/)
      expect(await keysOn(cluster, old)).toEqual(['first', 'kept', 'later'])

      crashed.kill()
      await cluster.time.sleep(5000)
      await put(cluster, old, 'needs-the-repaired-node')
      await cluster.start()
      expect(await quarantineOf(crashed)).toBeNull()
      const complaints = cluster.lines.filter(({ event }) => ['entries-lost', 'frame-rejected'].includes(event))
      expect(new Set(complaints.map(({ node, event }) => `${node} ${event}`))).toEqual(
        new Set([`${old.id} entries-lost`]),
      )
    }))

  it('is repaired after one more start if no peer remembers more than the log', () =>
    play(async (cluster, n1, n2, n3) => {
      const restore = imageOf(n3)
      for (let count = 0; count < 3; count += 1) await n3.terminate().then(() => cluster.start())
      await put(cluster, n1, 'kept')
      cutPower(cluster.machines)
      restore(n3)
      await start([n1, n2, n3])
      expect(await exitOf(cluster, n3)).toMatchObject({ code: 'stale-generation' })
      expect(n3.log.hardState.isRecovering).toBe(true)
      await cluster.start()
      await verdictWhen(cluster, n3, isHealthy)
    }))
})

describe('a node with writes that a restored majority lacks', () => {
  it.each([1, 2, 3, 4])('stops if the others have used its terms again, seed %i', (seed) =>
    play(
      async (cluster, n1, n2, n3) => {
        await loseWrites(cluster, () => elect(cluster))
        // The new log grows beyond the old one.
        await put(cluster, n1, ...Array.from({ length: 30 }, (_, at) => `more-${at}`))
        await expectDiverged(cluster, n3)
        for (const machine of [n1, n2]) {
          const { state, problems } = await verdictWhen(cluster, machine, namesLostWrites)
          expect(state).toBe('degraded')
          expect(problems[0].advice).toMatch(/Do not wipe or replace n3.*#if-the-nodes-have-different-histories/)
          expect(await keysOn(cluster, machine)).not.toContain('lost')
        }
      },
      { seed },
    ),
  )

  it('does not depose the leader with its higher term', () =>
    play(async (cluster, n1, n2, n3) => {
      await loseWrites(cluster, async () => {
        for (let count = 0; count < 4; count += 1) await elect(cluster)
      })
      const termOf = (machine) => machine.log.hardState.term
      const term = termOf(n1)
      expect(termOf(n3)).toBeGreaterThan(term)
      await expectDiverged(cluster, n3)
      expect([n1, n2].map(termOf)).toEqual([term, term])
      await put(cluster, n2, 'afterwards')
    }))

  it('stops although both logs have been compacted', () =>
    play(
      async (cluster, n1, _n2, n3) => {
        const keys = (name, length) => Array.from({ length }, (_, at) => `${name}-${at}`)
        await loseWrites(cluster, () => elect(cluster).then(() => put(cluster, n3, ...keys('old', 200))))
        await put(cluster, n1, ...keys('new', 500))
        for (const machine of cluster.machines.slice(0, 2)) await machine.terminate()
        await start(cluster.machines.slice(0, 2))
        await put(cluster, n1, 'last')
        expect(n1.log.firstIndex).toBeGreaterThan(n3.log.hardState.commit)
        await expectDiverged(cluster, n3)
      },
      { config: { consensus: { snapshotEntries: 100 } } },
    ))

  it('stops if it has been running all along, and leaves the others running', () =>
    play(async (cluster, n1, n2, n3) => {
      const images = [n1, n2].map(imageOf)
      for (const machine of [n1, n2]) await machine.terminate().then(() => cluster.start())
      await put(cluster, n3, 'lost')
      const heal = isolate(cluster, 'n3')
      cutPower([n1, n2])
      images.forEach((restore, at) => restore(cluster.machines[at]))
      await start([n1, n2])
      await put(cluster, n1, 'later')
      await cluster.time.sleep(10_000)
      heal()
      expect(await exitOf(cluster, n3)).toMatchObject({ code: 'history-diverged' })
      await verdictWhen(cluster, n2, namesLostWrites)
      expect([n1, n2].map(({ ending }) => ending)).toEqual([null, null])
    }))

  it('stops if it wakes up and still believes in its leader', () =>
    play(async (cluster, n1, n2, n3) => {
      const images = [n1, n2].map(imageOf)
      await put(cluster, n3, 'lost')
      const thaw = n3.freeze()
      cutPower([n1, n2])
      images.forEach((restore, at) => restore(cluster.machines[at]))
      await start([n1, n2])
      await put(cluster, n1, 'later')
      thaw()
      expect(await exitOf(cluster, n3)).toMatchObject({ code: 'history-diverged' })
      await cluster.time.sleep(15_000)
      for (const machine of [n1, n2]) expect(await keysOn(cluster, machine)).toEqual(['first', 'later'])
    }))

  it('is named after the others have restarted, and until it is replaced', () =>
    play(async (cluster, n1, n2, n3) => {
      await loseWrites(cluster)
      await expectDiverged(cluster, n3)
      cutPower([n1, n2])
      await start([n1, n2])
      await verdictWhen(cluster, n1, namesLostWrites)
      await cluster.time.sleep(15_000)
      await cluster.admin('POST /nodes/n3/replace', {})
      await verdictWhen(cluster, n1, (verdict) => !namesLostWrites(verdict))
      n3.wipe()
      await cluster.start()
      await allVote(cluster)
      await verdictWhen(cluster, n2, isHealthy)
      expect(n1.parts.cluster.module(historiesState).tables.diverged.size).toBe(0)
    }))

  it('is named although it has replaced a member since the images', () =>
    play(async (cluster, n1, n2, n3) => {
      const images = [n1, n2].map(imageOf)
      n3.cutPower()
      await cluster.time.sleep(15_000)
      await cluster.admin('POST /nodes/n3/replace', {})
      n3.wipe()
      await cluster.start()
      await allVote(cluster)
      await put(cluster, n3, 'lost')
      cutPower(cluster.machines)
      images.forEach((restore, at) => restore(cluster.machines[at]))
      await start([n1, n2])
      // With the longer log, they could take the new n3 for the replaced one.
      await put(cluster, n1, ...Array.from({ length: 80 }, (_, at) => `more-${at}`))
      await expectDiverged(cluster, n3)
      await verdictWhen(cluster, n1, namesLostWrites)
      await cluster.time.sleep(15_000)
      await cluster.admin('POST /nodes/n3/replace', {})
      await verdictWhen(cluster, n1, (verdict) => !namesLostWrites(verdict))
    }))

  it('is named although it has joined since the images, until its id is used again', () =>
    play(
      async (cluster, n1, n2) => {
        const images = [n1, n2].map(imageOf)
        const n3 = await cluster.join()
        await cluster.start()
        await put(cluster, n3, 'lost')
        cutPower(cluster.machines)
        images.forEach((restore, at) => restore(cluster.machines[at]))
        await start([n1, n2])
        await put(cluster, n1, 'later')
        await expectDiverged(cluster, n3)
        cutPower([n1, n2])
        await start([n1, n2])
        await verdictWhen(cluster, n1, namesLostWrites)
        await cluster.admin('POST /raft/learners', { id: 'n3' })
        await cluster.admin('DELETE /raft/members/n3')
        await verdictWhen(cluster, n1, isHealthy)
        expect(n1.parts.cluster.module(historiesState).tables.diverged.size).toBe(0)
      },
      { nodes: 2 },
    ))

  it('stops again if only its marker is deleted', () =>
    play(async (cluster, _n1, _n2, n3) => {
      await loseWrites(cluster)
      await expectDiverged(cluster, n3)
      n3.disk.system.remove(refusedFileOf(n3))
      await expectDiverged(cluster, n3)
    }))

  it('is never removed by autopilot', () =>
    play(
      async (cluster, ...machines) => {
        const [restored, [n4, n5]] = [machines.slice(0, 3), machines.slice(3)]
        const images = restored.map(imageOf)
        await put(cluster, n4, 'lost')
        cutPower(machines)
        images.forEach((restore, at) => restore(restored[at]))
        await start(restored)
        await put(cluster, restored[0], 'later')
        await expectDiverged(cluster, n4)
        const membersOf = async () => (await cluster.admin('GET /members')).members.map(({ id }) => id)
        await cluster.time.sleep(120_000)
        await suspend(cluster, 3_600_000)
        await cluster.waitFor(`the removal of ${n5.id}`, async () => !(await membersOf()).includes('n5'), 900_000)
        await cluster.time.sleep(120_000)
        expect(await membersOf()).toEqual(['n1', 'n2', 'n3', 'n4'])
      },
      { nodes: 5, config: { autopilot: { deadVoterMs: 10_000, removeAfterMs: 60_000 } } },
    ))

  it('waits while neither history has a leader, and says why', () =>
    play(async (cluster, n1, n2, n3) => {
      await loseWrites(cluster)
      n2.cutPower()
      await cluster.time.sleep(5000)
      await n3.start()
      for (const [machine, other] of [
        [n1, 'n3'],
        [n3, 'n1'],
      ]) {
        const text = `${other} has writes that ${machine.id} lacks`
        await verdictWhen(cluster, machine, ({ problems }) => problems.some(({ message }) => message.includes(text)))
      }
      await cluster.time.sleep(20_000)
      expect([n1, n3].map(({ ending }) => ending)).toEqual([null, null])
      await n2.start()
      expect(await exitOf(cluster, n3)).toMatchObject({ code: 'history-diverged' })
    }))

  it('is named by a third node that agrees with both histories, and cannot vote', () =>
    play(async (cluster, n1, n2, n3) => {
      const restore = imageOf(n2)
      await loseWrites(cluster)
      n2.cutPower()
      restore(n2)
      const end = supervise(cluster, n2)
      await cluster.time.sleep(15_000)
      await n3.start()
      const { state } = await verdictWhen(cluster, n2, ({ problems }) =>
        problems.some(({ message }) => message.startsWith('n3 has writes that n1 lacks')),
      )
      expect(state).toBe('unavailable')
      await end()
    }))
})

it('two restored images that leave no majority make the verdict name the node to recover', () =>
  play(async (cluster, n1, n2, n3) => {
    const images = [n1, n2].map(imageOf)
    for (const machine of [n1, n2, n1, n2]) await machine.terminate().then(() => cluster.start())
    await put(cluster, n3, 'kept')
    cutPower(cluster.machines)
    await n3.start()
    const ends = []
    for (const [at, machine] of [n1, n2].entries()) {
      images[at](machine)
      ends.push(supervise(cluster, machine))
      await cluster.time.sleep(15_000)
    }
    for (const machine of cluster.machines) {
      const { problems } = await verdictWhen(cluster, machine, ({ summary }) => summary.includes('no majority is left'))
      expect(problems.find(({ kind }) => kind === 'cluster').advice).toContain('run "quorate raft recover" on n3.')
    }
    await Promise.all(ends.map((end) => end()))
  }))

it('a leader whose followers are all old copies says that writes fail', () =>
  play(async (cluster) => {
    const leader = leaderOf(cluster)
    const followers = cluster.machines.filter((machine) => machine !== leader)
    const images = followers.map(imageOf)
    await put(cluster, leader, 'kept')
    // No time passes, so the leader hears from them without a gap.
    for (const [at, machine] of followers.entries()) {
      machine.kill()
      images[at](machine)
    }
    await start(followers)
    await cluster.time.sleep(10_000)
    expect((await cluster.send(adminKey, 'PUT /kv/more', 1, { machine: leader })).status).toBe(503)
    for (const machine of cluster.machines) {
      const { state, problems } = await verdictOf(cluster, machine)
      expect(state).toBe('unavailable')
      expect(problems.at(-1).advice).toContain(`run "quorate raft recover" on ${leader.id}.`)
    }
  }))

it('a node stops if the others have moved, and only their peer listeners meet', () =>
  play(async (cluster, n1, n2, n3) => {
    const moved = [n1, n2].map((machine) => cloneOf(cluster, machine))
    await put(cluster, n3, 'lost')
    cutPower(cluster.machines)
    await start(moved)
    await put(cluster, moved[0], 'later')
    // The Raft address that they have for n3 is outdated too.
    const returned = cloneOf(cluster, n3)
    await expectDiverged(cluster, returned)
    await verdictWhen(cluster, moved[1], namesLostWrites)
    cutPower(moved)
  }))

it('clones of a majority that have run apart stop when they meet the cluster', () =>
  play(async (cluster, n1, n2, n3) => {
    const clones = [n1, n2].map((machine) => cloneOf(cluster, machine))
    const heal = cluster.network.cut(['n1', 'n2', 'n3'], ['n4', 'n5'])
    await start(clones)
    await put(cluster, clones[0], 'test')
    await put(cluster, n3, 'real')
    heal()
    await cluster.time.sleep(60_000)
    expect([...cluster.machines, ...clones].map(staysStopped)).toEqual([false, false, false, true, true])
    expect(await keysOn(cluster, n1)).toEqual(['first', 'real'])
    n2.cutPower()
    await cluster.time.sleep(20_000)
    expect((await verdictOf(cluster, n3)).summary).toContain('n2 has been down')
  }))

it('the verdict offers a learner for recovery if the only voter is an old copy', () =>
  play(
    async (cluster, n1) => {
      await cluster.join()
      await cluster.start()
      const restore = imageOf(n1)
      await n1.terminate().then(() => cluster.start())
      await put(cluster, n1, 'kept')
      n1.cutPower()
      restore(n1)
      const end = supervise(cluster, n1)
      await cluster.time.sleep(30_000)
      const { problems } = await verdictOf(cluster, n1)
      expect(problems.find(({ kind }) => kind === 'cluster').advice).toContain('whichever of n1 and n2 has the newest')
      await end()
    },
    { nodes: 1 },
  ))

it('of two halves that each have a leader, the one that has branched off stops', () =>
  play(async (cluster) => {
    const leader = leaderOf(cluster)
    const [other, original] = cluster.machines.filter((machine) => machine !== leader)
    const clone = strangerAs(cluster, original.id)
    imageOf(original)(clone)
    cluster.network.cut([leader.id, original.id], [clone.id])
    cluster.network.cut([original.id], [other.id])
    const heal = cluster.network.cut([leader.id], [other.id])
    await cluster.time.sleep(20_000)
    await clone.start()
    await put(cluster, other, 'branch')
    await put(cluster, leader, 'trunk')
    heal()
    const hasMet = () => other.parts?.consensus.status().otherHistories.length > 0
    await cluster.waitFor('the contact', hasMet)
    expect(await keysOn(cluster, other)).toBeNull()
    expect(await exitOf(cluster, other)).toMatchObject({ code: 'history-diverged' })
    expect(await keysOn(cluster, leader)).toEqual(['first', 'trunk'])
    expect((await cluster.send(adminKey, 'PUT /kv/more', 1, { machine: clone, timeoutMs: 10_000 })).status).not.toBe(
      200,
    )
  }))
