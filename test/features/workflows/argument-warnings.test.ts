import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { describe, expect, it } from 'vitest'
import { parseDocument } from '../../../src/config/document/parse.ts'
import { parseWorkflow } from '../../../src/features/workflows/definition/parse.ts'
import { workflowWarnings } from '../../../src/features/workflows/warnings/warnings.ts'
import { pagesIn } from '../../markdown.ts'

const inputs = { properties: { filter: { type: 'object', properties: { state: {} } }, any: {} } }

/** Without a schema, it checks as `workflow lint` does. */
function warningsOf(step: object, inputSchema?: object): string[] {
  const surroundings = inputSchema && {
    toolNames: () => new Set<string>(),
    tool: () => ({ inputSchema }),
    requires: () => [],
    workflow: () => undefined,
  }
  return workflowWarnings(parseWorkflow(JSON.stringify({ name: 'w', inputs, steps: { s: step } })), surroundings)
}

const oneWith = (text: string | null): unknown[] => (text === null ? [] : [expect.stringContaining(text)])

describe('the arguments of the next page', () => {
  const after = '${{ output.body.cursor }}'
  const paging = (first, next) => warningsOf({ tool: 'api__get', arguments: first, pages: { while: 'page < 2', next } })

  it.each([
    [{ path: '/tickets', query: { state: 'open' } }, { query: { after } }, 'next.query: later pages lose "state",'],
    [
      { body: { query: 'q', variables: { owner: 'ada' } } },
      { body: { variables: { after } } },
      'lose "query", "variables.owner",',
    ],
    [{ query: '${{ inputs.filter }}' }, { query: { after } }, 'lose "state",'],
    [{ query: '${{ {"state": "open"} }}' }, { query: { after } }, 'lose "state",'],
    [{ query: '${{ inputs.any }}' }, { query: { after } }, 'lose its other keys'],
    [{ url: 'https://a.test/t?state=open' }, { url: 'https://a.test/t?page=${{ page + 1 }}' }, 'lose "state",'],
    [{ query: { state: 'open' } }, { query: { state: 'open', after } }, null],
    [{ query: '${{ inputs.any }}' }, { query: '${{ inputs.any.merge({"after": output.body.cursor}) }}' }, null],
    [{ query: { state: 'open' } }, { query: { state: null, after } }, null],
    [{ query: { state: 'open' } }, { query: '${{ {"after": output.body.cursor} }}' }, null],
    [{ query: { state: 'open' } }, '${{ output.next }}', null],
    [{ path: '/list', body: { folder: '/a' } }, { path: '/list/continue', body: { after } }, null],
    [{ path: '/list', body: { folder: '/a' } }, { path: '/list', body: { after } }, 'lose "folder",'],
    [{ query: { state: 'open' } }, { after, query: {} }, null],
    [{ query: { after: null } }, { query: { page: 2 } }, null],
    [{ query: '${{ {"limit": 9} }}' }, { query: { limit: 9, after } }, null],
    [{ state: 'open' }, { after, query: { after } }, null],
    [{ url: 'https://a.test/t?state=open' }, { url: 'https://a.test/t?state=open&page=${{ page }}' }, null],
    [{ url: 'https://a.test/t?state=open' }, { url: 'https://a.test/t?${{ output.rest }}' }, null],
    [{ url: 'https://a.test/t?state=open' }, { url: '${{ output.next }}' }, null],
  ])('after %j are %j, with the warning %j', (first, next, expected) =>
    expect(paging(first, next)).toEqual(oneWith(expected)),
  )
})

describe('JSON text', () => {
  const encoded = '${{ toJson({"n": 1}) }}'
  const ofMethod = { properties: { path: {}, body: {}, form: {}, text: {} } }
  const withBody = (type: string) => ({ properties: { body: { type } } })

  it.each([
    ['api__post', { path: '/a', body: encoded }, undefined, 'one quoted string; write ${{ {"n": 1} }};'],
    ['api__put', { body: encoded }, ofMethod, 'one quoted string'],
    ['api__patch', { body: '{"n": ${{ inputs.any }} }' }, undefined, 'write it as a map'],
    ['api__createItem', { body: encoded }, withBody('object'), 'expected object, but toJson() returns a string'],
    ['files__put', { path: 'a', body: encoded }, undefined, 'if it is an MCP tool that takes text, write ${{ string('],
    ['files__put', { path: 'a', body: '${{ string(toJson({"n": 1})) }}' }, undefined, null],
    ['api__post', { text: encoded }, ofMethod, null],
    ['api__post', { body: { payload: encoded } }, ofMethod, null],
    ['api__post', { body: '${{ fromJson(toJson(inputs.any)) }}' }, ofMethod, null],
    ['api__post', { body: '${{ toJson(1) == toJson(2) }}' }, ofMethod, null],
    ['github__create_issue', { body: encoded }, undefined, null],
    ['web__post', { url: 'https://a.test', body: encoded }, undefined, null],
    ['chat__post', { body: encoded }, withBody('string'), null],
  ])('for %s in %j with the schema %j has the warning %j', (tool, given, schema, expected) =>
    expect(warningsOf({ tool, arguments: given }, schema)).toEqual(oneWith(expected)),
  )

  it('is also reported in a compensation', () =>
    expect(warningsOf({ tool: 'api__post', compensate: { tool: 'api__put', arguments: { body: encoded } } })).toEqual([
      expect.stringContaining('steps.s.compensate.arguments.body: '),
    ]))
})

describe('the examples', () => {
  const root = path.join(import.meta.dirname, '../../..')
  const read = (file: string): string => readFileSync(path.join(root, file), 'utf8')
  const files = readdirSync(path.join(root, 'examples'), { recursive: true, encoding: 'utf8' })
    .filter((name) => /(?<!\.test)\.yaml$/.test(name) && !name.startsWith('deploy'))
    .map((name) => [name, read(`examples/${name}`)] as const)
  const blocks = pagesIn(root).flatMap((page) =>
    Array.from(read(page).matchAll(/^( *)```yaml\n([^]*?)^\1```/gm), ([, indent = '', text = '']) => {
      return [page, text.replaceAll(new RegExp(`^${indent}`, 'gm'), '')] as const
    }),
  )

  const isStep = (value: unknown): boolean =>
    ['tool', 'workflow', 'model', 'approval', 'signal', 'sleepMs', 'value', 'steps'].some((key) => key in Object(value))

  /** The manual also shows parts of a workflow. This adds the name, and the steps that a part only refers to. */
  function completed(text: string): object | null {
    const given = parseDocument(text).value
    // A model's settings and a test file have keys that a step has too.
    if ('llm' in Object(given) || 'tests' in Object(given)) return null
    const values = Object.values(given ?? {})
    const isWorkflow = ['steps', 'finally', 'webhook', 'schedule', 'remember'].some((key) => key in Object(given))
    if (!isWorkflow && !isStep(given) && !(values.length > 0 && values.every(isStep))) return null
    const whole = isWorkflow ? given : { steps: isStep(given) ? { shown: given } : given }
    const missing = Array.from(text.matchAll(/\bsteps\.([\w-]+)/g), ([, name = '']) => name)
      .filter((name) => !new RegExp(`^ *${name}:`, 'm').test(text))
      .map((name) => [name, { tool: 'other__tool' }])
    return { name: 'w', ...whole, steps: { ...Object.fromEntries(missing), ...(whole.steps ?? { s: { value: 1 } }) } }
  }

  it.each(files)('have no warning in %s', (_, text) =>
    expect(workflowWarnings(parseWorkflow(text), undefined, parseDocument(text))).toEqual([]),
  )

  it('have no warning in the manual', () => {
    const workflows = blocks.flatMap(([page, text]) => {
      const definition = completed(text)
      return definition === null ? [] : [{ page, text: JSON.stringify(definition) }]
    })
    expect(workflows.length).toBeGreaterThan(20)
    const problemsOf = (text: string): string[] => {
      try {
        return workflowWarnings(parseWorkflow(text))
      } catch (error) {
        return [`${String(error)} in ${text}`]
      }
    }
    expect(workflows.flatMap(({ page, text }) => problemsOf(text).map((each) => `${page}: ${each}`))).toEqual([])
  })
})
