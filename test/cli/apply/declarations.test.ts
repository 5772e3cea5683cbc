import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { Findings, readDeclarations, readFiles } from '../../../src/cli/apply/index.ts'

function read(files: Record<string, string>, env = {}) {
  const findings = new Findings()
  const inputs = Object.entries(files).map(([file, text]) => ({ file, text }))
  const declared = readDeclarations(inputs, env, findings)
  findings.throwIfAny()
  return declared
}
const valuesOf = (...given: Parameters<typeof read>) =>
  read(...given).map(({ kind, name, value }) => [kind, name, value])

const text = `mcpServers:
  a: &server
    command: node
    args: ['\${ON_NODES}']
  b: *server
---
# The nightly job
name: nightly
steps:
  one: { tool: a__x }
---
auth: { roles: { r: { tools: ['\${HERE}__*'] } } }
---
`
const entry = { command: 'node', args: ['${ON_NODES}'] }
const expected = [
  ['server', 'a', entry],
  ['server', 'b', entry],
  ['workflow', 'nightly', expect.objectContaining({ steps: { one: { tool: 'a__x' } } })],
  ['role', 'r', { tools: ['a__*'] }],
]

it.each(
  Object.entries({
    plain: text,
    'CRLF and a byte order mark': `\uFEFF${text.replaceAll('\n', '\r\n')}`,
    'a directive and a leading marker': `%YAML 1.2\n---\n${text}`,
    'end markers': text.replaceAll('---\n', '...\n--- # next\n'),
    'files that were joined': text.replace('# The', '\uFEFF# The'),
  }),
)('reads several documents, and expands variables only outside servers: %s', (_name, saved) => {
  expect(valuesOf({ 'a.yaml': saved }, { HERE: 'a', ON_NODES: 'wrong' })).toEqual(expected)
})

it('reads a list as several documents, and the files of MCP clients', () => {
  const documents = [{ servers: { a: entry } }, { name: 'nightly', steps: { one: { tool: 'a__x' } } }]
  expect(valuesOf({ 'a.json': JSON.stringify(documents) })).toEqual([expected[0], expected[2]])
})

it.each([
  ['', 'a.yaml: declares nothing'],
  ['# later\n---\nmcpServers: {}\npolicies: []', 'a.yaml: declares nothing'],
  ['groups: { g: {} }\ncluster: { name: x }', "a.yaml:2: cluster: belongs in a node's own file"],
  ['auth:\n  apiKeys: []', "a.yaml:2: auth.apiKeys: belongs in a node's own file"],
  ['mcpServer:\n  a: { args: [] }', 'a.yaml:1: mcpServer: unknown section'],
  ['include: [a__*]', 'a.yaml:1: include: unknown section'],
  ['mcpServers:\n  a:\n  b: { command: x }', 'a.yaml:2: mcpServers.a: expected a map'],
  ['mcpServers:\n  a: { command: x, state: yes }', 'a.yaml:2: mcpServers.a.state: expected stateless or stateful'],
  ['mcpServers:\n\ta: { command: x }', 'a.yaml:2: invalid YAML: Tabs'],
  ['groups: { g: {} }\n---\ngroups:\n  h: {}\n  h: {}', 'a.yaml:5: groups.h: duplicate key, first defined on line 4'],
  ['groups: { g: {} }\n---\nname: w\nsteps:\n  one: { tol: x }', 'a.yaml:5: steps.one'],
  [
    'groups: { g: {} }\n---\npolicies:\n  - { name: p, tools: [x] }',
    'a.yaml:4: policies[0]: policy "p": set exactly one',
  ],
  ['llm: { apiKey: "${UNSET}" }', 'a.yaml:1: llm.apiKey: environment variable UNSET is not set'],
])('refuses %j', (saved, message) => {
  expect(() => read({ 'a.yaml': saved })).toThrow(message)
})

it('refuses a name that two files declare', () => {
  const files = { 'a.yaml': 'groups: { g: {} }', 'b.yaml': '\ngroups: { g: {} }' }
  expect(() => read(files)).toThrow('b.yaml:2: group g is also declared at a.yaml:1')
})

it('reads the files below a directory once, in any encoding, and no hidden ones', async () => {
  const folder = mkdtempSync(path.join(tmpdir(), 'quorate-apply-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  for (const name of ['flows', '.github', 'empty']) mkdirSync(path.join(folder, name))
  for (const name of ['a.yaml', 'README.md', '.github/ci.yaml']) writeFileSync(path.join(folder, name), 'é')
  writeFileSync(path.join(folder, 'flows', 'B.YML'), '\uFEFFé', 'utf16le')
  const files = await readFiles(null, [folder, path.join(folder, 'a.yaml')])
  expect(files.map((each) => [path.basename(each.file), each.text])).toEqual([
    ['a.yaml', 'é'],
    ['B.YML', 'é'],
  ])
  await expect(readFiles(null, [path.join(folder, 'empty')])).rejects.toThrow('has no YAML, JSON or TOML file')
})

it('leaves out the OpenAPI documents in a folder, and nothing that only mentions one', async () => {
  const folder = mkdtempSync(path.join(tmpdir(), 'q-apply-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const files = {
    'a.yaml': '# API\n---\ninfo: {}\nopenapi: "3.1.0"\n',
    'b.json': JSON.stringify({ info: 'x'.repeat(9_000_000), swagger: '2.0' }),
    'c.json': '{"name":"w","steps":{"a":{"value":{\n"openapi": "3.1.0"}}}}',
    'd.yaml': 'openapi: 3.1.0\n---\nmcpServers: {}\n',
  }
  for (const [name, content] of Object.entries(files)) writeFileSync(path.join(folder, name), content)
  expect((await readFiles({}, [folder])).map(({ file }) => path.basename(file))).toEqual(['c.json', 'd.yaml'])
  await expect(readFiles({}, [path.join(folder, 'a.yaml')])).rejects.toThrow('only OpenAPI documents')
})
