import { ResultSchema } from '@modelcontextprotocol/sdk/types.js'
import type { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import type { LocalCluster, LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { Links } from '../../../scripts/partition/links.ts'
import { setWays } from '../../../scripts/partition/step-links.ts'
import { waitFor } from '../../wait.ts'
import { connectClient, fixture } from '../mcp-client.ts'
import { recordDuration } from '../../durations.ts'

// The fixture `sessions`, which keeps tasks per session, runs on n2 and n3, and a second copy only on n3. The client
// uses n1.
const promisedMs = 3000
let cluster: LocalCluster
let links: Links
let client: Client

beforeAll(async () => {
  links = new Links(1)
  const env = { SESSIONS_CAPABILITIES: '{"tasks":{}}' }
  const server = { command: process.execPath, args: [fixture('sessions')], env }
  cluster = await startLocalCluster({
    nodes: 3,
    servers: {
      twice: { ...server, placement: { where: { tier: 'back' } } },
      once: { ...server, placement: { where: { node: 'n3' } } },
    },
    labels: { n2: { tier: 'back' }, n3: { tier: 'back' } },
    fronted: async (plans) => {
      await Promise.all(plans.map(({ id, fronts }) => links.add(id, fronts)))
    },
  })
  client = await connectClient(cluster.node('n1').mcpUrl)
  await waitFor('three replicas that keep tasks', async () => {
    const answer = await fetch(`${cluster.node('n1').url}/v1/servers`)
    const { servers } = (await answer.json()) as { servers: { replicas: { status: string }[] }[] }
    return servers.flatMap(({ replicas }) => replicas).filter(({ status }) => status === 'ready').length === 3
  })
}, 60_000)

afterAll(async () => {
  await client.close()
  await cluster.stop()
  await links.close()
})

async function who(server: string): Promise<number> {
  const { structuredContent } = await client.callTool({ name: `${server}__who`, arguments: {} })
  return (structuredContent as { pid: number }).pid
}

function nodeOf(pid: number): LocalNode {
  const node = cluster.nodes.find((each) => each.children().some((child) => child.pid === pid))
  if (node === undefined) throw new Error(`no node has started ${pid}`)
  return node
}

async function beginTask(server: string): Promise<void> {
  const params = { name: `${server}__task`, arguments: {}, task: {}, _meta: { progressToken: 1 } }
  const answer = await client.request({ method: 'tools/call', params }, ResultSchema)
  expect(answer).toMatchObject({ task: { taskId: `${server}:task-1` } })
}

/** Returns the request's error, and checks that it arrives in time. */
async function failureOf(work: () => Promise<unknown>): Promise<unknown> {
  const begunAt = performance.now()
  const error = await work().then(
    () => 'no failure',
    (failure: unknown) => failure,
  )
  recordDuration(performance.now() - begunAt, promisedMs)
  return error
}

const getTask = (server: string): Promise<unknown> =>
  client.request({ method: 'tasks/get', params: { taskId: `${server}:task-1` } }, ResultSchema)
const isUnknown = { code: -31_003, data: { code: 'outcome-unknown', retry: 'outcome-unknown' } }

describe("a server's per-session state", () => {
  it('survives a reset of the links between live nodes', { timeout: 60_000 }, async () => {
    const all = ['n1', 'n2', 'n3']
    setWays(links, { from: all, to: all, isBothWays: false }, { delayMs: 150 })
    const pid = await who('twice')
    links.reset()
    expect(await who('twice')).toBe(pid)
    links.heal()
  })

  it('is reported lost once when its node dies, and for tasks on every request', { timeout: 60_000 }, async () => {
    const pid = await who('twice')
    await beginTask('twice')
    const holder = nodeOf(pid)
    await holder.kill('SIGKILL')
    expect(await failureOf(() => who('twice'))).toMatchObject(isUnknown)
    const other = await who('twice')
    expect([other, await who('twice')]).toEqual([other, other])
    expect(nodeOf(other).id).not.toBe(holder.id)
    for (let times = 0; times < 2; times += 1) expect(await failureOf(() => getTask('twice'))).toMatchObject(isUnknown)
    await holder.restart()
  })

  it(
    'is also reported lost when no other node runs the server, and after its node returns',
    { timeout: 60_000 },
    async () => {
      await waitFor('n3 to take a task', () =>
        beginTask('once').then(
          () => true,
          () => false,
        ),
      )
      await cluster.node('n3').kill('SIGKILL')
      expect(await failureOf(() => getTask('once'))).toMatchObject(isUnknown)
      await cluster.node('n3').restart()
      await waitFor('n3 to be asked', async () => {
        const failure = (await failureOf(() => who('once'))) as { code?: number }
        // Its tools are not listed yet, or its server is starting.
        if (failure.code === -32_602 || failure.code === -31_001) return false
        expect(failure).toMatchObject(isUnknown)
        return true
      })
      // Right after its node starts, a server may be reported as starting once more after it has answered.
      const isStarting = (failure: { code?: number }): null => {
        expect(failure.code).toBe(-31_001)
        return null
      }
      expect(await waitFor('n3 to answer', () => who('once').catch(isStarting))).toBeGreaterThan(0)
      expect(await failureOf(() => getTask('once'))).toMatchObject(isUnknown)
    },
  )
})
