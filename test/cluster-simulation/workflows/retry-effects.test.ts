import { describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'
import { dropField } from '../world/inside.ts'

/** The tool `last` fails once, and `quote` answers 10 and then 9000. */
async function start(options = {}) {
  const cluster = await startWorkflows(options)
  const count = (tool) => cluster.effects.filter((effect) => effect.tool === tool).length
  cluster.serve = ({ tool, args }) => ({
    structuredContent: tool === 'quote' ? { price: count(tool) === 1 ? 10 : 9000 } : args,
    isError: (tool === 'last' && count(tool) === 1) || args.fail === true,
  })
  async function retry(id, { latest = null, ...input } = {}) {
    if (latest) await cluster.apply(latest)
    await cluster.advance(2000)
    const { repeats, warnings } = await cluster.call('run.retry', {
      id,
      confirm: true,
      ...(latest && { version: 'latest' }),
      ...input,
    })
    return { ...(await cluster.reach(id)), repeats, warnings }
  }
  return { cluster, count, retry }
}

const quote = { tool: 'quote', compensate: { tool: 'undo' } }
const price = '${{ steps.quote.output.price }}'
const stamp = { at: '${{ string(now()) }}' }

describe('keeping a restricted approval', () => {
  const approval = { message: `Pay ${price}?`, roles: ['operator'] }
  const pay = { tool: 'last', arguments: { price }, dependsOn: 'review' }

  async function failedAfter(steps) {
    const started = await start()
    const { cluster } = started
    await cluster.apply({ name: 'ask', steps: { finance: { approval: { allowSelf: false } } } })
    const id = await cluster.start({ steps: { quote, pay, ...steps } })
    await cluster.advance(2000)
    const waiting = cluster.tables.unfinished
      .keys()
      .find((each) => cluster.tables.runs.get(each).progress.needsApproval)
    if (waiting) await cluster.call('run.approve', { id: waiting })
    await cluster.reach(id)
    return { ...started, id }
  }

  it.each([
    ['with roles', { approval }, 'review'],
    ['by a second person', { approval: { message: price, allowSelf: false } }, 'review'],
    ['that was skipped', { approval, when: 'steps.quote.output.price > 100' }, 'review'],
    ['in a block', { forEach: [1], steps: { finance: { approval } } }, 'review.finance'],
    ['with its block', { forEach: [1], steps: { finance: { approval } } }, 'review'],
    ['in a skipped block', { when: 'steps.quote.output.price > 100', steps: { finance: { approval } } }, 'review'],
    ['in a child run', { workflow: 'ask', inputs: { price } }, 'review'],
    ['in a skipped child run', { workflow: 'ask', when: 'steps.quote.output.price > 100' }, 'review'],
  ])('is refused after a new quote: %s', async (_, review, kept) => {
    const { id, retry, count } = await failedAfter({ review })
    await expect(retry(id, { keep: [kept] })).rejects.toThrow('needs a new approval')
    expect(count('last')).toBe(1)
  })

  it('refuses to decide on a kept value while the payment uses the new one', async () => {
    const review = { approval: { roles: ['operator'] }, when: 'steps.amount.output > 100' }
    const { id, retry } = await failedAfter({ amount: { value: price }, review })
    await expect(retry(id, { keep: ['amount'] })).rejects.toThrow('old result of "quote", while "pay" uses the new one')
  })

  it.each([
    ['nothing before it runs again', { quote: { tool: 'quote' }, review: { approval } }],
    ['anybody may give it', { review: { approval: { message: price } } }],
  ])('is allowed if %s', async (_, steps) => {
    const { id, retry } = await failedAfter(steps)
    expect((await retry(id, { keep: ['review'] })).status).toBe('succeeded')
  })
})

describe('raising a limit repeats nothing', () => {
  it('model.turnsMax', async () => {
    const { cluster, retry, count } = await start()
    cluster.useModel(({ messages }) => {
      if (messages.length === 1) return { toolCalls: [{ name: 'write', arguments: {} }] }
      return messages[0].text === 'c' && messages.length < 5 ? 'soon' : '{}'
    })
    const limitedTo = (turnsMax) => ({
      steps: {
        ask: {
          forEach: ['a', 'b', 'c'],
          concurrencyMax: 1,
          model: { prompt: '${{ item }}', tools: ['write'], schema: { type: 'object' }, turnsMax },
        },
      },
    })
    const { id, error } = await cluster.run(limitedTo(2))
    expect(error.message).toContain('turnsMax')
    expect(await retry(id, { latest: limitedTo(5) })).toMatchObject({ status: 'succeeded', repeats: [] })
    expect(count('write')).toBe(3)
  })

  it('pages.max', async () => {
    const { cluster, retry, count } = await start()
    const limitedTo = (max) => ({
      steps: { a: { tool: 'next', pages: { while: 'page < 3', next: { p: '${{ page }}' }, max } } },
    })
    const { id } = await cluster.run(limitedTo(2))
    expect([(await retry(id, { latest: limitedTo(9) })).status, count('next')]).toEqual(['succeeded', 3])
  })

  it('until.maxPolls, written in the long form', async () => {
    const { cluster, retry, count } = await start()
    const polling = (until) => ({ steps: { a: { tool: 'job', until }, z: { tool: 'last', dependsOn: 'a' } } })
    const { id } = await cluster.run(polling('true'))
    const { status } = await retry(id, { latest: polling({ condition: 'true', maxPolls: 5, intervalMs: 5 }) })
    expect([status, count('job')]).toEqual(['succeeded', 1])
  })
})

describe('an input that reads the clock', () => {
  it.each([
    ['a call', {}],
    ['an item', { forEach: [1] }],
    ['a page', { pages: { while: 'false', next: {} } }],
  ])('does not repeat %s whose failWhen was corrected', async (_, options) => {
    const { cluster, retry, count } = await start()
    const judgedBy = (failWhen) => ({ steps: { a: { tool: 'send', arguments: stamp, failWhen, ...options } } })
    const { id } = await cluster.run(judgedBy('output.missing'))
    expect(await retry(id, { latest: judgedBy('has(output.missing)') })).toMatchObject({
      status: 'succeeded',
      repeats: [],
    })
    expect(count('send')).toBe(1)
  })

  it.each([
    ['is evaluated again', stamp, 1],
    ['is called again if its arguments were edited', { other: 1 }, 2],
  ])('in a compensation, which %s', async (_, edited, calls) => {
    const { cluster, retry, count } = await start()
    const undoneBy = (call) => ({
      steps: { a: { tool: 'create', compensate: { tool: 'undo', ...call } }, z: { tool: 'last', dependsOn: 'a' } },
    })
    const { id } = await cluster.run(undoneBy({ arguments: stamp, failWhen: 'output.missing' }))
    const { status, repeats } = await retry(id, { latest: undoneBy({ arguments: edited, failWhen: 'false' }) })
    expect([status, count('undo'), repeats.length]).toEqual(['compensated', calls, calls - 1])
  })

  it('does not start a child run anew', async () => {
    const { cluster, retry, count } = await start()
    await cluster.apply({ name: 'child', steps: { a: { tool: 'send' }, z: { tool: 'last', dependsOn: 'a' } } })
    const { id } = await cluster.run({ steps: { order: { workflow: 'child', inputs: stamp } } })
    expect([(await retry(id)).status, count('send')]).toEqual(['succeeded', 1])
  })
})

describe('the plan of a retry', () => {
  it('names the finished writes of a block, with advice that keeps them', async () => {
    const { cluster, retry, count } = await start({ server: { tools: { check: { readOnly: true } } } })
    const block = (fail) => ({
      forEach: [1, 2],
      concurrencyMax: 1,
      steps: {
        read: { tool: 'check' },
        save: { tool: 'write', dependsOn: 'read' },
        tell: { tool: 'send', forEach: [1, 2], as: 'to', concurrencyMax: 1, dependsOn: 'save', arguments: { fail } },
      },
      as: 'row',
    })
    const { id } = await cluster.run({ steps: { each: block('${{ row == 2 && to == 2 }}') } })
    const latest = { steps: { no: { value: false }, each: block('${{ steps.no.output }}') } }
    expect((await retry(id, { latest, dryRun: true })).warnings).toEqual([
      'the retry can repeat 2 calls of write that took effect (each[0].save, each[1].save); to prevent that, keep the step with --keep each.save',
      expect.stringMatching(/3 calls of send .* --keep each\.tell$/),
    ])
    expect(await retry(id, { latest, keep: ['each.save', 'each.tell'] })).toMatchObject({
      status: 'succeeded',
      repeats: [],
    })
    expect([count('write'), count('send')]).toEqual([2, 5])
  })

  const undone = { tool: 'send', compensate: { tool: 'undo' } }
  it.each([
    ['computes a value', { a: { value: 1 } }],
    ['has slept', { a: { sleepMs: 10 } }],
    ['has read', { a: { tool: 'check' } }],
    ['has written', { a: { tool: 'send' } }],
    ['has written for each item', { a: { tool: 'send', forEach: [1, 2] } }],
    ['has written once for each item', { a: { tool: 'send', forEach: [1, 2], once: 'item' } }],
    ['has written in a block', { a: { steps: { b: { tool: 'send' } } } }],
    ['has skipped a write', { a: { tool: 'send', when: 'false' } }],
    ['has undone a write', { a: undone }],
    ['has undone a write for each item', { a: { ...undone, forEach: [1, 2] } }],
    ['reads in finally', { a: { tool: 'send' } }, { finally: { b: { tool: 'check' } } }],
    ['has a write after the failed step', { a: { value: 1 }, b: { tool: 'send', dependsOn: 'z' } }],
  ])('has nothing that needs consent if the run %s', async (_, steps, more = {}) => {
    const { cluster, retry } = await start({ server: { tools: { check: { readOnly: true } } } })
    const { id } = await cluster.run({ steps: { ...steps, z: { tool: 'last', dependsOn: 'a' } }, ...more })
    expect(await retry(id)).toMatchObject({ status: 'succeeded', repeats: [] })
  })

  it('names a call with an unknown outcome, unless it is idempotent', async () => {
    const { cluster, retry } = await start()
    cluster.serve = () => 'unknown'
    const { id } = await cluster.run({
      steps: { a: { tool: 'pay', onUnknown: 'fail' }, b: { tool: 'write', idempotent: true } },
    })
    expect((await retry(id, { dryRun: true })).repeats).toEqual([
      { step: 'a', tool: 'pay', effect: 'possible', calls: 1, tasks: ['a'], canKeep: false },
    ])
  })

  it.each([
    ['its arguments', { b: { arguments: { n: 2 } } }, ['b']],
    ['a step that it reads', { a: { arguments: { n: 2 } } }, ['a', 'b']],
    ['only its timeout', { b: { timeoutMs: 9000 } }, []],
  ])('names a failed idempotent call if it may get a new key: a change of %s', async (_, change, named) => {
    const { cluster, retry } = await start()
    cluster.serve = ({ tool, args }) => (tool === 'write' ? 'unknown' : { structuredContent: args })
    const a = { tool: 'send', arguments: { n: 1 } }
    const b = { tool: 'write', idempotent: true, arguments: { n: '${{ steps.a.output.n }}' } }
    const { id } = await cluster.run({ steps: { a, b } })
    const latest = { steps: { a: { ...a, ...change.a }, b: { ...b, ...change.b } } }
    expect((await retry(id, { latest, dryRun: true })).repeats.map(({ step }) => step)).toEqual(named)
  })

  it.each([
    ['only waits for a step that runs again', { n: 1 }, []],
    ['reads the clock', { n: '${{ string(now()) }}' }, ['b']],
  ])('knows whether a failed idempotent call keeps its key if it %s', async (_, given, named) => {
    const { cluster, retry } = await start()
    cluster.serve = ({ tool, args }) => (tool === 'write' ? 'unknown' : { structuredContent: args })
    const first = named.length === 0 ? { tool: 'send', compensate: { tool: 'undo' } } : { value: 1 }
    const b = { tool: 'write', idempotent: true, arguments: given, dependsOn: 'first' }
    const { id } = await cluster.run({ steps: { first, b } })
    expect((await retry(id, { dryRun: true })).repeats.map(({ step }) => step)).toEqual(named)
    await retry(id)
    expect(new Set(cluster.keys().filter((key) => key.startsWith('b'))).size).toBe(1 + named.length)
  })

  it('names the writes of a child run and of a renamed step, but none that was undone', async () => {
    const { cluster, retry } = await start()
    const steps = { quote, tell: { tool: 'notify', dependsOn: 'quote' }, z: { tool: 'last', dependsOn: 'tell' } }
    await cluster.apply({ name: 'child', steps })
    const order = { workflow: 'child' }
    const { id } = await cluster.run({ steps: { mail: { tool: 'send' }, order } })
    const { repeats } = await retry(id, { latest: { steps: { email: { tool: 'send' }, order } }, dryRun: true })
    expect(repeats).toMatchObject([
      { tasks: ['mail'], canKeep: false },
      { tasks: ['order/tell'], canKeep: false },
    ])
  })
})

describe('a rollback to an earlier version', () => {
  const scheduled = (tool, paused) => ({ schedule: { cron: '* * * * *', paused }, steps: { a: { tool } } })

  it('restores its declared pause, and says when the schedule stays paused', async () => {
    const cluster = await startWorkflows()
    for (const version of [scheduled('a', false), scheduled('a', true), scheduled('b', false)])
      await cluster.apply(version)
    expect((await cluster.call('workflow.rollback', { name: 'w' })).schedule.paused).toBe(true)
    await cluster.advance(70_000)
    expect(cluster.effects).toEqual([])
    expect((await cluster.call('workflow.rollback', { name: 'w' })).warnings).toEqual([
      expect.stringContaining('stays paused'),
    ])
  })

  it('warns if the history has not recorded the pause', async () => {
    const cluster = await startWorkflows()
    dropField(cluster.cluster, 'workflows', 'declaresPause')
    for (const version of [scheduled('a', true), scheduled('b', false)]) await cluster.apply(version)
    expect((await cluster.call('workflow.rollback', { name: 'w' })).warnings).toEqual([
      expect.stringContaining('will fire'),
    ])
  })
})

it.each([
  [{}, [{ step: 'a', effect: 'possible' }]],
  [{ fail: true }, []],
])('lists a call that only an outdated failWhen has failed (%j)', async (args, repeats) => {
  const { cluster, retry } = await start()
  const judgedBy = (failWhen) => ({ steps: { a: { tool: 'write', arguments: args, failWhen } } })
  const { id } = await cluster.run(judgedBy('true'))
  expect((await retry(id, { latest: judgedBy('false') })).repeats).toMatchObject(repeats)
})
