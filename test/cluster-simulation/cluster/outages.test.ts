/** Machines that go away and come back, with autopilot's default times unless a test says otherwise. */
import { expect, it } from 'vitest'
import { adminKey, clusterSecret, eventsOn, leaderOf, onEveryRun, simulate, suspend } from '../world/cluster.ts'

/** The committed voters and learners, as the leader has them. */
function membersOf(cluster) {
  const raft = leaderOf(cluster)?.parts.consensus.status().raft
  if (!raft?.isConfigurationCommitted || raft.configuration.votersOutgoing.length > 0) return null
  return `${raft.configuration.voters.join(' ')} | ${raft.configuration.learners.join(' ')}`.trim()
}

const expectMembers = (cluster, wanted, withinMs = 180_000) =>
  cluster.waitFor(
    () => `${wanted}, not ${membersOf(cluster)}`,
    () => membersOf(cluster) === wanted,
    withinMs,
  )

async function joinAs(cluster, { voter = true, dialsOnly = false } = {}) {
  const machine = cluster.addMachine({})
  machine.config.node.voter = voter
  if (dialsOnly) cluster.network.dialsOnly.add(machine.id)
  await cluster.join(machine)
  await cluster.waitFor(`${machine.id} to be ready`, () => cluster.isReady(machine))
  return machine
}

const errorOf = async (cluster, route, body = {}) => (await cluster.send(adminKey, route, body)).body.error

it.each([
  [4, 'terminate'],
  [5, 'kill'],
  [5, 'cutPower'],
])('one of %i voters returns by itself two minutes after %s', (nodes, stop) =>
  simulate({ nodes }, async (cluster) => {
    const before = membersOf(cluster)
    const machine = cluster.machine('n4')
    await machine[stop]()
    await expectMembers(cluster, nodes === 4 ? 'n1 n2 n3 | n4' : 'n1 n2 n3 n5 | n4')
    await cluster.admin('PUT /kv/missed', 1)
    await cluster.time.sleep(60_000)
    await cluster.start()
    expect(await cluster.admin('GET /kv/missed', undefined, { machine })).toMatchObject({ value: 1 })
    // Four voters are no safer than three.
    await expectMembers(cluster, nodes === 4 ? 'n1 n2 n3 | n4' : before)
  }),
)

it('a demoted node that returns after the log was compacted causes no election', () =>
  simulate({ nodes: 5, config: { consensus: { snapshotEntries: 100 } } }, async (cluster) => {
    const machine = cluster.machines.find((each) => each !== leaderOf(cluster))
    machine.cutPower()
    await cluster.waitFor('its demotion', () => membersOf(cluster)?.endsWith(`| ${machine.id}`), 120_000)
    for (let at = 0; at < 400; at += 1) await cluster.admin(`PUT /kv/k${at}`, at)
    const { term } = await cluster.admin('GET /raft')
    await cluster.start()
    await expectMembers(cluster, 'n1 n2 n3 n4 n5 |')
    expect(machine.parts.consensus.status().counters.snapshotsReceived).toBe(1)
    expect(await cluster.admin('GET /raft')).toMatchObject({ term })
  }))

it('the next leader finishes a demotion in which the leader has crashed', () =>
  simulate({ nodes: 5 }, async (cluster) => {
    const leader = leaderOf(cluster)
    const away = cluster.machines.find((each) => each !== leader)
    let hasCrashed = false
    onEveryRun(cluster, ({ consensus }) =>
      consensus.onStatus(() => {
        if (hasCrashed || consensus.status().raft.configuration.learnersNext === undefined) return
        hasCrashed = true
        cluster.time.after(0, () => leader.cutPower())
      }),
    )
    // A status is sent at most every 50 ms, so the joint configuration must last longer than that.
    for (const machine of cluster.machines) machine.slowSyncMs = () => 80
    away.kill()
    await cluster.waitFor('the crash', () => !leader.isRunning, 120_000)
    await cluster.waitFor('the demotion', () => membersOf(cluster)?.endsWith(`| ${away.id}`))
    expect(hasCrashed).toBe(true)
    await cluster.start()
    await expectMembers(cluster, 'n1 n2 n3 n4 n5 |')
  }))

it('removes a member after removeAfterMs, also if the leader has changed, and says when and why', () =>
  simulate({ nodes: 5, config: { autopilot: { removeAfterMs: 300_000 } } }, async (cluster) => {
    const [machine, diedAt] = [cluster.machine('n5'), cluster.time.elapsed]
    machine.kill()
    await cluster.time.sleep(200_000)
    const leader = leaderOf(cluster)
    await leader.terminate()
    await leader.start()
    await expectMembers(cluster, 'n1 n2 n3 n4 |')
    expect(cluster.time.elapsed - diedAt).toBeGreaterThan(300_000)
    expect(cluster.time.elapsed - diedAt).toBeLessThan(320_000)
    await cluster.time.sleep(2000)
    const { code, message } = await errorOf(cluster, 'POST /nodes/n5/replace')
    expect(code).toBe('not-found')
    expect(message).toMatch(/^replace n5: autopilot removed it at \S+Z; it had been down since .*raft add-learner n5"/)
    await cluster.admin('POST /raft/learners', { id: 'n5' })
    await cluster.start()
    await expectMembers(cluster, 'n1 n2 n3 n4 n5 |')
  }))

it('keeps the machine that boots last after the whole cluster was off for longer than removeAfterMs', () =>
  simulate({}, async (cluster) => {
    const last = await joinAs(cluster)
    last.kill()
    await cluster.time.sleep(30_000)
    await suspend(cluster, 8 * 24 * 3_600_000)
    await cluster.time.sleep(120_000)
    await cluster.start()
    expect(membersOf(cluster)).toBe('n1 n2 n3 | n4')
  }))

it('a node that an admin has removed stays out, with its disk and with its token', () =>
  simulate({}, async (cluster) => {
    const machine = await joinAs(cluster)
    const token = await machine.disk.mount().files.readFile(machine.config.cluster.tokenFile)
    machine.kill()
    await cluster.time.sleep(20_000)
    await cluster.admin('DELETE /nodes/n4')
    await cluster.time.sleep(2000)
    expect((await cluster.send(adminKey, 'DELETE /nodes/n4')).body.error.message).toContain(
      'remove n4: an operator removed it at',
    )
    cluster.onEnding = () => undefined
    await machine.start()
    expect(await cluster.waitFor('its refusal', () => machine.ending)).toMatchObject({ code: 'removed' })
    await cluster.waitFor('its exit', () => !machine.isRunning)
    machine.wipe()
    machine.disk.system.put(machine.config.cluster.tokenFile, token)
    await machine.start()
    expect(machine.ending).toMatchObject({ code: 'token-refused' })
    expect(membersOf(cluster)).toBe('n1 n2 n3 |')
  }))

it.each<[string, (cluster) => unknown]>([
  ['leaves', (cluster) => cluster.admin('POST /nodes/n4/leave', {})],
  ['autopilot removes', (cluster) => cluster.machine('n4').kill()],
])('a token that several machines share outlasts a node that %s', (_, depart) =>
  simulate({ config: { autopilot: { removeAfterMs: 120_000 } } }, async (cluster) => {
    const { token } = await cluster.admin('POST /tokens', { uses: 2 })
    const joinWithToken = async () => {
      const machine = cluster.addMachine({ tokenFile: '/dev/null/shared.token' })
      machine.disk.system.put(machine.config.cluster.tokenFile, token)
      await machine.start()
      await expectMembers(cluster, `n1 n2 n3 | ${machine.id}`)
    }
    cluster.onEnding = () => true
    await joinWithToken()
    await cluster.waitFor('n4 to be ready', () => cluster.isReady(cluster.machine('n4')))
    await depart(cluster)
    await expectMembers(cluster, 'n1 n2 n3 |')
    await joinWithToken()
  }),
)

it('a token that replaces a node admits it, although the token of the lost machine has not expired', () =>
  simulate({}, async (cluster) => {
    const machine = await joinAs(cluster)
    machine.cutPower()
    machine.wipe()
    await cluster.time.sleep(20_000)
    await cluster.admin('POST /nodes/n4/replace', {})
    await cluster.time.sleep(20_000)
    const [{ advice }] = (await cluster.admin('GET /status')).verdict.problems
    expect(advice).toMatch(/^It has not started since the cluster admitted it/)
    const { token } = await cluster.admin('POST /tokens', { replace: 'n4' })
    machine.disk.system.put(machine.config.cluster.tokenFile, token)
    cluster.onEnding = () => undefined
    await machine.start()
    expect(machine.ending?.message).toBeUndefined()
    await cluster.waitFor('its return', () => cluster.isReady(machine))
  }))

it('a demoted node that has lost its disk returns with its file alone', () =>
  simulate({ nodes: 5 }, async (cluster) => {
    await cluster.admin('PUT /kv/kept', 1)
    const machine = cluster.machine('n5')
    machine.cutPower()
    machine.wipe()
    await expectMembers(cluster, 'n1 n2 n3 n4 | n5')
    await cluster.start()
    await expectMembers(cluster, 'n1 n2 n3 n4 n5 |')
    expect(await cluster.admin('GET /kv/kept?consistency=stale', undefined, { machine })).toMatchObject({ value: 1 })
  }))

it('a rotation of the secret does not wait for a demoted node', () =>
  simulate({ nodes: 4 }, async (cluster) => {
    cluster.machine('n4').kill()
    await cluster.admin('POST /secret/rotate', { secret: `${clusterSecret}, but newer` })
    await cluster.time.sleep(30_000)
    expect((await cluster.admin('GET /secret')).nextSecretId, 'it waits for a voter').not.toBeNull()
    await cluster.waitFor('its end', async () => (await cluster.admin('GET /secret')).nextSecretId === null, 90_000)
    expect((await cluster.admin('GET /secret')).nodes).toContainEqual({ id: 'n4', state: 'pending', reachable: false })
  }))

it.each([
  ['the new secret', `${clusterSecret}, but newer`, []],
  ['a wrong secret', `${clusterSecret}, but wrong`, ['n4']],
])(
  'a node that has missed a rotation and returns with %s reports locked secrets only if they are',
  (_, secret, locked) =>
    simulate({ nodes: 4 }, async (cluster) => {
      const machine = cluster.machine('n4')
      await cluster.admin('PUT /credentials/token', { value: 'a stored credential' })
      await cluster.time.sleep(5000)
      machine.kill()
      await cluster.admin('POST /secret/rotate', { secret: `${clusterSecret}, but newer` })
      await cluster.waitFor('its end', async () => (await cluster.admin('GET /secret')).nextSecretId === null, 120_000)
      machine.config.cluster.secret = secret
      await cluster.start()
      await cluster.time.sleep(10_000)
      expect(cluster.lines.filter(({ event }) => event === 'secrets-locked').map(({ node }) => node)).toEqual(locked)
    }),
)

it('two laptops that cannot reach each other stay learners, and the server goes on while they sleep', () =>
  simulate({ nodes: 1 }, async (cluster) => {
    const laptops = [await joinAs(cluster, { dialsOnly: true }), await joinAs(cluster, { dialsOnly: true })]
    const machine = cluster.machine('n1')
    await cluster.time.sleep(60_000)
    expect(membersOf(cluster)).toBe('n1 | n2 n3')
    expect((await cluster.admin('GET /status', undefined, { machine })).autopilot.holds).toEqual([
      expect.stringContaining('promoting n2, n3 would not make the cluster harder to stop'),
    ])
    for (const laptop of laptops) laptop.freeze()
    await cluster.time.sleep(10_000)
    await cluster.admin('PUT /kv/a', 1, { machine })
  }))

it('prefers two servers to two laptops', () =>
  simulate(
    { nodes: 1, config: { consensus: { maxVoters: 3 }, autopilot: { stabilizationMs: 60_000 } } },
    async (cluster) => {
      for (const dialsOnly of [true, true, false, false]) await joinAs(cluster, { dialsOnly })
      // An election makes all four learners stable at the same moment.
      await cluster.machine('n1').terminate()
      await cluster.start()
      await expectMembers(cluster, 'n1 n4 n5 | n2 n3')
    },
  ))

it('nothing promotes a node with node.voter: false', () =>
  simulate({ nodes: 2 }, async (cluster) => {
    await cluster.admin('POST /raft/learners', { id: 'n3', promote: true })
    await joinAs(cluster, { voter: false })
    await cluster.time.sleep(30_000)
    const refusal = { code: 'change-refused', message: expect.stringContaining('it has node.voter: false') }
    expect(await errorOf(cluster, 'POST /raft/promote', { id: 'n3' })).toMatchObject(refusal)
    expect(await errorOf(cluster, 'POST /raft/learners', { id: 'n3', promote: true })).toMatchObject(refusal)
    expect(membersOf(cluster)).toBe('n1 n2 | n3')
  }))

it('a leader that restarts with node.voter: false gives up its vote once another node can take it', () =>
  simulate({}, async (cluster) => {
    const machine = cluster.machine('n1')
    await machine.terminate()
    machine.config.node.voter = false
    await cluster.start()
    await cluster.admin('POST /raft/transfer', { to: 'n1', forward: true })
    await cluster.time.sleep(30_000)
    expect(membersOf(cluster)).toBe('n1 n2 n3 |')
    const events = eventsOn(machine)
    await joinAs(cluster)
    await expectMembers(cluster, 'n2 n3 n4 | n1')
    await cluster.admin('PUT /kv/a', 1, { machine })
    expect(events).toContainEqual(expect.objectContaining({ kind: 'demoted', node: 'n1' }))
  }))

it('a laptop that wakes serves within ten seconds, although none of the voters that it knew still votes', () =>
  simulate({ nodes: 1 }, async (cluster) => {
    const laptop = await joinAs(cluster, { voter: false, dialsOnly: true })
    const [wake, reconnect] = [laptop.freeze(), cluster.network.cut(['n2'], ['n1', 'n3'])]
    const [founder, heir] = [cluster.machine('n1'), await joinAs(cluster)]
    await founder.terminate()
    founder.config.node.voter = false
    await founder.start()
    await expectMembers(cluster, 'n3 | n1 n2')
    await cluster.time.sleep(600_000)
    await cluster.admin('PUT /kv/a', 1, { machine: heir })
    reconnect()
    wake()
    const read = () => cluster.send(adminKey, 'GET /kv/a', undefined, { machine: laptop, timeoutMs: 500 })
    await cluster.waitFor('a read', async () => (await read()).body.value === 1, 10_000)
  }))
