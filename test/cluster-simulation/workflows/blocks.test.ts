import { describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'
import { StuckRuns } from '../../../src/features/observability/alerts/core/stuck-runs.ts'
import { parseWorkflow } from '../../../src/features/workflows/definition/parse.ts'
import { namesUsedBy } from '../../../src/features/workflows/definition/uses.ts'

const call = (args = {}, options = {}) => ({ tool: 't', arguments: args, ...options })
const each = (steps, options = {}) => ({
  steps: { each: { forEach: [0, 1], steps, ...options } },
  outputs: 'steps.each.output',
})
const compensate = { tool: 'undo' }

describe('a block', () => {
  it('lets each item go at its own pace', async () => {
    const cluster = await startWorkflows()
    const steps = {
      review: { approval: {}, when: 'item == 0' },
      move: call({ n: '${{ item }}' }, { dependsOn: 'review' }),
    }
    const id = await cluster.start(each(steps, { outputs: 'steps.move.output.n' }))
    const waiting = await cluster.reach(id, 'waiting')
    expect(cluster.keys()).toEqual(['each[1].move'])
    expect(waiting.steps['each.review']).toMatchObject({
      within: 'each',
      status: 'waiting',
      items: [{ key: 'each[0].review' }, { status: 'skipped' }],
    })
    await cluster.call('run.approve', { id, step: 'each[0].review' })
    expect((await cluster.reach(id)).outputs).toEqual([0, 1])
    expect((await cluster.call('run.step', { id, step: 'each[1].move' })).output).toEqual({ n: 1 })
    expect((await cluster.call('run.report', { id })).calls).toBe(2)
    expect((await cluster.call('workflow.plan', { name: 'w' })).steps['each.move'].dependsOn).toEqual(['each.review'])
  })

  it('is not stuck while it waits for a person', async () => {
    const cluster = await startWorkflows()
    const { createdAt } = await cluster.reach(await cluster.start(each({ review: { approval: {} } })), 'waiting')
    expect(new StuckRuns(cluster.tables).conditions(createdAt + 3_600_000, 60_000)).toEqual([])
  })

  it('shows a step as succeeded only when every item has passed it', async () => {
    const cluster = await startWorkflows()
    const review = { approval: {}, when: 'item == 0', dependsOn: 'read' }
    const id = await cluster.start(each({ read: call(), review, pay: call({}, { dependsOn: 'review' }) }))
    const { steps } = await cluster.reach(id, 'waiting')
    expect([steps['each.read'].status, steps['each.pay'].status]).toEqual(['succeeded', 'running'])
    await cluster.call('run.approve', { id })
    expect((await cluster.reach(id)).steps['each.pay'].status).toBe('succeeded')
  })

  it('shows a step as cancelled if the run was terminated before every item had passed it', async () => {
    const cluster = await startWorkflows()
    const review = { approval: {}, when: 'item == 0', dependsOn: 'read' }
    const id = await cluster.start(each({ read: call(), review, pay: call({}, { dependsOn: 'review' }) }))
    await cluster.reach(id, 'waiting')
    await cluster.call('run.terminate', { id })
    const { steps } = await cluster.reach(id)
    expect([steps['each.read'].status, steps['each.pay'].status]).toEqual(['succeeded', 'cancelled'])
  })

  it('does not keep the step of one item for another item in a retry', async () => {
    const cluster = await startWorkflows()
    const steps = {
      list: call({ ids: '${{ [now()] }}' }, { compensate }),
      each: { forEach: 'steps.list.output.ids', steps: { notify: call({ id: '${{ item }}' }) } },
      last: call({ fail: true }, { dependsOn: 'each' }),
    }
    const { id } = await cluster.run({ steps })
    await cluster.call('run.retry', { id, keep: ['each.notify'] })
    expect((await cluster.reach(id)).error.message).toContain('item 0 finished before the retry and has changed')
  })

  it('sees the steps and the items around it', async () => {
    const cluster = await startWorkflows()
    const cell = { value: '${{ [steps.base.output.n, steps.twice.output, row, item, index].join() }}' }
    const inner = { forEach: '[item + 5, 9]', steps: { cell }, outputs: 'steps.cell.output' }
    const never = { when: 'row > 5', steps: { cell: call() } }
    const definition = each(
      { inner, never, twice: { value: '${{ 2 * item }}' } },
      { as: 'row', outputs: 'steps.inner.output' },
    )
    const run = await cluster.run({ ...definition, steps: { ...definition.steps, base: call({ n: 7 }) } })
    expect([run.outputs.flat(), cluster.keys()]).toEqual([['70050', '70091', '72160', '72191'], ['base']])
  })

  it('keeps a thousand items in one run', async () => {
    const cluster = await startWorkflows()
    const steps = { a: { value: '${{ item + 1 }}' }, b: { value: '${{ 2 * steps.a.output }}' } }
    const { outputs } = await cluster.run(each(steps, { forEach: 'lists.range(1000)', outputs: 'steps.b.output' }))
    expect([outputs, cluster.tables.runs.size]).toEqual([Array.from({ length: 1000 }, (_, item) => 2 * item + 2), 1])
  })

  it('ends only the failed item under continueOnError', async () => {
    const cluster = await startWorkflows()
    const steps = { a: call({ fail: '${{ item == 0 }}' }), b: call({}, { dependsOn: 'a' }) }
    const run = await cluster.run(each(steps, { continueOnError: true, outputs: 'item' }))
    expect([run.status, run.outputs, cluster.keys()]).toEqual([
      'succeeded',
      [null, 1],
      ['each[0].a', 'each[1].a', 'each[1].b'],
    ])
  })

  it('is rolled back in reverse, and a retry repeats what was undone and what depends on it', async () => {
    const cluster = await startWorkflows()
    cluster.serve = () => ({ content: [], isError: cluster.effects.length === 8 })
    const steps = {
      a: call(),
      b: call({}, { dependsOn: 'a', compensate }),
      c: call({}, { dependsOn: 'b' }),
      d: call({}, { dependsOn: 'c', compensate }),
    }
    const { id, status } = await cluster.run(each(steps, { concurrencyMax: 1 }))
    expect([status, ...cluster.keys().slice(8)]).toEqual([
      'compensated',
      'each[1].b:compensate',
      'each[0].d:compensate',
      'each[0].b:compensate',
    ])
    await cluster.call('run.retry', { id, confirm: true })
    expect((await cluster.reach(id)).status).toBe('succeeded')
    expect(cluster.keys().slice(11).join(' ')).toBe(
      'each[0].b/round-1 each[0].c/round-1 each[0].d/round-1 each[1].b/round-1 each[1].c/round-1 each[1].d',
    )
  })

  it('continues its rollback once a failed compensation is resolved', async () => {
    const cluster = await startWorkflows()
    const steps = { a: call({}, { compensate }), b: call({}, { dependsOn: 'a', compensate: call({ fail: true }) }) }
    const { id } = await cluster.run(each(steps, { forEach: [0], outputs: 'fail("no")' }))
    await cluster.call('run.resolve', { id, outcome: 'succeeded' })
    expect([(await cluster.reach(id)).status, cluster.keys().at(-1)]).toEqual(['compensated', 'each[0].a:compensate'])
  })

  it('repeats only the mended step on the latest definition', async () => {
    const cluster = await startWorkflows()
    const version = (value) =>
      each({ a: call(), b: { value, dependsOn: 'a' } }, { concurrencyMax: 1, outputs: 'steps.b.output' })
    const { id } = await cluster.run(version('${{ ["old"][index] }}'))
    await cluster.apply(version('new'))
    await cluster.call('run.retry', { id, version: 'latest' })
    expect([(await cluster.reach(id)).outputs, cluster.keys()]).toEqual([
      ['new', 'new'],
      ['each[0].a', 'each[1].a'],
    ])
  })

  it('gives each item its own signal and child run', async () => {
    const cluster = await startWorkflows()
    await cluster.apply({ name: 'child', steps: { a: call() }, outputs: 'inputs.n' })
    const steps = {
      ask: call({ url: '${{ signalUrl("paid") }}' }),
      paid: { signal: {} },
      sub: { workflow: 'child', inputs: { n: '${{ steps.paid.output }}' } },
    }
    const id = await cluster.start(each(steps, { outputs: 'steps.sub.output' }))
    await cluster.reach(id, 'waiting')
    await expect(cluster.call('run.signal', { id })).rejects.toThrow('as in "each[0].paid"')
    await expect(cluster.call('run.signal', { id, step: 'each[2].paid' })).rejects.toThrow('does not wait')
    const [step, token] = cluster.effects[1].args.url.split('/').slice(-2).map(decodeURIComponent)
    await cluster.call('signal.receive', { id, step, token, body: '8' })
    await cluster.call('run.signal', { id, step: 'each[0].paid', data: 7 })
    expect((await cluster.reach(id)).outputs).toEqual([7, 8])
  })

  it.each([
    ['a: { tool: t }', 'hides a step outside'],
    ['b: { tool: t, forEach: [], as: row }', '"row" already has a meaning'],
    ['b: { tool: t, dependsOn: b }', 'dependency cycle'],
    ['b: { tol: t }', 'did you mean "tool"'],
    ['b: { tool: t, until: "true", pages: { while: "true", next: {} } }', 'cannot be combined with "pages"'],
    ['b: { model: { prompt: Hi, tools: [quorate__call_tool] } }', 'cannot call built-in tools'],
  ])('refuses %s with its line', (step, message) => {
    const text = `name: w\nsteps:\n  a:\n    forEach: []\n    as: row\n    steps:\n      ${step}`
    expect(() => parseWorkflow(text)).toThrow(new RegExp(`line 7: .*${message}`))
  })

  it('counts for the names that a workflow uses, as do the tools of a model', () => {
    const definition = each({
      a: call({}, { compensate }),
      b: { steps: { c: { workflow: 'w' }, d: { model: { tools: ['u'] } } } },
    })
    expect(namesUsedBy(JSON.stringify(definition))).toEqual({ tools: ['t', 'undo', 'u'], workflows: ['w'] })
  })
})
