import { once } from 'node:events'
import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { SSEClientTransport } from '@modelcontextprotocol/sdk/client/sse.js'
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { McpServer as McpServer2 } from '@modelcontextprotocol/server'
import express from 'express'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { freePorts } from '../../../scripts/lib/free-ports.ts'
import { authenticate, openClient, textOf } from '../../library/helpers.ts'
import { waitFor } from '../../wait.ts'
import { answering, modernRequest } from '../modern-client.ts'

// The built package, loaded by Node itself, as a CommonJS program would load it.
const require = createRequire(import.meta.url)
const { connect, createNode, defineServer, QuorateError } = require('quorate')

const dir = realpathSync(mkdtempSync(path.join(tmpdir(), 'quorate-library-')))
const anyPort = '127.0.0.1:0'
const secret = 's'.repeat(32)
const configOf = (id, cluster = {}, peer = anyPort) => ({
  cluster,
  node: { id, dataDir: path.join(dir, id) },
  listen: { http: anyPort, raft: anyPort, peer },
  log: { level: 'error' },
})
const toolsOf = async (node, server) =>
  (await node.listTools()).filter((tool) => tool.server === server).map(({ name }) => name)
const next = (emitter, name) => new Promise((resolve) => emitter.once(name, resolve))
const said = (text) => ({ content: [{ type: 'text', text }] })

function serverWith(tools) {
  const server = defineServer({ name: 'test' })
  for (const [name, execute] of Object.entries(tools)) server.addTool({ name, execute })
  return server
}

async function startThree(prefix) {
  const join = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  return Promise.all(
    join.map((peer, at) =>
      createNode({
        config: configOf(`${prefix}${at + 1}`, { join, secret, bootstrapExpect: 3 }, peer),
        authenticate,
        ping: { intervalMs: 100 },
      }),
    ),
  )
}

let nodes = []
let n1, n2, n3
beforeAll(async () => {
  nodes = await startThree('n')
  ;[n1, n2, n3] = nodes
})
afterAll(async () => {
  await Promise.all(nodes.map((node) => node.close({ drain: false })))
  rmSync(dir, { recursive: true, force: true })
})

describe('composition', () => {
  it('follows a mounted server on every node, and not an imported one', async () => {
    const server = serverWith({ first: () => 'first' })
    await n1.mount('live', server)
    await n1.import('frozen', server)
    server.removeTool('first')
    for (const [at, node] of nodes.entries()) {
      server.addTool({ name: `late${at}`, execute: () => at })
      expect(textOf(await node.callTool(`live__late${at}`))).toBe(String(at))
    }
    expect(await toolsOf(n3, 'live')).toEqual(['live__late0', 'live__late1', 'live__late2'])
    expect(await toolsOf(n3, 'frozen')).toEqual(['frozen__first'])
    expect(textOf(await n3.callTool('frozen__first'))).toBe('first')
    await n1.unmount('live')
    await expect(n1.callTool('live__late0')).rejects.toMatchObject({ code: 'not-found' })
    await n1.mount('live', serverWith({ again: () => 'again' }))
    expect(await toolsOf(n1, 'live')).toEqual(['live__again'])
  })

  it('mounts and imports one SDK server at the same time, and mounts a factory of SDK 2', async () => {
    const sdk = new McpServer({ name: 'sdk', version: '1.0.0' })
    sdk.registerTool('team', {}, ({ authInfo }) => said(authInfo.extra.team))
    await Promise.all([n1.mount('sdk', sdk), n2.import('sdk-copy', sdk)])
    await n1.mount('sdk2', () => {
      const server = new McpServer2({ name: 'sdk2', version: '1.0.0' })
      server.registerTool('hi', {}, () => said('hi'))
      return server
    })
    sdk.registerTool('late', {}, () => said('late'))
    const { call } = await openClient(n3.urls.mcp)
    const results = await Promise.all(['sdk__late', 'sdk-copy__team', 'sdk2__hi'].map((name) => call(name)))
    expect(results.map(textOf)).toEqual(['late', 'blue', 'hi'])
    await expect(call('sdk-copy__late')).rejects.toThrow(/unknown tool/i)
    await n2.unmount('sdk-copy')
    expect(textOf(await call('sdk__team'))).toBe('blue')
  })

  it('keeps one connection to an SDK server instance, even if it offers tasks', async () => {
    const sdk = new McpServer({ name: 'sdk', version: '1.0.0' }, { capabilities: { tasks: {} } })
    sdk.registerTool('peer', {}, () => said(sdk.server.getClientVersion().name))
    await expect(n1.mount('tasks', sdk, { isolation: 'session' })).rejects.toThrow('needs a function')
    await n1.mount('tasks', sdk)
    onTestFinished(() => n1.unmount('tasks'))
    const { call } = await openClient(n1.urls.mcp)
    expect(textOf(await call('tasks__peer'))).toBe('quorate')
  })

  it("reports a server's reason for refusing a resource", async () => {
    const server = serverWith({})
    const team = { name: 'team', enum: ['blue'] }
    server.addResourceTemplate({ name: 'teams', uriTemplate: 'teams://{team}', arguments: [team], load: () => '' })
    await n1.mount('teams', server)
    onTestFinished(() => n1.unmount('teams'))
    await expect(n1.resources.read('teams://red')).rejects.toThrow('must be one of: blue')
  })

  it('proxies a block of servers, all or nothing', async () => {
    const remote = serverWith({ hi: () => 'remote' })
    await remote.start({ httpStream: { port: 0 } })
    onTestFinished(() => remote.stop())
    const good = { url: remote.url }
    await expect(n1.mount({ mcpServers: { good, bad: { command: 'no-such-command' } } })).rejects.toThrow(
      /"bad".*no-such-command/,
    )
    await n1.mount('good', remote.url)
    await n1.mount('team', { mcpServers: { good } })
    expect(textOf(await n2.callTool('team-good__hi'))).toBe('remote')
    await Promise.all([n1.unmount('team'), n1.unmount('good')])
    expect(await toolsOf(n1, 'team-good')).toEqual([])
  })

  it('explains a mount that cannot work', async () => {
    const server = serverWith({})
    await n1.mount('taken', server)
    await expect(n1.mount('taken', server)).rejects.toMatchObject({ code: 'conflict' })
    await expect(n1.mount('quorate', server)).rejects.toBeInstanceOf(QuorateError)
    await expect(n1.mount('a', server, { priorty: 1 })).rejects.toThrow('priority')
    await expect(n1.mount('a', () => Promise.reject(new Error('no licence')))).rejects.toThrow('no licence')
    await expect(n1.mount('a', defineServer({ name: 'a', authenticate: () => null }))).rejects.toThrow('createNode')
    await expect(n1.unmount('a')).rejects.toMatchObject({ code: 'not-found' })
  })

  it('gives roots to server-filesystem and updates them', async () => {
    let root = path.join(dir, 'n1')
    const args = [require.resolve('@modelcontextprotocol/server-filesystem/dist/index.js')]
    await n1.mount('fs', { command: process.execPath, args }, { roots: () => [root] })
    const isAllowed = async () => textOf(await n2.callTool('fs__list_allowed_directories')).includes(root)
    await waitFor('the first root', isAllowed)
    root = path.join(dir, 'n2')
    n1.notifyRootsChanged()
    await waitFor('the second root', isAllowed)
    await n1.unmount('fs')
  })
})

describe('a tool on another node than its client', () => {
  const server = serverWith({})
  beforeAll(() => n2.mount('far', server))

  it("gets each caller's session data and permissions", async () => {
    server.addTool({
      name: 'who',
      execute: async (_, { session, cluster }) =>
        `${session.id} ${await cluster.state.set('who', 1).then(
          () => 'wrote',
          ({ code }) => code,
        )}`,
    })
    const clients = await Promise.all(['ada', 'root'].map((user) => openClient(n1.urls.mcp, { user })))
    expect((await Promise.all(clients.map(({ call }) => call('far__who')))).map(textOf)).toEqual([
      'ada denied',
      'root wrote',
    ])
    await expect(openClient(n1.urls.mcp, { user: 'eve' })).rejects.toMatchObject({ code: 401 })
  })

  it('logs, reports progress, streams, samples and elicits', async () => {
    server.addTool({
      name: 'chatty',
      async execute(_, { log, reportProgress, streamContent, sample, elicit }) {
        log.info('quiet')
        log.warn('loud', { n: 1 })
        await reportProgress({ progress: 1, total: 2 })
        await streamContent({ type: 'text', text: 'part' })
        const { action } = await elicit({ message: 'Sure?', requestedSchema: { type: 'object', properties: {} } })
        return `${action} ${(await sample({ messages: [], maxTokens: 1 })).model}`
      },
    })
    const { client, call, received } = await openClient(n1.urls.mcp, { samples: true })
    await client.setLoggingLevel('warning')
    const progress = []
    expect(textOf(await call('far__chatty', {}, { onprogress: (update) => progress.push(update) }))).toBe(
      'decline model of ada',
    )
    expect(progress).toEqual([{ progress: 1, total: 2 }])
    expect(received('message')).toMatchObject([{ level: 'warning', data: { message: 'loud', context: { n: 1 } } }])
    expect(received('streamContent')).toMatchObject([said('part')])
    expect(textOf(await n1.callTool('far__chatty'))).toContain('needs a client that supports elicitation')
  })

  it('logs to and elicits from a stateless client', async () => {
    server.addTool({
      name: 'confirm',
      async execute(_, { log, elicit, session, sessionId }) {
        log.debug('quiet')
        log.info('asking')
        const { action } = await elicit({ message: 'Sure?', requestedSchema: { type: 'object', properties: {} } })
        return `${session.id} ${action} ${sessionId}`
      },
    })
    const options = {
      capabilities: { elicitation: {} },
      headers: { authorization: 'Bearer ada' },
      meta: { 'io.modelcontextprotocol/logLevel': 'info' },
    }
    const call = (params) => modernRequest(n1.urls.mcp, 'tools/call', { name: 'far__confirm', ...params }, options)
    const asked = await call({})
    expect(asked.notifications.map(({ params }) => params.data.message)).toEqual(['asking'])
    expect(textOf((await call(answering(asked.result, { action: 'decline' }))).result)).toBe('ada decline undefined')
  })

  it('is cancelled by its client, and reports masked errors to its node', async () => {
    const cancel = new AbortController()
    let signal
    server.addTool({ name: 'hang', execute: (_, context) => new Promise(() => (signal = context.signal)) })
    server.addTool({ name: 'crash', execute: () => Promise.reject(new Error('private')) })
    const { call } = await openClient(n1.urls.mcp)
    const hanging = call('far__hang', {}, { signal: cancel.signal })
    await waitFor('the call', () => signal)
    cancel.abort('enough')
    await expect(hanging).rejects.toThrow('enough')
    await waitFor('the abort', () => signal.aborted)
    const failed = next(n2, 'error')
    expect(textOf(await call('far__crash'))).not.toContain('private')
    expect(await failed).toMatchObject({ error: { message: 'private' }, session: { data: { id: 'ada' } } })
  })

  it('notifies the subscribers of a resource', async () => {
    server.addResource({ uri: 'far://logo', name: 'logo', load: () => Buffer.from('png') })
    const { client, received } = await openClient(n1.urls.mcp)
    expect((await client.readResource({ uri: 'far://logo' })).contents).toEqual([{ uri: 'far://logo', blob: 'cG5n' }])
    await client.subscribeResource({ uri: 'far://logo' })
    await server.sendResourceUpdated('far://logo')
    await waitFor('the update', () => received('resources/updated').length === 1)
  })
})

describe('sessions', () => {
  beforeAll(() =>
    Promise.all([
      n3.mount('extra', serverWith({ hi: () => 'hi' })),
      n2.mount(
        'self',
        serverWith({ roots: (_, { client }) => client.roots.length, hide: (_, { client }) => client.unmount('extra') }),
      ),
    ]),
  )

  it('emits connect, rootsChanged and disconnect wherever the client sends its requests', async () => {
    const [connected, first, disconnected] = ['connect', 'rootsChanged', 'disconnect'].map((name) => next(n1, name))
    const roots = [{ uri: 'file:///a' }]
    const { client, transport, call, received, moveTo } = await openClient(n1.urls.mcp, { roots, samples: true })
    const { session } = await connected
    expect((await first).roots).toEqual(roots)
    moveTo(n3.urls.mcp)
    await client.setLoggingLevel('debug')
    const second = next(session, 'rootsChanged')
    roots.push({ uri: 'file:///b', name: 'b' })
    await client.sendRootsListChanged()
    expect(await second).toEqual({ roots })
    expect(session).toMatchObject({
      data: { team: 'blue' },
      loggingLevel: 'debug',
      clientCapabilities: { roots: { listChanged: true } },
    })
    expect((await session.requestSampling({ messages: [], maxTokens: 1 })).model).toBe('model of ada')
    await waitFor('the roots on n2', async () => textOf(await call('self__roots')) === '2')
    await waitFor('pings', () => received('ping').length > 1)
    await transport.terminateSession()
    expect((await disconnected).session).toBe(session)
    expect(n1.sessions).not.toContain(session)
  })

  it('unmounts a server for one session on every node', async () => {
    const [mine, other] = [await openClient(n1.urls.mcp), await openClient(n1.urls.mcp)]
    await mine.call('self__hide')
    for (const node of nodes) {
      mine.moveTo(node.urls.mcp)
      await expect(mine.call('extra__hi')).rejects.toThrow(/unknown tool/i)
      expect(await mine.toolNames()).not.toContain('extra__hi')
    }
    await waitFor('the notification', () => mine.received('tools/list_changed').length > 0)
    expect(textOf(await other.call('extra__hi'))).toBe('hi')
    await n1.sessions.find(({ sessionId }) => sessionId === mine.transport.sessionId).mount('extra')
    expect(textOf(await mine.call('extra__hi'))).toBe('hi')
  })

  it("applies a connect listener before the first request, also at the server's own endpoint", async () => {
    n1.once('connect', ({ session }) => session.unmount('extra'))
    const { call, toolNames } = await openClient(`${n1.urls.mcp}/extra`)
    await expect(call('hi')).rejects.toThrow('unmounted in this session')
    expect(await toolNames()).toEqual([])
  })
})

describe('operations and embedding', () => {
  let app, base
  beforeAll(async () => {
    await n2.mount('echo', serverWith({ echo: (args) => args }))
    app = express().use('/raw', n1.handler).use(express.json()).use('/parsed', n1.handler).listen(0, '127.0.0.1')
    await once(app, 'listening')
    base = `http://127.0.0.1:${app.address().port}`
  })
  afterAll(() => app.close().closeAllConnections())

  it.each(['local', 'raw', 'parsed'])('offers the same operations: %s', async (way) => {
    const remote = connect(`${base}/${way}`, { apiKey: 'root' })
    onTestFinished(() => remote.close())
    const { state, servers, workflows, runs } = way === 'local' ? n1 : remote
    const key = `${way}/a b?ü`
    await state.set(key, { n: 1 })
    const changes = []
    onTestFinished(await state.subscribe(`${way}/*ü`, ({ oldValue, newValue }) => changes.push([oldValue, newValue])))
    await n3.state.set(`${way}/other`, 0)
    await n3.state.set(key, null)
    await expect(state.set(key, [], { ifRevision: 0 })).rejects.toMatchObject({ code: 'revision-mismatch' })
    expect([await state.get(key), await state.delete(key), await state.delete(key), await state.get(key)]).toEqual([
      null,
      true,
      false,
      undefined,
    ])
    await waitFor('both changes', () => changes.length === 2)
    expect(changes).toEqual([
      [{ n: 1 }, null],
      [null, undefined],
    ])
    expect(await servers.show('echo')).toMatchObject({ source: 'mounted', status: 'ready', tools: 1 })
    await workflows.apply(way, { steps: { a: { tool: 'echo__echo', arguments: { n: '${{ inputs.n }}' } } } })
    const { id } = await workflows.run(way, { n: 5 })
    expect(await runs.show(id)).toMatchObject({ status: 'succeeded', steps: { a: { output: { n: 5 } } } })
  })

  it.each(['raw', 'parsed'])('serves both MCP transports under an Express path: %s', async (way) => {
    const sse = new Client({ name: 'old', version: '1.0.0' })
    onTestFinished(() => sse.close())
    await sse.connect(
      new SSEClientTransport(new URL(`${base}/${way}/sse`), {
        requestInit: { headers: { authorization: 'Bearer ada' } },
      }),
    )
    for (const client of [sse, (await openClient(`${base}/${way}/mcp`)).client])
      expect((await client.callTool({ name: 'echo__echo', arguments: { a: 'ü' } })).structuredContent).toEqual({
        a: 'ü',
      })
    expect((await fetch(`${base}/${way}/v1/tools`)).status).toBe(401)
  })
})

describe('lifecycle', () => {
  it('finishes calls on close, and restarts from its data without the old mounts', async () => {
    const config = configOf('alone')
    const node = await createNode({ config })
    await expect(createNode({ config })).rejects.toMatchObject({ code: 'locked' })
    await node.state.set('kept', true)
    let finish
    await node.mount('slow', serverWith({ wait: () => new Promise((resolve) => (finish = resolve)) }))
    const call = node.callTool('slow__wait')
    await waitFor('the call', () => finish)
    setTimeout(() => finish('done'), 300)
    await Promise.all([node.close(), node.close()])
    expect(textOf(await call)).toBe('done')
    await expect(node.state.get('kept')).rejects.toMatchObject({ code: 'stopped' })
    const again = await createNode({ config })
    onTestFinished(() => again.close())
    expect(await again.state.get('kept')).toBe(true)
    await waitFor('the old tool to go', async () => (await again.listTools()).length === 0)
  })

  it('gives up a start when asked to, and refuses unknown options', async () => {
    const join = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    const config = configOf('waiting', { join, secret, bootstrapExpect: 3 })
    await expect(createNode({ config, signal: AbortSignal.timeout(300) })).rejects.toMatchObject({
      name: 'TimeoutError',
    })
    await expect(createNode({ config, authenticat: authenticate })).rejects.toThrow('unknown option "authenticat"')
  })

  it('balances three replicas, and keeps calls and subscriptions going when a node stops', async () => {
    const own = await startThree('m')
    onTestFinished(() => Promise.all(own.map((node) => node.close({ drain: false }))))
    const [m1, m2] = own
    await Promise.all(own.map((node) => node.mount('where', serverWith({ node: () => node.id }))))
    const remote = connect(
      own.map(({ urls }) => urls.http),
      { apiKey: 'root' },
    )
    onTestFinished(() => remote.close())
    const values = []
    await remote.state.subscribe('count', ({ newValue }) => values.push(newValue))
    const servedBy = async () => {
      const ids = new Set()
      for (let n = 0; n < 12; n += 1) ids.add(textOf(await remote.callTool('where__node')))
      return ids
    }
    expect(await servedBy()).toEqual(new Set(['m1', 'm2', 'm3']))
    await m2.state.set('count', 1)
    await m1.close({ drain: false })
    await waitFor('a leader', () => m2.state.set('count', 2, { idempotencyKey: 'two' }).catch(() => false))
    await waitFor('the second value', () => values.length > 1)
    expect(values).toEqual([1, 2])
    expect(await servedBy()).toEqual(new Set(['m2', 'm3']))
  })
})
