/** Schemas, results, media, errors, annotations and server metadata. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { audioContent, FastMCP, imageContent, jsonSchemaAdapter, UserError, type ContentResult } from 'quorate'
import type { FastMCPSessionAuth, Tool } from 'quorate/fastmcp'
import * as v from 'valibot'
import { z } from 'zod'
import { freePort, TestClient } from './clients.js'

const audit: string[] = []
const server = new FastMCP({
  name: 'Harbour',
  version: '1.2.3',
  title: 'Harbour office',
  instructions: 'Ask for a berth before you moor.',
  websiteUrl: 'https://harbour.example',
  icons: [{ src: 'https://harbour.example/flag.png', mimeType: 'image/png', sizes: ['32x32'] }],
  onToolCall: ({ toolName, arguments: args }) => void audit.push(`${toolName} ${JSON.stringify(args)}`),
  utils: { formatInvalidParamsErrorMessage: (issues) => `${issues.length} problem(s)` },
})

const boat = z.object({ metres: z.number(), nights: z.number().default(1) })
const fee: Tool<FastMCPSessionAuth, typeof boat> = {
  name: 'fee',
  parameters: boat,
  annotations: { title: 'Mooring fee', readOnlyHint: true },
  _meta: { ui: { resourceUri: 'ui://harbour/fee.html' } },
  execute: async ({ metres, nights }) => (metres * nights * 3).toFixed(2),
}
server.addTool(fee)
server.addTool({
  name: 'hail',
  parameters: v.object({ boat: v.string() }),
  execute: async (args) => args.boat.toUpperCase(),
})
server.addTool({
  name: 'mail',
  parameters: jsonSchemaAdapter({
    type: 'object',
    properties: { to: { type: 'string', format: 'email' } },
    required: ['to'],
  }),
  execute: async (args) => `sent to ${(args as { to: string }).to}`,
})
server.addTool({ name: 'tide', outputSchema: z.object({ metres: z.number() }), execute: async () => ({ metres: 4.2 }) })
const twoLines: ContentResult = {
  content: [
    { type: 'text', text: 'north' },
    { type: 'text', text: 'south' },
  ],
}
server.addTools([
  { name: 'piers', execute: async () => twoLines },
  { name: 'nothing', execute: async () => undefined },
  { name: 'closed', execute: () => Promise.reject(new UserError('The lock is closed.', { opensAt: 6 })) },
])

const gif = Buffer.from('GIF89a\x01\x00\x01\x00\x00\x00\x00;', 'latin1')
writeFileSync('horn.wav', Buffer.from('RIFF\x24\x00\x00\x00WAVEfmt ', 'latin1'))
const port = await freePort()
server.getApp().get('/chart', () => new Response(gif))
server.addTool({ name: 'flag', execute: () => imageContent({ buffer: gif }) })
server.addTool({
  name: 'signals',
  execute: async () => ({
    content: [
      await imageContent({ url: `http://127.0.0.1:${port}/chart`, timeoutMs: 20_000 }),
      await audioContent({ path: 'horn.wav' }),
    ],
  }),
})
await server.start({ transportType: 'httpStream', httpStream: { host: '127.0.0.1', port } })

const client = new TestClient()
await client.inMemory(server)
assert.equal(client.getInstructions(), 'Ask for a berth before you moor.')
assert.equal(client.getServerVersion()?.title, 'Harbour office')
assert.equal(client.getServerVersion()?.websiteUrl, 'https://harbour.example')
assert.equal(client.getServerVersion()?.icons?.[0]?.mimeType, 'image/png')

const [listed, hail] = (await client.listTools()).tools
assert.deepEqual([listed?.annotations, listed?._meta], [fee.annotations, fee._meta])
assert.deepEqual([listed?.inputSchema.required, listed?.inputSchema['additionalProperties']], [['metres'], false])
assert.deepEqual(hail?.inputSchema.properties, { boat: { type: 'string' } })

assert.equal(await client.text('fee', { metres: 10 }), '30.00')
await assert.rejects(client.text('fee', { metres: 'ten' }), { code: -32_602, message: /1 problem\(s\)/ })
assert.deepEqual(audit, ['fee {"metres":10,"nights":1}'])
assert.equal(await client.text('hail', { boat: 'Tern' }), 'TERN')
await assert.rejects(client.text('hail'), { code: -32_602 })
assert.equal(await client.text('mail', { to: 'a@harbour.example' }), 'sent to a@harbour.example')
await assert.rejects(client.text('mail', { to: 'the skipper' }), { code: -32_602 })
await assert.rejects(client.text('dredge'), { code: -32_601 })

assert.deepEqual(await client.callTool({ name: 'tide' }), {
  content: [{ type: 'text', text: '{"metres":4.2}' }],
  structuredContent: { metres: 4.2 },
})
assert.equal(await client.text('piers'), 'north|south')
assert.deepEqual(await client.callTool({ name: 'nothing' }), { content: [] })
assert.deepEqual(await client.callTool({ name: 'closed' }), {
  content: [{ type: 'text', text: 'The lock is closed.' }],
  structuredContent: { opensAt: 6 },
  isError: true,
})
const image = { type: 'image', data: gif.toString('base64'), mimeType: 'image/gif' }
assert.deepEqual(await client.callTool({ name: 'flag' }), { content: [image] })
const signals = (await client.callTool({ name: 'signals' })).content as { mimeType: string }[]
assert.deepEqual([signals[0], signals[1]?.mimeType], [image, 'audio/wav'])

server.removeTools(['piers', 'nothing', 'closed', 'flag', 'signals'])
assert.deepEqual(await client.toolNames(), ['fee', 'hail', 'mail', 'tide'])
await client.close()
await server.stop()
