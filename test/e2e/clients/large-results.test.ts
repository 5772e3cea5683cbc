/** Large results and streams over sockets and pipes, on nodes with the smallest supported heap. The servers run on n1. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { forkServer, scriptCommand } from '../../../scripts/lib/child-script.ts'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { callTool, createAgent, openSession, post } from '../../../scripts/lib/raw-mcp.ts'
import { floodEvents, serveFlood, type Flood } from '../../integration/mcp/upstream/flood-server.ts'
import {
  eventsOf,
  openSession as openRawSession,
  OpenStream,
  toolCall,
  type RawSession,
} from '../../mcp/gateway/gateway-under-test.ts'
import { waitFor } from '../../wait.ts'
import { modernRequest } from '../modern-client.ts'

let server
let flood: Flood
let cluster

beforeAll(async () => {
  const [port] = await freePorts(1)
  server = await forkServer('raw-server', 'http', String(port))
  flood = await serveFlood()
  const common = { placement: { where: { node: 'n1' } }, messageBytesMax: 32_000_000, isolation: 'shared' }
  cluster = await startLocalCluster({
    nodes: 2,
    nodeArgs: ['--max-old-space-size=384'],
    servers: {
      http: { url: `http://127.0.0.1:${port}/mcp`, ...common },
      flood: { url: flood.url, placement: common.placement },
      stdio: { ...scriptCommand('raw-server', 'stdio'), ...common },
    },
  })
  for (const name of ['http__echo', 'stdio__echo']) {
    const session = await openSession(cluster.node('n2').mcpUrl, createAgent(1))
    await waitFor(name, async () => (await callTool(session, { id: 1, name, arguments: {} })) === null)
    await session.agent.destroy()
  }
}, 120_000)

afterAll(async () => {
  await cluster?.stop()
  server.disconnect()
  await flood.close()
})

async function connect(node) {
  const agent = createAgent(200)
  onTestFinished(() => agent.destroy())
  const session = await openSession(cluster.node(node).mcpUrl, agent)
  let id = 0
  return (name, input, _meta = {}) =>
    post(session, { jsonrpc: '2.0', id: (id += 1), method: 'tools/call', params: { name, arguments: input, _meta } })
}

async function sizeOf(response) {
  let bytes = 0
  for await (const chunk of (await response).body) bytes += chunk.length
  return bytes
}

describe.each(['http__echo', 'stdio__echo'])('%s', (name) => {
  it.each(['n1', 'n2'])('returns large arguments unchanged through %s, to every kind of client', async (node) => {
    const input = { text: 'a "€" \\ 😀\n'.repeat(50_000) }
    const call = await connect(node)
    const { url, mcpUrl } = cluster.node(node)
    const lastMessage = async (response) => JSON.parse((await (await response).body.text()).split('data: ').at(-1))
    const api = {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ arguments: input }),
    }
    const answers = [
      await lastMessage(call(name, input)),
      await lastMessage(call(name, input, { progressToken: 1 })),
      await modernRequest(mcpUrl, 'tools/call', { name, arguments: input }),
      await (await fetch(`${url}/v1/tools/${name}/call`, api)).json(),
    ]
    expect(answers.map(({ result }) => result.content[0].text === input.text)).toEqual([true, true, true, true])
  })

  it('forwards 100 results of 2 MB at once, and one of 20 MB', async () => {
    const call = await connect('n2')
    const sizes = await Promise.all(
      Array.from({ length: 100 }, () => sizeOf(call(name, { shape: 'source', bytes: 2e6 }))),
    )
    expect(sizes.filter((size) => size < 1.9e6)).toEqual([])
    expect(await sizeOf(call(name, { shape: 'image', bytes: 2e7 }))).toBeGreaterThan(2e7)
  })
})

describe('a client that does not read the stream of its call', () => {
  it.each(['n1', 'n2'])('on %s applies backpressure to that call only, and then receives everything', async (node) => {
    const url = cluster.node(node).mcpUrl
    const session = await openRawSession(url)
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
