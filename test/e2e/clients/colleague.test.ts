/** What a colleague's client gets through the entry that `connect` has written, with the real CLI and the bridge. */
import * as fs from 'node:fs'
import path from 'node:path'
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { StdioClientTransport } from '@modelcontextprotocol/sdk/client/stdio.js'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { startLocalCluster, type LocalCluster } from '../../../scripts/lib/local-cluster.ts'
import { runAgainst } from '../../cli/fake-node.ts'
import { waitFor } from '../../wait.ts'
import { fixture } from '../server-api.ts'

let cluster: LocalCluster
const keyOf = (name: string) => `${name}-key-${'0'.repeat(32)}`
const homeOf = (name: string) => path.join(cluster.dir, `home-${name}`)
const admin = (line: string) =>
  runAgainst(cluster.node('n1').url, line.split(' '), { env: { QUORATE_API_KEY: keyOf('admin') } })
const as = (name: string, line: string) =>
  runAgainst('', line.split(' '), {
    env: { QUORATE_URL: undefined, HOME: homeOf(name) },
    stdin: (async function* () {
      yield keyOf(name)
    })(),
  })
const join = (name: string, flags = '') =>
  as(name, `connect ${cluster.node('n1').url} --key-file - --client cursor ${flags}`.trim())
const offerTo = async (name: string) => JSON.parse((await as(name, 'offer --json')).stdout)

async function editorOf(name: string, entryName = 'quorate') {
  const entry = JSON.parse(fs.readFileSync(path.join(homeOf(name), '.cursor/mcp.json'), 'utf8')).mcpServers[entryName]
  const client = new Client({ name: `editor-${name}`, version: '1' })
  const heard: string[] = []
  client.fallbackNotificationHandler = async ({ method }) => void heard.push(method)
  await client.connect(new StdioClientTransport({ ...entry, env: { HOME: homeOf(name) }, stderr: 'ignore' }))
  onTestFinished(() => client.close())
  const tools = async () => (await client.listTools()).tools.map((tool) => tool.name)
  return { client, heard, tools, call: (tool: string, given = {}) => client.callTool({ name: tool, arguments: given }) }
}

beforeAll(async () => {
  const roles = { ada: 'client', bob: 'narrow', cy: 'held', dan: 'client', eve: 'limited', admin: 'admin' }
  cluster = await startLocalCluster({
    nodes: 1,
    servers: {
      a: { ...fixture('echo'), metadata: { description: 'The first', owner: 'hidden' } },
      b: { ...fixture('echo'), groups: ['team'] },
      own: { ...fixture('notebook'), isolation: 'session' },
      unused: { ...fixture('notebook'), isolation: 'session' },
      common: { ...fixture('notebook'), isolation: 'shared' },
    },
    config: {
      auth: {
        apiKeys: Object.entries(roles).map(([name, role]) => ({ name, key: keyOf(name), roles: [role] })),
        roles: {
          narrow: { tools: ['a__pid'] },
          held: { tools: ['*'], groups: ['team'] },
          limited: { tools: ['*'], rateLimit: { requests: 12, perMs: 3_600_000 } },
        },
      },
    },
  })
  const areListed = async () => /a__.*b__.*common__.*own__.*unused__/s.test((await admin('tool list')).stdout)
  await waitFor('the servers', areListed, 90_000, 300)
})
afterAll(() => cluster?.stop())

it('gives a client the chosen servers and their changes, until the choice changes', async () => {
  expect(await join('ada', '--servers a')).toMatchObject({ code: 0 })
  const { servers, groups } = await offerTo('ada')
  expect(servers[0]).toEqual({ name: 'a', description: 'The first', tools: 8, prompts: 1, resources: 2 })
  expect(groups).toMatchObject([{ name: 'team', servers: ['b'], tools: 8 }])
  const { client, heard, tools, call } = await editorOf('ada')
  expect(await tools()).toEqual(Array(8).fill(expect.stringMatching(/^a__/)))
  expect((await client.listPrompts()).prompts).toMatchObject([{ name: 'a__greet' }])
  await expect(call('b__pid')).rejects.toThrow('has chosen only the servers a')

  await admin('tool call b__grow --args {"name":"elsewhere"}')
  await expect.poll(async () => (await admin('tool list')).stdout).toContain('b__elsewhere')
  await call('a__grow', { name: 'here' })
  await expect.poll(tools).toContain('a__here')
  await expect.poll(() => heard).toEqual(['notifications/tools/list_changed'])

  await as('ada', 'connect --search')
  const searching = await editorOf('ada')
  expect(await searching.tools()).toEqual(['search_tools', 'call_tool'])
  expect(await searching.call('call_tool', { name: 'b__echo', arguments: { text: 'hi' } })).toMatchObject({
    content: [{ text: 'hi' }],
  })
})

it('offers only what the roles allow, and a choice grants nothing', async () => {
  expect(await join('bob', '--servers a,b')).toMatchObject({
    code: 3,
    stderr: expect.stringContaining('no server "b"'),
  })
  expect(await offerTo('bob')).toMatchObject({ servers: [{ name: 'a', tools: 1, prompts: 0 }], groups: [] })
  await as('bob', 'connect --client cursor --servers a,b --search --force')
  const { call } = await editorOf('bob')
  expect((await call('search_tools', { query: '' })).structuredContent).toMatchObject({ tools: [{ name: 'a__pid' }] })
  expect(await call('call_tool', { name: 'b__pid' })).toMatchObject({ isError: true })

  expect((await join('cy', '--servers b')).stderr).toContain('try --group team')
  expect(await offerTo('cy')).toMatchObject({ servers: [], groups: [{ name: 'team', servers: ['b'] }] })
})

it('tells a user once of the state that ended with a session, and of no other', async () => {
  await join('dan')
  const { call } = await editorOf('dan')
  const count = async (server: string) => (await call(`${server}__count`)).structuredContent.count
  const endSession = async () => {
    const { sessions } = JSON.parse((await admin('session list --json')).stdout)
    const { id } = sessions.find((session) => JSON.stringify(session).includes('editor-dan'))
    expect(await admin(`session close ${id}`)).toMatchObject({ code: 0 })
  }
  expect([await count('own'), await count('own'), await count('common')]).toEqual([1, 2, 1])
  await endSession()
  expect(await count('common')).toBe(2)
  // The loss is still reported after a second session has ended.
  await endSession()
  expect(await count('unused')).toBe(1)
  await expect(count('own')).rejects.toMatchObject({ data: { details: { stateLost: true, wasSent: false } } })
  await endSession()
  expect([await count('own'), await count('own')]).toEqual([1, 2])
})

it('fails a call over the rate limit after one attempt', async () => {
  await join('eve')
  const { call } = await editorOf('eve')
  const untilRefused = async () => {
    for (;;) await call('a__pid')
  }
  await expect(untilRefused()).rejects.toMatchObject({ data: { code: 'rate-limited' } })
  const refusals = async () =>
    JSON.parse((await admin('call list --json')).stdout).calls.filter((each) =>
      JSON.stringify(each).includes('rate-limited'),
    )
  await expect.poll(refusals).toHaveLength(1)
})
