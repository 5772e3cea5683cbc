// Middleware, handlers, proxies, session mounts and `connectServers`, all without a node.
import { once } from 'node:events'
import { createServer } from 'node:http'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import express from 'express'
import { describe, expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { connectServers, defineServer, proxy, UserError } from '../../../src/index.ts'
import { modernRequest } from '../../e2e/modern-client.ts'
import { fixture } from '../../e2e/server-api.ts'
import { waitFor } from '../../wait.ts'
import { authenticate, openClient, textOf } from '../../library/helpers.ts'

const logger = { debug() {}, info() {}, warn() {}, error() {} }

function notes(owner, options = {}) {
  const server = defineServer({ name: owner, logger, ...options })
  server.addTool({
    name: 'say',
    parameters: z.object({ text: z.string() }),
    execute: ({ text }) => `${owner}: ${text}`,
  })
  server.addTool({ name: 'link', execute: () => ({ type: 'resource_link', name: 'n', uri: 'notes://id/7' }) })
  server.addTool({
    name: 'ask',
    async execute(_, { sample, reportProgress }) {
      await reportProgress({ progress: 1 })
      return (await sample({ messages: [], maxTokens: 1 })).model
    },
  })
  server.addResource({ name: 'today', uri: 'notes://today', load: () => owner })
  server.addResourceTemplate({ name: 'note', uriTemplate: 'notes://id/{id}', load: ({ id }) => `${owner} ${id}` })
  server.addPrompt({ name: 'hi', arguments: [{ name: 'to', enum: ['ada'] }], load: ({ to }) => `hi ${to}` })
  return server
}

async function serve(server) {
  await server.start({ httpStream: { port: 0 } })
  onTestFinished(() => server.stop())
  return server.url
}

const read = async (client, uri) => (await client.readResource({ uri })).contents[0]

/** A stdio server without dependencies, whose one tool returns its pid. */
const pidServer = {
  command: process.execPath,
  args: [
    '-e',
    `require('readline').createInterface({ input: process.stdin }).on('line', (line) => {
      const { id, method, params } = JSON.parse(line)
      if (params?.arguments?.exit) process.exit(1)
      const result = {
        initialize: { protocolVersion: '2025-06-18', capabilities: { tools: {} }, serverInfo: { name: 'p', version: '1' } },
        'tools/list': { tools: [{ name: 'pid', inputSchema: { type: 'object' } }] },
        'tools/call': { content: [{ type: 'text', text: String(process.pid) }] },
      }[method]
      const answer = result ? { result } : { error: { code: -32601, message: 'no' } }
      if (id !== undefined) console.log(JSON.stringify({ jsonrpc: '2.0', id, ...answer }))
    })`,
  ],
}

function isAlive(pid) {
  try {
    return process.kill(Number(pid), 0)
  } catch {
    return false
  }
}

describe('middleware', () => {
  it('wraps calls, reads and prompts, outermost first, also through a mount', async () => {
    const [outer, inner, seen] = [defineServer({ name: 'outer' }), notes('inner'), []]
    const record = (label) => (call, next) => {
      seen.push(`${label} ${call.name}`)
      return next()
    }
    outer.use(record('first'))
    outer.use(record('second'))
    inner.use(record('inner'))
    inner.use((call, next) => next({ arguments: { ...call.arguments, text: 'changed' } }))
    await outer.mount('in', inner)
    const { client, call } = await openClient(await serve(outer))
    expect(textOf(await call('in__say'))).toBe('inner: changed')
    expect(seen.splice(0)).toEqual(['first in__say', 'second in__say', 'inner say'])
    await read(client, 'notes://id/1')
    await client.getPrompt({ name: 'in__hi' })
    expect(seen.filter((line) => line.startsWith('inner'))).toEqual(['inner notes://id/1', 'inner hi'])
  })

  it('leaves no unhandled rejection if it does not await a call that fails', async () => {
    const server = notes('a')
    server.addTool({ name: 'fail', execute: () => Promise.reject(new Error('failed')) })
    server.use((_, next) => (void next(), { content: [{ type: 'text', text: 'started' }] }))
    expect(textOf(await (await openClient(await serve(server))).call('fail'))).toBe('started')
  })

  it('can refuse or answer, but not past canAccess, and must return a result', async () => {
    const server = notes('a')
    server.addTool({ name: 'secret', canAccess: () => false, execute: () => 'secret' })
    server.use(({ name }) => {
      if (name === 'say') throw new UserError('over quota')
      return name === 'ask' ? undefined : { content: [{ type: 'text', text: 'cached' }] }
    })
    const { call } = await openClient(await serve(server))
    const texts = await Promise.all(['say', 'link', 'secret', 'ask'].map(async (name) => textOf(await call(name))))
    expect(texts).toEqual([
      'over quota',
      'cached',
      expect.stringMatching(/denied/),
      expect.stringMatching(/internal error/),
    ])
  })
})

describe('a server inside an application', () => {
  it('serves both eras in Express, behind a body parser', async () => {
    const server = notes('a', { authenticate })
    const listener = createServer(express().use(express.json()).all('/api/mcp', server.handler))
    await once(listener.listen(0, '127.0.0.1'), 'listening')
    onTestFinished(() => server.stop().then(() => void listener.close()))
    const url = `http://127.0.0.1:${listener.address().port}/api/mcp`
    expect(textOf(await (await openClient(url, { samples: true })).call('ask'))).toBe('model of ada')
    const headers = { authorization: 'Bearer bob' }
    const { result } = await modernRequest(url, 'tools/call', { name: 'say', arguments: { text: 'b' } }, { headers })
    expect(textOf(result)).toBe('a: b')
    await expect(openClient(url, { user: 'eve' })).rejects.toMatchObject({ code: 401 })
    expect(
      (await fetch(url, { method: 'POST', headers: { ...headers, origin: 'https://other.example' } })).status,
    ).toBe(403)
  })

  it('answers web requests, with streams, and without a socket', async () => {
    const server = notes('a')
    onTestFinished(() => server.stop())
    const client = new Client({ name: 'tester', version: '1.0.0' })
    await expect(server.fetch({ req: {} })).rejects.toThrow('context.req.raw')
    const changes = []
    client.fallbackNotificationHandler = async ({ method }) => void changes.push(method)
    const direct = (url, init) => server.fetch(new Request(url, init))
    await client.connect(new StreamableHTTPClientTransport(new URL('https://shop.example/mcp'), { fetch: direct }))
    const text = 'é'.repeat(300_000)
    expect(textOf(await client.callTool({ name: 'say', arguments: { text } }))).toBe(`a: ${text}`)
    server.removeTool('say')
    await waitFor('the notification', () => changes.includes('notifications/tools/list_changed'))
    await client.close()
  })
})

describe.each([
  ['mounted', (server) => server],
  ['proxied', async (server) => proxy({ url: await serve(server) })],
  ['proxied legacy', async (server) => proxy({ url: await serve(server), protocol: 'legacy' })],
])('two %s servers', (_, reach) => {
  async function gateway() {
    const [outer, b] = [defineServer({ name: 'outer' }), notes('b')]
    await outer.mount('a', await reach(notes('a')))
    await outer.mount('b', await reach(b))
    return { outer, b, ...(await openClient(await serve(outer), { samples: true })) }
  }

  it('can both be read where their URIs are the same', async () => {
    const { client, call, b, received } = await gateway()
    const uris = (await client.listResources()).resources.map(({ uri }) => uri)
    expect(await Promise.all(uris.map((uri) => read(client, uri)))).toEqual([
      { uri: 'notes://today', text: 'a' },
      { uri: 'link://quorate/b/notes%3A%2F%2Ftoday', text: 'b' },
    ])
    const { resourceTemplates } = await client.listResourceTemplates()
    const expanded = resourceTemplates.map(({ uriTemplate }) => read(client, uriTemplate.replace('{id}', 'x%2Fy')))
    expect((await Promise.all(expanded)).map(({ text }) => text)).toEqual(['a x/y', 'b x/y'])
    expect((await read(client, (await call('b__link')).content[0].uri)).text).toBe('b 7')
    await client.subscribeResource({ uri: uris[1] })
    await waitFor('the update', () => b.sendResourceUpdated('notes://today').then(() => received('updated').length > 0))
    expect(received('updated')[0]).toMatchObject({ uri: uris[1] })
  })

  it('pass on requests to the client, progress, completions, errors and changes', async () => {
    const { client, call, toolNames, b, outer } = await gateway()
    const progress = []
    expect(textOf(await call('b__ask', {}, { onprogress: (each) => progress.push(each) }))).toBe('model of ada')
    expect(progress).toEqual([{ progress: 1 }])
    const answer = { model: 'stateless', role: 'assistant', content: { type: 'text', text: '' } }
    const ask = (more) =>
      modernRequest(outer.url, 'tools/call', { name: 'b__ask', ...more }, { capabilities: { sampling: {} } })
    const { inputRequests, requestState } = (await ask()).result
    const stateless = await ask({ requestState, inputResponses: { [Object.keys(inputRequests)[0]]: answer } })
    expect(textOf(stateless.result)).toBe('stateless')
    const argument = { name: 'to', value: 'a' }
    expect((await client.complete({ ref: { type: 'ref/prompt', name: 'b__hi' }, argument })).completion.values).toEqual(
      ['ada'],
    )
    await expect(client.getPrompt({ name: 'b__hi', arguments: { to: 'eve' } })).rejects.toThrow('must be one of')
    b.addTool({ name: 'late', execute: () => 'late' })
    await waitFor('the new tool', async () => (await toolNames()).includes('b__late'))
  })
})

describe('a proxy of several servers', () => {
  it('serves them under the names that connectServers gives them', async () => {
    const [a, b] = [notes('a'), notes('b')]
    const mcpServers = { a: { url: await serve(a) }, b: { url: await serve(b) } }
    const { client, call, toolNames, received } = await openClient(await serve(proxy({ mcpServers }, { logger })))
    expect(await toolNames()).toEqual(expect.arrayContaining(['a__say', 'b__say']))
    expect(textOf(await call('b__say', { text: 'x' }))).toBe('b: x')
    expect((await read(client, (await call('b__link')).content[0].uri)).text).toBe('b 7')
    const uris = (await client.listResources()).resources.map(({ uri }) => uri)
    expect(await Promise.all(uris.map(async (uri) => (await read(client, uri)).text))).toEqual(['b', 'a'])
    await client.subscribeResource({ uri: uris[0] })
    await waitFor('an update', async () => (await b.sendResourceUpdated('notes://today'), received('updated')[0]))
    expect(received('updated')[0]).toEqual({ uri: uris[0] })
  })
})

describe('a proxied command', () => {
  it('is restarted after a crash, whose outcome is unknown, and ends with its last user', async () => {
    const [outer, child] = [defineServer({ name: 'outer' }), proxy(pidServer, { logger })]
    await outer.mount('p', child)
    await outer.import('copy', child)
    const { call } = await openClient(await serve(outer))
    const first = textOf(await call('p__pid'))
    await expect(call('p__pid', { exit: true })).rejects.toMatchObject({ data: { retry: 'outcome-unknown' } })
    const second = await waitFor('the restart', () => call('p__pid').then(textOf, () => undefined))
    expect(second).not.toBe(first)
    await outer.unmount('p')
    expect(textOf(await call('copy__pid'))).toBe(second)
    await outer.stop()
    expect(isAlive(second)).toBe(false)
  })

  it('says why it cannot be mounted, and leaves the name free', async () => {
    const outer = defineServer({ name: 'outer' })
    await expect(outer.mount('p', proxy({ command: 'no-such-command' }, { logger }))).rejects.toThrow('no-such-command')
    await expect(outer.mount('p', proxy({ ...pidServer, sandbox: true }))).rejects.toThrow('"sandbox" needs a node')
    const listening = proxy({ ...pidServer, listen: { port: 8000 } })
    await expect(outer.mount('p', listening)).rejects.toThrow('"listen" needs a node')
    await expect(outer.mount('p', { url: 'http://127.0.0.1:1' })).rejects.toThrow('proxy({ url })')
    await outer.mount('p', notes('a'))
  })
})

describe("a session's mounts", () => {
  it('serve that session alone, and end with it', async () => {
    const server = defineServer({ name: 'outer' })
    await server.mount('shared', notes('shared'))
    const url = await serve(server)
    const [mine, other] = [await openClient(url), await openClient(url)]
    const session = await waitFor('the session', () =>
      server.sessions.find((each) => each.sessionId === mine.transport.sessionId),
    )
    const own = proxy(pidServer)
    await Promise.all([session.mount('mine', own), session.mount('mine', own)])
    await expect(session.mount('mine', notes('b'))).rejects.toMatchObject({ code: 'conflict' })
    await session.mount('mine', own)
    const pid = textOf(await mine.call('mine__pid'))
    await waitFor('the notification', () => mine.received('tools/list_changed').length > 0)
    await expect(other.call('mine__pid')).rejects.toThrow('unknown tool')
    await expect(session.mount('unknown')).rejects.toMatchObject({ code: 'not-found' })
    await expect(session.mount('shared', notes('b'))).rejects.toMatchObject({ code: 'conflict' })
    await session.unmount('shared')
    server.addTool({ name: 'late', execute: () => 'late' })
    expect(await mine.toolNames()).toEqual(['late', 'mine__pid'])
    await expect(read(mine.client, 'link://quorate/shared/notes%3A%2F%2Ftoday')).rejects.toThrow('not found')
    await session.mount('shared')
    expect(await mine.toolNames()).toContain('shared__say')
    await mine.transport.terminateSession()
    await waitFor('the end of the process', () => !isAlive(pid))
  })
})

describe('connectServers', () => {
  it('gives one client for commands and URLs', async () => {
    const mcpServers = { a: { url: await serve(notes('a')) }, b: { url: await serve(notes('b')) }, p: pidServer }
    const sample = () => ({ model: 'mine', role: 'assistant', content: { type: 'text', text: '' } })
    const client = await connectServers({ mcpServers, sample })
    onTestFinished(() => client.close())
    expect(await client.listTools()).toContainEqual(expect.objectContaining({ name: 'p__pid', server: 'p' }))
    const progress = []
    expect(textOf(await client.callTool('b__ask', {}, { onProgress: (each) => progress.push(each) }))).toBe('mine')
    expect(progress).toEqual([{ progress: 1 }])
    const templates = (await client.listResourceTemplates()).map(({ uriTemplate }) => uriTemplate.replace('{id}', '1'))
    const uris = [...(await client.listResources()).map(({ uri }) => uri), ...templates]
    const texts = await Promise.all(uris.map(async (uri) => (await client.readResource(uri)).contents[0].text))
    expect(new Set(texts)).toEqual(new Set(['a', 'b', 'a 1', 'b 1']))
    expect((await client.getPrompt('a__hi', { to: 'ada' })).messages[0].content.text).toBe('hi ada')
    await expect(client.callTool('a__nothing')).rejects.toMatchObject({ code: 'not-found' })
    await expect(client.callTool({ name: 'p__pid' })).rejects.toThrow('a name and arguments')
    const pid = textOf(await client.callTool('p__pid'))
    await client.close()
    expect(isAlive(pid)).toBe(false)
    await expect(client.callTool('p__pid')).rejects.toMatchObject({ code: 'stopped' })
  })

  it.each([
    ['paths', ['/srv/a b'], 'file:///srv/a%20b'],
    ['a callback', async (server) => [`/srv/${server}`], 'file:///srv/a'],
  ])('gives the servers roots from %s', async (_, roots, uri) => {
    const server = defineServer({ name: 'a', logger })
    const seen = []
    server.addTool({ name: 'nothing', execute: () => '' })
    server.on('rootsChanged', (event) => seen.push(...event.roots))
    const client = await connectServers({ mcpServers: { a: { url: await serve(server) } }, roots })
    onTestFinished(() => client.close())
    await client.callTool('a__nothing')
    await waitFor('the roots', () => seen.some((root) => root.uri === uri))
    expect(seen).toContainEqual({ uri })
  })

  it('fails with the first server that cannot start, or reports it', async () => {
    const mcpServers = { p: pidServer, bad: { command: 'no-such-command' } }
    await expect(connectServers({ mcpServers, logger })).rejects.toThrow(/bad.*no-such-command/)
    const client = await connectServers({ mcpServers, logger, failFast: false })
    onTestFinished(() => client.close())
    expect(client.servers.filter(({ status }) => status === 'ready')).toMatchObject([{ name: 'p' }])
  })
})

it.each([
  ['passes them on without authentication', {}, {}, { roots: [{ uri: 'file:///client' }] }],
  ['refuses with authentication', {}, { authenticate }, { code: -32_601 }],
  ['follows its entry', { roots: 'client' }, { authenticate }, { roots: [{ uri: 'file:///client' }] }],
])("a proxy whose command asks for a client's roots %s", async (_, entry, options, expected) => {
  const url = await serve(proxy({ ...fixture('asking'), ...entry }, { logger, ...options }))
  const { call } = await openClient(url, { roots: [{ uri: 'file:///client' }], samples: true })
  expect((await call('ask')).structuredContent.answers['roots/list']).toMatchObject(expected)
})
