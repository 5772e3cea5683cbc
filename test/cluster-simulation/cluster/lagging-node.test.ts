/** A node that is behind or cut off does not turn valid callers away. */
import { expect, it } from 'vitest'
import { authorize, publicUrl, signIn } from '../security/oauth-client.ts'
import { adminKey, isolate, leaderOf, simulate } from '../world/cluster.ts'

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
    // Any later write would leave a slow node behind again.
    machine.slowSyncMs = () => 0
    await cluster.time.sleep(30_000)
    expect([await statusFor(key), await statusFor(`${key}x`)]).toEqual([200, 401])
  }),
)

const auth = { apiKeys: [{ name: 'admin', key: adminKey, roles: ['admin'] }], authorizationServer: true }

it('sends new credentials elsewhere while it is cut off, and accepts those that it knows', () =>
  simulate({ config: { http: { publicUrl }, auth } }, async (cluster) => {
    const leader = leaderOf(cluster)
    const machine = cluster.machines.find((each) => each !== leader)
    const through = (each) => ({ time: cluster.time, fetch: (path, options) => cluster.fetch(path, options, each) })
    const create = async (name) =>
      (await cluster.admin('POST /keys', { name, roles: ['client'] }, { machine: leader })).key
    const statusFor = async (key) => (await cluster.send(key, 'GET /tools', undefined, { machine })).status
    const known = await create('ada')
    await cluster.time.sleep(1000)
    const repair = isolate(cluster, machine.id)
    await cluster.waitFor('the loss of the leader', () => raftOf(machine).leader === null)

    const key = await create('bob')
    const { tokens, clientId } = await signIn(through(leader), key)
    const headers = { authorization: `Bearer ${tokens.access_token}` }
    const statuses = async () => ({
      key: await statusFor(key),
      token: (await cluster.fetch('/mcp', { method: 'DELETE', headers }, machine)).status,
      client: (await authorize(through(machine), clientId)).status,
    })
    expect(await statuses()).toEqual({ key: 503, token: 503, client: 503 })
    expect([await statusFor(known), await statusFor('no-created-key')]).toEqual([200, 401])
    expect((await authorize(through(machine), 'no-issued-id')).status).toBe(400)

    repair()
    await cluster.waitFor('the new key', async () => (await statusFor(key)) === 200)
    // The token passes, and its request lacks a session.
    expect(await statuses()).toEqual({ key: 200, token: 400, client: 200 })
    expect(await statusFor(`${key}x`)).toBe(401)
    const { records } = await cluster.admin('GET /audit?kind=denial', undefined, { machine })
    const unchecked = new Set(records.filter(({ code }) => code === 'no-leader').map(({ target }) => target))
    expect(unchecked).toEqual(new Set(['GET /v1/tools', 'DELETE /mcp', 'GET /oauth/authorize temporarily_unavailable']))
  }))
