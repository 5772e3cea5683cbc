/** Changed rights and rate limits, on one embedded node. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { z } from 'zod'
import { openClient } from '../../library/helpers.ts'
import { waitFor } from '../../wait.ts'

const { createNode, defineServer } = createRequire(import.meta.url)('quorate')

const dir = mkdtempSync(path.join(tmpdir(), 'quorate-access-'))
const file = path.join(dir, 'cluster.json')
const anyPort = '127.0.0.1:0'
const keyRoles = {
  root: ['admin'],
  reader: ['reader'],
  promoted: ['small'],
  watcher: ['operator'],
  ada: ['limited'],
  bob: ['limited'],
  cy: ['limited'],
  dee: ['wide'],
}
const rateLimit = { requests: 2, perMs: 600_000 }
const roles = {
  limited: { tools: ['notes__first'], rateLimit },
  wide: { tools: ['*'], prompts: ['*'], resources: ['*'], rateLimit },
  reader: { tools: ['*'], resources: ['note://*'] },
  small: { tools: ['notes__first'] },
}
const server = defineServer({ name: 'notes' })
let node

function writeConfig() {
  const apiKeys = Object.entries(keyRoles).map(([name, held]) => ({ name, key: name, roles: held }))
  const listen = { http: anyPort, raft: anyPort, peer: anyPort }
  const own = { id: 'n1', dataDir: path.join(dir, 'data') }
  writeFileSync(file, JSON.stringify({ node: own, listen, log: { level: 'error' }, auth: { apiKeys, roles } }))
}

function send(user, route) {
  const [method, target] = route.split(' ')
  const headers = { 'x-api-key': user, 'content-type': 'application/json' }
  return fetch(node.urls.http + target, { method, headers, ...(method === 'POST' && { body: '{}' }) })
}

async function reload() {
  writeConfig()
  expect((await send('root', 'POST /v1/config/reload')).status).toBe(200)
}

beforeAll(async () => {
  writeConfig()
  node = await createNode({ config: file })
  for (const name of ['first', 'second']) {
    server.addTool({ name, execute: () => name })
    server.addResource({ name, uri: `note://${name}`, load: () => ({ text: name }) })
  }
  await node.mount('notes', server)
})

afterAll(async () => {
  await node?.close({ drain: false })
  rmSync(dir, { recursive: true, force: true })
})

it('stops the updates of a resource that a narrowed role excludes, and announces the new list', async () => {
  const { client, received } = await openClient(node.urls.mcp, { user: 'reader' })
  const uris = ['note://first', 'note://second']
  for (const uri of uris) await client.subscribeResource({ uri })
  roles.reader.resources = ['note://second']
  await reload()
  for (const uri of uris) await server.sendResourceUpdated(uri)
  await waitFor('the allowed update', () => received('updated').some(({ uri }) => uri === 'note://second'))
  expect(received('updated')).toEqual([{ uri: 'note://second' }])
  await waitFor('list_changed', () => received('resources/list_changed').length > 0)
})

it('announces the tools of a role that a key gains', async () => {
  const { received, toolNames } = await openClient(node.urls.mcp, { user: 'promoted' })
  expect(await toolNames()).toEqual(['notes__first'])
  const before = received('tools/list_changed').length
  keyRoles.promoted.push('client')
  await reload()
  await waitFor('list_changed', () => received('tools/list_changed').length > before)
  expect(await toolNames()).toContain('notes__second')
})

it("ends a tool's subscription when the caller's key is revoked", async () => {
  const seen = []
  const onError = ({ code }) => seen.push(code)
  server.addTool({
    name: 'watch',
    async execute(_, { cluster }) {
      await cluster.state.subscribe('job', ({ newValue }) => seen.push(newValue), { onError })
    },
  })
  await send('watcher', 'POST /v1/tools/notes__watch/call')
  await node.state.set('job', 'before')
  await waitFor('the first change', () => seen.length === 1)
  await send('root', 'DELETE /v1/keys/watcher')
  await node.state.set('job', 'after')
  await waitFor('the subscription to end', () => seen.length > 1)
  expect(seen).toEqual(['before', 'denied'])
})

it('counts denied operations against the rate limit', async () => {
  const statuses = []
  for (const route of ['GET /v1/keys', 'POST /v1/tools/notes__second/call', 'GET /v1/keys'])
    statuses.push((await send('ada', route)).status)
  expect(statuses).toEqual([403, 403, 429])
})

it.each([
  ['denied calls', 'bob', { method: 'tools/call', params: { name: 'second' } }, 'may not'],
  ['non-standard methods', 'dee', { method: 'notes/reindex' }, 'Method not found'],
])('counts %s against the rate limit, but not lists', async (_, user, request, error) => {
  const { client, toolNames } = await openClient(`${node.urls.mcp}/notes`, { user })
  for (const expected of [error, error, 'rate limit exceeded']) {
    expect(await toolNames()).toContain('first')
    await expect(client.request(request, z.object({}))).rejects.toThrow(expected)
  }
})

it('counts calls of hidden tools, and records those over the limit as rate-limited', async () => {
  const { call } = await openClient(node.urls.mcp, { user: 'cy' })
  for (let n = 0; n < 3; n++) await expect(call('notes__second')).rejects.toThrow('Unknown tool')
  const { records } = await (await send('root', 'GET /v1/audit?principal=key:cy')).json()
  expect(records.map(({ code }) => code)).toEqual(['rate-limited', 'denied', 'denied'])
  await expect(call('notes__first')).rejects.toThrow('rate limit exceeded')
})
