import { readFileSync } from 'node:fs'
import { describe, expect, it } from 'vitest'
import { compileWorkflow } from '../../../src/features/workflows/definition/compile.ts'
import { testFileSchema } from '../../../src/features/workflows/testing/format.ts'
import { runTest } from '../../../src/features/workflows/testing/run-test.ts'
import { workflowWarnings } from '../../../src/features/workflows/warnings/warnings.ts'
import { startWorkflows } from '../../cluster-simulation/workflows/workflow-cluster.ts'

const dayMs = 24 * 3_600_000
const call = (tool, options = {}) => ({ tool, arguments: { id: '${{ item }}' }, ...options })
const each = { forEach: 'inputs.ids', once: 'item' }
const poller = (options = {}) => ({ steps: { post: { ...each, ...call('send'), ...options } } })
const twoWrites = (first = {}) => ({
  steps: { post: { ...each, steps: { a: call('create', first), b: call('send', { dependsOn: 'a' }) } } },
})

/** `send` fails for the ids in `broken`. */
async function start(definition, options = {}) {
  const cluster = await startWorkflows(options)
  const broken = new Set()
  cluster.serve = ({ tool, args }) => ({ structuredContent: args, isError: tool === 'send' && broken.has(args.id) })
  await cluster.apply(definition)
  const begin = async (ids, rest = {}) =>
    (await cluster.call('workflow.run', { name: 'w', inputs: { ids, ...rest } })).id
  return {
    cluster,
    broken,
    begin,
    poll: async (ids, rest = {}) => cluster.reach(await begin(ids, rest)),
    retry: (id) => cluster.call('run.retry', { id }).then(() => cluster.reach(id)),
    memory: (reader = {}) => cluster.call('workflow.memory', { name: 'w' }, reader),
    forget: (input) => cluster.call('workflow.forget', { name: 'w', ...input }),
    done: (name = 'send') =>
      cluster.effects.filter(({ tool, result }) => tool === name && !result.isError).map(({ args }) => args.id),
  }
}

describe('once', () => {
  it('continues with the item that failed, and a late retry repeats nothing', async () => {
    const { broken, poll, retry, done } = await start(poller({ concurrencyMax: 1 }))
    broken.add(3)
    const { id } = await poll([1, 2, 3, 4])
    broken.clear()
    const { steps } = await poll([1, '2', 3, 4, 4])
    expect(steps.post.items.map(({ known }) => known)).toEqual([true, true, undefined, undefined, true])
    expect([(await retry(id)).status, done()]).toEqual(['succeeded', [1, 2, 3, 4]])
  })

  it('gives each key to one of several runs, and to one of two equal items', async () => {
    const { cluster, done } = await start(poller(), { nodes: 3 })
    const starting = (node) => cluster.invoke('workflow.run', { name: 'w', inputs: { ids: [1, 2, 2] } }, { node })
    for (const { id } of await cluster.play(() => Promise.all(cluster.nodes.map(starting)))) await cluster.reach(id)
    expect(done().toSorted((a, b) => a - b)).toEqual([1, 2])
  })

  it.each([[null], [''], [' '], [[]], [[1, null]], [true]])('refuses the key %j', async (key) => {
    const { poll, done } = await start(poller())
    expect([(await poll([key])).error.message, done()]).toEqual([expect.stringContaining('the key of "once"'), []])
  })

  it('refuses a null inside a text', async () => {
    const { poll, done } = await start(poller({ once: 'issue-${{ item }}', concurrencyMax: 1 }))
    expect([(await poll([1, null])).error.message, done()]).toEqual([expect.stringContaining('"issue-null"'), [1]])
  })

  it.each([
    ['retried', ({ retry }, run) => retry(run), [1], [1]],
    ['forgotten', ({ forget }, run) => forget({ run }), [1, 1], [1]],
    ['accepted', ({ forget }, run) => forget({ run, accept: true }), [1], []],
  ])('keeps the key of a half-done item until it is %s', async (_, mend, created, sent) => {
    const started = await start(twoWrites())
    const { broken, poll, retry, memory, done } = started
    broken.add(1)
    const { id } = await poll([1])
    await retry(id)
    broken.clear()
    await poll([1])
    expect([(await memory()).failed, done()]).toMatchObject([[{ run: id, task: 'post[0]' }], []])
    await mend(started, id)
    await poll([1])
    expect([(await memory()).failed, done('create'), done()]).toEqual([[], created, sent])
  })

  it.each([
    ['was undone', { compensate: { tool: 'undo' } }],
    ['only read', { tool: 'check' }],
  ])('frees the key of an item that %s', async (_, first) => {
    const { broken, poll, memory } = await start(twoWrites(first), { server: { tools: { check: { readOnly: true } } } })
    broken.add(1)
    await poll([1])
    expect((await memory()).keys).toBe(0)
  })

  it.each(['run.cancel', 'run.terminate'])('keeps the key of a call that %s interrupts', async (operation) => {
    const { cluster, begin, memory, forget } = await start(poller({ arguments: { ms: 20_000 } }))
    const id = await begin([1])
    await cluster.until(() => cluster.effects.length === 1)
    expect(await forget({ key: '1' })).toEqual({ keys: 0, inUse: 1 })
    await cluster.call(operation, { id })
    await cluster.reach(id)
    expect((await memory()).failed).toHaveLength(1)
  })

  it('lets a key expire only after it was last met, and survives a restore', async () => {
    const { cluster, poll, done } = await start(poller())
    await poll([1, 2])
    await cluster.skip(20 * dayMs)
    await poll([1])
    await cluster.restoreBackup()
    await cluster.skip(20 * dayMs)
    await poll([1, 2])
    expect(done()).toEqual([1, 2, 2])
  })

  it('frees more keys than one turn takes, and stores no record for 1,000 known ones', async () => {
    const { cluster, begin, memory } = await start({
      steps: { post: { ...each, value: '${{ inputs.x }}', continueOnError: true } },
    })
    const ids = Array.from({ length: 1000 }, (_, id) => id)
    await cluster.reach(await begin(ids))
    expect((await memory()).keys).toBe(0)
    await cluster.reach(await begin(ids, { x: 1 }))
    cluster.log.length = 0
    const { id } = await cluster.reach(await begin(ids))
    expect([(await memory()).keys, cluster.tables.tasks.keys({ prefix: id }).length]).toEqual([1000, 1])
    expect(cluster.log.length).toBeLessThan(5)
  })

  it('is started only by those who may edit it, and not shared with a one-off run', async () => {
    const { cluster, poll, done, memory } = await start(poller(), { roles: { ada: 'client', ops: 'operator' } })
    await cluster.apply({ name: 'parent', steps: { a: { workflow: 'w', inputs: { ids: [9] } } } })
    const run = (name, key) => cluster.call('workflow.run', { name, inputs: { ids: [] }, wait: true }, cluster.as(key))
    await expect(run('w', 'ada')).rejects.toThrow('share its memory')
    expect((await run('parent', 'ada')).error.message).toContain('share its memory')
    expect((await run('w', 'ops')).status).toBe('succeeded')
    await poll([1])
    await cluster.call('run.execute', {
      definition: { name: 'w', ...poller() },
      inputs: { ids: [1, 2, 2] },
      wait: true,
    })
    expect([done(), (await memory()).keys]).toEqual([[1, 1, 2], 1])
  })

  it('warns before a change orphans keys', async () => {
    const { cluster, poll } = await start(poller())
    await poll([1])
    const warningsOf = async (definition) => {
      const { warnings } = await cluster.call('workflow.validate', {
        name: 'w',
        definition: JSON.stringify(definition),
      })
      const { consequences } = await cluster.call('change.preview', { workflows: { w: definition } })
      expect(consequences.map(({ text }) => text)).toEqual(warnings)
      return warnings.join()
    }
    expect(await warningsOf(poller({ once: { key: '${{ item }}', keepMs: '1d' } }))).toBe('')
    expect(await warningsOf(poller({ once: 'item + 1' }))).toContain('another expression')
    expect(await warningsOf({ steps: { tell: poller().steps.post } })).toContain('keys of step "post"')
    expect((await cluster.call('workflow.delete', { name: 'w' })).warnings.join()).toContain('loses its memory')
    expect(cluster.tables.onceKeys.size).toBe(0)
  })

  it('warns of a dependent that writes regardless', () => {
    const warningsOf = (next) => workflowWarnings(compileWorkflow({ name: 'w', steps: { ...poller().steps, next } }))
    expect(warningsOf({ tool: 't', dependsOn: 'post' }).join()).toContain('also runs when "once" skips "post"')
    expect(warningsOf({ tool: 't', when: 'steps.post.output.exists(each, each != null)' })).toEqual([])
    expect(warningsOf({ tool: 't', forEach: 'steps.post.output.filter(each, each != null)' })).toEqual([])
  })

  it('needs feature level 8', async () => {
    await expect(start(poller(), { config: { cluster: { featureLevelMax: 7 } } })).rejects.toThrow('the key "once"')
  })
})

describe('remember', () => {
  const counting = (options = {}) => ({
    ...poller(options),
    concurrency: { max: 1 },
    remember: { runs: '${{ memory.runs == null ? 1 : memory.runs + 1 }}' },
  })

  it('works as the guide shows', async () => {
    const guide = readFileSync(new URL('../../../docs/workflows/memory.md', import.meta.url), 'utf8')
    const definition = /```yaml\n(name: changes[^`]*)/
      .exec(guide)[1]
      .replace('tracker__list', 't')
      .replace('chat__post', 'u')
    const cluster = await startWorkflows()
    cluster.serve = () => ({ structuredContent: { issues: [{ id: 1, title: 'a' }] } })
    expect((await cluster.call('workflow.apply', { name: 'changes', definition })).warnings).toEqual([])
    const run = () => cluster.call('workflow.run', { name: 'changes', wait: true })
    const { createdAt } = await run()
    await run()
    expect(cluster.effects.map(({ args }) => args.text ?? Date.parse(args.since))).toEqual([
      0,
      'a',
      Math.round(createdAt),
    ])
  })

  it('gives a queued run what the run before it has stored', async () => {
    const { begin, poll, memory } = await start(counting({ arguments: { ms: 3000 } }))
    await begin([1])
    expect((await poll([2])).memory).toEqual({ before: { runs: 1 }, after: { runs: 2 }, stored: true })
    expect((await memory()).values).toEqual({ runs: 2 })
  })

  it('stores nothing after a failed item, and says so', async () => {
    const { broken, poll, memory } = await start(counting({ continueOnError: true }))
    broken.add(2)
    expect((await poll([1, 2])).memory.notice).toContain('post[1]')
    expect(await memory()).toMatchObject({ values: {}, keys: 1, storedBy: undefined })
  })

  it('stores nothing in a retry after a later run has stored', async () => {
    const { broken, poll, retry, memory } = await start(counting())
    broken.add(1)
    const { id } = await poll([1])
    broken.clear()
    await poll([])
    await poll([])
    expect((await retry(id)).memory.notice).toContain('another run has stored')
    expect((await memory()).values).toEqual({ runs: 2 })
  })

  it('takes back the values and keys of a child that its parent rolls back', async () => {
    const { cluster, memory } = await start(counting({ compensate: { tool: 'undo' } }))
    const steps = { a: { workflow: 'w', inputs: { ids: [1] } }, b: { value: '${{ fail("no") }}', dependsOn: 'a' } }
    await cluster.run({ name: 'parent', steps })
    expect(await memory()).toMatchObject({ keys: 0, storedBy: undefined })
  })

  it('masks and seals a secret input, also in the next run', async () => {
    const inputs = { type: 'object', properties: { ids: {}, token: { type: 'string', writeOnly: true } } }
    const definition = {
      ...counting({ arguments: { id: '${{ memory.token }}' } }),
      inputs,
      remember: { token: '${{ inputs.token }}', n: 1 },
    }
    const { cluster, poll, memory, done } = await start(definition)
    await poll([], { token: 'first-secret-value' })
    const shown = [await memory(), cluster.tables.memories.values(), await poll([1], { token: 'another-password' })]
    expect([shown[0].values, done()]).toEqual([{ token: '[redacted]', n: 1 }, ['first-secret-value']])
    expect(JSON.stringify(shown)).not.toContain('first-secret')
  })

  it('withholds what came from a private server, also in a run that does not call it', async () => {
    const options = { roles: { eve: 'viewer' }, server: { isolation: 'principal' } }
    const { cluster, poll, memory } = await start(counting(), options)
    await poll([1])
    const { id } = await poll([])
    expect((await memory(cluster.as('eve'))).values.runs).toContain('withheld')
    expect((await cluster.call('run.show', { id }, cluster.as('eve'))).memory.before).toContain('withheld')
  })

  it('is recorded as a test that passes', async () => {
    const { cluster, poll } = await start(counting())
    await poll([1])
    const { test } = await cluster.call('run.record', { id: (await poll([1, 2, 2])).id })
    expect(test).toMatchObject({ memory: { runs: 1 }, once: { post: [1] } })
    const failuresWith = (runs) => {
      const tests = [{ ...test, expect: { ...test.expect, memory: { runs } } }]
      return runTest(
        compileWorkflow({ name: 'w', ...counting() }),
        testFileSchema.parse({ workflow: 'w', tests }).tests[0],
      ).failures
    }
    expect([failuresWith(2).length, failuresWith(3).length]).toEqual([0, 1])
  })

  it.each([
    [{ concurrency: undefined }, 'needs "concurrency'],
    [{ outputs: 'memory.run' }, 'has no value "run"'],
    [{ remember: undefined, outputs: 'memory.runs' }, 'unknown variable "memory"'],
  ])('refuses %j', (changes, message) => {
    expect(() => compileWorkflow({ name: 'w', ...counting(), ...changes })).toThrow(message)
  })
})
