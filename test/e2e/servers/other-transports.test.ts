import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { SSEClientTransport } from '@modelcontextprotocol/sdk/client/sse.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import type { Transport } from '@modelcontextprotocol/sdk/shared/transport.js'
import { CreateMessageRequestSchema, ProgressNotificationSchema } from '@modelcontextprotocol/sdk/types.js'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import type { LocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { waitFor } from '../../wait.ts'
import { getJson } from '../http-json.ts'
import { fixture, textOf } from '../mcp-client.ts'
import { recordDuration } from '../../durations.ts'

// Clients that do not speak Streamable HTTP, at n1 and n2; all servers run on n3.
let cluster: LocalCluster
const clients: Client[] = []

beforeAll(async () => {
  const on3 = (name: string, ...args: string[]) => ({
    command: process.execPath,
    args: [fixture(name), ...args],
    placement: { where: { node: 'n3' } },
  })
  const servers = {
    slow: on3('slow'),
    asking: on3('asking'),
    conformance: on3('conformance', 'stdio'),
    echo: on3('echo'),
  }
  cluster = await startLocalCluster({ nodes: 3, servers })
})

// Some tests restart a node.
beforeEach(async () => {
  for (const node of cluster.nodes)
    await waitFor('the servers on every node', async () => {
      const { servers } = (await getJson(`${node.url}/v1/servers`)) as { servers: { isServing: boolean }[] }
      return servers.filter(({ isServing }) => isServing).length === 4
    })
})

afterAll(() => cluster.stop())
afterEach(async () => {
  for (const client of clients.splice(0)) await client.close()
})

async function connect(transport: Transport): Promise<Client> {
  const client = new Client({ name: 'other', version: '1' }, { capabilities: { sampling: {} } })
  client.setRequestHandler(CreateMessageRequestSchema, () => ({
    model: 'm',
    role: 'assistant',
    content: { type: 'text', text: 'sampled' },
  }))
  await client.connect(transport)
  clients.push(client)
  return client
}

const stdio = (...urls: string[]): StdioClientTransport =>
  new StdioClientTransport({
    command: process.execPath,
    args: [builtCli, 'stdio', '--url', urls.join(',')],
    stderr: 'ignore',
  })

/** The stream is at one node, the messages go to another. */
const sse = (stream: string, messages: string): SSEClientTransport =>
  new SSEClientTransport(new URL(`${stream}/sse`), {
    fetch: (url, init) => {
      const { pathname, search } = new URL(url)
      return fetch(`${init?.method === 'POST' ? messages : stream}${pathname}${search}`, init)
    },
  })

const sessions = async (): Promise<unknown[]> => {
  const body = (await getJson(`${cluster.node('n2').url}/v1/sessions`)) as { sessions: unknown[] }
  return body.sessions
}

describe.each([
  ['quorate stdio', () => stdio(cluster.node('n1').url, cluster.node('n2').url)],
  ['HTTP+SSE', () => sse(cluster.node('n1').url, cluster.node('n2').url)],
])('a client of %s', (_, transport) => {
  it('calls tools of the cluster, receives their progress and cancels them', async () => {
    const client = await connect(transport())
    const seen: number[] = []
    const abort = new AbortController()
    // The client's own handler drops progress that it reads in one piece with the result.
    client.setNotificationHandler(ProgressNotificationSchema, ({ params }) => {
      if (seen.push(params.progress) > 20) abort.abort('enough')
    })
    const onprogress = (): void => undefined
    const count = { name: 'slow__count', arguments: { steps: 20, delayMs: 5 } }
    expect(textOf(await client.callTool(count, undefined, { onprogress }))).toBe('counted to 20')
    expect(seen).toEqual(Array.from({ length: 20 }, (__, at) => at + 1))
    const endless = { name: 'slow__count', arguments: { steps: 10_000, delayMs: 10 } }
    const long = client.callTool(endless, undefined, { signal: abort.signal, onprogress })
    await expect(long).rejects.toThrow('enough')
  })

  it('receives server-initiated requests', async () => {
    const client = await connect(transport())
    const { structuredContent } = await client.callTool({ name: 'asking__ask', arguments: {} })
    expect(structuredContent).toMatchObject({
      answers: { ping: {}, 'sampling/createMessage': { content: { text: 'sampled' } } },
    })
  })

  it('reads an unlisted resource from the server that has it', async () => {
    const client = await connect(transport())
    // `conformance` is asked first and has no such thing.
    expect(await client.readResource({ uri: 'echo://unlisted' })).toMatchObject({ contents: [{ text: 'hello' }] })
  })

  it('leaves no session behind', async () => {
    const client = await connect(transport())
    await waitFor('its session', async () => (await sessions()).length > 0)
    await client.close()
    await waitFor('the end of its session', async () => (await sessions()).length === 0)
  })
})

describe('quorate stdio', () => {
  it('completes a call although its node is killed, with each event once and in order', async () => {
    const [first, second] = [cluster.node('n1'), cluster.node('n2')]
    const client = await connect(stdio(first.url, second.url))
    const seen: number[] = []
    const killed: Promise<void>[] = []
    // The client's own handler drops progress that it reads in one piece with the result.
    client.setNotificationHandler(ProgressNotificationSchema, ({ params: { progress } }) => {
      seen.push(progress)
      if (progress === 10) killed.push(first.kill('SIGKILL'))
    })
    const counting = { name: 'slow__count', arguments: { steps: 100, delayMs: 20 } }
    const result = await client.callTool(counting, undefined, { onprogress: () => undefined })
    expect(textOf(result)).toBe('counted to 100')
    expect(seen.slice(0, 99)).toEqual(Array.from({ length: 99 }, (_, at) => at + 1))
    expect((await client.listTools()).tools.length).toBeGreaterThan(1)
    await Promise.all(killed)
    await first.restart()
  })
})

describe('HTTP+SSE', () => {
  const count = (client: Client, onprogress: (progress: number) => void): Promise<unknown> => {
    client.setNotificationHandler(ProgressNotificationSchema, ({ params }) => onprogress(params.progress))
    const counting = { name: 'slow__count', arguments: { steps: 100, delayMs: 20 } }
    return client.callTool(counting, undefined, { onprogress: () => undefined })
  }

  it('completes a call although the node that took its messages is killed, with each event once and in order', async () => {
    const [first, second] = [cluster.node('n1'), cluster.node('n2')]
    const client = await connect(sse(first.url, second.url))
    const seen: number[] = []
    const killed: Promise<void>[] = []
    const result = await count(client, (progress) => {
      seen.push(progress)
      if (progress === 10) killed.push(second.kill('SIGKILL'))
    })
    expect(result).toMatchObject({ content: [{ text: 'counted to 100' }] })
    expect(seen.slice(0, 99)).toEqual(Array.from({ length: 99 }, (_, at) => at + 1))
    await Promise.all(killed)
    await second.restart()
  })

  it('leaves no session behind when its node is stopped', async () => {
    await connect(sse(cluster.node('n1').url, cluster.node('n2').url))
    await waitFor('its session', async () => (await sessions()).length > 0)
    await cluster.node('n1').restart()
    await waitFor('the end of its session', async () => (await sessions()).length === 0)
  })

  it("reports an unknown outcome within 3 s when the call's node is killed", async () => {
    const client = await connect(sse(cluster.node('n1').url, cluster.node('n2').url))
    let killedAt = 0
    const outcome = count(client, (progress) => {
      if (progress !== 10) return
      killedAt = performance.now()
      void cluster.node('n3').kill('SIGKILL')
    })
    await expect(outcome).rejects.toMatchObject({ code: -31_003, data: { retry: 'outcome-unknown' } })
    recordDuration(performance.now() - killedAt, 3000)
    await cluster.node('n3').restart()
  })
})
