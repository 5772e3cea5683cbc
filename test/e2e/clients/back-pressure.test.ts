import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import type { LocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { eventsOf, openSession, OpenStream, toolCall } from '../../mcp/gateway/gateway-under-test.ts'
import type { RawSession } from '../../mcp/gateway/gateway-under-test.ts'
import { floodEvents, serveFlood } from '../../integration/mcp/upstream/flood-server.ts'
import type { Flood } from '../../integration/mcp/upstream/flood-server.ts'
import { waitFor } from '../../wait.ts'

// A server over HTTP that only n2 reaches, and clients of both nodes.
let flood: Flood
let cluster: LocalCluster

beforeAll(async () => {
  flood = await serveFlood()
  cluster = await startLocalCluster({
    nodes: 2,
    servers: { flood: { url: flood.url, placement: { where: { node: 'n2' } } } },
  })
}, 60_000)

afterAll(async () => {
  await cluster.stop()
  await flood.close()
})

describe('a client that does not read the stream of its call', () => {
  it.each(['n1', 'n2'])('on %s applies backpressure to that call only, and then receives everything', async (node) => {
    const url = cluster.node(node).mcpUrl
    const session = await openSession(url)
    await waitFor('the tools', async () => (await answerOf(session, 'flood__other')).includes('"result"'))
    flood.sent = 0
    const stream = new OpenStream(
      await session.post(toolCall({ id: '1', tool: 'flood__flood', meta: '{"progressToken":"t"}' })),
    )
    await waitFor('the server to wait', () => flood.isStuck())
    expect(flood.sent).toBeLessThan(floodEvents)
    expect(await answerOf(session, 'flood__other')).toContain('"result"')
    const heard = eventsOf(await stream.until(() => false)) as { id?: number; params?: { at: number } }[]
    expect(heard.map(({ id, params }) => id ?? params?.at)).toEqual([
      ...Array.from({ length: floodEvents }, (_, at) => at + 1),
      1,
    ])
  })
})

async function answerOf(session: RawSession, tool: string): Promise<string> {
  return (await session.post(toolCall({ id: '2', tool }))).text()
}
