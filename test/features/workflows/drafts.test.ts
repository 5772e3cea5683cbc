import { expect, it } from 'vitest'
import { parseWorkflow } from '../../../src/features/workflows/definition/parse.ts'
import { printDefinition } from '../../../src/features/workflows/definition/print.ts'
import { draftWorkflow } from '../../../src/features/workflows/service/planning/core/draft-workflow.ts'
import { planOf } from '../../../src/features/workflows/views/plan.ts'

const object = (types = {}) => ({
  type: 'object',
  properties: Object.fromEntries(Object.entries(types).map(([name, type]) => [name, type.length ? { type } : type])),
  required: Object.keys(types),
})
const tool = (requires = [], input = {}, output = {}) => ({
  requires,
  inputSchema: object(input),
  outputSchema: object(output),
})

/** Every draft must be a valid workflow. */
function draft(goal, tools, options = {}) {
  const sources = { tool: (name) => tools[name], requires: (name) => tools[name].requires, ...options }
  const drafted = draftWorkflow(goal, sources)
  const compiled = parseWorkflow(printDefinition(drafted.definition))
  return {
    ...drafted.definition,
    ...drafted,
    ...planOf(compiled, { latencyOf: () => null, lastRun: new Map() }),
    compiled,
  }
}

it('runs independent tools in parallel, and wires outputs whose name and type agree', () => {
  const { definition, stages, warnings } = draft('ml__train', {
    db__export: tool([], { table: 'string' }, { path: 'string', rows: 'integer' }),
    db__clean: tool(['db__export'], { path: 'string' }, { path: 'string' }),
    gpu__lease: tool([], { rows: 'integer' }, { device: 'integer' }),
    ml__train: tool(['db__clean', 'gpu__lease'], { path: 'string', rows: 'number', device: 'string' }),
  })
  expect(stages).toEqual([['export', 'lease'], ['clean'], ['train']])
  expect(definition.steps.train.arguments).toEqual({
    path: '${{ steps.clean.output.path }}',
    rows: '${{ steps.export.output.rows }}',
    device: '${{ inputs.device }}',
  })
  expect(definition.steps.lease.arguments).toEqual({ rows: '${{ inputs.rows }}' })
  expect(definition.inputs.required).toEqual(['table', 'rows', 'device'])
  expect(warnings).toEqual(['train: the output "device" of lease is not used, because its type differs'])
})

it('reports each guess', () => {
  const goal = tool(['a__get', 'b__get'], { id: 'string', key: 'integer' })
  goal.inputSchema.properties.note = { type: 'string' }
  const tools = {
    a__get: tool([], { key: 'string' }, { id: 'string' }),
    b__get: tool([], { key: 'string' }, { id: 'string' }),
    goal,
  }
  const { inputs, warnings } = draft('goal', tools)
  expect(inputs.required).toEqual(['key', 'goal_key'])
  expect(warnings).toEqual([
    'the input "key" goes to get, b_get; split it if they need different values',
    'goal: "id" comes from b_get, but get returns it too',
    'goal: optional arguments are left out: note',
  ])
})

it('copes with odd names, references, defaults and secrets', () => {
  const goal = tool(['s__2-fa.check'], {
    'user-id': 'string',
    in: 'string',
    tree: { $ref: '#/$defs/node' },
    limit: { anyOf: [{ type: 'integer' }, { type: 'null' }], default: 5 },
    login: object({ password: { type: 'string', writeOnly: true } }),
  })
  goal.inputSchema.$defs = { node: object({ left: { $ref: '#/$defs/node' }, right: { $ref: '#/$defs/node' } }) }
  const { definition, inputs } = draft('s__if', { 's__2-fa.check': tool([], {}, { 'user-id': 'string' }), s__if: goal })
  expect(definition.steps['_if'].arguments['user-id']).toBe('${{ steps._2_fa_check.output["user-id"] }}')
  expect(inputs.required).toEqual(['_in', 'tree', 'login'])
  expect(inputs.properties).toMatchObject({
    limit: { type: ['integer', 'null'], default: 5 },
    login: { writeOnly: true },
  })
})

it('shows the chain to a cycle or a missing tool, but no name that the caller may not see', () => {
  expect(() => draft('a', { a: tool(['b']), b: tool(['c']), c: tool(['b']) })).toThrow('cycle: a -> b -> c -> b;')
  const tools = { a: tool(['b']), b: tool(['secret']) }
  expect(() => draft('a', tools)).toThrow('required tool: a -> b -> secret;')
  expect(() => draft('a', tools, { mayHideTools: true })).toThrow('to you: a -> b -> (unavailable);')
})

it('reads each of 1,000 chained tools a fixed number of times', () => {
  const before = (n) => [1, 2, 7, 40].filter((back) => back <= n).map((back) => `t${n - back}`)
  const entries = Array.from({ length: 1000 }, (_, n) => [`t${n}`, tool(before(n), { id: 'string' }, { id: 'string' })])
  const tools = Object.fromEntries(entries)
  let reads = 0
  const { definition } = draftWorkflow('t999', {
    tool: (name) => tools[name],
    requires: (name) => (reads++, tools[name].requires),
  })
  expect(reads).toBe(1000)
  expect(definition.steps.t999.arguments).toEqual({ id: '${{ steps.t998.output.id }}' })
})
