import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { connect, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { pipeline } from 'node:stream'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { ResourceUpdatedNotificationSchema } from '@modelcontextprotocol/sdk/types.js'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { scriptCommand } from '../../../scripts/lib/child-script.ts'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import type { LocalCluster, LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { untilHealthy } from '../../../scripts/lib/unreliable-servers.ts'
import { waitFor } from '../../wait.ts'
import { fixture, textOf } from '../mcp-client.ts'
import { startTcpBalancer } from '../tcp-balancer.ts'
import type { TcpBalancer } from '../tcp-balancer.ts'
import { scaled } from '../../scale.ts'

// The servers run on n3, which stays up. Clients use n1 and n2, which are killed or frozen under them.
const folder = mkdtempSync(path.join(tmpdir(), 'quorate-resume-'))
const rounds = scaled(3)
const ticks = 40
let cluster: LocalCluster
let balancer: TcpBalancer

beforeAll(async () => {
  const placement = { where: { node: 'n3' } }
  const ticking = { command: process.execPath, args: [fixture('ticking')], placement }
  const effects = { ...scriptCommand('effects-server', folder), placement }
  cluster = await startLocalCluster({ nodes: 3, servers: { ticking, effects } })
  balancer = await startTcpBalancer([portOf(cluster.node('n1')), portOf(cluster.node('n2'))])
})

afterAll(async () => {
  await balancer.close()
  await cluster.stop()
  rmSync(folder, { recursive: true })
})

describe("a client whose node is killed in the middle of a call's stream", () => {
  it('misses and repeats nothing, over several failures in one session', { timeout: 600_000 }, async () => {
    const client = new Client({ name: 'steadfast', version: '1.0.0' })
    const transport = new StreamableHTTPClientTransport(new URL(`http://127.0.0.1:${balancer.port}/mcp`), {
      reconnectionOptions: {
        initialReconnectionDelay: 20,
        maxReconnectionDelay: 200,
        reconnectionDelayGrowFactor: 1.5,
        maxRetries: 50,
      },
    })
    const updates: number[] = []
    client.setNotificationHandler(ResourceUpdatedNotificationSchema, ({ params }) => {
      updates.push(Number(params._meta?.['tick']))
    })
    for (const node of cluster.nodes) await untilHealthy(node, 'ticking', 1)
    await client.connect(transport)
    const session = transport.sessionId
    await client.subscribeResource({ uri: 'tick://clock' })
    for (let round = 1; round <= rounds; round += 1) {
      const seen: number[] = []
      const call = client.callTool(
        { name: 'ticking__tick', arguments: { count: ticks, everyMs: 15, round } },
        undefined,
        { onprogress: ({ progress }) => seen.push(progress), timeout: 60_000 },
      )
      // A refused call fails the test with its own error.
      await Promise.race([call, waitFor(`a quarter of round ${round}`, () => seen.length >= ticks / 4)])
      const carrier = balancer.carrierOf(`"round":${round}}`)
      const node = [cluster.node('n1'), cluster.node('n2')].find((each) => portOf(each) === carrier)
      if (node === undefined) throw new Error(`nobody carries round ${round}`)
      await node.kill('SIGKILL')
      const restarted = node.restart()
      expect(textOf(await call)).toBe(`ticked ${ticks}`)
      expect(seen).toEqual(Array.from({ length: ticks }, (_, at) => at + 1))
      await restarted
    }
    expect(transport.sessionId).toBe(session)
    const all = Array.from({ length: rounds * ticks }, (_, at) => at + 1)
    await waitFor(`${all.length} updates, not ${updates.length}`, () => updates.length >= all.length)
    expect(updates).toEqual(all)
    await client.close()
  })
})

it('keeps further calls of a bridge from a frozen node, and sends each once to another', async () => {
  const client = new Client({ name: 'test', version: '1' })
  onTestFinished(async () => {
    await cluster.node('n1').kill('SIGCONT')
    await client.close()
  })
  for (const node of cluster.nodes) await untilHealthy(node, 'effects', 1)
  const relayToN2 = createServer((socket) => {
    pipeline(socket, connect(portOf(cluster.node('n2')), '127.0.0.1'), socket, () => undefined)
  })
  await once(relayToN2.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void relayToN2.close())
  const probed = once(relayToN2, 'connection')
  const args = [builtCli, 'stdio', '--url', `${cluster.node('n1').url},http://127.0.0.1:${relayToN2.address().port}`]
  await client.connect(new StdioClientTransport({ command: process.execPath, args, stderr: 'ignore' }))
  const act = (key: string, sleepMs = 0, options = {}) =>
    client.callTool({ name: 'effects__act', arguments: { key, sleepMs } }, undefined, options)
  const startsOf = (key: string): number =>
    readFileSync(path.join(folder, 'effects'), 'utf8').split(`"start","key":"${key}"`).length - 1

  // These leave idle connections, to which a call could be written at once. The pings measure the link without load.
  await Promise.all(Array.from({ length: 12 }, () => act('warm', 1000)))
  for (let count = 0; count < 20; count += 1) await client.ping()
  await cluster.node('n1').kill('SIGSTOP')
  const first = act('first').catch(() => undefined)
  // The bridge marks n1 as not responding before it probes n2, and leaves n1 only when this process has relayed the
  // answer.
  await probed
  const cancelling = new AbortController()
  const cancelled = act('cancelled', 0, { signal: cancelling.signal }).catch(() => undefined)
  const keys = ['a', 'b', 'c', 'd']
  const delayed = keys.map((key) => act(key))
  cancelling.abort()
  await Promise.all([...delayed, cancelled])

  await cluster.node('n1').kill('SIGCONT')
  await first
  expect([...keys, 'cancelled'].map(startsOf)).toEqual([1, 1, 1, 1, 0])
  expect(startsOf('first')).toBeLessThanOrEqual(1)
})

function portOf(node: LocalNode): number {
  return Number(new URL(node.url).port)
}
