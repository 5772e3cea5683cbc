import { describe, expect, it } from 'vitest'
import { modernRequest } from '../../e2e/modern-client.ts'
import { offer, replica, tools } from '../routing/replicas.ts'
import { echo, eventsOf, openSession, OpenStream, request, startGateway } from './gateway-under-test.ts'

const search = {
  name: 'search',
  title: 'Search',
  description: 'Searches issues',
  inputSchema: {
    type: 'object',
    properties: { project_id: { type: 'string', 'x-mcp-header': 'Project' }, text: { type: 'string' } },
    required: ['project_id', 'text'],
  },
}
const app = (name, ui) => ({ name, inputSchema: { type: 'object' }, _meta: { ui } })
const server = (name, lists, groups = []) => replica({ server: name, node: 'n1', groups, offer: offer(lists) })
const replicas = [
  server('tracker', {
    tools: JSON.stringify([search, { name: 'purge', inputSchema: { type: 'object' } }]),
    resources: '[{"uri":"tracker://all","name":"all"}]',
  }),
  server('docs', {
    tools: tools('lookup', 'refresh'),
    resources: '[{"uri":"docs://a","name":"a"}]',
    prompts: '[{"name":"p"}]',
  }),
  server('map', {
    tools: JSON.stringify([app('show', { resourceUri: 'ui://map' }), app('refresh', { visibility: ['app'] })]),
    resources: '[{"uri":"ui://map","name":"map"},{"uri":"map://other","name":"other"}]',
  }),
  server('member', { tools: tools('ping') }, ['g']),
  server('quorate', { tools: tools('call_tool') }),
]
const tool = (real, keys = {}) => ({ tool: real, title: null, description: null, arguments: {}, ...keys })
const findTicket = tool('tracker__search', { description: 'Finds a ticket', arguments: { project_id: 'SUP' } })
const defined = (keys) =>
  new Map([['g', { instructions: null, include: [], exclude: [], tools: {}, discovery: 'list', ...keys }]])

async function start(keys) {
  const under = await startGateway({ perform: echo })
  under.show(replicas, defined(keys))
  return { ...under, url: `${under.url}/group/g` }
}

async function legacyText(url, method, params) {
  const text = await (await (await openSession(url)).post(request('1', method, params))).text()
  return text.startsWith('{') ? JSON.parse(text) : eventsOf(text).at(-1)
}
const legacyRequest = (url, method, params = {}) => legacyText(url, method, JSON.stringify(params))

describe.each([
  ['legacy', legacyRequest],
  ['modern', modernRequest],
])('for a %s client, a group', (_, send) => {
  const names = async (url, list = 'tools') =>
    (await send(url, `${list}/list`)).result[list].map(({ uri, name }) => uri ?? name)

  it('serves its members, the included entries and the renamed tools', async () => {
    const { url } = await start({ include: ['docs__*'], exclude: ['*__refresh'], tools: { find_ticket: findTicket } })
    const { tools: listed } = (await send(url, 'tools/list')).result
    expect(listed.map(({ name }) => name)).toEqual(['find_ticket', 'lookup', 'ping'])
    expect(listed[0]).toEqual({
      name: 'find_ticket',
      description: 'Finds a ticket',
      inputSchema: { type: 'object', properties: { text: { type: 'string' } }, required: ['text'] },
    })
    expect([await names(url, 'resources'), await names(url, 'prompts')]).toEqual([['docs://a'], ['p']])
  })

  it('calls the real tool, and drops every spelling of a fixed argument', async () => {
    const { url, calls } = await start({ tools: { find_ticket: findTicket } })
    const given = { text: 'x', project_id: 'A', projectId: 'B', PROJECT_ID: 'C' }
    await send(url, 'tools/call', { name: 'find_ticket', arguments: given }, { headers: { 'mcp-param-project': 'D' } })
    expect(calls[0].call.server).toBe('tracker')
    expect(calls[0].call.params).toBe('{"name":"search","arguments":{"text":"x","project_id":"SUP"}}')
    expect(calls[0].call.paramHeaders).toBeUndefined()
  })

  it('shows a default, and uses it unless the caller gives the argument in some spelling', async () => {
    const defaults = { project_id: 'SUP', text: '${{ principal.data.absent }}' }
    const { url, calls } = await start({ tools: { find: tool('tracker__search', { defaults }) } })
    const [{ inputSchema }] = (await send(url, 'tools/list')).result.tools.filter(({ name }) => name === 'find')
    expect(inputSchema).toMatchObject({ properties: { project_id: { default: 'SUP' } }, required: [] })
    expect(inputSchema.properties.text).toEqual({ type: 'string' })
    for (const given of [{ text: 'x' }, { text: 'x', projectId: 'A' }, { text: null }])
      await send(url, 'tools/call', { name: 'find', arguments: given })
    expect(calls.map(({ call }) => JSON.parse(call.params).arguments)).toEqual([
      { text: 'x', project_id: 'SUP' },
      { text: 'x', projectId: 'A' },
      { text: null, project_id: 'SUP' },
    ])
    expect((await send(url, 'tools/call', { name: 'find' })).error.message).toContain('has no value for this caller')
  })

  it('does not serve a renamed tool under its real names, even if a pattern includes it', async () => {
    const { url, calls } = await start({ include: ['*'], tools: { find_ticket: findTicket } })
    for (const name of ['search', 'tracker__search', 'call_tool', 'quorate__call_tool'])
      expect((await send(url, 'tools/call', { name })).error.message).toContain('Unknown tool')
    expect(calls).toEqual([])
  })

  it('evaluates expressions, and does not call the tool if one fails', async () => {
    const fixed = { who: 'by ${{ principal.id }}', n: ['${{ 9007199254740993 }}'] }
    const { url, calls } = await start({
      tools: {
        good: tool('docs__lookup', { arguments: fixed }),
        bad: tool('docs__lookup', { arguments: { team: '${{ principal.data.team }}' } }),
      },
    })
    await send(url, 'tools/call', { name: 'good' })
    expect((await send(url, 'tools/call', { name: 'bad' })).error.message).toMatch(
      /tool bad of group g was not called.*team/,
    )
    expect(calls.map(({ call }) => call.params)).toEqual([
      '{"name":"lookup","arguments":{"who":"by anonymous","n":[9007199254740993]}}',
    ])
  })

  it('gives a contested name to the renamed tool', async () => {
    const { url, calls } = await start({ include: ['docs__lookup'], tools: { lookup: findTicket } })
    expect(await names(url)).toEqual(['docs__lookup', 'lookup', 'ping'])
    await send(url, 'tools/call', { name: 'lookup' })
    expect(calls[0].call.server).toBe('tracker')
  })

  it("serves the view of a chosen tool, and never sends the view's calls to another server", async () => {
    const { url, calls } = await start({
      include: ['docs__refresh'],
      tools: { atlas: tool('map__show', { arguments: { zoom: 1 } }) },
    })
    expect(await names(url, 'resources')).toEqual(['ui://map'])
    expect((await send(url, 'tools/call', { name: 'refresh' })).error.message).toContain('Unknown tool')
    await send(url, 'tools/call', { name: 'show', arguments: { zoom: 9 } })
    expect(calls.map(({ call }) => call.params)).toEqual(['{"name":"show","arguments":{"zoom":1}}'])
  })

  it('does not search a partly included server for resources', async () => {
    const { url, calls } = await start({ tools: { find_ticket: findTicket } })
    await send(url, 'resources/read', { uri: 'tracker://all' })
    expect(calls.map(({ call }) => call.server)).toEqual(['member'])
  })

  it('with search, lists two tools that find and call the others', async () => {
    const { url, calls } = await start({ discovery: 'search', include: ['map__*'], tools: { find_ticket: findTicket } })
    const use = async (name, args) => (await send(url, 'tools/call', { name, arguments: args })).result
    const found = async (query) => (await use('search_tools', { query })).structuredContent.tools
    expect(await names(url)).toEqual(['search_tools', 'call_tool'])
    expect(await found('ticket')).toMatchObject([{ name: 'find_ticket', inputSchema: { required: ['text'] } }])
    expect(await found('purge')).toEqual([])
    expect((await found('')).map(({ name }) => name)).toEqual(['find_ticket', 'ping', 'show'])
    for (const args of [{ name: 'tracker__purge' }, { name: 'call_tool' }, {}, { name: 'ping', arguments: '{}' }])
      expect(await use('call_tool', args)).toMatchObject({ isError: true })
    await use('call_tool', { name: 'find_ticket', arguments: { text: 'x', project_id: 'A' } })
    expect(calls.map(({ call }) => call.params)).toEqual([
      '{"name":"search","arguments":{"text":"x","project_id":"SUP"}}',
    ])
  })
})

it('forwards one name and one set of arguments, however many the client sends', async () => {
  const { url, calls } = await start({ tools: { find_ticket: findTicket } })
  const twice = String.raw`"arguments":{"project_id":"A"},"Arguments":{},"arguments":{"project\u005fid":"B","n":12345678901234567890}`
  await legacyText(url, 'tools/call', `{"name":"purge","name":"find_ticket","Name":"purge",${twice},"_meta":{"k":1}}`)
  expect(calls[0].call.params).toBe(
    '{"name":"search","arguments":{"n":12345678901234567890,"project_id":"SUP"},"_meta":{"k":1}}',
  )
  expect((await legacyText(url, 'tools/call', '{"name":"find_ticket","arguments":["A"]}')).error.code).toBe(-32_602)
  expect(calls).toHaveLength(1)
})

it('announces a change of discovery, which changes no tool', async () => {
  const { url, show } = await start({ include: ['docs__*'] })
  const stream = new OpenStream(await (await openSession(url)).listen())
  await stream.until((text) => text !== '')
  expect(stream.text).not.toContain('list_changed')
  show(replicas, defined({ include: ['docs__*'], discovery: 'search' }))
  expect(await stream.until((text) => text.includes('list_changed'))).toContain('notifications/tools/list_changed')
  await stream.cancel()
})
