/** A server on stdio. Without an argument, the program is the client that starts it. */
import assert from 'node:assert/strict'
import { fileURLToPath } from 'node:url'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { FastMCP } from 'quorate'
import { z } from 'zod'
import { TestClient } from './clients.js'

if (process.argv[2] === 'serve') {
  const server = new FastMCP({ name: 'Knots', version: '1.0.0' })
  server.addTool({
    name: 'to-kmh',
    parameters: z.object({ knots: z.number() }),
    canAccess: (auth) => auth?.['role'] === 'navigator',
    execute: async ({ knots }, { sessionId }) => `${knots * 1.852} ${sessionId}`,
  })
  await server.start({ transportType: 'stdio' })
} else {
  const client = new TestClient()
  const args = [fileURLToPath(import.meta.url), 'serve']
  await client.connect(new StdioClientTransport({ command: process.execPath, args }))
  assert.equal(await client.text('to-kmh', { knots: 1000 }), '1852 undefined')
  await client.close()
}
