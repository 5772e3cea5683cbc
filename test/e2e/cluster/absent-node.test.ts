import type { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { ToolListChangedNotificationSchema } from '@modelcontextprotocol/sdk/types.js'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import type { LocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { connectClient, fixture } from '../mcp-client.ts'

// Two servers that run only on n3, one with each policy, and clients of n1 that receive list changes.
const servers = ['kept', 'hidden'] as const
type ServerName = (typeof servers)[number]
let cluster: LocalCluster
const clients = new Map<ServerName, Client>()
const changes = { kept: 0, hidden: 0 }

beforeAll(async () => {
  cluster = await startLocalCluster({
    nodes: 3,
    // Slow to start, so that a list which lacks it meanwhile is seen.
    servers: { kept: onThird(2), hidden: { ...onThird(1), whenUnavailable: 'hide' } },
  })
  await waitFor('both servers', async () => (await shown('n1')).length === 2)
  for (const server of servers) {
    const client = await connectClient(`${cluster.node('n1').mcpUrl}/${server}`)
    client.setNotificationHandler(ToolListChangedNotificationSchema, () => void (changes[server] += 1))
    clients.set(server, client)
  }
})

afterAll(async () => {
  await Promise.all([...clients.values()].map((client) => client.close()))
  await cluster.stop()
})

describe('the listings of a server whose only node is gone', () => {
  it.each(['SIGTERM', 'SIGKILL'] as const)(
    'stays listed or is hidden as configured after %s, and comes back',
    async (signal) => {
      const [third, before] = [cluster.node('n3'), changes.hidden]
      await third.kill(signal)
      await waitFor('the hidden one to go', async () => !(await shownBesideKept()).includes('hidden'))
      await waitFor('the word of it', () => changes.hidden === before + 1)
      await expect(clients.get('kept')?.callTool({ name: 'pid' })).rejects.toThrow(
        'failed on node n3 (its node is down)',
      )
      const isReady = third.restart()
      await waitFor('the hidden one to be back', async () => (await shownBesideKept()).includes('hidden'), 60_000)
      await isReady
      await waitFor('the word of that', () => changes.hidden === before + 2)
      // The other server may be ready before this one, whose tools stayed listed.
      await waitFor('a call', isKeptAnswering, 60_000)
      expect(changes).toEqual({ kept: 0, hidden: before + 2 })
    },
  )
})

function onThird(startsAfterS: number): Readonly<Record<string, unknown>> {
  const args = ['-c', `sleep ${startsAfterS}; exec "$0" "$1"`, process.execPath, fixture('echo')]
  return { command: 'sh', args, placement: { where: { node: 'n3' } } }
}

async function isKeptAnswering(): Promise<boolean> {
  try {
    const { isError } = (await clients.get('kept')?.callTool({ name: 'pid' })) ?? { isError: true }
    return isError !== true
  } catch (error) {
    if (String(error).includes('server kept has no available replica')) return false
    throw error
  }
}

async function shown(node: 'n1' | 'n2'): Promise<string[]> {
  const client = await connectClient(cluster.node(node).mcpUrl)
  const { tools } = await client.listTools()
  await client.close()
  return servers.filter((server) => tools.some(({ name }) => name === `${server}__pid`))
}

/** Also checks that the kept server is listed every time. */
async function shownBesideKept(): Promise<string[]> {
  const names = await shown('n2')
  expect(names).toContain('kept')
  return names
}
