/** A server on one node changes its tools, and clients and operators use the other node. */
import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StreamableHTTPClientTransport } from '@modelcontextprotocol/sdk/client/streamableHttp.js'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { api, call, fixture, hostsOf } from '../server-api.ts'
import { modernRequest } from '../modern-client.ts'
import { execCli } from '../built-cli.ts'

const dir = mkdtempSync(path.join(tmpdir(), 'quorate-pinning-'))
const file = path.join(dir, 'tools.json')
const clients = []
let cluster, n1, n2, direct
const cli = (...args) => execCli(['--url', n2.url, 'server', ...args])
const patiently = { timeout: 30_000 }
const names = async (client = direct) => (await client.listTools()).tools.map(({ name }) => name)
const changes = async (server = 'strict') => (await api(n2, `GET /servers/${server}/pins`)).body.changes
const summary = async (server) => (await changes(server)).map(({ kind, tool }) => `${kind} ${tool}`)

function define(shared, perSession = {}) {
  writeFileSync(`${file}.new`, JSON.stringify({ shared, perSession }))
  renameSync(`${file}.new`, file)
}

async function connect(url, capabilities = {}) {
  const client = new Client({ name: 'test', version: '1' }, { capabilities })
  clients.push(client)
  await client.connect(new StreamableHTTPClientTransport(new URL(url)))
  return client
}

beforeAll(async () => {
  define({ stable: 'Stays', send: 'Sends', old: 'Goes' })
  const { command, args } = fixture('redefining')
  const server = { command, args: [...args, file], placement: { where: { node: 'n1' } } }
  cluster = await startLocalCluster({
    nodes: 2,
    config: { mcp: { builtinTools: 'all' } },
    servers: {
      strict: { ...server, pinning: 'withhold', groups: ['team'] },
      lenient: { ...server, pinning: 'report' },
    },
  })
  ;[n1, n2] = cluster.nodes
  for (const name of ['strict', 'lenient']) await hostsOf(n2, name)
  direct = await connect(`${n2.mcpUrl}/strict`)
})
afterAll(async () => {
  await Promise.all(clients.map((client) => client.close()))
  await cluster?.stop()
  rmSync(dir, { recursive: true })
})

it('a server changes its tools, which are blocked or reported until they are approved', async () => {
  await expectFirstListingTrusted()
  await expectChangesBlocked()
  await expectChangesReported()
  await expectExactApproval()
  await expectSessionListChecked()
  await expectBlockAfterRestart()
})

/** Trusts the first listing. */
async function expectFirstListingTrusted() {
  expect(await names()).toEqual(['stable', 'send', 'old'])
  await expect.poll(() => changes('lenient'), patiently).toEqual([])
  expect((await call(n2, 'strict__stable')).status).toBe(200)
}

/** Blocks new and changed tools on every path. */
async function expectChangesBlocked() {
  define({ stable: 'Stays', send: 'Sends\u200B a copy', extra: 'New' })
  await expect.poll(() => names(), patiently).toEqual(['stable'])
  const all = await connect(n2.mcpUrl)
  const others = [
    direct,
    await connect(`${n1.mcpUrl}/strict`, { sampling: {} }),
    await connect(`${n2.mcpUrl}/group/team`),
  ]
  for (const client of others) expect(await names(client)).toEqual(['stable'])
  const search = await all.callTool({ name: 'quorate__search_tools', arguments: { query: 'strict' } })
  for (const listing of [
    await names(all),
    await api(n2, 'GET /tools'),
    await modernRequest(n2.mcpUrl, 'tools/list'),
    search,
  ])
    expect(new Set(JSON.stringify(listing).match(/strict__\w+/g))).toEqual(new Set(['strict__stable']))
  for (const name of ['send', 'extra', 'old', 'unlisted']) {
    const tool = `strict__${name}`
    for (const client of others) await expect(client.callTool({ name })).rejects.toThrow('Unknown tool')
    await expect(all.callTool({ name: tool })).rejects.toThrow('Unknown tool')
    expect((await all.callTool({ name: 'quorate__call_tool', arguments: { name: tool } })).isError).toBe(true)
    expect((await modernRequest(`${n2.mcpUrl}/strict`, 'tools/call', { name })).error.message).toContain('Unknown tool')
    expect((await call(n2, tool)).status).toBe(404)
  }
  await api(n2, 'PUT /workflows/send', { name: 'send', steps: { send: { tool: 'strict__send', timeoutMs: 300 } } })
  expect((await api(n2, 'POST /workflows/send/runs?wait=true', {})).body.status).toBe('failed')
  expect(readFileSync(`${file}.calls`, 'utf8')).toBe('stable\n')
}

/** Only reports them in report mode. */
async function expectChangesReported() {
  await expect.poll(() => summary('lenient'), patiently).toEqual(['added extra', 'removed old', 'changed send'])
  expect((await call(n2, 'lenient__extra')).status).toBe(200)
  expect(await (await fetch(`${n1.url}/metrics`)).text()).toContain('quorate_tools_unapproved{server="lenient"} 2')
}

/** Approves exactly the definition that was reviewed. */
async function expectExactApproval() {
  const { stdout } = await cli('diff', 'strict')
  expect(stdout).toContain('- description: "Sends"\n+ description: "Sends\\u{200b} a copy"\n')
  const reviewed = /changed send (\w+)/.exec(stdout)[1]
  define({ stable: 'Stays', send: 'Swapped', extra: 'New' })
  await expect.poll(async () => JSON.stringify(await changes()), patiently).toContain('Swapped')
  expect((await api(n2, 'POST /servers/strict/pins', { ids: [reviewed] })).status).toBe(409)
  await cli('approve', 'strict', (await changes()).at(-1).id)
  await expect.poll(() => names(), patiently).toEqual(['stable', 'send'])
  expect((await call(n2, 'strict__send')).status).toBe(200)
}

/** Checks what a server shows to a single session. */
async function expectSessionListChecked() {
  define({ stable: 'Stays', send: 'Swapped' }, { send: 'Targeted', sample: 'Samples' })
  const client = await connect(`${n2.mcpUrl}/strict`, { sampling: {} })
  await expect.poll(() => names(client), patiently).toEqual(['stable'])
  await expect(client.callTool({ name: 'send' })).rejects.toThrow('Unknown tool')
  await expect.poll(() => summary(), patiently).toEqual(['removed old', 'added sample', 'changed send'])
  await cli('approve', 'strict', '--all')
  await expect.poll(() => names(client), patiently).toEqual(['stable', 'send', 'sample'])
  expect(await client.callTool({ name: 'sample' })).toEqual({ content: [] })
  expect(await changes()).toEqual([])
}

/** Blocks a superseded definition after a restart, until the server is unpinned. */
async function expectBlockAfterRestart() {
  await n1.end()
  define({ stable: 'Stays', send: 'Sends' })
  await n1.restart()
  await expect.poll(() => names(), patiently).toEqual(['stable'])
  await cli('unpin', 'strict')
  await expect.poll(() => names(), patiently).toEqual(['stable', 'send'])
}
