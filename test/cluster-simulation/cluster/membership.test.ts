/** Changes of the members that an operator asks for. */
import { expect, it } from 'vitest'
import { clusterSecret, leaderOf, simulate } from '../world/cluster.ts'
import { machineWith } from './retired-machines.ts'

const scripts = { notes: ({ files }) => ({ tools: { write: () => (files?.write('note', 'text'), 'written') } }) }

function play(scenario, { nodes = 3, config = {} } = {}) {
  return simulate({ nodes, scripts, config: { auth: {}, ...config } }, (cluster) => {
    const send = (machine, route, body?) => cluster.send(null, route, body, { machine })
    return scenario({
      cluster,
      send,
      must: (machine, route, body?) => cluster.must(null, route, body, { machine }),
      async failureOf(machine, route, body?) {
        const answer = await send(machine, route, body)
        return `${answer.status} ${answer.body.error?.code}`
      },
    })
  })
}

it('lets a node with the secret wait for an operator, vote, lead, and be removed without an election', () =>
  play(async ({ cluster, send, must, failureOf }) => {
    const founders = [...cluster.machines]
    const [n1, n2, n3] = founders
    async function expectVoters(machines): Promise<void> {
      const ids = machines.map(({ id }) => id)
      for (const machine of machines) {
        const isSettled = ({ voters, learners, votersOutgoing }) =>
          voters.join() === ids.join() && learners.length + votersOutgoing.length === 0
        await cluster.waitFor(`the voters on ${machine.id}`, async () => isSettled(await must(machine, 'GET /raft')))
        const listed = async () => (await must(machine, 'GET /members')).members.filter(({ raft }) => raft !== 'none')
        await cluster.waitFor('the members', async () => (await listed()).map(({ id }) => id).join() === ids.join())
      }
    }
    await must(n1, 'PUT /kv/before', 1)
    const n4 = cluster.addMachine({ secret: clusterSecret, join: ['n1:6271'] })
    void n4.start()
    const readiness = () => cluster.fetch('/readyz', {}, n4).catch(() => null)
    await cluster.waitFor('its advice', async () => (await readiness())?.text.includes('quorate raft add-learner n4'))
    expect((await readiness()).status).toBe(503)

    // The newcomer's file does not name n3.
    await must(n3, 'POST /raft/learners', { id: 'n4', promote: true })
    await cluster.start()
    await expectVoters(cluster.machines)
    expect((await must(n4, 'GET /kv/before')).value).toBe(1)
    await must(n4, 'PUT /kv/after', 2)
    expect((await must(n2, 'GET /kv/after')).value).toBe(2)
    expect(await failureOf(n1, 'POST /raft/learners', { id: 'n4' })).toBe('409 change-refused')

    await must(leaderOf(cluster), 'POST /raft/transfer', { to: 'n4' })
    await cluster.waitFor('n4 to lead', async () => (await must(n2, 'GET /raft')).leader === 'n4')
    expect(await send(n2, 'POST /raft/transfer', {})).toMatchObject({
      status: 421,
      body: { error: { code: 'not-leader', details: { leader: 'n4', address: n4.address } } },
    })
    const askedAt = cluster.time.elapsed
    expect(await must(n4, 'POST /raft/transfer', { to: 'n2' })).toEqual({ leader: 'n2' })
    expect(cluster.time.elapsed - askedAt, 'simulated milliseconds').toBeLessThan(600)

    cluster.onEnding = () => undefined
    await must(n1, 'PUT /kv/after', 3)
    const { term } = await must(n1, 'GET /raft')
    await must(n1, 'DELETE /raft/members/n4')
    await expectVoters(founders)
    expect((await cluster.waitFor('its end', () => n4.ending)).message).toContain('was removed from the cluster')
    await cluster.time.sleep(5000)
    expect(await must(n1, 'GET /raft')).toMatchObject({ term, leader: 'n2' })
    expect(await failureOf(n1, 'DELETE /raft/members/n4')).toBe('409 change-refused')
  }))

it('fails no write and no call while a node joins', () =>
  play(async ({ cluster, send, must }) => {
    await must(cluster.machines[0], 'POST /servers', { name: 'notes', command: 'notes' })
    await cluster.serverWhen('notes', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 3)
    await cluster.time.sleep(1000)
    const [statuses, state] = [new Set(), { isOver: false }]
    const load = cluster.machines.map(async (machine) => {
      for (; !state.isOver; await cluster.time.sleep(20))
        for (const route of ['PUT /kv/load', 'POST /tools/notes__write/call'])
          statuses.add((await send(machine, route, {})).status)
    })
    await cluster.join()
    await cluster.start()
    await cluster.time.sleep(1000)
    state.isOver = true
    await Promise.all(load)
    expect(statuses).toEqual(new Set([200]))
  }))

it('completes two joins although the leader freezes and dies in the middle of them', () =>
  play(async ({ cluster, must }) => {
    const leader = leaderOf(cluster)
    const others = cluster.machines.filter((machine) => machine !== leader)
    const joiners = []
    // One contacts the frozen leader first, and the other only nodes that depend on it.
    for (const [id, asked] of Object.entries({ n4: [leader, ...others], n5: others })) {
      const joiner = machineWith(cluster, id, (await must(leader, 'POST /tokens', {})).token)
      joiner.config.cluster.join = asked.map((machine) => `${machine.id}:6271`)
      joiners.push(joiner)
    }
    leader.freeze()
    for (const joiner of joiners) void joiner.start()
    await cluster.time.sleep(200)
    leader.kill()
    for (const joiner of joiners) await cluster.waitFor(joiner.id, () => cluster.isReady(joiner))
    for (const machine of others) {
      const members = async () =>
        (await must(machine, 'GET /members')).members.filter(({ addresses }) => addresses.peer)
      await cluster.waitFor(`both on ${machine.id}`, async () => (await members()).length === 5)
    }
    expect(cluster.lines).toContainEqual(expect.objectContaining({ node: 'n4', event: 'join-waits' }))
  }))

it('reports a voter that lacks a volume, and lets no other go until it has it', () =>
  play(
    async ({ cluster, send, must }) => {
      const [n1, n2, n3] = cluster.machines
      const until = (route, condition) =>
        cluster.waitFor(String(condition), async () => condition(await must(n1, route)), 90_000)
      const isAtRisk = ({ alerts }) => alerts.some(({ rule }) => rule === 'data_at_risk')
      const { system } = n3.disk
      const open = system.open.bind(system)
      system.open = (file, flags, ...rest) => {
        if (file.includes('/blobs/') && String(flags).startsWith('w'))
          throw Object.assign(new Error('EIO'), { code: 'EIO' })
        return open(file, flags, ...rest)
      }
      const placement = { where: { node: 'n1' } }
      await must(n1, 'POST /servers', { name: 'notes', command: 'notes', volume: true, placement })
      await cluster.waitFor('a write', async () => (await send(n1, 'POST /tools/notes__write/call', {})).status === 200)
      await until('GET /status', ({ blobs }) => blobs.missingCopies > 0)
      // The other two nodes have the value.
      const status = await must(n1, 'GET /status')
      expect([status.blobs, isAtRisk(status)]).toEqual([{ missingCopies: 1 }, false])
      expect((await cluster.fetch('/metrics', {}, n1)).text).toContain('quorate_blob_copies_missing 1\n')

      expect((await send(n1, 'DELETE /raft/members/n2')).text).toMatch(/change-refused.*n3 lacks 1/)
      await must(n1, 'POST /nodes/n2/leave', {})
      await until('GET /members', ({ members }) =>
        members.some(({ leaveWaitsFor }) => /n3 lacks 1/.test(leaveWaitsFor)),
      )

      system.open = open
      await cluster.waitFor('n2 to leave', () => n2.ending === 'left', 90_000)
      await until('GET /status', (each) => each.blobs.missingCopies === 0 && !isAtRisk(each))
    },
    { config: { alerts: { intervalMs: 100, resolveAfterMs: 0, rules: { data_at_risk: { forMs: 0 } } } } },
  ))

it('answers as the first release did while it has not caught up', () =>
  play(
    async ({ cluster, send, failureOf }) => {
      const [n1] = cluster.machines
      for (const machine of cluster.machines) machine.kill()
      // Without its peer, the node never becomes ready.
      void n1.start()
      await cluster.waitFor('the API', async () => (await send(n1, 'GET /status')).status === 200)
      const expected = {
        'POST /nodes/absent/drain': '404 not-found',
        'DELETE /nodes/absent/drain': '404 not-found',
        'POST /nodes/absent/leave': '404 not-found',
        'DELETE /nodes/absent': '404 not-found',
        'DELETE /sessions/malformed': '404 not-found',
        'DELETE /nodes/n1': '409 change-refused',
        'DELETE /nodes/n2': '409 change-refused',
        'DELETE /nodes/n2?force=true': '503 no-quorum',
        'DELETE /raft/members/n2': '503 no-quorum',
        'POST /nodes/n1/leave': '503 no-quorum',
        'POST /nodes/n1/drain': '503 no-leader',
      }
      const answers = {}
      for (const route of Object.keys(expected)) answers[route] = await failureOf(n1, route)
      expect(answers).toEqual(expected)
    },
    { nodes: 2 },
  ))
