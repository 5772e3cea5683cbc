/** MCP Apps, links and legacy tasks through a real node, with the official host and view classes. */
import { readFileSync } from 'node:fs'
import { getRequestListener } from '@hono/node-server'
import { Client, InMemoryTransport, StreamableHTTPClientTransport } from '@modelcontextprotocol/client'
import { App } from '@modelcontextprotocol/ext-apps'
import { AppBridge, getToolUiResourceUri } from '@modelcontextprotocol/ext-apps/app-bridge'
import { EXTENSION_ID, RESOURCE_MIME_TYPE } from '@modelcontextprotocol/ext-apps/server'
import { createMcpHandler, McpServer } from '@modelcontextprotocol/server'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { addNotes, addView } from '../../fixtures/app-server.mjs'
import { listen } from '../../integration/mcp/upstream/raw-http-server.ts'
import { waitFor } from '../../wait.ts'
import { textOf } from '../mcp-client.ts'
import { api, call, fixture } from '../server-api.ts'

const withApps = { extensions: { [EXTENSION_ID]: { mimeTypes: [RESOURCE_MIME_TYPE] } } }
const [password, basic] = ["p@ss'wörd-0123", `Basic ${Buffer.from("ann:p@ss'wörd-0123").toString('base64')}`]
let cluster, node, remote

function remoteServer(hasViews) {
  return createMcpHandler(() => {
    const server = new McpServer({ name: 'c', version: '1' })
    addNotes(server, 'c')
    if (hasViews) addView(server, 'c')
    return server
  })
}

beforeAll(async () => {
  const [plain, rich] = [remoteServer(false), remoteServer(true)]
  remote = await listen(
    getRequestListener(async (request) => {
      if (request.headers.get('authorization') !== basic) return new Response(null, { status: 401 })
      return ((await request.clone().text()).includes(EXTENSION_ID) ? rich : plain).fetch(request)
    }),
  )
  const everything = import.meta.resolve('@modelcontextprotocol/server-everything/dist/index.js')
  cluster = await startLocalCluster({
    nodes: 1,
    servers: {
      a: { ...fixture('app'), env: { LABEL: 'a' }, groups: ['both'] },
      b: { ...fixture('app'), env: { LABEL: 'b' }, groups: ['both'] },
      c: { url: remote.url.replace('//', `//ann:${password}@`), protocol: 'modern' },
      wrong: { url: remote.url.replace('//', `//ann:not-${password}@`) },
      everything: { command: process.execPath, args: [new URL(everything).pathname] },
    },
    config: { log: { level: 'debug' } },
  })
  ;[node] = cluster.nodes
  await waitFor('all views', async () => {
    const names = (await api(node, 'GET /tools')).body.tools.map(({ name }) => name)
    return ['a__show', 'b__show', 'c__show', 'everything__echo'].every((name) => names.includes(name))
  })
}, 90_000)

afterAll(async () => {
  await cluster?.stop()
  await remote?.close()
})

describe.each(['legacy', 'modern'])('a %s client', (era) => {
  async function connect(path, capabilities: object = withApps) {
    const mode = era === 'modern' ? { pin: '2026-07-28' } : 'legacy'
    const client = new Client({ name: 'host', version: '1' }, { capabilities, versionNegotiation: { mode } })
    onTestFinished(() => client.close())
    await client.connect(new StreamableHTTPClientTransport(new URL(node.url + path)))
    return client
  }

  async function openView(client) {
    const [viewEnd, hostEnd] = InMemoryTransport.createLinkedPair()
    await new AppBridge(client, { name: 'host', version: '1' }, { serverTools: {} }).connect(hostEnd)
    const app = new App({ name: 'view', version: '1' }, {}, { autoResize: false })
    await app.connect(viewEnd)
    return app
  }

  it.each([
    ['/mcp', 'a__show', 'a'],
    ['/mcp', 'b__show', 'b'],
    ['/mcp', 'c__show', 'c'],
    ['/mcp/group/both', 'b__show', 'b'],
    ['/mcp/b', 'show', 'b'],
    ['/mcp/c', 'show', 'c'],
  ])('on %s gets the view of %s, whose calls reach its own server', async (path, name, label) => {
    const client = await connect(path)
    const uri = getToolUiResourceUri((await client.listTools()).tools.find((tool) => tool.name === name))
    expect(uri).toMatch(/^ui:\/\//)
    expect((await client.readResource({ uri })).contents).toEqual([
      { uri, mimeType: RESOURCE_MIME_TYPE, text: `<p>${label}</p>` },
    ])
    const listed = (await client.listResources()).resources.find((resource) => resource.uri === uri)
    expect(listed._meta.ui.csp.connectDomains).toEqual([`https://${label}.example`])
    expect(textOf(await client.callTool({ name, arguments: { city: 'Oslo' } }))).toBe(`${label} shows Oslo`)
    const app = await openView(client)
    expect(textOf(await app.callServerTool({ name: `refresh_${label}` }))).toBe(label)
  })

  it('gets an error, not a guess, when a view calls a name that several apps have', async () => {
    const app = await openView(await connect('/mcp'))
    await expect(app.callServerTool({ name: 'refresh' })).rejects.toThrow(/ambiguous.*a__refresh or b__refresh/)
  })

  it('learns of the extension and of the instructions', async () => {
    const client = await connect('/mcp')
    expect(client.getServerCapabilities().extensions).toHaveProperty([EXTENSION_ID])
    expect(client.getInstructions()).toContain('## a\n\nAbout a.\n\n## b\n\nAbout b.')
  })

  it.each(['/mcp', '/mcp/a'])('without MCP Apps sees no tool on %s that is meant for views', async (path) => {
    const { tools } = await (await connect(path, {})).listTools()
    expect(tools.filter(({ name }) => name.endsWith('link'))).not.toEqual([])
    expect(tools.filter(({ name }) => name.includes('refresh'))).toEqual([])
  })

  it.each(['a', 'b', 'c'])('follows a link to server %s, which gave it', async (label) => {
    const client = await connect('/mcp')
    const [{ uri }] = (await client.callTool({ name: `${label}__link` })).content
    expect((await client.readResource({ uri })).contents).toEqual([{ uri, text: label }])
  })

  it.each(era === 'modern' ? [era] : [])(
    'calls a tool that runs only as a legacy task, and answers its question',
    async () => {
      const client = await connect('/mcp', { elicitation: { form: {} } })
      let asked = 0
      client.setRequestHandler('elicitation/create', ({ params }) => {
        asked += 1
        return {
          action: 'accept',
          content: { interpretation: params.requestedSchema.properties.interpretation.oneOf[0].const },
        }
      })
      await client.listTools()
      const result = await client.callTool({
        name: 'everything__simulate-research-query',
        arguments: { topic: 'python', ambiguous: true },
      })
      expect(textOf(result)).toContain('Research Report: python')
      expect(asked).toBe(1)
      expect(JSON.stringify(result)).not.toContain('related-task')
    },
    60_000,
  )
})

it('follows a link through the HTTP API', async () => {
  const [{ uri }] = (await call(node, 'b__link')).body.result.content
  const { body } = await api(node, 'POST /resources/read', { uri })
  expect(body).toMatchObject({ server: 'b', result: { contents: [{ text: 'b' }] } })
})

it('says that the password in a URL is wrong, and shows it nowhere', async () => {
  await waitFor('the refusal', async () =>
    JSON.stringify((await api(node, 'GET /servers/wrong')).body).includes('check the user and password in its URL'),
  )
  const routes = ['/servers', '/servers/c', '/servers/wrong', '/servers/c/versions', '/status', '/routing', '/alerts']
  const shown = await Promise.all(routes.map(async (route) => JSON.stringify((await api(node, `GET ${route}`)).body)))
  expect(
    [...shown, readFileSync(node.logFile, 'utf8')].filter(
      (text) => /rd-0123/.test(text) || text.includes(basic.slice(6)),
    ),
  ).toEqual([])
})
