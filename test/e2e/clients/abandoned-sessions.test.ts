import path from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import type { LocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { inspected, memoryOf } from '../../../scripts/lib/node-memory.ts'
import { waitFor } from '../../wait.ts'

// The fixture `echo.sh` on n1, with one process per session, and no client closes its session. The first sessions set the
// baseline. A leak then grows in every round, whereas code that loads on first use grows in one.
const first = 250
const further = 250
const rounds = 3
const atOnce = 8
/** Bytes per further session. The gateway alone holds more than twice as much for a live session. */
const leftMax = 1000
let cluster: LocalCluster

beforeAll(async () => {
  const echo = {
    // A shell starts many times faster than Node.js.
    command: 'sh',
    args: [path.resolve(import.meta.dirname, '../../fixtures/echo.sh')],
    isolation: 'session',
    isolatedMax: 32,
    placement: { where: { node: 'n1' } },
  } as const
  cluster = await startLocalCluster({
    nodes: 2,
    // Compiled code would grow for minutes, by more than some leaks.
    nodeArgs: [...inspected, '--no-opt', '--no-sparkplug'],
    servers: { echo },
    config: { mcp: { sessionIdleMs: 5000, sessionsMax: 750 } },
  })
})

afterAll(async () => {
  await cluster.stop()
})

describe('sessions that clients abandon', () => {
  it('leave no process, no session and no memory behind', { timeout: 600_000 }, async () => {
    const node = cluster.node('n1')
    await waitFor('the tool', async () => (await (await fetch(`${node.url}/v1/tools`)).text()).includes('echo__echo'))
    const before = node.children().length
    const heldAfter = async (sessions: number): Promise<number> => {
      const most = await openAndDrop(sessions)
      expect(most).toBeGreaterThan(before + 16)
      // Processes count until they have exited.
      expect(most).toBeLessThanOrEqual(before + 32 + 2 * atOnce)
      await waitFor('every process of a session to end', () => node.children().length === before, 60_000)
      await waitFor('every session to end', async () => {
        const { sessions: left } = (await (await fetch(`${node.url}/v1/sessions`)).json()) as { sessions: unknown[] }
        return left.length === 0
      })
      const { heapUsed, external } = await memoryOf(node)
      return heapUsed + external
    }
    const held = [await heldAfter(first)]
    while (held.length <= rounds) held.push(await heldAfter(further))
    const growth = held.slice(1).map((bytes, at) => bytes - held[at])
    expect(Math.min(...growth), `growth in each round: ${growth.join(', ')}`).toBeLessThan(further * leftMax)
  })
})

/** Returns the peak number of processes on n1. */
async function openAndDrop(sessions: number): Promise<number> {
  let started = 0
  let most = 0
  const open = async (): Promise<void> => {
    while (started < sessions) {
      const number = (started += 1)
      const text = `session ${number}`
      const session = await openSession()
      expect(await callEcho(session, text)).toContain(`"text":"${text}"`)
      // Listing the processes costs more than a session does.
      if (number % atOnce === 0) most = Math.max(most, cluster.node('n1').children().length)
    }
  }
  await Promise.all(Array.from({ length: atOnce }, open))
  return most
}

async function openSession(): Promise<string> {
  const answer = await post(null, 'initialize', {
    protocolVersion: '2025-11-25',
    capabilities: {},
    clientInfo: { name: 'forgetful', version: '1.0.0' },
  })
  await answer.text()
  const session = answer.headers.get('mcp-session-id')
  if (session === null) throw new Error(`no session: ${answer.status}`)
  return session
}

async function callEcho(session: string, text: string): Promise<string> {
  const answer = await post(session, 'tools/call', { name: 'echo__echo', arguments: { text } })
  return answer.text()
}

function post(session: string | null, method: string, params: object): Promise<Response> {
  return fetch(cluster.node('n1').mcpUrl, {
    method: 'POST',
    headers: {
      'content-type': 'application/json',
      accept: 'application/json, text/event-stream',
      ...(session === null ? {} : { 'mcp-session-id': session }),
    },
    body: JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }),
  })
}
