import { describe, expect, it } from 'vitest'
import { parseTree } from '../../../src/config/document/parse.ts'
import { planHistory } from '../../../src/features/workflows/service/authoring/history.ts'
import { compileWorkflow } from '../../../src/features/workflows/definition/compile.ts'
import { printDefinition } from '../../../src/features/workflows/definition/print.ts'
import { checkTests, parseTests } from '../../../src/features/workflows/testing/parse.ts'
import { runTest } from '../../../src/features/workflows/testing/run-test.ts'
import { startWorkflows } from './workflow-cluster.ts'
import { dropField } from '../world/inside.ts'

const roles = { agent: 'client', other: 'client', ops: 'operator', viewer: 'viewer' }
const call = (args = {}, more = {}) => ({ tool: 't', arguments: args, ...more })

async function recordAndReplay(cluster, id, definition) {
  const text = printDefinition({ workflow: 'w.yaml', tests: [(await cluster.call('run.record', { id })).test] })
  const [parsed, workflow] = [parseTree(text, 'yaml'), compileWorkflow({ name: 'w', ...definition })]
  const file = parseTests(parsed)
  checkTests(file, workflow, parsed.tree)
  expect(runTest(workflow, file.tests[0]), text).toEqual({ failures: [], warnings: [] })
  return text
}

describe('the history of a workflow', () => {
  const version = (n) => ({ schedule: '0 6 * * *', steps: { a: { value: n }, b: { sleepMs: '1s' } } })

  it('keeps ten versions, and rolls back as the caller', async () => {
    const cluster = await startWorkflows({ roles })
    for (const n of [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 11]) await cluster.apply(version(n))
    await cluster.call('workflow.pause', { name: 'w' })
    const restored = await cluster.call('workflow.rollback', { name: 'w' }, cluster.as('ops'))
    expect(restored).toMatchObject({ restored: 10, version: 12, schedule: { runsAs: 'key:ops', paused: true } })
    const { versions } = await cluster.call('workflow.history', { name: 'w' }, cluster.as('viewer'))
    expect(versions.map((each) => each.version)).toEqual([3, 4, 5, 6, 7, 8, 9, 10, 11, 12])
    expect(versions[7]).toMatchObject({ by: 'key:admin', current: false, digest: restored.digest })
    expect(versions[9]).toMatchObject({ by: 'key:ops', current: true, changed: ['steps.a'] })
    await expect(cluster.call('workflow.rollback', { name: 'w', version: 2 })).rejects.toThrow('has no version 2')
    for (const name of ['workflow.history', 'workflow.rollback'])
      await expect(cluster.call(name, { name: 'w', version: 3 }, cluster.as('viewer'))).rejects.toMatchObject({
        code: 'denied',
      })

    const nearlyFull = { state: { tables: cluster.tables }, storedLimits: () => 1000 }
    const { history, historyWarnings } = planHistory(nearlyFull, { name: 'w', digest: 'new' }, { principal: null })
    expect(history.keep).toBeLessThan(9)
    expect(historyWarnings.join()).toContain(`only ${history.keep} earlier versions`)

    await cluster.restoreBackup()
    expect((await cluster.call('workflow.history', { name: 'w', version: 3 })).yaml).toContain('value: 3')
    await cluster.call('workflow.delete', { name: 'w' })
    expect(cluster.tables.versions.size).toBe(0)
  })

  it('has only the current version of a workflow that 0.6.0 has stored', async () => {
    const cluster = await startWorkflows()
    dropField(cluster.cluster, 'workflows', 'history')
    for (const n of [1, 2]) await cluster.apply(version(n))
    expect((await cluster.call('workflow.history', { name: 'w' })).versions).toMatchObject([{ version: 2, by: null }])
    await expect(cluster.call('workflow.rollback', { name: 'w' })).rejects.toThrow('no earlier version')
  })
})

it('evaluates an expression at the top of a run, or within a step', async () => {
  const cluster = await startWorkflows()
  const steps = {
    'a-b': call({ n: 5 }),
    each: {
      forEach: ['x', 'y'],
      as: 'letter',
      steps: { save: call({ v: '${{ item }}' }) },
      outputs: 'steps.save.output.v',
    },
    list: call({ at: 0 }, { pages: { while: 'page < 2', next: { at: '${{ page }}' } } }),
  }
  const { id } = await cluster.run({ steps }, { n: 1 })
  const evaluate = async (expression, step?) => (await cluster.call('run.eval', { id, expression, step })).value
  expect(await evaluate('[steps.a-b.output.n + inputs.n, steps.each.output, run.status]')).toEqual([
    6,
    ['x', 'y'],
    'succeeded',
  ])
  expect(await evaluate('${{ letter }} ${{ index }} ${{ output.v }}', 'each[1].save')).toBe('y 1 y')
  expect(await evaluate('steps.save.output.v', 'each[0]')).toBe('x')
  expect(await evaluate('[page, output.at]', 'list.page[1]')).toEqual([2, 1])
  await expect(evaluate('item')).rejects.toThrow('add --step')
  for (const source of ['1 +', 'inputs.missing'])
    await expect(evaluate(source)).rejects.toMatchObject({ code: 'bad-request' })
  for (const step of ['each[2].save', 'each.save', 'each[x]', 'each[01]', 'nothing'])
    await expect(evaluate('1', step)).rejects.toMatchObject({ code: 'not-found' })
})

it('gives a late model the same verdict in a run and in a test', async () => {
  const cluster = await startWorkflows()
  cluster.useModel(() => cluster.cluster.time.sleep(5000).then(() => 'late'))
  const definition = { name: 'w', steps: { a: { model: { prompt: 'Hi' }, timeoutMs: 1000 } } }
  const { id, status, error } = await cluster.run(definition)
  await recordAndReplay(cluster, id, definition)
  const results = { a: [{ text: 'late', afterMs: 5000 }, { text: 'in time' }] }
  const test = { results, expect: { status, error: { code: error.code, message: error.message } } }
  expect(runTest(compileWorkflow(definition), test).failures).toEqual([])
})

it('records runs as tests that pass', async () => {
  const cluster = await startWorkflows()
  const replies = [{ text: '', toolCalls: [{ id: '1', name: 't', arguments: { n: 1 } }] }, { text: 'Done' }]
  cluster.useModel(async () => replies.shift())
  await cluster.apply({
    name: 'child',
    steps: { a: call('inputs', { compensate: call() }) },
    outputs: 'steps.a.output',
  })
  const cases = [
    ['succeeded', { a: call({ at: 0 }, { pages: { while: 'page < 12', next: { at: '${{ page }}' } } }) }],
    ['succeeded', { a: { model: { prompt: 'Hi', tools: ['t'] } } }],
    [
      'succeeded',
      {
        a: {
          forEach: [true, false],
          continueOnError: true,
          steps: { b: call({ fail: '${{ item }}', id: '${{ run.id }}' }, { retry: {} }) },
        },
      },
    ],
    [
      'compensated',
      { a: { workflow: 'child' }, b: call({}, { compensate: call() }), c: call({ fail: true, ms: 500 }) },
    ],
    [
      'failed',
      { a: { workflow: 'child', inputs: { fail: true } }, b: call({ ms: 900 }), c: call({}, { dependsOn: 'b' }) },
    ],
    ['failed', { a: { signal: {}, timeoutMs: 2000 } }],
    ['succeeded', { a: { approval: {} } }, 'run.approve'],
    ['failed', { a: { approval: {} } }, 'run.reject'],
    ['cancelled', { a: call({}, { compensate: call() }), b: call({ ms: 9000 }, { dependsOn: 'a' }) }, 'run.cancel'],
  ]
  for (const [status, steps, control] of cases) {
    const definition = { steps, outputs: 'steps.a.output' }
    const id = await cluster.start(definition)
    if (control) {
      await cluster.advance(1000)
      await cluster.call(control, { id })
    }
    expect(await cluster.reach(id)).toMatchObject({ status })
    await recordAndReplay(cluster, id, definition)
  }
  const id = await cluster.start({ steps: { a: { signal: {} } } })
  await expect(cluster.call('run.record', { id })).rejects.toThrow('once it has ended')
})

describe('run.eval and run.record', () => {
  it('show no secret input and no signal URL, even to an admin', async () => {
    const cluster = await startWorkflows({ roles })
    const token = 'tok-0123456789-abcdef'
    const definition = {
      inputs: {
        properties: { token: { pattern: '^tok-', writeOnly: true }, pin: { type: 'integer', writeOnly: true } },
      },
      steps: {
        a: call({ header: 'Bearer ${{ inputs.token }}', pin: '${{ inputs.pin }}', url: '${{ signalUrl("s") }}' }),
        each: { forEach: '[inputs.token]', value: '${{ base64.encode(bytes(item)) }}' },
        s: { signal: {} },
      },
      outputs: '[steps.a.output, steps.each.output]',
    }
    const id = await cluster.start(definition, { token, pin: 73519846 })
    await cluster.call('run.signal', { id, data: token })
    expect((await cluster.reach(id)).status).toBe('succeeded')
    const expression = 'toJson([inputs, item, steps.a, steps.each, steps.s.text]).split("")'
    const spelledOut = (await cluster.call('run.eval', { id, expression, step: 'each[0]' })).value.join('')
    for (const text of [spelledOut, await recordAndReplay(cluster, id, definition)]) {
      expect(text).toContain('[redacted]')
      for (const secret of [token, btoa(token), '73519846', 'qsig_']) expect(text).not.toContain(secret)
    }
    await expect(cluster.call('run.eval', { id, expression: 'signalUrl("s")' })).rejects.toThrow('only the run itself')
  })

  it('serve only those who may read the values of the run', async () => {
    const cluster = await startWorkflows({ roles, server: { isolation: 'shared' } })
    const definition = { steps: { a: call() } }
    await cluster.apply(definition)
    const shared = await cluster.call('workflow.run', { name: 'w', wait: true }, cluster.as('agent'))
    const own = await cluster.call('run.execute', { definition, wait: true }, cluster.as('agent'))
    for (const [name, input] of Object.entries({ 'run.eval': { expression: 'inputs' }, 'run.record': {} })) {
      const answers = []
      for (const { id } of [shared, own])
        for (const reader of ['agent', 'other', 'viewer', 'ops'])
          answers.push(
            await cluster.call(name, { id, ...input }, cluster.as(reader)).then(
              () => 'ok',
              ({ code }) => code,
            ),
          )
      expect(answers).toEqual(['ok', 'not-found', 'ok', 'ok', 'ok', 'not-found', 'denied', 'ok'])
    }
  })
})

it('claims no speedup for calls that may have queued at one server', async () => {
  const cluster = await startWorkflows()
  const speedupOf = async (steps) =>
    (await cluster.call('run.report', { id: (await cluster.run({ steps })).id })).speedup
  const queued = call({ ms: '${{ (index + 1) * 200 }}' }, { forEach: 'lists.range(20)', concurrencyMax: 20 })
  expect(await speedupOf({ queued })).toBeCloseTo(1, 1)
  expect(await speedupOf({ queued, other: { sleepMs: 4000 } })).toBeCloseTo(2, 1)
})
