/** Nodes restart with their data on other machines. Their `cluster.join` always names the first three machines. */
import { expect, it } from 'vitest'
import { leaderOf, simulate } from '../world/cluster.ts'
import { imageOf, nodeIdOf, strangerAs, withoutRelays } from './retired-machines.ts'

const scripts = { echo: () => ({ tools: { say: ({ text }) => text } }) }
const serverOf = (id: string) => ({ [`on-${id}`]: { command: 'echo' } })
const configure = (machine) => (machine.config.mcpServers = serverOf(machine.id))

/** Gives the data and the file of a stopped node to a machine. */
function moveOf(from): (to) => void {
  const [restore, id, { join }] = [imageOf(from), nodeIdOf(from), from.config.cluster]
  return (to) => {
    restore(to)
    to.config.node.id = id
    to.config.cluster.join = join
    to.config.mcpServers = serverOf(id)
  }
}

async function move(cluster, machines, stop = 'terminate'): Promise<void> {
  await Promise.all(machines.map((machine) => machine[stop]()))
  const moved = machines.map((machine) => {
    const next = strangerAs(cluster, nodeIdOf(machine))
    moveOf(machine)(next)
    return (cluster.machines[cluster.machines.indexOf(machine)] = next)
  })
  await Promise.all(moved.map((machine) => machine.start()))
}

/** Every node accepts writes, sees every node at its current addresses in gossip and Raft, and can call its server. */
async function expectAllReached(cluster): Promise<void> {
  await cluster.start()
  for (const machine of cluster.machines) {
    const send = (route, body?) => cluster.send(null, route, body, { machine })
    for (const other of cluster.machines) {
      const id = nodeIdOf(other)
      const member = async () => (await send('GET /members')).body.members.find((each) => each.id === id)
      const isFound = ({ status, disagrees, addresses }) =>
        status === 'alive' && disagrees === null && addresses.peer === other.config.listen.peer
      await cluster.waitFor(`${id} on ${machine.id}`, async () => isFound(await member()), 15_000)
      expect((await member()).addresses).toMatchObject(other.config.listen)
      const call = () => send(`POST /tools/on-${id}__say/call`, { arguments: { text: 'hello' } })
      await cluster.waitFor(`a call of ${id} on ${machine.id}`, async () => (await call()).status === 200, 15_000)
    }
    await cluster.must(null, 'PUT /kv/moved', 1, { machine })
  }
}

const scenarios = {
  'a follower has moved': (cluster) => move(cluster, [cluster.machines.find((each) => each !== leaderOf(cluster))]),
  'the leader was killed and has moved': (cluster) => move(cluster, [leaderOf(cluster)], 'kill'),
  'two have moved at the same time': (cluster) => move(cluster, cluster.machines.slice(0, 2), 'kill'),
  async 'all have moved in turn, and have restarted with only outdated addresses in their files'(cluster) {
    for (const at of [0, 1, 2]) {
      await move(cluster, [cluster.machines[at]])
      await expectAllReached(cluster)
    }
    for (const machine of cluster.machines) machine.kill()
  },
  async 'two have moved while the third was down'(cluster) {
    await cluster.machines[2].terminate()
    for (const at of [0, 1]) await move(cluster, [cluster.machines[at]])
  },
  async "two have taken each other's addresses"(cluster) {
    const [n1, n2] = cluster.machines
    await Promise.all([n1.terminate(), n2.terminate()])
    const [first, second] = [moveOf(n1), moveOf(n2)]
    first(n2)
    second(n1)
  },
}

it.each(Object.keys(scenarios))('all nodes reach each other after %s', (name) =>
  simulate({ scripts, configure, config: { ...withoutRelays, auth: {} } }, async (cluster) => {
    await expectAllReached(cluster)
    await scenarios[name](cluster)
    await expectAllReached(cluster)
  }),
)
