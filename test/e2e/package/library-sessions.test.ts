// What a tool and a session can do on one node that runs in this process.
import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { authenticate, openClient, textOf } from '../../library/helpers.ts'
import { waitFor } from '../../wait.ts'

const { connect, createNode, defineServer, proxy } = createRequire(import.meta.url)('quorate')
const dataDir = mkdtempSync(path.join(tmpdir(), 'quorate-sessions-'))
let node

beforeAll(async () => {
  const listen = { http: '127.0.0.1:0', raft: '127.0.0.1:0', peer: '127.0.0.1:0' }
  const auth = { roles: { narrow: { tools: ['mine__who'] } } }
  const narrow = (request) => request.headers.authorization === 'Bearer cy' && { id: 'cy', roles: ['narrow'] }
  node = await createNode({
    config: { node: { dataDir }, listen, auth, log: { level: 'error' } },
    authenticate: (request) => authenticate(request) ?? narrow(request),
  })
})
afterAll(async () => {
  await node.close({ drain: false })
  rmSync(dataDir, { recursive: true, force: true })
})

function serverOf(owner) {
  const server = defineServer({ name: owner })
  server.addTool({ name: 'who', execute: () => owner })
  server.addTool({
    name: 'ask',
    execute: async (_, { sample }) => (await sample({ messages: [], maxTokens: 1 })).model,
  })
  server.addResource({ name: 'today', uri: 'notes://today', load: () => owner })
  return server
}

async function open(options) {
  const opened = await openClient(node.urls.mcp, options)
  const session = await waitFor('the session', () =>
    node.sessions.find((each) => each.sessionId === opened.transport.sessionId),
  )
  return { ...opened, session }
}

it("keeps a server's own state for a caller who may not write, and explains a denial", async () => {
  const server = defineServer({ name: 'counter' })
  server.addTool({ name: 'own', execute: (_, { state }) => state.set('n', 1).then(() => state.list()) })
  server.addTool({ name: 'shared', execute: (_, { cluster }) => cluster.state.set('n', 1) })
  await node.mount('counter', server)
  onTestFinished(() => node.unmount('counter'))
  const remote = connect(node.urls.http, { apiKey: 'ada' })
  onTestFinished(() => remote.close())
  expect(JSON.parse(textOf(await remote.callTool('counter__own')))).toMatchObject([{ key: 'n', value: 1 }])
  expect(await node.state.get('servers/counter/n')).toBe(1)
  expect(textOf(await remote.callTool('counter__shared'))).toMatch(/may not .*kv\.put.*context\.state/)
})

it('gives two sessions different servers of one name, within their roles', async () => {
  const [ada, bob, cy] = [await open({ samples: true }), await open({ user: 'bob' }), await open({ user: 'cy' })]
  await expect(ada.session.mount('unknown')).rejects.toMatchObject({ code: 'not-found' })
  const own = serverOf('ada')
  await Promise.all([ada.session.mount('mine', own), ada.session.mount('mine', own)])
  await expect(bob.call('mine__who')).rejects.toThrow(/unknown tool/i)
  await expect(node.callTool('mine__who')).rejects.toMatchObject({ code: 'not-found' })
  await bob.session.mount('mine', serverOf('bob'))
  await cy.session.mount('mine', serverOf('cy'))
  expect(await Promise.all([ada, bob, cy].map(async ({ call }) => textOf(await call('mine__who'))))).toEqual([
    'ada',
    'bob',
    'cy',
  ])
  expect(textOf(await ada.call('mine__ask'))).toBe('model of ada')
  expect(await cy.toolNames()).toEqual(['mine__who'])
  await expect(cy.call('mine__ask')).rejects.toThrow(/unknown tool/i)
  await waitFor('the notification', () => ada.received('tools/list_changed').length > 0)
  await ada.session.unmount('mine')
  expect(await ada.toolNames()).not.toContain('mine__who')
})

it('lists the same URI of a mounted, a proxied and a session server, and reads each', async () => {
  const remote = serverOf('b')
  await remote.start({ httpStream: { port: 0 } })
  onTestFinished(() => node.unmount('b').then(() => remote.stop()))
  await node.mount('a', serverOf('a'))
  onTestFinished(() => node.unmount('a'))
  await node.mount('b', proxy({ url: remote.url }))
  const { client, session, call } = await open({ samples: true })
  await session.mount('c', serverOf('c'))
  expect(textOf(await call('b__ask'))).toBe('model of ada')
  const { resources } = await client.listResources()
  const texts = await Promise.all(
    resources.map(async ({ uri }) => (await client.readResource({ uri })).contents[0].text),
  )
  expect(new Set(texts)).toEqual(new Set(['a', 'b', 'c']))
})
