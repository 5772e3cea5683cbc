import { describe, expect, it } from 'vitest'
import { modernRequest } from '../../e2e/modern-client.ts'
import { offer, replica, tools } from '../routing/replicas.ts'
import { echo, eventsOf, openSession, request, startGateway } from './gateway-under-test.ts'

const replicas = ['a', 'b', 'c'].map((server) =>
  replica({
    server,
    node: 'n1',
    groups: server === 'c' ? [] : ['g'],
    offer: offer({
      tools: tools(`find_${server}`),
      prompts: '[{"name":"p"}]',
      resources: `[{"uri":"${server}://x","name":"x"}]`,
    }),
  }),
)

async function start() {
  const under = await startGateway({ perform: echo })
  under.show(replicas)
  return under
}

async function legacyRequest(url, method, params = {}) {
  const text = await (await (await openSession(url)).post(request('1', method, JSON.stringify(params)))).text()
  return text.startsWith('{') ? JSON.parse(text) : eventsOf(text).at(-1)
}

describe.each([
  ['legacy', legacyRequest],
  ['modern', modernRequest],
])('a %s client', (_, send) => {
  const names = async (url, list = 'tools') =>
    (await send(url, `${list}/list`)).result[list].map(({ uri, name }) => uri ?? name)

  it('lists only the servers that it has chosen', async () => {
    const url = `${(await start()).url}?servers=a,c,absent`
    expect([await names(url), await names(url, 'prompts'), await names(url, 'resources')]).toEqual([
      ['a__find_a', 'c__find_c'],
      ['a__p', 'c__p'],
      ['a://x', 'c://x'],
    ])
  })

  it('is told of its choice when it asks for something outside it', async () => {
    const { url, calls } = await start()
    const messageOf = async (method, params) => (await send(`${url}?servers=a`, method, params)).error.message
    expect(await messageOf('tools/call', { name: 'b__find_b' })).toContain('has chosen only the servers a;')
    expect(await messageOf('prompts/get', { name: 'b__p' })).toContain('has chosen only the servers a;')
    expect(await messageOf('tools/call', { name: 'a__typo' })).toBe('Unknown tool: a__typo')
    expect(await messageOf('resources/read', { uri: 'b://x' })).toContain('has chosen only the servers a;')
    expect(calls).toEqual([])
  })

  it('searches and calls within its choice', async () => {
    const { url: base, calls } = await start()
    const url = `${base}?servers=a,b&discovery=search`
    const call = async (name, given) => (await send(url, 'tools/call', { name, arguments: given })).result
    expect(await names(url)).toEqual(['search_tools', 'call_tool'])
    const { structuredContent } = await call('search_tools', { query: 'find' })
    expect(structuredContent.tools.map(({ name }) => name).sort()).toEqual(['a__find_a', 'b__find_b'])
    expect(await call('call_tool', { name: 'c__find_c' })).toMatchObject({ isError: true })
    const text = 'x'.repeat(300_000)
    await call('call_tool', { name: 'b__find_b', arguments: { text } })
    expect(calls.map(({ call: made }) => [made.server, JSON.parse(made.params).arguments])).toEqual([['b', { text }]])
  })

  it('can search a group', async () => {
    const url = `${(await start()).url}/group/g?discovery=search`
    const { result } = await send(url, 'tools/call', { name: 'search_tools', arguments: { query: '' } })
    expect(result.structuredContent.total).toBe(2)
  })
})

it.each([
  ['?servers=', 'is not the name of a server'],
  ['?servers=a,b__c', 'is not the name of a server'],
  [`?servers=${Array(101).fill('a').join()}`, 'at most 100'],
  ['?discovery=all', 'discovery must be'],
  ['/a?discovery=search', 'only to /mcp and to groups'],
])('refuses a bad choice: %#', async (rest, message) => {
  const response = await fetch((await start()).url + rest, { method: 'POST' })
  expect([response.status, await response.text()]).toEqual([400, expect.stringContaining(message)])
})
