import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, expect, it } from 'vitest'
import { loadConfig } from '../../src/config/load.ts'

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-policies-'))
afterAll(() => rmSync(folder, { recursive: true }))

/** The second policy starts on line 3. */
function load(...lines) {
  const file = path.join(folder, 'node.yaml')
  const first = ['policies:', '  - { name: first, tools: ["*"], approval: {} }', '  - name: second']
  writeFileSync(file, [...first, ...lines.map((line) => `    ${line}`)].join('\n'))
  return loadConfig({ file, needsSecret: false }).config.policies
}

it('fills in the defaults', () => {
  expect(load('tools: [a__b]', 'check: { tool: guard__scan }')).toMatchObject([
    { mode: 'enforce', when: null, approval: { roles: [], timeoutMs: 3_600_000 } },
    { check: { on: 'arguments', timeoutMs: 10_000 } },
  ])
})

it.each([
  [['tools: [a]', 'deny: No way', 'when: arguments.a >'], 6, 'invalid expression'],
  [['tools: [a]', 'deny: No way', 'when: args.a > 1'], 6, 'unknown variable "args"'],
  [['tools: [a]', 'deny: No way', 'wen: arguments.a'], 6, 'did you mean when?'],
  [['tools: [a]', 'deny: No way', 'mode: audit'], 6, 'one of enforce, report'],
  [['tools: [a]', 'approval: { role: [a] }'], 5, 'did you mean roles?'],
  [['tools: [a]', 'check: { tool: quorate__call_tool }'], 5, 'cannot be a guard'],
  [['tools: ["a__*, b__*"]', 'deny: No way'], 4, 'one pattern per item'],
  [['tools: [a]'], 3, 'exactly one of'],
  [['tools: [a]', 'deny: No way', 'approval: {}'], 3, 'exactly one of'],
  [['deny: No way'], 3, 'names no tools'],
])('refuses %j with its name and line', (lines, line, cause) => {
  expect(() => load(...lines)).toThrow(new RegExp(`node.yaml:${line}: policies\\[1\\].*: policy "second": `))
  expect(() => load(...lines)).toThrow(cause)
})

it('refuses a repeated key, which elsewhere is only a warning', () => {
  expect(() => load('tools: [a]', 'tools: [b]', 'deny: No way')).toThrow('node.yaml:5')
})

it.each(['! arguments.safe', '!has(arguments.safe)'])(
  'refuses the unquoted negation %s, which YAML reads as a tag',
  (when) => {
    expect(() => load('tools: [a]', 'deny: No way', `when: ${when}`)).toThrow(/node.yaml:6: .*quote a string/)
  },
)
