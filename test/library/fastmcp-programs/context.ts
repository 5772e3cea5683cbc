/** Logging, progress, streaming, elicitation, keepalives, cancellation and ids. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { ElicitRequestSchema } from '@modelcontextprotocol/sdk/types.js'
import { FastMCP, UserError, type Context, type FastMCPSessionAuth } from 'quorate'
import { z } from 'zod'
import { freePort, TestClient, until } from './clients.js'

const server = new FastMCP({ name: 'Crane', version: '1.0.0', streamKeepalive: { enabled: true, intervalMs: 20 } })

async function unload({ crates }: { crates: number }, context: Context<FastMCPSessionAuth>): Promise<string> {
  context.log.debug('rigging', { crates })
  for (let crate = 1; crate <= crates; crate += 1) {
    await context.reportProgress({ progress: crate, total: crates, message: `crate ${crate}` })
    await context.streamContent({ type: 'text', text: `landed ${crate}` })
  }
  return 'empty'
}
server.addTool({
  name: 'unload',
  parameters: z.object({ crates: z.number() }),
  annotations: { streamingHint: true },
  execute: unload,
})
server.addTool({
  name: 'jettison',
  execute: async (_, { elicit }) => {
    const requestedSchema = { type: 'object' as const, properties: { sure: { type: 'boolean' as const } } }
    const { action, content } = await elicit({ message: 'Over the side?', requestedSchema })
    return action === 'accept' && content?.['sure'] ? 'gone' : 'kept'
  },
})
server.addTool({
  name: 'ids',
  execute: async (_, { client, sessionId, requestId }) => `${client.version?.name} ${sessionId} ${requestId}`,
})
const reasons: unknown[] = []
const hold = async (_: unknown, { signal }: { signal: AbortSignal }): Promise<void> => {
  await once(signal, 'abort')
  reasons.push(signal.reason)
}
server.addTool({ name: 'hold', execute: hold })
server.addTool({ name: 'brief', timeoutMs: 10, execute: hold })
const port = await freePort()
await server.start({ transportType: 'httpStream', httpStream: { host: '127.0.0.1', port } })

const client = new TestClient({ elicitation: { form: {} } })
client.setRequestHandler(ElicitRequestSchema, () => ({ action: 'accept', content: { sure: true } }))
const { sessionId } = await client.overHttp(`http://127.0.0.1:${port}/mcp`)
await until(() => server.sessions.length === 1)

const ids = await client.callTool({ name: 'ids', _meta: { requestId: 'r-7' } })
assert.deepEqual(ids.content, [{ type: 'text', text: `harbour-desk ${sessionId} r-7` }])

const cancel = new AbortController()
const held = client.callTool({ name: 'hold' }, undefined, { signal: cancel.signal })
await until(() => client.received('message').filter((params) => params?.['logger'] === 'fastmcp-keepalive').length > 5)
cancel.abort()
await assert.rejects(held)
await until(() => reasons.length === 1)
assert.match(await client.text('brief'), /timed out/)
await until(() => reasons[1] instanceof UserError)

const steps: unknown[] = []
await client.callTool({ name: 'unload', arguments: { crates: 2 } }, undefined, {
  onprogress: (step) => steps.push(step),
})
await until(() => client.received('streamContent').length === 2)
assert.deepEqual(steps[0], { progress: 1, total: 2, message: 'crate 1' })
assert.deepEqual(client.received('streamContent')[1], {
  toolName: 'unload',
  content: [{ type: 'text', text: 'landed 2' }],
})
assert.deepEqual(
  client.received('message').filter((params) => params?.['logger'] === undefined),
  [{ level: 'debug', data: { message: 'rigging', context: { crates: 2 } } }],
)
assert.equal(await client.text('jettison'), 'gone')
await client.close()
await server.stop()
