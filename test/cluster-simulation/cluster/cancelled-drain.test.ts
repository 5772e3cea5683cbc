import { expect, it } from 'vitest'
import { leaderOf, simulate } from '../world/cluster.ts'

async function slowToStart(process) {
  await process.sleep(4000)
  return { tools: { where: () => process.machine.id } }
}

// The request for a drain is in the log, and the node's status in gossip. Either may reach another node first.
it.each([1, 2, 3])("keeps a user's calls on a node whose drain is begun and cancelled (seed %i)", (seed) =>
  simulate({ seed, scripts: { notes: slowToStart } }, async (cluster) => {
    await cluster.admin('POST /servers', {
      name: 'notes',
      command: 'notes',
      isolation: 'principal',
      placement: { replicas: 3 },
    })
    await cluster.serverWhen(
      'notes',
      ({ replicas }) => replicas.filter(({ status }) => status === 'ready').length === 3,
    )
    const { key } = await cluster.admin('POST /keys', { name: 'ada', roles: ['client'] })
    await cluster.time.sleep(500)
    async function call(machine) {
      const { body } = await cluster.send(key, 'POST /tools/notes__where/call', {}, { machine })
      return body.error?.message ?? body.result.content[0].text
    }
    const home = await call(leaderOf(cluster))
    await cluster.time.sleep(500)

    const others = cluster.machines.filter(({ id }) => id !== home)
    const answers = new Set()
    const endsAt = cluster.time.elapsed + 2000
    const calling = others.map(async (machine) => {
      for (; cluster.time.elapsed < endsAt; await cluster.time.sleep(10)) answers.add(await call(machine))
    })
    await cluster.admin(`POST /nodes/${home}/drain`, {}, { machine: others[0] })
    await cluster.time.sleep(1000)
    await cluster.admin(`DELETE /nodes/${home}/drain`, undefined, { machine: others[0] })
    await Promise.all(calling)
    expect([...answers]).toEqual([home])
  }),
)
