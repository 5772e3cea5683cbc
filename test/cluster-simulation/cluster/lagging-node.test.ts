/** A node that is merely behind does not turn valid callers away. */
import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

const raftOf = (machine) => machine.parts.consensus.status().raft

it.each([
  { syncMs: 2000, status: 200 },
  { syncMs: 8000, status: 503 },
])('answers a new key with $status on a node whose syncs take $syncMs ms', ({ syncMs, status }) =>
  simulate({}, async (cluster) => {
    await cluster.time.sleep(3000)
    const leader = cluster.machines.find((each) => raftOf(each).role === 'leader')
    const machine = cluster.machines.find((each) => each !== leader)
    const statusFor = async (key) =>
      (await cluster.send(key, 'GET /tools', undefined, { machine, timeoutMs: 60_000 })).status
    machine.slowSyncMs = () => syncMs
    const { key } = await cluster.admin('POST /keys', { name: 'ada', roles: ['client'] }, { machine: leader })
    expect(await statusFor(key)).toBe(status)
    await cluster.time.sleep(30_000)
    expect([await statusFor(key), await statusFor(`${key}x`)]).toEqual([200, 401])
  }),
)
