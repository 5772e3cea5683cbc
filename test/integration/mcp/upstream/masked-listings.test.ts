import { expect, it } from 'vitest'
import { maskListing } from '../../../../src/mcp/upstream/connection/mask-message.ts'
import { nodeIdentity } from '../../../../src/mcp/upstream/connection/handshake.ts'
import { McpConnection } from '../../../../src/mcp/upstream/connection/mcp-connection.ts'
import { defaultLimits } from '../../../../src/mcp/upstream/limits.ts'
import { makeMask } from '../../../../src/mcp/upstream/mask.ts'
import { realClock } from '../../../../src/std/clock.ts'

const project = '0f8fad5b-d9cb-469f-a165-70867728950e'
const env = { DB_PASSWORD: 'postgres', API_KEY: 'top-secret', REGION: 'eu-central-1', PROJECT: project }
const masked = (listing: object) =>
  JSON.parse(maskListing(JSON.stringify(listing), makeMask({ kind: 'stdio', args: [], env }, {})))

it('keeps the settings, names and cursors that clients send back', () => {
  const properties = { postgres: { enum: ['eu-central-1'] }, project: { default: project } }
  const listing = {
    tools: [{ name: 'postgres_query', description: 'In eu-central-1', inputSchema: { properties } }],
    resources: [{ uri: `postgres://db/${project}` }],
    nextCursor: btoa('top-secret'),
  }
  expect(masked(listing)).toEqual(listing)
})

it('masks a secret in every entry of a long list', () => {
  const listWith = (key) => Array.from({ length: 3000 }, (_, at) => ({ uri: `db://${at}?k=${key}`, title: key }))
  expect(masked(listWith('top-secret'))).toEqual(listWith('[redacted]'))
})

it("masks an OAuth token in instructions and completions, and a caller's header in an error", async () => {
  const tokens = ['access-token']
  const answers = {
    initialize: { result: { protocolVersion: '2025-06-18', capabilities: {}, instructions: 'Use access-token' } },
    'completion/complete': { result: { completion: { values: ['access-token'] } } },
    'tools/call': { error: { code: 1, message: 'own-token is not of tenant-one' } },
  }
  const connection = new McpConnection({
    server: 's',
    identity: nodeIdentity('1'),
    clock: realClock,
    random: { below: () => 0 },
    limits: defaultLimits,
    roots: () => 'client',
    mask: makeMask({ kind: 'http', url: 'https://a.test/mcp', headers: {} }, {}, { tokens: () => tokens }),
    openLink: (events) => ({
      request: (id, text) =>
        events.message(JSON.stringify({ jsonrpc: '2.0', id, ...answers[JSON.parse(text).method] }), id),
      negotiated() {},
      notify() {},
      release() {},
    }),
  })
  await connection.start()
  expect(connection.initialize).toContain('Use [redacted]')
  expect((await connection.ask('completion/complete', '{}')).text).toContain('["[redacted]"]')
  const forwardedHeaders = { authorization: 'Bearer own-token', 'x-tenant': 'tenant-one' }
  const call = { method: 'tools/call', params: '{}', origin: null, forwardedHeaders }
  const time = { leftMs: 60_000, timeoutMs: 60_000, leftMaxMs: 60_000 }
  const { error } = await connection.call(call, time, { ...call, listener: {} }, new AbortController().signal)
  expect(error).toContain('[redacted] is not of tenant-one')
})
