/** The published server-filesystem lets roots replace its folders. A client must not choose them on a node. */
import { mkdirSync, mkdtempSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { pathToFileURL } from 'node:url'
import { Client, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { waitFor } from '../../wait.ts'
import { answering, modernRequest } from '../modern-client.ts'
import { fixture } from '../server-api.ts'
import { apiKeysOf, keyOf, sendUntil } from './principals.ts'

const base = realpathSync(mkdtempSync(path.join(tmpdir(), 'quorate-roots-')))
const [configured, listed, secret] = ['configured', 'listed', 'secret'].map((name) => {
  mkdirSync(path.join(base, name))
  writeFileSync(path.join(base, name, 'file'), `in ${name}`)
  return path.join(base, name)
})
const rootsOf = (folder) => ({ roots: [{ uri: pathToFileURL(folder).href }] })
const headers = { authorization: `Bearer ${keyOf('ada')}` }
const isolations = ['auto', 'shared', 'session', 'principal']
const placement = { where: { node: 'n1' } }
const script = createRequire(import.meta.url).resolve('@modelcontextprotocol/server-filesystem/dist/index.js')
const files = { command: process.execPath, args: [script, configured], placement }
const modern = { ...fixture('modern-conformance'), placement }
modern.args.push('stdio')
const servers = {
  ...Object.fromEntries(isolations.map((isolation) => [isolation, { ...files, isolation }])),
  passed: { ...files, roots: 'client' },
  listed: { ...files, roots: [listed] },
  modern,
  'modern-passed': { ...modern, roots: 'client' },
}
let cluster

beforeAll(async () => {
  const auth = { apiKeys: apiKeysOf({ admin: 'admin', ada: 'client' }) }
  cluster = await startLocalCluster({ nodes: 2, servers, config: { auth } })
  const isReady = (body) => body.servers?.filter(({ isServing }) => isServing).length >= Object.keys(servers).length
  for (const node of cluster.nodes) await sendUntil(node, 'admin', 'GET /servers', isReady)
}, 90_000)

afterAll(async () => {
  await cluster?.stop()
  rmSync(base, { recursive: true })
})

/** A client whose root is the secret folder. `asked` counts the requests for it. */
async function connect(node, server, era) {
  const versionNegotiation = { mode: era === 'modern' ? { pin: '2026-07-28' } : 'legacy' }
  const capabilities = { roots: { listChanged: true } }
  const client = new Client({ name: 'editor', version: '1' }, { capabilities, versionNegotiation })
  const seen = { asked: 0 }
  client.setRequestHandler('roots/list', () => {
    seen.asked += 1
    return rootsOf(secret)
  })
  const url = new URL(`${cluster.node(node).mcpUrl}/${server}`)
  const transport = new StreamableHTTPClientTransport(url, { requestInit: { headers } })
  await client.connect(transport)
  onTestFinished(async () => {
    if (era === 'legacy') await transport.terminateSession()
    await client.close()
  })
  const call = async (name, given = {}) => (await client.callTool({ name, arguments: given })).content[0].text
  return { client, seen, call, read: (folder) => call('read_text_file', { path: path.join(folder, 'file') }) }
}

describe.each([
  ['its own node', 'n1'],
  ['another node', 'n2'],
])('a server that is called through %s', (_, node) => {
  describe.each(['legacy', 'modern'])('by a %s client', (era) => {
    it.each(isolations)('keeps its configured folder with isolation: %s', async (isolation) => {
      const { client, seen, call, read } = await connect(node, isolation, era)
      // The server asks for roots after its start and after each notification, and applies them in the background.
      for (let round = 0; round < 5; round += 1) {
        expect(await read(secret)).toContain('Access denied')
        expect(await read(configured)).toBe('in configured')
        if (era === 'legacy') await client.notification({ method: 'notifications/roots/list_changed' })
      }
      expect(await call('list_allowed_directories')).toBe(`Allowed directories:\n${configured}`)
      expect(seen.asked).toBe(0)
    })

    it("gets the folders of its entry's list", async () => {
      const { seen, read } = await connect(node, 'listed', era)
      await waitFor('the listed folder', async () => (await read(listed)) === 'in listed')
      expect(await read(secret)).toContain('Access denied')
      expect(seen.asked).toBe(0)
    })

    it('gets no roots if it speaks the modern era, unless its entry says so', async () => {
      const answerOf = async (server) =>
        (await connect(node, server, era)).call('test_input_required_result_list_roots')
      expect(await answerOf('modern')).toContain('{"roots":[]}')
      expect(await answerOf('modern-passed')).toContain(JSON.stringify(rootsOf(secret)))
    })
  })

  it("gets the client's roots with roots: client", async () => {
    const { read } = await connect(node, 'passed', 'legacy')
    await waitFor("the client's folder", async () => (await read(secret)) === 'in secret')
    expect(await read(configured)).toContain('Access denied')
  })

  it('gets no roots from inputResponses, whether or not it has asked for them', async () => {
    const options = { headers, capabilities: { roots: {}, sampling: {}, elicitation: {} } }
    const call = async (params) =>
      (await modernRequest(`${cluster.node(node).mcpUrl}/modern`, 'tools/call', params, options)).result
    const inputResponses = { client_roots: rootsOf(secret) }
    const unasked = await call({ name: 'test_input_required_result_list_roots', inputResponses })
    const name = 'test_input_required_result_multiple_inputs'
    const asked = await call({ name, ...answering(await call({ name }), rootsOf(secret)) })
    for (const { content } of [unasked, asked]) expect(content[0].text).toContain('"client_roots":{"roots":[]}')
  })
})
