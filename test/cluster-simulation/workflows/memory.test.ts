import { readFileSync } from 'node:fs'
import { describe, expect, it, onTestFinished } from 'vitest'
import { compileWorkflow } from '../../../src/features/workflows/definition/compile.ts'
import { limits } from '../world/cluster.ts'
import { Budget } from '../../../src/std/budget.ts'
import { testFileSchema } from '../../../src/features/workflows/testing/format.ts'
import { runTest } from '../../../src/features/workflows/testing/run-test.ts'
import { workflowWarnings } from '../../../src/features/workflows/warnings/warnings.ts'
import { startWorkflows } from './workflow-cluster.ts'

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
    retry: (id, request = {}) =>
      cluster.call('run.retry', { id, confirm: true, ...request }).then(() => cluster.reach(id)),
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
    expect([(await poll([key])).error.message, done()]).toEqual([
      expect.stringContaining('the deduplication key in "once"'),
      [],
    ])
  })

  it('refuses a null inside a text', async () => {
    const { poll, done } = await start(poller({ once: 'issue-${{ item }}', concurrencyMax: 1 }))
    expect([(await poll([1, null])).error.message, done()]).toEqual([
      expect.stringContaining('empty part, but is [null]'),
      [1],
    ])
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

  it('frees more keys than fit into one iteration, and stores no record for 1,000 known ones', async () => {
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
    expect((await cluster.call('workflow.delete', { name: 'w', confirm: true })).warnings.join()).toContain(
      'loses its memory',
    )
    expect(cluster.tables.onceKeys.size).toBe(0)
  })

  it('warns of a dependent that writes regardless', () => {
    const warningsOf = (next) => workflowWarnings(compileWorkflow({ name: 'w', steps: { ...poller().steps, next } }))
    expect(warningsOf({ tool: 't', dependsOn: 'post' }).join()).toContain('also runs when "once" skips "post"')
    expect(warningsOf({ tool: 't', when: 'steps.post.output.exists(each, each != null)' })).toEqual([])
    expect(warningsOf({ tool: 't', forEach: 'steps.post.output.filter(each, each != null)' })).toEqual([])
  })

  it.each([
    [{ once: 'item' }, 1],
    [{ when: 'item > 0' }, 1],
    [{ when: 'steps.review.output[index] != null' }, 0],
  ])('warns if a skipped approval lets through a write with %j', (guard, count) => {
    const pay = call('pay', { forEach: 'inputs.ids', dependsOn: 'review', ...guard })
    const warnings = workflowWarnings(compileWorkflow({ name: 'w', steps: { review: { ...each, approval: {} }, pay } }))
    expect(warnings).toEqual(Array(count).fill(expect.stringContaining('without an approval')))
  })

  it('fails a step at the limit of keys, and forgets none', async () => {
    const { onceKeys } = limits
    expect(new Budget(onceKeys.min).admits('w', 100_000)).toBe(true)
    onTestFinished(() => void Object.assign(limits, { onceKeys }))
    Object.assign(limits, { onceKeys: { min: 10, max: 10 } })
    const { poll, done, forget } = await start(poller({ concurrencyMax: 1 }))
    const ids = [1, 2, 3, 4, 5, 6, 7, 8, 9]
    expect((await poll([...ids, 10])).error.message).toContain('limit of 10 deduplication keys')
    expect((await poll(ids)).status).toBe('succeeded')
    await forget({ key: '1' })
    await poll([10])
    expect(done()).toEqual([...ids, 10])
  })

  it('keeps the key of a model step that has written before it failed', async () => {
    const model = { prompt: '${{ item }}', tools: ['write'], schema: { type: 'object' }, turnsMax: 2 }
    const { cluster, poll, memory, done } = await start({ steps: { ask: { ...each, model, continueOnError: true } } })
    cluster.useModel(({ messages: [{ text: id }, ...rest] }) => {
      if (id !== 'idle' && rest.length === 0) return { toolCalls: [{ name: 'write', arguments: { id } }] }
      return id === 'good' ? '{}' : 'no JSON'
    })
    await poll(['good', 'bad', 'idle'])
    await poll(['good', 'bad', 'idle'])
    expect([await memory(), done('write').length]).toMatchObject([{ keys: 2, failed: [{ task: 'ask[1]' }] }, 2])
  })

  it('forgets a list key that is written with spaces', async () => {
    const { poll, forget } = await start(poller())
    await poll([[1, 'a b']])
    expect((await forget({ key: '[1, "a b"]' })).keys).toBe(1)
  })

  it.each([false, true])('repeats nothing in a run whose workflow is deleted (created again: %s)', async (isBack) => {
    const definition = { steps: { list: { sleepMs: 3000 }, ...poller({ dependsOn: 'list' }).steps } }
    const { cluster, poll, begin, done } = await start(definition)
    await poll([1, 2])
    const id = await begin([1, 2])
    await cluster.call('workflow.delete', { name: 'w', confirm: true })
    if (isBack) await cluster.apply(definition)
    const { error } = await cluster.reach(id)
    expect([done(), error?.message]).toEqual([[1, 2], expect.stringContaining('was deleted')])
  })
})

describe('a retry of a run with done keys', () => {
  const lock = { tool: 'lock', compensate: { tool: 'unlock' } }
  const afterLock = (post) => ({ steps: { lock, post: { concurrencyMax: 1, dependsOn: 'lock', ...post } } })

  async function failAtThird(definition) {
    const started = await start({ steps: { a: { value: 1 } } })
    await started.cluster.apply({ name: 'child', steps: { a: { tool: 'send', arguments: '${{ inputs }}' } } })
    await started.cluster.apply(definition)
    started.broken.add(3)
    const { id } = await started.poll([1, 2, 3])
    started.broken.clear()
    return { ...started, id }
  }

  it.each([
    ['a call', poller().steps.post],
    ['a block', { ...each, steps: { a: call('send') } }],
    ['a step in a block', { forEach: 'inputs.ids', steps: { a: call('send', { once: 'item' }) } }],
    ['a child run', { ...each, workflow: 'child', inputs: { id: '${{ item }}' } }],
  ])('does not repeat %s after a step that was undone', async (_, post) => {
    const { cluster, id, retry, done, memory } = await failAtThird(afterLock(post))
    const { repeats } = await cluster.call('run.retry', { id, dryRun: true })
    expect([(await retry(id)).status, done(), repeats]).toEqual(['succeeded', [1, 2, 3], []])
    expect(await memory()).toMatchObject({ keys: 3, failed: [] })
  })

  it('keeps the results of a step that was corrected', async () => {
    const { cluster, id, retry, done } = await failAtThird(poller({ concurrencyMax: 1 }))
    await cluster.apply({ ...poller({ arguments: { id: '${{ item }}', v: 2 } }), outputs: 'steps.post.output' })
    const { outputs } = await retry(id, { version: 'latest' })
    expect([done(), outputs]).toEqual([
      [1, 2, 3],
      [{ id: 1 }, { id: 2 }, { id: 3, v: 2 }],
    ])
  })

  it('finishes only the half-done item of a block that was corrected', async () => {
    const block = (b) => ({
      steps: { post: { ...each, concurrencyMax: 1, steps: { a: call('create'), b: { ...b, dependsOn: 'a' } } } },
    })
    const { cluster, id, retry, done, memory } = await failAtThird(block(call('send')))
    await cluster.apply(block(call('notify')))
    await retry(id, { version: 'latest' })
    expect([done('create'), done('notify'), (await memory()).failed]).toEqual([[1, 2, 3], [3], []])
  })

  it.each([
    ['"alarm"', 1],
    ['run.status', 2],
  ])('runs a finally step once for each value of %s', async (once, count) => {
    const { id, retry, done } = await failAtThird({ ...poller(), finally: { tell: { once, tool: 'notify' } } })
    expect([(await retry(id)).status, done('notify').length]).toEqual(['succeeded', count])
  })

  it('handles a key that a repeated step has changed', async () => {
    const post = call('send', { ...each, once: '[item, steps.lock.output.id]' })
    const { steps } = afterLock(post)
    const { id, retry, memory } = await failAtThird({
      steps: { ...steps, lock: { ...lock, arguments: { id: '${{ now() }}' } } },
    })
    await retry(id)
    expect((await memory()).keys).toBe(5)
  })

  it('fails each time if other items have taken the places of the done ones', async () => {
    const { cluster, id, retry, poll, done } = await failAtThird(afterLock(poller().steps.post))
    await cluster.apply(afterLock(poller({ forEach: '[4, 1, 2, 3]' }).steps.post))
    expect((await retry(id, { version: 'latest' })).error?.message).toContain('start a new run')
    expect((await retry(id)).error?.message).toContain('start a new run')
    await poll([])
    expect(done()).toEqual([1, 2, 4, 3])
  })

  it('carries no restricted approval over to new values', async () => {
    const review = {
      once: '"k"',
      dependsOn: 'lock',
      steps: { a: { approval: { roles: ['admin'] } }, b: { tool: 't' } },
    }
    const steps = { lock, review, ...poller({ dependsOn: 'review' }).steps }
    const { cluster, begin, broken } = await start({ steps }, { roles: {} })
    broken.add(1)
    const id = await begin([1])
    await cluster.call('run.approve', { id })
    await cluster.reach(id)
    await cluster.call('run.retry', { id, confirm: true })
    expect((await cluster.reach(id, 'waiting')).steps['review.a'].status).toBe('waiting')
  })
})

describe('remember', () => {
  const counting = (options = {}) => ({
    ...poller(options),
    concurrency: { max: 1 },
    remember: { runs: '${{ memory.runs == null ? 1 : memory.runs + 1 }}' },
  })

  it('works as the guide shows', async () => {
    const guide = readFileSync(new URL('../../../docs/reference/workflows/memory.md', import.meta.url), 'utf8')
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

  it('shares no values between a deleted workflow and its successor', async () => {
    const definition = { ...counting(), steps: { nap: { sleepMs: 3000 } } }
    const { cluster, begin, memory } = await start(definition)
    const running = await begin([])
    const queued = await begin([])
    await cluster.call('workflow.delete', { name: 'w' })
    await cluster.apply(definition)
    expect((await cluster.reach(running)).memory.notice).toContain('was deleted')
    expect((await cluster.reach(queued)).error.message).toContain('was deleted')
    expect((await memory()).values).toEqual({})
  })

  it('says which ways out a failed key still has', async () => {
    const { cluster, broken, poll, memory, forget } = await start({ ...counting(), ...twoWrites() })
    broken.add(1)
    const { id } = await poll([1])
    expect((await memory()).failed).toMatchObject([{ retry: id }])
    await poll([1])
    await cluster.call('run.delete', { id })
    expect((await memory()).failed).toMatchObject([{ retry: undefined }])
    expect((await forget({ run: id })).warnings.join()).toContain('a cursor has passed')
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

  it('hides what came from a private server, also in a run that does not call it', async () => {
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
