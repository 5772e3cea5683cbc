import { describe, expect, it } from 'vitest'
import { startWorkflows } from './workflow-cluster.ts'

const dayMs = 86_400_000
const each = { forEach: 'inputs.ids', once: 'item', arguments: { body: { id: '${{ item }}' } } }
const range = (length: number): number[] => Array.from({ length }, (_, id) => id)
const memoryOf = (cluster, name = 'w') => cluster.call('workflow.memory', { name })
const callsOf = ({ effects }, tool: string) => effects.filter((effect) => effect.tool === tool)
const reading = () => ({ listings: { quote: { annotations: { readOnlyHint: true } } } })

describe.each([
  ['denies', { structuredContent: { decision: 'deny' } }],
  ['is down', 'unknown'],
])('a write whose guard %s', (_, verdict) => {
  async function guarded({ behavior = reading, before = [] } = {}) {
    const policies = [{ name: 'p', tools: ['s__pay', 's__quote'], check: { tool: 's__check', on: 'result' } }]
    const cluster = await startWorkflows({
      config: { policies: [...before, ...policies], mcp: { naming: 'never', builtinTools: 'all' } },
      behavior,
    })
    cluster.serve = ({ tool, args }) => (tool === 'check' ? verdict : { content: [], isError: args.fail === true })
    return cluster
  }

  it.each([
    ['directly', { tool: 'pay' }],
    ['through call_tool', { tool: 'call_tool', arguments: { name: 'pay' } }],
    ['in a child', { workflow: 'child' }],
  ])('is repeated by no poll and no retry: %s', async (_way, call) => {
    const cluster = await guarded()
    await cluster.apply({ name: 'child', steps: { b: { tool: 'pay' } } })
    const poll = () => cluster.run({ steps: { a: { ...call, once: '"k"', retry: {} } } })
    const { id, error } = await poll()
    await poll()
    expect(error.message).toContain('withheld its result')
    expect([callsOf(cluster, 'pay').length, (await memoryOf(cluster)).failed.length]).toEqual([1, 1])
    expect((await cluster.call('run.retry', { id, dryRun: true })).repeats).toMatchObject([{ effect: 'certain' }])
  })

  it('counts if its server runs it as a task', async () => {
    const task = { taskId: 'job-1', status: 'completed' }
    let starts = 0
    const behavior = () => ({
      capabilities: { tools: {}, tasks: { requests: { tools: { call: {} } } } },
      listings: { pay: { execution: { taskSupport: 'required' } } },
      methods: {
        'tools/call': ({ name }) => {
          if (name === 'check') return verdict === 'unknown' ? { content: [], isError: true } : verdict
          starts += 1
          return { task }
        },
        'tasks/get': () => task,
        'tasks/result': () => ({ content: [] }),
      },
    })
    const cluster = await guarded({ behavior })
    const { error } = await cluster.run({ steps: { a: { tool: 'pay', once: '"k"', retry: {} } } })
    expect(error.message).toContain('withheld its result')
    expect([starts, (await memoryOf(cluster)).failed.length]).toEqual([1, 1])
  })

  it('counts if it was held for approval', async () => {
    const cluster = await guarded({ before: [{ name: 'ask', tools: ['s__pay'], approval: {} }] })
    const id = await cluster.start({ steps: { a: { tool: 'pay', once: '"k"' } } })
    await cluster.advance(1000)
    const { approvals } = await cluster.call('approval.list', {})
    await cluster.call('approval.approve', { id: approvals[0].id })
    expect((await cluster.reach(id)).error.message).toContain('withheld its result')
    expect([callsOf(cluster, 'pay').length, (await memoryOf(cluster)).failed.length]).toEqual([1, 1])
  })

  it('is not repeated by a model, which may still read and make other writes', async () => {
    const cluster = await guarded()
    const pay = (given: object) => ({ name: 'pay', arguments: given })
    const quote = { name: 'quote', arguments: {} }
    const replies = [
      { toolCalls: [pay({ to: 'a', sum: 1 }), quote] },
      { toolCalls: [pay({ sum: 1, to: 'a' }), pay({ to: 'b', sum: 1 }), quote] },
      'done',
    ]
    const requests = []
    cluster.useModel((request) => replies[requests.push(request) - 1])
    const { status } = await cluster.run({ steps: { a: { model: { prompt: 'Pay', tools: ['pay', 'quote'] } } } })
    expect(callsOf(cluster, 'pay').map(({ args }) => args.to)).toEqual(['a', 'b'])
    expect([status, callsOf(cluster, 'quote').length]).toEqual(['succeeded', 2])
    expect(requests[2].messages.at(-3).text).toContain('is not repeated')
  })

  it('is undone, also if the result of the compensation is blocked', async () => {
    const cluster = await guarded()
    const { status } = await cluster.run({ steps: { a: { tool: 'pay', compensate: { tool: 'pay' } } } })
    expect([status, callsOf(cluster, 'pay').length]).toEqual(['compensated', 2])
  })

  it("differs from a read and from a tool's own error", async () => {
    const cluster = await guarded()
    const options = { once: '"k"', retry: {}, continueOnError: true }
    await cluster.run({
      steps: { a: { tool: 'quote', ...options }, b: { tool: 'pay', arguments: { fail: true }, ...options } },
    })
    expect([callsOf(cluster, 'quote').length, callsOf(cluster, 'pay').length]).toEqual([3, 3])
    expect((await memoryOf(cluster)).keys).toBe(0)
  })
})

it('keeps the key of a call with an unknown outcome whose fallback has answered with an error', async () => {
  const s = { command: 'tools', fallback: ['spare'], tools: { pay: { idempotent: true } } }
  const cluster = await startWorkflows({ config: { mcp: {}, mcpServers: { s, spare: { command: 'tools' } } } })
  cluster.serve = () => (cluster.effects.length === 1 ? 'unknown' : { content: [], isError: true })
  const { error } = await cluster.run({ steps: { a: { tool: 's__pay', once: '"k"' } } })
  expect([error.code, (await memoryOf(cluster)).failed.length]).toEqual(['tool-error', 1])
})

it('still knows of a possible write after a retry whose call has failed', async () => {
  const cluster = await startWorkflows()
  cluster.serve = () => (cluster.effects.length === 1 ? 'unknown' : { content: [], isError: true })
  const { id } = await cluster.run({ steps: { a: { tool: 'pay', onUnknown: 'fail' } } })
  await cluster.call('run.retry', { id, confirm: true })
  await cluster.reach(id)
  expect((await cluster.call('run.retry', { id, dryRun: true })).repeats).toMatchObject([{ effect: 'possible' }])
})

it('keeps only the one of 41 keys that has a write, after a termination during a wait', async () => {
  const cluster = await startWorkflows({ behavior: reading })
  cluster.serve = ({ tool }) => (tool === 'send' ? { status: 429, retryAfterMs: 600_000 } : { content: [] })
  const steps = {
    a: { tool: 'quote' },
    b: { tool: 'pay', when: 'item == 0' },
    c: { tool: 'send', dependsOn: ['a', 'b'] },
  }
  const id = await cluster.start({ steps: { each: { forEach: range(41), once: 'item', steps } } })
  await cluster.advance(5000)
  await cluster.call('run.terminate', { id })
  const { keys, failed } = await memoryOf(cluster)
  expect([keys, failed.length]).toEqual([1, 1])
  expect(failed.map(({ task }) => task)).toContain('each[0]')
})

it('names the items that are resolved together', async () => {
  const cluster = await startWorkflows()
  cluster.serve = () => 'unknown'
  const id = await cluster.start({ steps: { a: { tool: 'pay', forEach: [1, 2], concurrencyMax: 2 } } })
  await cluster.advance(1000)
  const { warnings } = await cluster.call('run.resolve', { id, step: 'a', all: true, outcome: 'succeeded' })
  expect(warnings).toEqual([expect.stringMatching(/a\[0\].*a\[1\].*may never have been sent/)])
})

describe('with an API', () => {
  async function withApi(statusOf: (count: number) => number) {
    const api = { url: 'http://api.test', api: {}, circuitBreaker: { enabled: false } }
    const cluster = await startWorkflows({ config: { mcpServers: { s: { command: 'tools' }, api } } })
    const keys = []
    const service = ({ headers }) => ({ status: statusOf(keys.push(headers['idempotency-key'])), body: {} })
    cluster.cluster.network.services['api.test'] = service
    return { cluster, keys, service }
  }

  it.each([
    [[400, 422], 2],
    [[429, 400, 400], 2],
    [[408, 400], 1],
    [[409, 400], 1],
    [[500, 400], 1],
  ])('a run that got %j, and its retry, use %i idempotency keys', async (statuses, count) => {
    const { cluster, keys } = await withApi((number) => statuses[number - 1] ?? 200)
    const { id } = await cluster.run({ steps: { a: { tool: 'post', idempotent: true, retry: { maxAttempts: 2 } } } })
    expect(new Set(keys).size).toBe(1)
    await cluster.call('run.retry', { id })
    expect([(await cluster.reach(id)).status, new Set(keys).size]).toEqual(['succeeded', count])
  })

  it.each([502, 503, 504])('an idempotent step waits out the status %i under the same keys', async (status) => {
    const { cluster, keys } = await withApi(() => (cluster.cluster.time.elapsed < 60_000 ? status : 200))
    const run = await cluster.run({ steps: { a: { ...each, tool: 'post', idempotent: true } } }, { ids: range(5) })
    expect([run.status, new Set(keys).size]).toEqual(['succeeded', 5])
  })

  it.each([
    [{ tool: 'put' }, 0],
    [{ tool: 'delete' }, 0],
    [{ tool: 'post' }, 1],
    [{ tool: 'put', idempotent: false, onUnknown: 'fail' }, 1],
    [{ tool: 'put', compensate: { tool: 'delete' } }, 1],
  ])('an outage that outlasts %j leaves %i failed keys', async (call, count) => {
    const { cluster } = await withApi(() => 502)
    await cluster.run({ steps: { a: { ...each, idempotent: true, timeoutMs: 5000, ...call } } }, { ids: [1] })
    const { keys, failed } = await memoryOf(cluster)
    expect([keys, failed.length]).toEqual([count, count])
  })

  it('an item tries a refused connection less and less often', async () => {
    const { cluster, service } = await withApi(() => 200)
    let connections = 0
    service.isDown = () => ++connections > 0 && cluster.cluster.time.elapsed < 240_000
    const { status } = await cluster.run({ steps: { a: { ...each, tool: 'post' } } }, { ids: range(5) })
    expect(status).toBe('succeeded')
    expect(connections / 5).toBeLessThan(25)
  })
})

describe('a key', () => {
  const steps = { a: { ...each, tool: 'pay' } }

  it.each([
    ['itself', steps],
    ['its child', { a: { workflow: 'child', inputs: 'inputs' } }],
  ])('outlives a long month if a monthly workflow stores it through %s', async (_, own) => {
    const cluster = await startWorkflows()
    await cluster.apply({ name: 'child', steps })
    const definition = { schedule: { cron: '0 0 1 * *', paused: true }, steps: own }
    await cluster.run(definition, { ids: [1] })
    await cluster.skip(61 * dayMs)
    await cluster.run(definition, { ids: [1] })
    expect(cluster.effects.length).toBe(1)
  })

  it.each([
    ['an item', steps.a],
    ['a step in a block', { forEach: 'inputs.ids', steps: { b: { ...steps.a, forEach: undefined } } }],
  ])('of %s is renewed by a run that fails before it', async (_, step) => {
    const cluster = await startWorkflows()
    cluster.serve = ({ args }) => ({ content: [], isError: args.body.id === 0 })
    for (const ids of [[1], [0, 1], [1]]) {
      await cluster.run({ steps: { a: { ...step, concurrencyMax: 1 } } }, { ids })
      await cluster.skip(20 * dayMs)
    }
    expect(cluster.effects.map(({ args }) => args.body.id)).toEqual([1, 0])
  })

  const alert = { tool: 'notify', once: { key: 'item.host', keepMs: '3d' } }
  it.each([
    ['its step', { ...alert, when: 'item.isDown' }],
    ['its block', { when: 'item.isDown', steps: { alert } }],
    ['a result', { steps: { b: { value: '${{ item.isDown }}' }, alert: { ...alert, when: 'steps.b.output' } } }],
  ])('expires while a condition on %s skips the item', async (_, step) => {
    const cluster = await startWorkflows()
    for (const isDown of [true, false, true, true]) {
      await cluster.run({ steps: { a: { ...step, forEach: 'inputs.hosts' } } }, { hosts: [{ host: 'h', isDown }] })
      await cluster.skip(2 * dayMs)
    }
    expect(cluster.effects.length).toBe(2)
  })

  it('gets the longer time of a new definition', async () => {
    const cluster = await startWorkflows()
    const keeping = (keepMs: string) => ({ steps: { a: { ...steps.a, once: { key: 'item', keepMs } } } })
    await cluster.run(keeping('1d'), { ids: [1] })
    await cluster.apply(keeping('10d'))
    await cluster.skip(9 * dayMs)
    await cluster.run(keeping('10d'), { ids: [1] })
    expect(cluster.effects.length).toBe(1)
  })
})

it('submits what an approval shows, and no default in its place', async () => {
  const cluster = await startWorkflows()
  const to = { properties: { bank: { default: 'other' }, name: {} }, default: {} }
  const properties = { amount: { default: 100 }, note: {}, to, pin: { writeOnly: true }, urgent: { default: false } }
  const shown = { amount: 20, note: 'rent', to: { bank: 'own' } }
  const approval = { schema: { type: 'object', properties }, data: { ...shown, pin: '4711' } }
  async function approve(operation: string, data?: object) {
    const { id } = await cluster.reach(await cluster.start({ steps: { a: { approval } } }), 'waiting')
    const { warnings } = await cluster.call(operation, { id: operation === 'run.approve' ? id : `${id}:a`, data })
    return [(await cluster.reach(id, 'succeeded')).steps.a.output.data, warnings]
  }
  for (const operation of ['run.approve', 'approval.approve']) {
    expect(await approve(operation)).toEqual([{ ...shown, pin: '4711', urgent: false }, undefined])
    expect(await approve(operation, { to: { name: 'Bo' } })).toEqual([
      { amount: 20, to: { bank: 'own', name: 'Bo' }, urgent: false },
      [expect.stringMatching(/data\.amount.*data\.to\.bank/)],
    ])
  }
  const given = { amount: 0, to: { bank: 'third' }, urgent: true }
  expect(await approve('run.approve', given)).toEqual([given, undefined])
})
