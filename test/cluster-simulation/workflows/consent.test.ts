/** The node refuses a request that can repeat an effect, until it has `confirm: true`. */
import { describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

const refusal = (text: string) => ({
  code: 'change-refused',
  message: expect.stringContaining('"confirm: true"'),
  details: { confirm: [expect.stringContaining(text)] },
})

describe('a workflow that has handled an item', () => {
  const send = { tool: 'send', forEach: [1], once: 'item' }
  const definitionOf = (steps: object, more = {}) => ({ steps, concurrency: { max: 1 }, remember: { n: 1 }, ...more })
  const apply = (steps: object, more = {}) =>
    ['workflow.apply', { definition: JSON.stringify(definitionOf(steps, more)) }] as const

  /** Version 1 calls the step `post`, and version 2 has another description than version 3. */
  async function start({ hasRun = true } = {}) {
    const cluster = await startWorkflows()
    await cluster.apply(definitionOf({ post: send }))
    await cluster.apply(definitionOf({ send }, { description: 'earlier' }))
    await (hasRun ? cluster.run : cluster.apply).call(cluster, definitionOf({ send }))
    return cluster
  }

  const losses = [
    ['its step is renamed', 'keys of step "send"', apply({ post: send })],
    ['its step moves into a block', 'keys of step "send"', apply({ each: { when: true, steps: { send } } })],
    ['its key changes', 'another expression', apply({ send: { ...send, once: '"a" + string(item)' } })],
    ['its remembered value is renamed', 'value "n"', apply({ send }, { remember: { m: 1 } })],
    ['it is rolled back to another name', 'keys of step "send"', ['workflow.rollback', { version: 1 }]],
    ['it is deleted', 'loses its memory', ['workflow.delete', {}]],
    ['it is to forget everything', 'forgets everything', ['workflow.forget', {}]],
  ] as const

  it.each(losses)('needs consent if %s', async (_change, reason, [operation, input]) => {
    const cluster = await start()
    const stored = () => [cluster.tables.workflows.get('w')?.version, cluster.tables.onceKeys.size]
    for (const confirm of [undefined, false])
      await expect(cluster.call(operation, { name: 'w', ...input, confirm })).rejects.toMatchObject(refusal(reason))
    expect(stored()).toEqual([3, 1])
    await cluster.call(operation, { name: 'w', ...input, confirm: true })
    expect(stored()).not.toEqual([3, 1])
  })

  it.each(losses)('would need none before its first run if %s', async (_change, _reason, [operation, input]) => {
    const cluster = await start({ hasRun: false })
    await expect(cluster.call(operation, { name: 'w', ...input })).resolves.toBeDefined()
  })

  it.each([
    ['it is applied again', apply({ send })],
    ['it calls another tool', apply({ send: { ...send, tool: 'notify' } })],
    ['it gets other arguments', apply({ send: { ...send, arguments: { to: 'ada' } } })],
    ['it gets a schedule', apply({ send }, { schedule: '0 3 * * *' })],
    ['it gets another step with "once"', apply({ send, log: send })],
    ['its key is written in the long form', apply({ send: { ...send, once: { key: '${{ item }}', keepMs: '90d' } } })],
    ['it remembers another value too', apply({ send }, { remember: { n: 2, m: 1 } })],
    ['it is rolled back to the same steps', ['workflow.rollback', {}]],
    ['a rollback is only tried', ['workflow.rollback', { version: 1, dryRun: true }]],
    ['it is to forget one key', ['workflow.forget', { key: '1' }]],
    ['it is to forget the keys of one step', ['workflow.forget', { step: 'send' }]],
  ] as const)('needs none if %s', async (_change, [operation, input]) => {
    await expect((await start()).call(operation, { name: 'w', ...input })).resolves.toBeDefined()
  })

  it('refuses an outdated digest before it asks', async () => {
    const [operation, input] = apply({ post: send })
    const applying = (await start()).call(operation, { name: 'w', ...input, ifDigest: 'none' })
    await expect(applying).rejects.toMatchObject({ code: 'revision-mismatch' })
  })
})

describe('a retry', () => {
  const failing = (dependsOn: string[], more = {}) => ({ tool: 'fail', arguments: { fail: true }, dependsOn, ...more })
  const undoable = { tool: 'create', compensate: { tool: 'undo' } }
  const afterUndone = (step: object) => ({ a: undoable, b: { dependsOn: 'a', ...step }, c: failing(['b']) })
  const server = { tools: { check: { readOnly: true } } }

  it.each([
    ['a write after an undone step', afterUndone({ tool: 'send' }), 'took effect'],
    ['a write whose outcome is unknown', { a: { tool: 'hang', onUnknown: 'fail' } }, 'may have taken effect'],
  ])('needs consent to repeat %s', async (_write, steps, reason) => {
    const cluster = await startWorkflows()
    const { serve } = cluster
    cluster.serve = (effect) => (effect.tool === 'hang' ? 'unknown' : serve(effect))
    const { id } = await cluster.run({ steps })
    const calls = cluster.effects.length
    await expect(cluster.call('run.retry', { id })).rejects.toMatchObject(refusal(reason))
    await cluster.advance(5000)
    expect(cluster.effects).toHaveLength(calls)
    await cluster.call('run.retry', { id, confirm: true })
    await cluster.until(() => cluster.effects.length > calls)
  })

  it.each([
    ['whose only call has failed', { a: failing([]) }],
    ['whose earlier write stays', { a: { tool: 'send' }, b: failing(['a']) }],
    ['whose write was undone', { a: undoable, b: failing(['a']) }],
    ['that has undone both writes', afterUndone(undoable)],
    ['that repeats a read', afterUndone({ tool: 'check' })],
    ['that repeats a value', afterUndone({ value: 1 })],
    ['that has skipped its write', afterUndone({ tool: 'send', when: false })],
    ['that keeps its write', afterUndone({ tool: 'send' }), { keep: ['b'] }],
    ['as a dry run', afterUndone({ tool: 'send' }), { dryRun: true }],
    ['of one failed item', { a: { tool: 'send', forEach: [false, true], arguments: { fail: '${{ item }}' } } }],
    ['whose rollback has failed', { a: { tool: 'create', compensate: failing(undefined) }, b: failing(['a']) }],
  ])('needs none for a run %s', async (_run, steps, input = {}) => {
    const cluster = await startWorkflows({ server })
    const { id } = await cluster.run({ steps })
    expect((await cluster.call('run.retry', { id, ...input })).rerun).not.toEqual([])
  })
})
