/** A client must receive the same from a command that listens on a port as from a direct connection to that server. */
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster, type LocalCluster } from '../../scripts/lib/local-cluster.ts'
import { repositoryRoot } from '../../scripts/lib/node-process.ts'
import { callScenarios } from '../fidelity/call-scenarios.ts'
import { differences } from '../fidelity/compare.ts'
import { sessionScenarios } from '../fidelity/session-scenarios.ts'
import { play, type Target } from '../fidelity/targets.ts'
import { HttpWire, SseWire } from '../fidelity/wires.ts'
import { fixturePath, startFixture, type FixtureProcess } from '../fixtures/fixture-process.ts'
import { waitFor } from '../wait.ts'
import { callTool } from './helpers.ts'

let cluster: LocalCluster
let http: FixtureProcess
let sse: FixtureProcess

const listening = (fixture: string, mode: string, path: string) => ({
  command: process.execPath,
  args: [fixturePath(fixture), mode, '8000'],
  listen: { port: 8000, path },
  sandbox: { read: [repositoryRoot] },
  placement: { where: { node: 'n2' } },
})

beforeAll(async () => {
  ;[http, sse] = await Promise.all([startFixture('scripted', 'http'), startFixture('scripted', 'sse')])
  const servers = {
    http: listening('scripted', 'http', '/mcp'),
    sse: listening('scripted', 'sse', '/sse'),
    stateless: { ...listening('sdk-eras', 'http', '/v2'), volume: true },
  }
  cluster = await startLocalCluster({ nodes: 2, servers })
  const areReady = async () => {
    const { servers: listed } = await (await fetch(`${cluster.node('n1').url}/v1/servers`)).json()
    return listed.filter(({ status }) => status === 'ready').length === 3
  }
  await waitFor('all servers to start', areReady, 120_000)
})

afterAll(() => Promise.all([cluster.stop(), http.stop(), sse.stop()]))

const urlOf = (server: string): string => `${cluster.node('n1').url}/mcp/${server}`
const direct: Record<string, Target> = {
  http: { name: 'its HTTP server', connect: (events) => new HttpWire(`http://127.0.0.1:${http.port}/mcp`, events) },
  sse: { name: 'its SSE server', connect: (events) => new SseWire(`http://127.0.0.1:${sse.port}/sse`, events) },
}

describe.each(['http', 'sse'])('a server that listens with %s', (server) => {
  // Each client has a process of its own, as with stdio, so clients do not change each other's lists.
  const scenarios = [...callScenarios, ...sessionScenarios].filter(
    ({ sharedLists, overStreams }) => sharedLists !== true && (server === 'http' || overStreams !== true),
  )
  const through: Target = { name: `n1 /mcp/${server}`, connect: (events) => new HttpWire(urlOf(server), events) }

  it.each(scenarios.map((each) => [each.name, each] as const))('%s', async (_name, scenario) => {
    // As with any stdio server, a message outside a call goes on the stream of the client's running call. So it is
    // compared with a connection that has one stream.
    const reference = scenario.name === 'server messages outside a call' ? direct['sse'] : direct[server]
    const [expected, actual] = [await play(scenario, reference), await play(scenario, through)]
    expect(expected.flatMap((lines, client) => differences(lines, actual[client] ?? [])).join('\n')).toBe('')
    expect(actual).toHaveLength(expected.length)
  })
})

describe('a server that listens and has no sessions', () => {
  it('gets the headers that mirror its arguments', async () => {
    expect((await callTool(cluster.node('n1'), 'stateless__region', { tag: 'é' })).content[0].text).toBe('é')
  })

  it('asks its user', async () => {
    const client = new Client({ name: 'test', version: '1' }, { capabilities: { elicitation: {} } })
    client.setRequestHandler('elicitation/create', () => ({ action: 'accept', content: { name: 'Ada' } }))
    await client.connect(new StreamableHTTPClientTransport(new URL(urlOf('stateless'))))
    const { content } = await client.callTool({ name: 'greet', arguments: { tag: 'Hello' } })
    expect(content).toEqual([{ type: 'text', text: 'Hello: Ada' }])
    await client.close()
  })
})
