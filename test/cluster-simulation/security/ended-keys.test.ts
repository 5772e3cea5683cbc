/** The sessions of a key end with it, and free their slots. */
import { expect, it } from 'vitest'
import { onCommand, simulate } from '../world/cluster.ts'

async function open(cluster, key: string): Promise<string> {
  const params = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
  const accept = 'application/json, text/event-stream'
  const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json', accept }
  const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'initialize', params })
  return cluster.waitFor(
    'a session',
    async () => (await cluster.fetch('/mcp', { method: 'POST', headers, body })).headers['mcp-session-id'],
  )
}

const hire = async (cluster, name: string, fields = {}) =>
  open(cluster, (await cluster.admin('POST /keys', { name, roles: ['client'], ...fields })).key)

async function sessionsSoon(cluster): Promise<string[]> {
  await cluster.time.sleep(5000)
  return cluster.machines[0].parts.sessions.all().map(({ id }) => id)
}

it("closes a revoked key's sessions, and not those of its successor", () =>
  simulate({}, async (cluster) => {
    await hire(cluster, 'ada')
    const other = await hire(cluster, 'bob')
    await cluster.admin('DELETE /keys/ada')
    const successor = await hire(cluster, 'ada')
    expect(await sessionsSoon(cluster)).toEqual([other, successor])
  }))

it('closes the sessions of a key that expires, and keeps those of one that is rotated', () =>
  simulate({ nodes: 1 }, async (cluster) => {
    await hire(cluster, 'ada', { expiresInMs: 60_000 })
    const rotated = await hire(cluster, 'bob')
    await cluster.admin('POST /keys/bob/rotate', { overlapMs: 0 })
    await cluster.time.sleep(60_000)
    expect(await sessionsSoon(cluster)).toEqual([rotated])
  }))

it('closes them after a power cut at the moment of the revocation', () =>
  simulate({ nodes: 1 }, async (cluster) => {
    await hire(cluster, 'ada')
    expect(await sessionsSoon(cluster)).toHaveLength(1)
    const revoked = new Promise((resolve) => onCommand(cluster, { name: 'access' }, resolve))
    void cluster.admin('DELETE /keys/ada').catch(() => undefined)
    await revoked
    cluster.machines[0].cutPower()
    await cluster.start()
    expect(await sessionsSoon(cluster)).toEqual([])
  }))
