import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { loadConfig } from '../../../../src/config/load.ts'
import { parseGroup } from '../../../../src/features/clients/groups/parse.ts'
import { groupWarnings } from '../../../../src/features/clients/groups/warnings.ts'
import { buildCatalog } from '../../../../src/mcp/routing/catalog.ts'
import { offer, replica } from '../../../mcp/routing/replicas.ts'

/** The group starts on line 3. */
function inConfig(group, env = {}) {
  const file = path.join(mkdtempSync(path.join(tmpdir(), 'quorate-groups-')), 'cluster.yaml')
  onTestFinished(() => rmSync(path.dirname(file), { recursive: true }))
  writeFileSync(file, `groups:\n  support:\n${group.replaceAll(/^/gm, '    ')}\n`)
  return loadConfig({ file, env, needsSecret: false }).config.groups.support
}

const fixing = (value) => `tools:\n  find:\n    tool: tracker__search\n    arguments:\n      a: ${value}`

it.each([
  ['include: [a__*]\nexclud: [a__b]', 2, 'did you mean exclude'],
  ['include: docs__*', 1, 'expected a list'],
  ['include:\n  - a__b\n  - docs', 3, 'server__name'],
  ['discovery: Search', 1, 'one of list, search'],
  ['include: [a__b]\ninclude: [a__c]', 2, 'duplicate key'],
  ['tools:\n  find:', 2, 'tools.find'],
  ['tools:\n  find: tracker__search', 2, 'tools.find'],
  ['tools:\n  find: { description: x }', 2, 'server__name'],
  ['tools:\n  find: { tool: "a__*" }', 2, 'one tool'],
  ['tools:\n  two words: { tool: a__b }', 2, 'a tool name has'],
  ['discovery: search\ntools:\n  call_tool: { tool: a__b }', 3, 'uses this name'],
  ['instructions: Hello ${{ principal.id }}', 1, 'only under arguments'],
  [fixing('${{ principal.id + }}'), 5, 'invalid expression'],
  [fixing('${{ arguments.a }}'), 5, 'unknown variable "arguments"'],
  [fixing('${{ principal.id'), 5, 'missing the closing'],
  [fixing('12345678901234567890'), 5, 'cannot be kept exactly'],
  [fixing('.nan'), 5, 'number'],
])('refuses %j with its name and line', async (text, line, cause) => {
  const { message } = await parseGroup('support', text).catch((error) => error)
  expect(message).toMatch(new RegExp(`^group support: line ${line}: `))
  expect(message).toContain(cause)
  expect(() => inConfig(text)).toThrow(`cluster.yaml:${line + 2}: groups.support`)
  expect(() => inConfig(text)).toThrow(cause)
})

it('reads the same definition from the API and from a configuration', async () => {
  const text = `instructions:\n${fixing('"${{ {\'k\': principal.id} }}"')}\n      b: null\n    title:`
  const { definition } = await parseGroup('support', text)
  expect(definition.tools.find.arguments).toEqual({ a: "${{ {'k': principal.id} }}", b: null })
  expect(inConfig(text)).toEqual(definition)
  const nested = `groups:\n  support:\n${text.replaceAll(/^/gm, '    ')}`
  expect((await parseGroup('support', nested)).definition).toEqual(definition)
})

it('expands variables in a configuration, but none that looks like a secret', () => {
  expect(inConfig(fixing('${REGION}'), { REGION: 'eu' }).tools.find.arguments).toEqual({ a: 'eu' })
  expect(() => inConfig(fixing('${API_TOKEN}'), { API_TOKEN: 'x' })).toThrow('API_TOKEN looks like a secret')
})

it('warns of what does not fit the servers', async () => {
  const inputSchema = { type: 'object', properties: { project: { type: 'string' } } }
  const tools = JSON.stringify([{ name: 'search', inputSchema }])
  const { definition, warnings } = await parseGroup(
    'g',
    `include: [traker__*, tracker__s*]
tools:
  a: { tool: tracker__serch }
  b: { tool: tracker__search, arguments: { projct: principal.id, project: 007 } }`,
  )
  const catalog = buildCatalog(
    [replica({ server: 'tracker', node: 'n1', offer: offer({ tools }) })],
    'always',
    new Map([['g', definition]]),
  )
  expect([
    ...warnings,
    ...groupWarnings({ source: 'api', definition }, { catalog, lists: catalog.groups.get('g') }),
  ]).toEqual([
    'line 4: tools.b.arguments.project: 007 is sent as the number 7; quote it for a string',
    'include: traker__* matches no tool or prompt; did you mean tracker__*?',
    'tools.a: no server lists tracker__serch, so the tool is left out; did you mean tracker__search?',
    'tools.b.arguments.projct: tracker__search has no such argument; did you mean project?',
    'tools.b.arguments.project: tracker__search expects the type string, but the value has the type number',
    'tools.b.arguments.projct: this is sent as written; an expression looks like ${{ principal.id }}',
  ])
})
