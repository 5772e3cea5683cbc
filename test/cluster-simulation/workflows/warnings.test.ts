import { describe, expect, it } from 'vitest'
import { parseDocument } from '../../../src/config/document/parse.ts'
import { parseWorkflow } from '../../../src/features/workflows/definition/parse.ts'
import { makeInspector } from '../../../src/features/workflows/service/inspector.ts'
import { workflowWarnings } from '../../../src/features/workflows/warnings/warnings.ts'
import { tasksOf } from '../../../src/features/workflows/state/records.ts'
import { reportOf } from '../../../src/features/workflows/views/report.ts'
import { startWorkflows } from './workflow-cluster.ts'
import { scopedKey } from '../../../src/operations/scoped-key.ts'

const tools = {
  db__query: {
    inputSchema: {
      type: 'object',
      required: ['sql'],
      properties: {
        sql: { type: 'string' },
        limit: { type: 'integer', minimum: 1 },
        price: { type: 'number' },
        mode: { enum: ['read', 'write'] },
        columns: { type: 'array', items: { type: 'object', properties: { name: { type: 'string' } } } },
        tag: {},
      },
    },
    outputSchema: { type: 'object', properties: { rows: { type: 'array' }, count: { type: 'integer' } } },
  },
  db__open: { inputSchema: { type: 'object', properties: {} } },
  db__close: { inputSchema: { type: 'object', anyOf: [{ required: ['a'] }], properties: { b: {} } } },
}
const child = {
  name: 'child',
  inputs: { required: ['id'], properties: { id: { type: 'string' } } },
  outputs: { done: true },
}
const surroundings = {
  toolNames: () => new Set(Object.keys(tools)),
  tool: (name) => tools[name],
  requires: (name) => (name === 'db__close' ? ['db__open'] : []),
  workflow: (name) => (name === 'child' ? child : undefined),
}

/** The step is on line 5. */
function warningsOf(step, inputs = '{ year: { type: integer }, name: { type: string } }') {
  const text = `name: w\ninputs: { type: object, properties: ${inputs} }\nsteps:\n  first-step: { tool: db__query, arguments: { sql: x } }\n  s: ${step}\n`
  return workflowWarnings(parseWorkflow(text), surroundings, parseDocument(text))
}
const query = (more) => `{ tool: db__query, arguments: { sql: x, ${more} } }`

describe('a misspelt keyword in a JSON Schema', () => {
  it.each([
    ['{ Type: integer }', 'Type', 'type'],
    ['{ tpye: integer }', 'tpye', 'type'],
    ['{ type: string, max_length: 3 }', 'max_length', 'maxLength'],
    ['{ type: string, writeonly: true }', 'writeonly', 'writeOnly'],
    ['{ type: array, items: { minimun: 1 } }', 'items.minimun', 'minimum'],
  ])('is reported in %s', (schema, place, meant) =>
    expect(warningsOf('{ value: 1 }', `{ n: ${schema} }`)).toEqual([
      expect.stringMatching(`^line 2: inputs.properties.n.${place}: .* did you mean "${meant}"`),
    ]),
  )

  it("is reported in a step's schema", () =>
    expect(warningsOf('{ signal: { schema: { properties: { n: { Enum: [1] } } } } }')).toEqual([
      expect.stringContaining('steps.s.signal.schema.properties.n.Enum'),
    ]))

  it('is not confused with an annotation, the name of a property or data', () => {
    const notes =
      'example: 1, note: a, tag: b, unit: kg, label: c, name: d, x-type: e, $comment: f, cost: 1, times: 2, ref: g, Description: h'
    expect(warningsOf('{ value: 1 }', `{ Type: { ${notes} }, item: { default: { Type: 1 } } }`)).toEqual([])
  })
})

describe('warnings of a definition', () => {
  it.each([
    [query("limit: '${{ inputs.yaer }}'"), 'arguments.limit: inputs has no field "yaer"; did you mean "year"?'],
    ['{ tool: db__open, when: inputs.yaer > 1 }', 'when: inputs has no field "yaer"'],
    [
      query("tag: '${{ inputs.year.month }}'"),
      'arguments.tag: inputs.year has the type integer, so it has no field "month"',
    ],
    [
      query("tag: 'a ${{ steps.first-step.output.row }}'"),
      'arguments.tag: steps.first-step.output has no field "row"; did you mean "rows"?',
    ],
    [
      "{ tool: db__query, arguments: { sql: x }, until: 'output.total > 1' }",
      'until: output has no field "total"; it has rows, count',
    ],
    [query('limt: 1'), 'arguments.limt: unknown key "limt"; did you mean "limit"?'],
    ['{ tool: db__query }', 'arguments: "sql" is required'],
    [query('limit: many'), 'arguments.limit: expected integer, found string'],
    [query("limit: '${{ inputs.name }}'"), 'arguments.limit: expected integer, found string'],
    [query("limit: '1${{ inputs.year }}'"), 'arguments.limit: expected integer, found string'],
    [query('limit: 0'), 'arguments.limit: expected at least 1'],
    [query('mode: reed'), 'arguments.mode: expected one of ["read","write"]'],
    [query('columns: [{ name: 7 }]'), 'arguments.columns[0].name: expected string, found integer; put it in quotes'],
    [query('tag: 3.10'), 'arguments.tag: 3.10 is read as the number 3.1; put it in quotes'],
    [query('limit: 01234'), 'arguments.limit: 01234 is read as the number 1234'],
    [query('tag: +4712345678'), 'arguments.tag: +4712345678 is read as the number 4712345678'],
    [query('tag: inputs.year'), 'arguments.tag: this is passed as text'],
    [query("tag: 'in {{ inputs.year }}'"), 'arguments.tag: this is passed as text'],
    ['{ tool: db__qeury }', 'tool: no server offers the tool "db__qeury"; did you mean "db__query"?'],
    ['{ tool: db__close }', 'tool: "db__close" requires "db__open", which no step of this workflow calls'],
    ['{ tool: db__open, compensate: { tool: db__query } }', 'compensate.arguments: "sql" is required'],
    ['{ workflow: child, inputs: {} }', 'inputs: "id" is required'],
    ['{ workflow: chlid }', 'workflow: the workflow "chlid" does not exist'],
  ])('%s', (step, warning) => {
    expect(warningsOf(step)).toEqual([expect.stringContaining(`line 5: steps.s.${warning}`)])
  })

  it.each([
    query("limit: '${{ inputs.year }}', price: 2.50, mode: read, tag: '3.10'"),
    query(
      "price: '${{ steps.first-step.output.count }}', columns: '${{ steps.first-step.output.rows.map(r, r.any) }}'",
    ),
    query("limit: '${{ size(inputs.name) }}', tag: see the inputs.txt file"),
    "{ tool: db__query, arguments: '${{ inputs }}', retry: { factor: 1.50 }, description: inputs.year }",
    '{ tool: db__open, arguments: { anything: 1 }, compensate: { tool: db__close, arguments: { a: 1 } } }',
    "{ workflow: child, inputs: { id: '${{ inputs.name }}' } }",
  ])('finds nothing in %s', (step) => {
    expect(warningsOf(step)).toEqual([])
  })

  const amount = '{ type: object, properties: { amount: { type: number } } }'
  const readerOf = (source, expression) =>
    warningsOf(`{ tool: db__open, when: ${JSON.stringify(expression)} }\n  src: ${source}`)
  const writer = (out) => `{ tool: db__open, arguments: { to: '\${{ step.dir }}' }, files: { out: ${out} } }`

  it.each([
    ['{ value: 1 }', 'steps.src.status == "success"', 'steps.src.status is never "success"; it is one of succeeded,'],
    ['{ value: 1 }', `'Failed' != steps["src"].status`, 'steps["src"].status is never "Failed"'],
    ['{ value: 1 }', 'steps.src.status in ["failed", "error"]', 'steps.src.status is never "error"'],
    ['{ value: 1 }', 'run.status == "canceled"', 'run.status is never "canceled"'],
    ['{ value: 1 }', 'steps.src.error.mesage == ""', 'steps.src.error has no field "mesage"; did you mean "message"?'],
    ['{ approval: {} }', 'steps.src.output.amount > 1', 'has no field "amount"; it has approved, by, comment, data'],
    [`{ approval: { schema: ${amount} } }`, 'steps.src.output.data.amont > 1', 'did you mean "amount"?'],
    [`{ signal: { schema: ${amount} } }`, 'steps.src.output.data.amount > 1', 'has no field "data"; it has amount'],
    [writer('[a.csv]'), 'steps.src.files["b.csv"].bytes > 1', 'files has no field "b.csv"; did you mean "a.csv"?'],
    ['{ tool: db__open }', 'steps.src.files["a.csv"].bytes > 1', 'steps.src.files has no field "a.csv"'],
  ])('after %s, warns of %s', (source, expression, warning) => {
    expect(readerOf(source, expression)).toEqual([expect.stringContaining(warning)])
  })

  it.each([
    ['{ value: 1 }', 'steps.src.status in ["failed", "skipped"] || run.status != "running"'],
    ['{ value: {} }', 'steps.src.output.status == "done" && steps.src.output.run.status == "done"'],
    ['{ value: 1 }', 'steps.src.status == "compensation-" + "failed" || steps.src.error.code == "timeout"'],
    ['{ approval: {} }', 'steps.src.output.approved && steps.src.output.data.any'],
    ['{ signal: {} }', 'steps.src.output.any'],
    [writer('[a.csv]'), 'steps.src.files["a.csv"].bytes > 1'],
    [writer("['${{ inputs.name }}.csv']"), 'steps.src.files["a.csv"].bytes > 1'],
  ])('after %s, finds nothing in %s', (source, expression) => {
    expect(readerOf(source, expression)).toEqual([])
  })

  it.each(['once: inputs.name', 'once: { key: inputs.name }', 'files: { in: steps.first-step.output.rows }'])(
    'reads %s as an expression',
    (key) => {
      const step = (text) => `{ tool: db__open, arguments: { to: '\${{ step.dir }}' }, ${text} }`
      expect(warningsOf(step(key))).toEqual([])
      expect(warningsOf(step(key.replace(/name|rows/, '$&z')))).toEqual([expect.stringContaining('has no field')])
    },
  )

  it('checks the error that retry.when reads', () => {
    expect(warningsOf(`{ tool: db__open, retry: { when: 'error.mesage == "busy"' } }`)).toEqual([
      'line 5: steps.s.retry.when: error has no field "mesage"; did you mean "message"?',
    ])
  })

  it('warns of a file in step.dir that no step could read', () => {
    const step = (files) => `{ tool: db__open, arguments: { path: '\${{ step.dir }}/a.csv' }${files} }`
    expect(warningsOf(step(''))).toEqual([expect.stringContaining('step.dir starts empty and is deleted')])
    expect(warningsOf(step(', files: { out: [a.csv] }'))).toEqual([])
  })

  it('checks the defaults of inputs', () => {
    expect(warningsOf('{ tool: db__open }', '{ version: { type: string, default: 3.10 } }')).toEqual([
      'line 2: inputs.properties.version.default: expected string, found number; put it in quotes',
      'line 2: inputs.properties.version.default: 3.10 is read as the number 3.1; put it in quotes to keep it as text',
    ])
  })
})

describe('obstacles in a plan', () => {
  const caller = { principal: { id: 'key:ci' } }
  const obstacles = (parts, tool = 'db__query') =>
    makeInspector({
      catalog: () => ({
        all: { tools: { find: (name) => (name in tools ? { server: 'db', own: name.slice(4) } : undefined) } },
      }),
      mayCall: () => true,
      mayRead: () => true,
      servers: () =>
        new Map([
          ['db', {}],
          ['new', {}],
        ]),
      replicasOf: (server) => (server === 'db' ? [{ status: 'ready', reason: '' }] : []),
      needsLogin: () => false,
      ...parts,
    }).obstaclesOf(tool, caller)
  const failed = () => [{ status: 'failed', reason: 'it exited' }]

  it('are absent for a ready or sleeping server', () => {
    expect(obstacles({})).toEqual([])
    expect(obstacles({ replicasOf: () => [{ status: 'ready', reason: 'sleeping' }] })).toEqual([])
  })

  it('name a server that is down, has never started or needs a login, and a forbidden tool', () => {
    expect(obstacles({ replicasOf: failed })).toEqual(['server db is not available: it exited'])
    expect(obstacles({}, 'new__tool')).toEqual([
      expect.stringContaining('server new is not available: no node runs it'),
    ])
    expect(obstacles({ needsLogin: () => true })).toEqual([expect.stringContaining('quorate server login db')])
    expect(obstacles({ mayCall: () => false })).toEqual(['key:ci may not call the tool "db__query"'])
  })

  it('reveal only what the caller may know', () => {
    expect(obstacles({ replicasOf: failed, mayRead: () => false })).toEqual(['server db is not available'])
    expect(obstacles({ replicasOf: failed, mayRead: () => false, mayCall: () => false })).toEqual([])
  })

  it('do not claim that a tool is missing when the role may be hiding it', () => {
    const workflow = parseWorkflow('name: w\nsteps: { s: { tool: db__query } }')
    const visibleCatalog = () => ({ all: { tools: { entries: [], find: () => undefined } } })
    const warningsFor = (mayRead) =>
      workflowWarnings(workflow, {
        ...surroundings,
        ...makeInspector({ visibleCatalog, mayRead: () => mayRead }).toolsFor(caller),
      })
    expect(warningsFor(true)).toEqual(['steps.s.tool: no server offers the tool "db__query"'])
    expect(warningsFor(false)).toEqual([
      'steps.s.tool: no server offers the tool "db__query", or your roles do not allow it',
    ])
  })
})

it('reports the time for which calls held resources', async () => {
  const cluster = await startWorkflows({ config: { node: { capacity: { gpu: 4 } } } })
  const steps = {
    train: { tool: 't', arguments: { ms: 3000 }, resources: { gpu: 2 } },
    score: { tool: 't', arguments: { ms: 500 }, resources: { gpu: 1 }, forEach: [1, 2] },
    plain: { tool: 't', arguments: { ms: 9000 } },
  }
  const { id } = await cluster.run({ steps })
  expect(await cluster.call('run.report', { id })).toMatchObject({
    resourceSeconds: { gpu: expect.closeTo(7, 1) },
    servers: [{ resourceSeconds: { gpu: expect.closeTo(7, 1) } }],
  })
})

it('counts the files of steps in the report', async () => {
  const cluster = await startWorkflows()
  const steps = { a: { tool: 't' }, b: { tool: 't' } }
  const { id } = await cluster.run({ steps })
  const { tables } = cluster
  const workflow = parseWorkflow(JSON.stringify({ name: 'w', steps }))
  const snapshot = { spec: tables.specs.get(id), run: tables.runs.get(id), tasks: tasksOf(tables, id), workflow }
  const before = reportOf(snapshot, [], () => ({}), 0)
  const file = { name: 'f', id: 'f', bytes: 1e8 }
  snapshot.tasks.set('a', { ...snapshot.tasks.get('a'), files: [file] })
  snapshot.tasks.set('b', { ...snapshot.tasks.get('b'), fileRequest: { in: [file], out: [] } })
  expect(
    reportOf(
      snapshot,
      [],
      () => ({}),
      0,
      () => file.bytes,
    ),
  ).toMatchObject({
    bytesSent: before.bytesSent + 1e8,
    bytesReceived: before.bytesReceived + 1e8,
    servers: [{ fileBytesSent: 1e8, fileBytesReceived: 1e8 }],
  })
})

it('finds a run by the idempotency key of its start', async () => {
  const cluster = await startWorkflows()
  await cluster.run({ steps: { a: { tool: 't' } } })
  const start = (idempotencyKey) => cluster.call('workflow.run', { name: 'w' }, { idempotencyKey })
  const [first, second] = [await start('order-1'), await start(scopedKey({ principal: null }, 'order-2'))]
  const idsOf = async (key) => (await cluster.call('run.list', { key })).runs.map(({ id }) => id)
  expect([await idsOf('order-1'), await idsOf('order-2'), await idsOf('order-3')]).toEqual([
    [first.id],
    [second.id],
    [],
  ])
})

describe('text that is not expanded', () => {
  it.each([
    ["{ approval: { schema: { properties: { a: { default: '${{ inputs.nmae }}' } } } } }", 'not evaluated'],
    ["{ when: true, steps: { i: { signal: { schema: { enum: ['${{ 1 }}'] } } } } }", 'not evaluated'],
    ["{ value: 1, description: 'For ${{ inputs.name }}' }", 'not evaluated'],
    ["{ tool: db__query, arguments: { sql: 'x ${credential:crm}' } }", '${credential:crm} is passed as text'],
    ["{ value: { description: '${personal:token}' } }", '${personal:token} is passed as text'],
  ])('is reported in %s', (step, message) => {
    expect(warningsOf(step)).toEqual([expect.stringContaining(message)])
  })

  it('is reported in the defaults of inputs and in a schedule', () => {
    const rest = "{ value: 1 }\nschedule: { cron: '0 * * * *', inputs: { day: '${{ now() }}' } }"
    expect(warningsOf(rest, "{ day: { default: '${{ now() }}' } }")).toEqual([
      expect.stringContaining('inputs.properties.day.default'),
      expect.stringContaining('schedule.inputs.day'),
    ])
  })

  it.each([
    "{ value: { model: { schema: '${{ inputs.name }}' } }, description: 'The server uses ${credential:crm}' }",
    `{ value: '\${{ "$" }}{credential:crm}' }`,
  ])('is not reported in %s', (step) => {
    expect(warningsOf(step)).toEqual([])
  })
})
