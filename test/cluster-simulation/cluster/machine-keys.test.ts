/** The admin key that a machine with the service has in its node's file. */
import { expect, it, vi } from 'vitest'
import { machineKeyName } from '../../../src/model/identity/machine-key.ts'
import { adminKey, simulate } from '../world/cluster.ts'

const keyOf = (id: string) => `the-key-of-the-machine-${id}-0123456789`
const entryOf = (id: string) => ({ name: machineKeyName(id), key: keyOf(id), roles: ['admin'] })

/** Each file has its machine's key. That of n1 also has the key of n3, as if an older release had passed it on. */
const play = (scenario) =>
  simulate(
    {
      nodes: 5,
      configure: ({ id, config }) =>
        config.auth.apiKeys.push(entryOf(id), ...(id === 'n1' ? [entryOf('n3'), entryOf('n9')] : [])),
    },
    async (cluster) => {
      const statusOf = async (id: string) =>
        (await cluster.send(keyOf(id), 'GET /keys', undefined, { machine: cluster.machine('n1') })).status
      await cluster.waitFor(
        'the key of n3',
        async () => (await statusOf('n3')) === 200 && (await statusOf('n4')) === 200,
      )
      await scenario(cluster, statusOf)
    },
  )

it('a key counts only in the file of the node that it names', () =>
  play(async (_cluster, statusOf) => {
    expect([await statusOf('n1'), await statusOf('n9')]).toEqual([200, 401])
  }))

it.each([['POST /nodes/n3/replace'], ['DELETE /nodes/n3']])('%s revokes it, and nothing warns of its loss', (route) =>
  play(async (cluster, statusOf) => {
    const n3 = cluster.machine('n3')
    n3.cutPower()
    await cluster.time.sleep(15_000)
    expect(JSON.stringify((await cluster.admin('GET /status')).verdict)).not.toContain('quorate:root')
    await cluster.admin(route, route.startsWith('POST') ? {} : undefined)
    await cluster.admin('GET /kv?prefix=none', undefined, { machine: cluster.machine('n1') })
    expect([await statusOf('n3'), await statusOf('n4')]).toEqual([401, 200])
    await cluster.admin('POST /raft/learners', { id: 'n3' })
    await cluster.start()
    await cluster.time.sleep(3000)
    expect(await statusOf('n3')).toBe(401)
  }),
)

it('a removal that fails after it has revoked the key says so', () =>
  play(async (cluster, statusOf) => {
    const machine = cluster.machine('n1')
    // Raft refuses to promote a stranger, as it would refuse the removal once too few voters are alive.
    for (const { parts } of cluster.machines) {
      const change = parts.cluster.change.bind(parts.cluster)
      vi.spyOn(parts.cluster, 'change').mockImplementation((_, ms) => change({ kind: 'promote', node: 'n9' }, ms))
    }
    const { text } = await cluster.send(adminKey, 'DELETE /nodes/n3?force=true', undefined, { machine })
    expect(text).toMatch(/; already revoked for n3: .*admin key/)
    expect(await statusOf('n3')).toBe(401)
  }))

it('a key ends when its node has left', () =>
  play(async (cluster, statusOf) => {
    await cluster.admin('POST /nodes/n3/leave', {})
    await cluster.waitFor('the end of the key', async () => (await statusOf('n3')) === 401)
    expect(await statusOf('n4')).toBe(200)
  }))

it('no such key takes the place of the last admin', () =>
  play(async (cluster) => {
    expect((await cluster.send(adminKey, 'DELETE /keys/admin')).text).toContain('last')
  }))
