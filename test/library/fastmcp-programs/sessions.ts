/** Server and session events, roots, sampling, elicitation, pings and the logger. */
import assert from 'node:assert/strict'
import * as mcp from '@modelcontextprotocol/sdk/types.js'
import { FastMCP, FastMCPSession, ServerState, type Logger } from 'quorate'
import { freePort, TestClient, until } from './clients.js'

class Recorder implements Logger {
  readonly lines: unknown[][] = []
  debug = (...line: unknown[]) => void this.lines.push(line)
  info = this.debug
  log = this.debug
  warn = this.debug
  error = this.debug
}
const logger = new Recorder()
const server = new FastMCP({
  name: 'Pilot',
  version: '1.0.0',
  logger,
  ping: { enabled: true, intervalMs: 50, logLevel: 'debug' },
  roots: { enabled: true },
})
const events: string[] = []
server
  // oxlint-disable-next-line typescript/no-misused-promises -- programs for fastmcp use async listeners
  .on('connect', async ({ session }) => {
    events.push(`connect ${session.roots.map(({ uri }) => uri).join()}`)
    session.on('rootsChanged', ({ roots }) => events.push(`roots ${roots.length}`))
    session.on('error', ({ error }) => events.push(error.message))
    const { content } = await session.requestSampling(
      { messages: [{ role: 'user', content: { type: 'text', text: 'Which channel?' } }], maxTokens: 5 },
      { timeout: 30_000 },
    )
    events.push(content.type === 'text' ? content.text : content.mimeType)
  })
  .on('disconnect', () => events.push('disconnect'))
assert.equal(server.serverState, ServerState.Stopped)
const port = await freePort()
await server.start({ transportType: 'httpStream', httpStream: { host: '127.0.0.1', port } })
assert.equal(server.serverState, ServerState.Running)
assert.notEqual(logger.lines.length, 0)

const client = new TestClient({ roots: { listChanged: true }, sampling: {}, elicitation: { form: {} } })
const roots = [{ uri: 'file:///charts' }]
let pings = 0
client.setRequestHandler(mcp.ListRootsRequestSchema, () => ({ roots }))
client.setRequestHandler(mcp.PingRequestSchema, () => ({ _meta: { count: (pings += 1) } }))
client.setRequestHandler(mcp.ElicitRequestSchema, () => ({ action: 'decline' }))
client.setRequestHandler(mcp.CreateMessageRequestSchema, () => ({
  model: 'lookout',
  role: 'assistant',
  content: { type: 'text', text: 'the eastern one' },
}))
const transport = await client.overHttp(`http://127.0.0.1:${port}/mcp`)
await until(() => events.length === 2 && pings > 1)

const [session] = server.sessions
assert.ok(session instanceof FastMCPSession)
await session.waitForReady()
assert.deepEqual([session.isReady, session.sessionId], [true, transport.sessionId])
assert.deepEqual(session.clientCapabilities?.roots, { listChanged: true })
assert.equal(session.server.getClientVersion()?.version, '2.1.0')
await client.setLoggingLevel('error')
assert.equal(session.loggingLevel, 'error')
const answer = await session.requestElicitation({
  message: 'Tug?',
  requestedSchema: { type: 'object', properties: {} },
})
assert.equal(answer.action, 'decline')

roots.push({ uri: 'file:///tides' })
await client.sendRootsListChanged()
await until(() => events.length === 3)
await transport.terminateSession()
await until(() => events.length === 4)
assert.deepEqual(events, ['connect file:///charts', 'the eastern one', 'roots 2', 'disconnect'])
await client.close()
await server.stop()
assert.deepEqual([server.serverState, server.sessions], [ServerState.Stopped, []])
