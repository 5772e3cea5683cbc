/** Input over each limit, and some just under them. test/faults/expensive-input.test.ts has the rest of that. */
import { request } from 'node:http'
import { describe, expect, it } from 'vitest'
import { shapes } from '../../fixtures/json-shapes.mjs'
import { waitFor } from '../../wait.ts'
import { brief, computing, keyOf, node, reading, repeat, run, send, testShapes } from './small-heap.ts'

async function callTool(era, name, args, meta = '') {
  const message = (extra) =>
    `{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"${name}","arguments":${args},"_meta":{${[extra, meta].filter(Boolean).join()}}}}`
  if (era === 'modern') {
    const headers = { 'mcp-protocol-version': '2026-07-28', 'mcp-method': 'tools/call', 'mcp-name': name }
    const prefix = 'io.modelcontextprotocol'
    const envelope = `"${prefix}/protocolVersion":"2026-07-28","${prefix}/clientCapabilities":{}`
    return brief(await send('POST /mcp', message(envelope), { headers }))
  }
  const params = { protocolVersion: '2025-03-26', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
  const { headers } = await send('POST /mcp', { jsonrpc: '2.0', id: 0, method: 'initialize', params })
  return brief(await send('POST /mcp', message(''), { headers: { 'mcp-session-id': headers.get('mcp-session-id') } }))
}

describe('input over a limit', { timeout: 120_000 }, () => {
  it('fails a duration of 6,000 digits, and JSON text of too many values', async () => {
    expect(await run(computing('duration(inputs)'), `"${'1'.repeat(6000)}"`)).toMatch(
      /"failed".*limit of 64 characters/,
    )
    const text = JSON.stringify(shapes['empty objects'](7_000_000))
    expect(await run(computing('fromJson(inputs)'), text)).toMatch(/"failed".*limit of 1000000 values/)
  })

  it.each(['text', 'structured'])('fails the step that reads too many values from a tool, as %s', async (as) => {
    const outcome = await run(reading({ shape: 'empty objects', values: 5_000_000, as }))
    expect(outcome).toMatch(/^200.*"failed".*limit of 1000000 values.*"valuesOmitted":true/)
  })

  it('refuses too many exact numbers in inputs, in JSON text and in a computed value', async () => {
    const numbers = (count) => `[${repeat(count, () => '12345678901234567890123', ',')}]`
    const message = 'exceeds the limit of 125000 numbers that a 64-bit float cannot hold'
    expect(await run(computing('size(inputs)'), numbers(990_000))).toContain(`inputs: ${message}`)
    expect(await run(computing('fromJson(inputs)'), `"${numbers(130_000)}"`)).toMatch(/"failed".*cost limit/)
    expect(await run(computing('[inputs, inputs]'), numbers(70_000))).toContain(message)
    expect(await run(computing('size(inputs)'), numbers(125_000))).toContain('"value":125000')
  })

  it('refuses a caller without the right before it reads the body', async () => {
    for (const route of ['POST /v1/workflows/w/runs', 'PUT /v1/kv/key']) {
      const [method, path] = route.split(' ')
      const headers = { authorization: `Bearer ${keyOf('viewer')}`, 'content-length': 30_000_000 }
      const pending = request(node.url + path, { method, headers }).on('error', () => null)
      pending.flushHeaders()
      const status = await new Promise((resolve) => pending.on('response', ({ statusCode }) => resolve(statusCode)))
      pending.destroy()
      expect(status).toBe(403)
    }
    const body = `{"inputs":${shapes['empty objects'](10_000_000)}}`
    expect((await send('POST /v1/workflows/w/runs', body, { role: 'viewer' })).status).toBe(403)
  })

  it.each([
    [
      'values',
      () => shapes['empty objects'](10_000_000),
      /^413.*the request body: exceeds the limit of 1000000 values/,
    ],
    ['layouts', () => shapes['new layouts'](15_000_000), /^413.*limit of 1000000 values/],
    ['depth', () => '['.repeat(8_000_000) + ']'.repeat(8_000_000), /^400.*limit of 128 levels/],
    ['key length', () => `{"${'k'.repeat(20_000)}":1}`, /^413.*limit of 16000 characters in a key/],
    ['fields', () => `1,${repeat(400_000, (index) => `"k${index}":1`, ',')}`, /^400.*limit of 200 fields/],
  ])('refuses a body by its %s', async (_, inputs, message) => {
    expect(await run(computing('1'), inputs())).toMatch(message)
  })

  it.each([
    ['tokens', () => `l: [${'1,'.repeat(580_000)}1]`, /limit of 500000 tokens/],
    ['JSON tokens', () => `{"l": [${'1,'.repeat(2_000_000)}1]}`, /limit of 500000 tokens/],
    [
      'expressions',
      () => `steps: {a: {sleepMs: 1}}\noutputs: {a: "${'${{1}}'.repeat(100_000)}"}`,
      /limit of 250000 tokens/,
    ],
    [
      'subschemas',
      () => JSON.stringify({ inputs: { allOf: Array.from({ length: 5000 }, () => ({})) } }),
      /limit of 2000 subschemas/,
    ],
  ])('refuses a definition by its %s', async (_, text, message) => {
    const response = await send('PUT /v1/workflows/w', text())
    expect([response.status, response.text]).toEqual([400, expect.stringMatching(message)])
  })

  it('refuses a value that is put together from parts within the limits', async () => {
    const definition = { steps: { a: { sleepMs: 0 } }, outputs: { list: Array(4).fill('${{ inputs }}') } }
    expect(await run(definition, `"${'a'.repeat(10_000_000)}"`)).toMatch(/"failed".*limit of 33554432 bytes/)
  })

  it('leaves out the tool that takes a list over the budget', async () => {
    const { text } = await send('GET /v1/servers/shaped')
    expect(text).toMatch(/tools\/list exceeds the limit of 500000 values/)
    const tools = (await send('GET /v1/tools')).text
    expect([tools.includes('shaped__large'), tools.includes('shaped__costly')]).toEqual([true, false])
  })

  describe.each(['legacy', 'modern'])('on /mcp in the %s era', (era) => {
    it('is refused where the node would parse or walk it', async () => {
      const inputs = `{"name":"w","inputs":${shapes['empty objects'](1_300_000)}}`
      expect(await callTool(era, 'quorate__run_workflow', inputs)).toMatch(/limit of 1000000 values/)
      await send('PUT /v1/workflows/shown', { expose: true, steps: { a: { sleepMs: 0 } } })
      await waitFor('the tool', async () => (await callTool(era, 'workflows__shown', '{}')).includes('runId'))
      expect(await callTool(era, 'workflows__shown', inputs)).toMatch(/limit of 1000000 values/)
      const exact = `{"list":[${repeat(130_000, () => '1e400', ',')}]}`
      expect(await callTool(era, 'workflows__shown', exact)).toMatch(/limit of 125000 numbers/)
      const meta = repeat(300_000, (index) => `"k${index}":0`, ',')
      expect(await callTool(era, 'shaped__make', '{}', meta)).toMatch(/^400.*limit of 10000 entries/)
      const blocks = JSON.stringify({ shape: 'empty objects', values: 5_000_000, as: 'content' })
      expect(await callTool(era, 'shaped__make', blocks)).toMatch(/limit of 100000 entries/)
      const members = JSON.stringify({ shape: 'one wide object', values: 3_000_000, as: 'result' })
      expect(await callTool(era, 'shaped__make', members)).toMatch(/limit of 10000 members/)
    })

    it('is relayed where the node only passes it on', async () => {
      const args = `{"shape":"empty objects","values":5000000,"list":${shapes['empty objects'](1_300_000)}}`
      expect(await callTool(era, 'shaped__make', args, `"quorate/idempotencyKey":"${era}"`)).toMatch(/^200.*\{\},\{\}/s)
    })
  })
})

describe('input just under the limits', () => {
  testShapes('common')

  it('checks uniqueItems over 10,000 objects', async () => {
    const rows = repeat(10_000, (id) => `{"id":${id},"name":"n"}`, ',')
    const definition = { inputs: { type: 'array', uniqueItems: true }, ...computing('1') }
    expect(await run(definition, `[${rows}]`)).toMatch(/"succeeded"/)
    expect(await run(definition, `[${rows},{"name":"n","id":7}]`)).toMatch(/^400.*items ## 7 and 10000 are identical/)
  })
})
