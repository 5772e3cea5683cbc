import { execFileSync } from 'node:child_process'
import path from 'node:path'
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { StdioClientTransport } from '@modelcontextprotocol/client/stdio'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { metaKeys } from '../../../src/mcp/protocol/modern.ts'
import { makeServer } from '../../fixtures/standalone-server.mjs'
import { authenticate, openClient, textOf } from '../../library/helpers.ts'
import { waitFor } from '../../wait.ts'
import { answering, modernRequest } from '../modern-client.ts'

const program = path.join(import.meta.dirname, '../../fixtures/standalone-server.mjs')
const capabilities = { elicitation: {}, sampling: {} }
const headersOf = (user) => ({ authorization: `Bearer ${user}` })
const server = makeServer({ authenticate })
beforeAll(() => server.start({ httpStream: { port: 0 } }))
afterAll(() => server.stop())

describe.each([
  [
    'HTTP',
    () => new StreamableHTTPClientTransport(new URL(server.url), { requestInit: { headers: headersOf('bob') } }),
  ],
  ['stdio', () => new StdioClientTransport({ command: process.execPath, args: [program] })],
])('a 2026-07-28 client over %s', (_, transport) => {
  const client = new Client(
    { name: 'test', version: '1' },
    { capabilities, versionNegotiation: { mode: { pin: '2026-07-28' } } },
  )
  const call = (name, options = {}) => client.callTool({ name }, options)
  const counts = async () => (await call('counts')).structuredContent
  /** Before a test has added one. */
  let tools
  beforeAll(async () => {
    await client.connect(transport())
    ;({ tools } = await client.listTools())
  })
  afterAll(() => client.close())

  it('uses tools, resources, prompts and completion', async () => {
    expect(client.getInstructions()).toBe('Ask first.')
    expect(tools.map(({ name }) => name)).toEqual(['counts', 'ask', 'wait', 'log', 'change'])
    expect((await client.readResource({ uri: 'notes://one' })).contents).toMatchObject([{ text: 'first' }])
    await expect(client.readResource({ uri: 'notes://none' })).rejects.toMatchObject({ code: -32_602 })
    await expect(call('absent')).rejects.toThrow('unknown tool')
    const { messages } = await client.getPrompt({ name: 'greet', arguments: { who: 'ada' } })
    expect(messages[0].content.text).toBe('Hello ada')
    const { completion } = await client.complete({
      ref: { type: 'ref/prompt', name: 'greet' },
      argument: { name: 'who', value: 'a' },
    })
    expect(completion.values).toEqual(['ada'])
  })

  it('answers two rounds of input while the tool runs once', async () => {
    client.setRequestHandler('elicitation/create', () => ({ action: 'decline' }))
    client.setRequestHandler('sampling/createMessage', () => ({
      model: 'm',
      role: 'assistant',
      content: { type: 'text', text: 'sampled' },
    }))
    const { asked } = await counts()
    expect(textOf(await call('ask'))).toBe('decline sampled')
    expect((await counts()).asked).toBe(asked + 1)
  })

  it('receives progress and cancels', async () => {
    const controller = new AbortController()
    await expect(
      call('wait', { signal: controller.signal, onprogress: () => controller.abort('enough') }),
    ).rejects.toThrow('enough')
    await waitFor('the cancellation', async () => (await counts()).cancelled === 1)
  })

  it('listens for changes', async () => {
    const seen = []
    client.setNotificationHandler('notifications/tools/list_changed', () => void seen.push('tools'))
    client.setNotificationHandler('notifications/resources/updated', ({ params }) => void seen.push(params.uri))
    await client.listen({ toolsListChanged: true, resourceSubscriptions: ['notes://one'] })
    await call('change')
    await waitFor('both notifications', () => seen.length >= 2)
    expect(seen).toEqual(['tools', 'notes://one'])
  })
})

const callAs = (user, params, options = {}) =>
  modernRequest(server.url, 'tools/call', params, { capabilities, headers: headersOf(user), ...options })

it('authenticates clients of both eras on one URL', async () => {
  expect((await callAs('nobody', { name: 'team' })).status).toBe(401)
  expect(textOf((await callAs('bob', { name: 'team' })).result)).toContain('denied')
  expect(textOf((await callAs('ada', { name: 'team' })).result)).toBe('ada')
  expect(textOf(await (await openClient(server.url)).call('team'))).toBe('ada')
})

it('accepts a requestState once, from its own user and request', async () => {
  const retry = { name: 'ask', ...answering((await callAs('ada', { name: 'ask' })).result, { action: 'decline' }) }
  expect((await callAs('bob', retry)).error.code).toBe(-32_602)
  for (const change of [{ name: 'log' }, { arguments: { a: 1 } }, { requestState: 'x' }])
    expect((await callAs('ada', { ...retry, ...change })).error.code).toBe(-32_602)
  expect((await callAs('ada', retry)).result.resultType).toBe('input_required')
  expect((await callAs('ada', retry)).error.message).toContain('already ended')
})

it('follows the log level, capabilities and headers of each request', async () => {
  expect((await callAs('ada', { name: 'log' })).notifications).toEqual([])
  const { notifications } = await callAs('ada', { name: 'log' }, { meta: { [metaKeys.logLevel]: 'info' } })
  expect(notifications).toMatchObject([{ params: { level: 'warning' } }])
  expect(textOf((await callAs('ada', { name: 'ask' }, { capabilities: {} })).result)).toContain('supports elicitation')
  const headers = { ...headersOf('ada'), 'mcp-name': 'other' }
  expect(await callAs('ada', { name: 'log' }, { headers })).toMatchObject({ status: 400, error: { code: -32_020 } })
})

it('exits when stdin closes, although a call waits for input', () => {
  const _meta = { [metaKeys.protocolVersion]: '2026-07-28', [metaKeys.clientCapabilities]: capabilities }
  const input = `${JSON.stringify({ jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name: 'ask', _meta } })}\n`
  const output = execFileSync(process.execPath, [program], { input, encoding: 'utf8', timeout: 60_000 })
  expect(JSON.parse(output).result.resultType).toBe('input_required')
})
