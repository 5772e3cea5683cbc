/**
 * The programs in this folder use fastmcp's API, one for each subject of its manual. They are compiled and run against
 * the packed package, and fail by throwing.
 */
import { once } from 'node:events'
import { createServer, type AddressInfo } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { InMemoryTransport } from '@modelcontextprotocol/sdk/inMemory.js'
import type { ClientCapabilities, Notification } from '@modelcontextprotocol/sdk/types.js'
import type { FastMCP, FastMCPSessionAuth } from 'quorate'

export class TestClient extends Client {
  readonly notifications: Notification[] = []

  constructor(capabilities: ClientCapabilities = {}) {
    super({ name: 'harbour-desk', version: '2.1.0' }, { capabilities })
    this.fallbackNotificationHandler = async (notification) => void this.notifications.push(notification)
  }

  async inMemory<Auth extends FastMCPSessionAuth>(server: FastMCP<Auth>, auth?: Auth) {
    const [near, far] = InMemoryTransport.createLinkedPair()
    const [session] = await Promise.all([server.connect(far, auth), this.connect(near)])
    return session
  }

  async overHttp(url: string, headers: Record<string, string> = {}) {
    const transport = new StreamableHTTPClientTransport(new URL(url), { requestInit: { headers } })
    await this.connect(transport)
    return transport
  }

  async text(name: string, args: Record<string, unknown> = {}): Promise<string> {
    const { content } = await this.callTool({ name, arguments: args })
    return (content as { text: string }[]).map(({ text }) => text).join('|')
  }

  async toolNames(): Promise<string[]> {
    return (await this.listTools()).tools.map(({ name }) => name)
  }

  received(method: string) {
    return this.notifications.filter((each) => each.method.endsWith(method)).map(({ params }) => params)
  }
}

export async function freePort(): Promise<number> {
  const probe = createServer().listen(0, '127.0.0.1')
  await once(probe, 'listening')
  const { port } = probe.address() as AddressInfo
  await once(probe.close(), 'close')
  return port
}

export async function until(condition: () => unknown): Promise<void> {
  for (const deadline = Date.now() + 30_000; !condition(); await setTimeout(10))
    if (Date.now() > deadline) throw new Error(`timed out waiting for ${String(condition)}`)
}
