import { expect, it } from 'vitest'
import { adminKey, leaderOf, simulate } from '../world/cluster.ts'

it('fails no call with an idempotency key while leadership is handed over', () =>
  simulate({ scripts: { echo: () => ({ tools: { say: () => 'said' } }) } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'echo', command: 'echo' })
    await cluster.serverWhen('echo', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 3)
    const calls = Array.from({ length: 30 }, async (_, index) => {
      await cluster.time.sleep(index)
      return (await cluster.send(adminKey, 'POST /tools/echo__say/call', { idempotencyKey: `key-${index}` })).status
    })
    await cluster.admin('POST /raft/transfer', { forward: true })
    expect(new Set(await Promise.all(calls))).toEqual(new Set([200]))
  }))

it('fails no start of a run while leadership is handed over', () =>
  simulate({ scripts: { echo: () => ({ tools: { say: () => 'said' } }) } }, async (cluster) => {
    await cluster.admin('POST /servers', { name: 'echo', command: 'echo' })
    await cluster.serverWhen('echo', ({ replicas }) => replicas.filter(({ isServing }) => isServing).length === 3)
    await cluster.admin('PUT /workflows/say', { steps: { say: { tool: 'echo__say' } } })
    await cluster.time.sleep(1000)
    const starts = Array.from({ length: 30 }, async (_, index) => {
      await cluster.time.sleep(index)
      return (await cluster.send(adminKey, 'POST /workflows/say/runs', {})).body.error?.message
    })
    await cluster.admin('POST /raft/transfer', { forward: true })
    expect((await Promise.all(starts)).filter(Boolean)).toEqual([])
  }))

it('loses no write in a rolling restart, and waits for no election timeout', () => {
  const electionTimeoutMs = 3000
  return simulate({ config: { consensus: { electionTimeoutMs } } }, async (cluster) => {
    const written = []
    const leader = leaderOf(cluster)
    for (const restarted of [leader, ...cluster.machines.filter((each) => each !== leader)]) {
      const machine = cluster.machines.find((each) => each !== restarted)
      const restart = restarted
        .terminate()
        .then(() => cluster.start())
        .then(() => 'done')
      do {
        const [key, beganAt] = [`key-${written.length}`, cluster.time.elapsed]
        await cluster.admin(`PUT /kv/${key}`, { value: 1 }, { machine })
        written.push(key)
        expect(cluster.time.elapsed - beganAt, 'simulated milliseconds').toBeLessThan(electionTimeoutMs / 2)
      } while ((await Promise.race([restart, cluster.time.sleep(50)])) !== 'done')
    }
    const { entries } = await cluster.admin('GET /kv?limit=1000')
    expect(new Set(entries.map(({ key }) => key))).toEqual(new Set(written))
  })
})

const requests = {
  'a write of a key': (name) => [`PUT /kv/${name}`, { value: 1, ifRevision: 0 }],
  'a new API key': (name) => ['POST /keys', { name, roles: ['client'] }],
  'a new workflow': (name) => [`PUT /workflows/${name}`, { steps: { say: { value: 1 } } }],
  'a linearizable read': () => ['GET /kv'],
}

// The first two fail if they are applied twice.
it.each(Object.keys(requests))('completes %s through every node while leadership is handed over', (kind) =>
  simulate({}, async (cluster) => {
    for (let round = 0; round < 3; round++) {
      const leader = leaderOf(cluster)
      const errors = Array.from({ length: 45 }, async (_, index) => {
        await cluster.time.sleep(index)
        const [route, body] = requests[kind](`name-${round}-${index}`)
        const machine = cluster.machines[index % 3]
        return (await cluster.send(adminKey, route, body, { machine })).body.error?.message
      })
      await cluster.admin('POST /raft/transfer', { forward: true })
      expect((await Promise.all(errors)).filter(Boolean)).toEqual([])
      expect(leaderOf(cluster)).not.toBe(leader)
      await cluster.time.sleep(5000)
    }
  }),
)
