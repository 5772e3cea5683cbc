/** The leader chooses the voters without an operator. A voter may be dead for three seconds after gossip reports it. */
import { expect, it } from 'vitest'
import { adminKey, eventsOn, leaderOf, simulate } from '../world/cluster.ts'

const deadVoterMs = 3000
const enough = 'no promotion needed: there are enough voters'

const withAutopilot = (scenario) =>
  simulate({ config: { autopilot: { deadVoterMs, stabilizationMs: 500 } } }, (cluster) => {
    const leader = leaderOf(cluster)
    const get = (route, machine = leader) => cluster.admin(`GET ${route}`, undefined, { machine })
    const autopilot = async (machine = leader) => (await get('/status', machine)).autopilot
    const events = eventsOn(leader)
    return scenario({
      cluster,
      leader,
      get,
      autopilot,
      follower: cluster.machines.find((machine) => machine !== leader),
      eventsOf: (wanted) => events.filter(({ kind }) => kind === wanted),
      holds: (reason, machine = leader) =>
        cluster.waitFor(reason, async () => (await autopilot(machine))?.holds.some((why) => why.startsWith(reason))),
      /** The committed voters and learners. */
      members: () =>
        cluster.waitFor('a settled configuration', async () => {
          const { configurationCommitted, voters, votersOutgoing, learners } = await get('/raft')
          return configurationCommitted && votersOutgoing.length === 0 && `${voters.join(' ')} | ${learners.join(' ')}`
        }),
    })
  })

it('does not remove a dead one of three nodes, which rejoins when it returns', () =>
  withAutopilot(async ({ cluster, follower, holds, autopilot, members }) => {
    follower.kill()
    await holds(`${follower.id} is dead, and without it too few voters would be left (2)`)
    expect(await autopilot()).toMatchObject({ voterTarget: 3, failureTolerance: 0, next: null })
    await follower.start()
    await cluster.waitFor('it to count', async () => (await autopilot()).failureTolerance === 1)
    expect(await members()).toBe('n1 n2 n3 | ')
  }))

it('keeps a fourth node a learner while three voters are alive, and every status says why', () =>
  withAutopilot(async ({ cluster, holds, autopilot, members }) => {
    const joined = await cluster.join()
    await holds(enough)
    expect(await members()).toBe('n1 n2 n3 | n4')
    expect(await autopilot()).toMatchObject({ voterTarget: 3, failureTolerance: 1 })
    await holds(enough, joined)
  }))

it('replaces a killed voter after the dead timeout, while writes continue', () =>
  withAutopilot(async ({ cluster, leader, follower: dead, get, holds, members, eventsOf }) => {
    await cluster.join()
    await holds(enough)
    const living = cluster.machines.filter((machine) => machine !== dead)
    dead.kill()
    let writes = 0
    for (; eventsOf('demoted').length === 0 && writes < 1000; await cluster.time.sleep(50)) {
      const options = { machine: living[(writes += 1) % 2], timeoutMs: 500 }
      expect((await cluster.send(adminKey, `PUT /kv/key-${writes}`, writes, options)).body.error).toBeUndefined()
    }
    expect(writes).toBeGreaterThan(50)
    expect(await members()).toBe(`${living.map(({ id }) => id).join(' ')} | ${dead.id}`)
    const [[promoted], [demoted], [died]] = ['promoted', 'demoted', 'dead'].map(eventsOf)
    expect(promoted).toMatchObject({ node: 'n4', reason: `autopilot: it replaces ${dead.id}` })
    expect(demoted).toMatchObject({ node: dead.id, reason: 'autopilot: the voter has been dead for 3 s' })
    expect(promoted.time).toBeLessThanOrEqual(demoted.time)
    expect(promoted.time - died.time).toBeGreaterThanOrEqual(deadVoterMs)
    const metrics = await cluster.fetch('/metrics', { headers: { authorization: `Bearer ${adminKey}` } }, leader)
    expect(metrics.text).toContain('\nquorate_autopilot_changes_total{change="demote"} 1\n')
    expect((await get('/members')).members).toContainEqual(expect.objectContaining({ id: dead.id, status: 'dead' }))
  }))

it('promotes a fourth and a fifth node together, so that there are four voters only briefly', () =>
  withAutopilot(async ({ cluster, get, holds, autopilot, members, eventsOf }) => {
    await cluster.join()
    await holds(enough)
    await cluster.join()
    await cluster.waitFor('five voters', async () => (await members()) === 'n1 n2 n3 n4 n5 | ')
    await cluster.time.sleep(2000)
    const [first, second] = eventsOf('promoted')
    expect(second.time - first.time).toBeLessThan(2000)
    expect(await autopilot()).toMatchObject({ voterTarget: 5, failureTolerance: 2, next: null, holds: [] })
    expect((await get('/status')).warnings).toEqual([])
  }))
