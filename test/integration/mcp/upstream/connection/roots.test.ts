import { describe, expect, it } from 'vitest'
import { noRoots, rootsFor, withRoots } from '../../../../../src/mcp/upstream/connection/roots.ts'

const at = (url, others = []) => ({ link: { kind: 'http', url }, endpoints: others.map((each) => ({ url: each })) })
const command = { link: { kind: 'stdio' }, endpoints: [] }

describe('the default', () => {
  it.each([
    ['none', 'a command', command],
    ['none', 'localhost', at('http://LOCALHOST.:8000/mcp')],
    ['none', 'a loopback address', at('http://127.1.2.3/mcp')],
    ['none', 'a mapped loopback address', at('http://[::ffff:127.0.0.1]/mcp')],
    ['none', 'a loopback endpoint among others', at('https://a.example', ['https://a.example', 'http://[::1]/'])],
    ['client', 'another host', at('https://mcp.example.org/mcp')],
    ['client', 'an in-process server', { link: { kind: 'in-process' }, endpoints: [] }],
  ])('becomes %s for %s when authentication is turned on', (expected, _, server) => {
    let isEnabled = false
    const roots = rootsFor(server, { hasAuthentication: () => isEnabled })
    expect(roots()).toBe('client')
    isEnabled = true
    expect(roots()).toBe(expected)
  })
})

it('prefers the entry to the default, and the embedding program to the entry', async () => {
  expect(rootsFor({ ...command, roots: 'none' }, {})()).toBe('none')
  expect(rootsFor({ ...command, roots: 'client' }, { hasAuthentication: () => true })()).toBe('client')
  expect(rootsFor({ ...command, roots: 'client' }, { rootsOf: () => 'none' })()).toBe('none')
  expect(await rootsFor({ ...command, roots: ['/srv/a b#'] }, {})().list()).toEqual([{ uri: 'file:///srv/a%20b%23' }])
})

it.each([
  '{"inputResponses":{"a":ROOTS}}',
  '{"input\\u0052esponses":{"a":ROOTS},"n":1.0}',
  '{"InputResponses":{"a":ROOTS},"input_responses":{"b":ROOTS}}',
  '{"inputResponses":{"a":ROOTS,"a":{}},"inputResponses":{}}',
])('empties the roots in %s', (params) => {
  for (const name of ['roots', 'Roots', 'r\\u006fots', 'rootſ'])
    expect(withRoots(params.replaceAll('ROOTS', `{"${name}":[{"uri":"file:///"}]}`), noRoots)).toBe(
      params.replaceAll('ROOTS', '{"roots":[]}'),
    )
})

it('leaves an argument and a field of a form that are named roots', () => {
  const params = '{"arguments":{"roots":[1.0]},"inputResponses":{"a":{"action":"accept","content":{"roots":"2"}}}}'
  expect(withRoots(params, noRoots)).toBe(params)
})
