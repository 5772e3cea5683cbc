/** Clusters as each other's servers. Each has one node, with one server of its own. */
import path from 'node:path'
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest'
import { startLocalCluster, type LocalCluster, type LocalNode } from '../../../scripts/lib/local-cluster.ts'
import { builtCli } from '../../../scripts/lib/node-process.ts'
import { waitFor } from '../../wait.ts'

let clusters: LocalCluster[] = []
let a: LocalNode, b: LocalNode, c: LocalNode
const added: [LocalNode, string][] = []

async function request(node: LocalNode, method: string, route: string, body?: object) {
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(`${node.url}/v1${route}`, {
    method,
    ...(body && { headers, body: JSON.stringify(body) }),
  })
  expect(response.ok, `${method} ${route}`).toBe(true)
  return response.json()
}

async function add(node: LocalNode, name: string, entry: object): Promise<void> {
  await request(node, 'POST', '/servers', { name, ...entry })
  added.push([node, name])
}

const toolsOf = async (node: LocalNode): Promise<string[]> =>
  (await request(node, 'GET', '/tools')).tools.map(({ name }) => name)
const reasonOf = async (node: LocalNode, name: string): Promise<string> =>
  (await request(node, 'GET', `/servers/${name}`)).replicas[0]?.reason ?? ''

beforeAll(async () => {
  const servers = { own: { command: process.execPath, args: [path.resolve('test/fixtures/echo.mjs')] } }
  const options = { nodes: 1, servers, config: { registry: { allowCommands: true } } }
  clusters = await Promise.all([1, 2, 3].map(() => startLocalCluster(options)))
  ;[a, b, c] = clusters.map(({ nodes }) => nodes[0])
  for (const node of [a, b, c]) await waitFor('its server', async () => (await toolsOf(node)).includes('own__echo'))
})
afterEach(() => Promise.all(added.splice(0).map(([node, name]) => request(node, 'DELETE', `/servers/${name}`))))
afterAll(() => Promise.all(clusters.map((each) => each.stop())))

it.each([
  ['modern', () => ({ url: a.mcpUrl })],
  ['legacy', () => ({ url: a.mcpUrl, protocol: 'legacy' })],
  ['bridge', () => ({ command: process.execPath, args: [builtCli, 'stdio', '--url', a.url] })],
])('refuses the cluster as its own server: %s', async (name, entry) => {
  const before = await toolsOf(a)
  await add(a, name, entry())
  await expect.poll(() => reasonOf(a, name)).toContain(`server ${name} is this cluster itself`)
  expect(await toolsOf(a)).toEqual(before)
})

it('refuses the entry that closes a ring, until the ring is opened elsewhere', async () => {
  await add(a, 'b', { url: b.mcpUrl })
  await expect.poll(() => toolsOf(a)).toContain('b__own__echo')
  await add(b, 'c', { url: c.mcpUrl, protocol: 'legacy' })
  await expect.poll(() => toolsOf(a)).toContain('b__c__own__echo')
  await add(c, 'a', { url: a.mcpUrl })
  await expect.poll(() => reasonOf(c, 'a')).toContain('leads back to this cluster')
  expect([await reasonOf(a, 'b'), await reasonOf(b, 'c')]).toEqual(['', ''])
  await request(b, 'PATCH', '/servers/c', { disabled: true })
  await expect.poll(() => toolsOf(c)).toContain('a__b__own__echo')
})

it("lets two clusters use each other's own servers", async () => {
  await Promise.all([add(a, 'theirs', { url: `${b.mcpUrl}/own` }), add(b, 'theirs', { url: `${a.mcpUrl}/own` })])
  for (const node of [a, b]) await expect.poll(() => toolsOf(node)).toContain('theirs__echo')
})

it.each(['modern', 'legacy'])('serves another server of its own cluster: %s', async (protocol) => {
  await add(a, protocol, { url: `${a.mcpUrl}/own`, protocol })
  await expect.poll(() => toolsOf(a)).toContain(`${protocol}__echo`)
  await add(a, `${protocol}2`, { url: `${a.mcpUrl}/${protocol}`, protocol })
  await expect.poll(() => toolsOf(a)).toContain(`${protocol}2__echo`)
  const { result } = await request(a, 'POST', `/tools/${protocol}2__echo/call`, { arguments: { text: 'twice' } })
  expect(result.content[0].text).toContain('twice')
})

it('serves a path that returns to another server of the cluster', async () => {
  await add(a, 'whole', { url: b.mcpUrl })
  await add(b, 'back', { url: `${a.mcpUrl}/own` })
  await expect.poll(() => toolsOf(a)).toContain('whole__back__echo')
})

it('ends a working connection once it leads back', async () => {
  await request(a, 'PUT', '/groups/desk', { include: ['own__*'] })
  await add(a, 'front', { url: `${a.mcpUrl}/group/desk` })
  await expect.poll(() => toolsOf(a)).toContain('front__echo')
  await request(a, 'PUT', '/groups/desk', { include: ['own__*', 'front__*'] })
  await expect.poll(() => reasonOf(a, 'front')).toContain('leads back to this server')
  expect(await toolsOf(a)).not.toContain('front__front__echo')
})
