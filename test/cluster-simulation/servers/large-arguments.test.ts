/**
 * Large arguments stay bytes on their way, so each feature that reads them has to see all of them. Calls enter n1 and
 * run on n2.
 */
import { expect, it } from 'vitest'
import { simulate } from '../world/cluster.ts'

const long = (end) => `${'"€" '.repeat(30_000)}${end}`
const envelope = {
  'io.modelcontextprotocol/protocolVersion': '2026-07-28',
  'io.modelcontextprotocol/clientCapabilities': {},
}

it.each(['with a session', 'stateless'])(
  'large arguments of a client %s reach servers, policies and keys whole',
  (era) => {
    const received = []
    const tool = (input, _, { call }) => String(received.push({ input, wasBytes: call.largeParams !== undefined }))
    const config = {
      auth: {},
      mcpServers: { notes: { command: 'notes', isolation: 'shared', placement: { where: { node: 'n2' } } } },
      mcp: { builtinTools: 'all' },
      policies: [
        { name: 'no-drop', tools: ['notes__judged'], when: 'arguments.text.endsWith("drop")', deny: 'No drop' },
      ],
    }
    return simulate(
      { config, scripts: { notes: () => ({ tools: { write: tool, judged: tool } }) } },
      async (cluster) => {
        await cluster.serverWhen('notes', ({ replicas }) => replicas.some(({ status }) => status === 'ready'))
        const post = (method, params, headers) => {
          const common = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' }
          const body = JSON.stringify({ jsonrpc: '2.0', id: 1, method, params }, null, 1)
          return cluster.fetch(
            '/mcp',
            { method: 'POST', headers: { ...common, ...headers }, body },
            cluster.machine('n1'),
          )
        }
        const clientInfo = { name: 'test', version: '1' }
        const opened = await post('initialize', { protocolVersion: '2025-11-25', capabilities: {}, clientInfo })
        const call = async (name, input, meta = {}) => {
          const modern = { 'mcp-protocol-version': '2026-07-28', 'mcp-method': 'tools/call', 'mcp-name': name }
          const [_meta, headers] =
            era === 'stateless'
              ? [{ ...envelope, ...meta }, modern]
              : [meta, { 'mcp-session-id': opened.headers['mcp-session-id'] }]
          return (await post('tools/call', { name, arguments: input, _meta }, headers)).text
        }
        const input = { text: long('keep'), rows: [{ a: '€'.repeat(2000) }], small: 1 }
        const isWhole = () => JSON.stringify(received.at(-1).input) === JSON.stringify(input)

        await call('notes__write', input)
        expect([received.length, received[0].wasBytes, isWhole()]).toEqual([1, true, true])
        await call('notes__judged', input)
        expect([received.length, isWhole()]).toEqual([2, true])
        expect(await call('notes__judged', { text: long('drop') })).toContain('No drop')
        await call('quorate__call_tool', { name: 'notes__write', arguments: input })
        expect([received.length, isWhole()]).toEqual([3, true])

        const key = { 'quorate/idempotencyKey': 'once' }
        expect(await call('notes__write', { text: long('one') }, key)).toContain('"text":"4"')
        expect(await call('notes__write', { text: long('one') }, key)).toContain('"text":"4"')
        expect(await call('notes__write', { text: long('two') }, key)).not.toContain('"text":"4"')
        expect(received).toHaveLength(4)
      },
    )
  },
)
