import { expect, it } from 'vitest'
import { McpClient } from '../world/mcp-client.ts'
import { echo, onThreeNodes } from './three-nodes.ts'

/** Slow to start, so that a list which lacks it meanwhile is seen. */
const onThird = (startMs: number) => ({
  ...echo,
  env: { START_MS: String(startMs) },
  placement: { where: { node: 'n3' } },
})
const mcpServers = { kept: onThird(2000), hidden: { ...onThird(1000), whenUnavailable: 'hide' } }

it.each(['terminate', 'kill'])('keeps or hides the tools of a server after a %s of its only node', (stop) =>
  onThreeNodes(
    async ({ cluster, hostsOf }) => {
      const [n1, n2, n3] = cluster.machines
      for (const name of Object.keys(mcpServers)) await hostsOf(name)
      const connect = (machine, path = '/mcp') => McpClient.connect(cluster, { key: null, machine, path })
      const [all, kept, hidden] = [await connect(n2), await connect(n1, '/mcp/kept'), await connect(n1, '/mcp/hidden')]
      const changesOf = (client) => client.texts('notifications/tools/list_changed').length
      async function isHiddenListed(): Promise<boolean> {
        const names = await all.toolNames()
        expect(names).toContain('kept__read')
        return names.includes('hidden__read')
      }

      await n3[stop]()
      await cluster.waitFor('the hidden one to go', async () => !(await isHiddenListed()))
      await cluster.waitFor('the notification', () => changesOf(hidden) === 1)
      expect(await kept.call('read')).toContain('failed on node n3 (its node is down)')

      void n3.start()
      await cluster.waitFor('the hidden one to be back', isHiddenListed)
      await cluster.waitFor('a call', async () => (await isHiddenListed()) && (await kept.call('read')) === '')
      await cluster.time.sleep(1000)
      expect([kept, hidden].map(changesOf)).toEqual([0, 2])
    },
    { config: { mcpServers } },
  ),
)
