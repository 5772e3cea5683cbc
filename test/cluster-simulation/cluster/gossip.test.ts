/** What whole nodes report of each other. test/cluster/gossip tests the protocol alone. */
import { expect, it } from 'vitest'
import { eventsOn, leaderOf, simulate } from '../world/cluster.ts'

const probeIntervalMs = 400
const config = { auth: {}, gossip: { probeIntervalMs, probeTimeoutMs: probeIntervalMs / 2 } }
const configure = (machine) => (machine.config.node.labels = { zone: `of-${machine.id}` })
const play = (scenario) => simulate({ config, configure }, (cluster) => scenario(cluster, ...cluster.machines))

const memberOn = async (cluster, machine, id: string) =>
  (await cluster.must(null, 'GET /members', undefined, { machine })).members.find((each) => each.id === id)

/** Waits until all these machines see the node in that state. */
function seen(cluster, machines, id: string, condition: (member) => boolean, withinMs?: number) {
  const views = () => Promise.all(machines.map((machine) => memberOn(cluster, machine, id)))
  return cluster.waitFor(`${id}: ${String(condition)}`, async () => (await views()).every(condition), withinMs)
}

const isWell = ({ status, disagrees }) => status === 'alive' && disagrees === null
const kindsOf = (events, id: string) => events.filter(({ node }) => node === id).map(({ kind }) => kind)

it("knows every node's labels and load, and agrees with Raft", () =>
  play(async (cluster, n1) => {
    for (const { id } of cluster.machines) {
      await seen(cluster, cluster.machines, id, (member) => isWell(member) && member.metrics.rssBytes > 0)
      for (const machine of cluster.machines)
        expect(await memberOn(cluster, machine, id)).toMatchObject({
          raft: expect.stringMatching(/^(leader|voter)$/),
          labels: { zone: `of-${id}` },
        })
    }
    expect((await cluster.fetch('/metrics', {}, n1)).text).toContain('\nquorate_members{status="alive"} 2\n')
  }))

it('reports a killed node as dead within twelve probes, and then as alive with a higher generation', () =>
  play(async (cluster, n1, n2, n3) => {
    await seen(cluster, [n1, n2], 'n3', isWell)
    const [events, before] = [eventsOn(n1), await memberOn(cluster, n1, 'n3')]
    n3.kill()
    await seen(cluster, [n1, n2], 'n3', ({ status }) => status === 'dead', 12 * probeIntervalMs)
    expect((await memberOn(cluster, n1, 'n3')).disagrees).toBe('Raft counts it as a voter, and it is dead')
    await cluster.start()
    await seen(cluster, [n1, n2], 'n3', isWell)
    expect((await memberOn(cluster, n1, 'n3')).generation).toBeGreaterThan(before.generation)
    expect(kindsOf(events, 'n3').join(' ')).toMatch(/suspect( alive suspect)* dead joined/)
  }))

it('reports within two probes that a stopped node has left, and who the new leader is', () =>
  play(async (cluster) => {
    const leader = leaderOf(cluster)
    const others = cluster.machines.filter((machine) => machine !== leader)
    await seen(cluster, others, leader.id, isWell)
    const events = eventsOn(others[0])
    await leader.terminate()
    await seen(cluster, others, leader.id, ({ status }) => status === 'left', 2 * probeIntervalMs)
    expect(kindsOf(events, leader.id)).toContain('left')
    expect(events).toContainEqual(expect.objectContaining({ kind: 'leader-changed' }))
  }))
