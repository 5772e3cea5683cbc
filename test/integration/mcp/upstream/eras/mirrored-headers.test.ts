import { getRequestListener } from '@hono/node-server'
import { createMcpHandler, fromJsonSchema, McpServer } from '@modelcontextprotocol/server'
import { expect, it, onTestFinished } from 'vitest'
import { headerParamProblem } from '../../../../../src/mcp/protocol/modern-headers.ts'
import { listen } from '../raw-http-server.ts'
import { httpServer, resultOf, startUpstreams } from '../upstreams-under-test.ts'

const marked = (name, type = 'string') => ({ type, 'x-mcp-header': name })
const object = (properties) => ({ type: 'object', properties })

it.each([
  [object({ a: marked('A'), b: object({ c: marked('C', 'integer') }) }), 'no problem'],
  [object({ 'x-mcp-header': { type: 'string', default: marked('') } }), 'no problem'],
  [object({ a: marked('') }), 'valid header name'],
  [object({ a: marked('two words') }), 'valid header name'],
  [object({ a: marked('A', 'number') }), 'string, integer or boolean'],
  [object({ a: marked('A'), b: marked('a') }), 'used twice'],
  [object({ a: { type: 'array', items: marked('A') } }), 'lead to'],
  [{ type: 'object', anyOf: [object({ a: marked('A') })] }, 'lead to'],
  [{ type: 'object', $defs: { a: marked('A') } }, 'lead to'],
])('checks the annotations of %j', (inputSchema, problem) => {
  expect(headerParamProblem(JSON.stringify({ inputSchema })) ?? 'no problem').toContain(problem)
})

it('omits a tool with an invalid annotation, and lists again when the server misses a header', async () => {
  const schemas = { bad: object({ a: marked('two words') }), good: object({ region: { type: 'string' } }) }
  let runs = 0
  const handler = createMcpHandler(() => {
    const server = new McpServer({ name: 's', version: '1' })
    for (const [name, schema] of Object.entries(schemas))
      server.registerTool(name, { inputSchema: fromJsonSchema(schema) }, () => ({
        content: [{ type: 'text', text: `run ${(runs += 1)}` }],
      }))
    return server
  })
  const http = await listen(getRequestListener((request) => handler.fetch(request)))
  const under = await startUpstreams([{ ...httpServer('s', http.url), protocol: 'modern' }])
  onTestFinished(async () => {
    await under.stop()
    await http.close()
  })
  await under.ready('s')
  expect(JSON.parse(under.upstreams.statuses().get('s').offer.tools).map(({ name }) => name)).toEqual(['good'])
  const warning = under.log.lines.find(({ event }) => event === 'upstream-offer-refused')
  expect(warning.fields.error.message).toContain('the tool "bad" with an x-mcp-header that is not a valid header name')

  schemas.good = object({ region: marked('Region') })
  const params = '{"name":"good","arguments":{"region":"eu"}}'
  const call = { id: 'c', server: 's', method: 'tools/call', params, timeoutMs: null, origin: null }
  const outcome = await under.upstreams.call(
    call,
    { onEvent: () => undefined, hasCaller: true },
    new AbortController().signal,
  )
  expect(resultOf(outcome).content[0].text).toBe('run 1')
})
