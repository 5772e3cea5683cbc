import { describe, expect, it } from 'vitest'
import { OperatingError } from '../world/cluster.ts'
import { startWorkflows } from './workflow-cluster.ts'

const calling = (...names) => ({ toolCalls: names.map((name) => ({ name, arguments: { fail: name === 'fail' } })) })
const asking = (model = {}, options = {}) => ({
  steps: { ask: { model: { prompt: 'Rate ${{ 1 + 1 }}', ...model }, ...options } },
  outputs: 'steps.ask.output',
})

async function withReplies(replies, options = {}) {
  const cluster = await startWorkflows(options)
  const requests = []
  cluster.useModel((request) => replies[requests.push(request) - 1])
  return { cluster, requests }
}

describe('a model step', () => {
  it('sends a wrong answer back, and reads fenced JSON', async () => {
    const { cluster, requests } = await withReplies(['{"level":3}', 'Sure:\n```json\n{"level":"low"}\n```'])
    const run = await cluster.run(asking({ schema: { type: 'object', properties: { level: { enum: ['low'] } } } }))
    expect([run.error, run.outputs]).toEqual([undefined, { level: 'low' }])
    expect(requests[1].tools).toEqual([])
    expect(requests[1].messages.map(({ text }) => text)).toEqual([
      'Rate 2',
      '{"level":3}',
      expect.stringContaining('answer.level must'),
    ])
  })

  it('calls only the tools of its list, and hears of their errors', async () => {
    const { cluster, requests } = await withReplies([calling('delete', 'fail', 't'), 'done'])
    const run = await cluster.run(asking({ tools: ['t', 'fail'] }))
    expect([run.outputs, cluster.keys()]).toEqual(['done', ['ask.call[0]', 'ask.call[1]']])
    expect(run.steps['ask.call'].items.map(({ tool }) => tool)).toEqual(['fail', 't'])
    expect(requests[1].messages.slice(2)).toMatchObject([
      { text: 'tool "delete" is not available' },
      { isError: true },
      { text: '{"fail":false}' },
    ])
  })

  it('takes no call in the form of text for an answer', async () => {
    const { cluster } = await withReplies(['<tool_call>{"name": "t"}</tool_call>'])
    expect((await cluster.run(asking({ turnsMax: 1 }))).error.message).toContain('a tool call, not an answer')
  })

  it('drops thoughts, and corrects a call in the form of text', async () => {
    const { cluster } = await withReplies(['On it. <tool_call>{"name":"t"}', calling('t'), '<think>No.</think>\n\nYes'])
    expect([(await cluster.run(asking({ tools: ['t'] }))).outputs, cluster.effects.length]).toEqual(['Yes', 1])
  })

  it('fails if a server is down, and makes the call in a retry', async () => {
    const { cluster, requests } = await withReplies([calling('t'), 'done'])
    const { calls } = cluster.parts()
    const choose = calls.choose.bind(calls)
    calls.choose = () => new OperatingError('server-unavailable', 'no replica')
    const { id, error } = await cluster.run(asking({ tools: ['t'] }, { timeoutMs: 2000 }))
    expect([error?.code, requests.length]).toEqual(['server-unavailable', 1])
    calls.choose = choose
    await cluster.call('run.retry', { id })
    expect([(await cluster.reach(id)).outputs, cluster.effects.length]).toEqual(['done', 1])
  })

  it("fails if a policy's guard gives no verdict", async () => {
    const config = { policies: [{ name: 'p', tools: ['s__pay'], check: { tool: 's__check' } }] }
    const { cluster } = await withReplies([calling('pay'), 'done'], { config })
    expect((await cluster.run(asking({ tools: ['pay'] }))).error.message).toContain('its guard s__check')
  })

  it('runs without a workflow in its list of tools, and warns of it', async () => {
    const { cluster, requests } = await withReplies([calling('tell', 't'), 'done'])
    await cluster.apply({ name: 'tell', expose: true, steps: { a: { value: 1 } } })
    const definition = asking({ tools: ['tell', 't'] })
    const { id, outputs } = await cluster.run(definition)
    expect([outputs, cluster.effects.map(({ tool }) => tool)]).toEqual(['done', ['t']])
    expect(requests[0].tools.map(({ name }) => name)).toEqual(['t'])
    const warning = expect.stringContaining('cannot call the workflow "tell"')
    expect(await cluster.call('run.step', { id, step: 'ask.turn[0]' })).toMatchObject({ output: { warning } })
    expect((await cluster.apply(definition)).warnings).toContainEqual(warning)
  })

  it('takes JSON within a sentence once the model has repeated it', async () => {
    const { cluster } = await withReplies(['I rate it {"a":1,"b":2} today.', 'As I said, {"b": 2, "a": 1} fits.'])
    expect((await cluster.run(asking({ schema: { type: 'object' }, turnsMax: 1 }))).outputs).toEqual({ a: 1, b: 2 })
  })

  it('delays its retry for as long as the provider asks', async () => {
    const cluster = await startWorkflows()
    const times = []
    const busy = new OperatingError('generation-failed', 'busy', { retryAfterMs: 17_000 })
    cluster.useModel(() => (times.push(cluster.now) === 1 ? Promise.reject(busy) : 'done'))
    await cluster.run(asking({}, { retry: { maxAttempts: 2 } }))
    expect(times[1] - times[0]).toBeGreaterThanOrEqual(17_000)
  })

  it('never hears of an unknown outcome', async () => {
    const { cluster, requests } = await withReplies([calling('t'), calling('t'), 'done'])
    cluster.serve = () => 'unknown'
    expect((await cluster.run(asking({ tools: ['t'] }, { onUnknown: 'fail' }))).error.code).toBe('outcome-unknown')
    const { id } = await cluster.reach(await cluster.start(asking({ tools: ['t'] })), 'paused')
    expect(requests).toHaveLength(2)
    await cluster.call('run.resolve', { id, step: 'ask', outcome: 'succeeded', output: 5 })
    expect([(await cluster.reach(id)).outputs, requests[2].messages[2].text]).toEqual(['done', '5'])
  })

  it('fails at turnsMax, lists what it may have written, and continues in a retry', async () => {
    const server = { tools: { fail: { readOnly: true } } }
    const { cluster } = await withReplies([calling('fail', 'write'), calling('write'), 'done'], { server })
    const { id, error, leftUndone } = await cluster.run(asking({ tools: ['fail', 'write'], turnsMax: 2 }))
    expect([error.code, leftUndone]).toEqual([
      'generation-failed',
      [{ step: 'ask.call[1]', reason: 'not-compensated' }],
    ])
    await cluster.call('run.retry', { id })
    expect([(await cluster.reach(id)).outputs, cluster.effects.length]).toEqual(['done', 2])
  })

  it('still lists the writes of a conversation that a retry has started anew', async () => {
    const { cluster } = await withReplies([calling('write'), '', ''])
    const { id } = await cluster.run(asking({ tools: ['write'], turnsMax: 2 }))
    await cluster.apply(asking({ prompt: 'Rate it again', tools: ['write'], turnsMax: 1 }))
    await cluster.call('run.retry', { id, confirm: true, version: 'latest' })
    expect((await cluster.reach(id)).leftUndone).toEqual([
      { step: 'ask.call[0]', reason: 'not-compensated', tool: 'write' },
    ])
  })

  it('obeys query.denyTools and policies', async () => {
    const config = {
      query: { denyTools: ['del*'] },
      policies: [{ name: 'no-pay', tools: ['s__pay'], deny: 'No payments' }],
    }
    const { cluster, requests } = await withReplies([calling('pay'), 'done'], { config })
    expect((await cluster.run(asking({ tools: ['delete'] }))).error.message).toContain('query.denyTools')
    await cluster.run(asking({ tools: ['pay'] }))
    expect([cluster.effects, requests[1].messages[2].text]).toEqual([[], expect.stringContaining('No payments')])
  })

  it('needs the right to query', async () => {
    const { cluster, requests } = await withReplies(['done'], { roles: { ada: 'client' } })
    await cluster.apply(asking())
    const { access } = cluster.parts()
    const mayInvoke = access.mayInvoke.bind(access)
    const run = () => cluster.call('workflow.run', { name: 'w', wait: true }, cluster.as('ada'))
    expect((await run()).outputs).toBe('done')
    access.mayInvoke = (context, operation) => operation.name !== 'query.run' && mayInvoke(context, operation)
    expect([(await run()).error.code, requests.length]).toEqual(['denied', 1])
  })

  it('says so if no model is configured', async () => {
    const cluster = await startWorkflows()
    expect((await cluster.apply(asking())).warnings).toEqual([expect.stringContaining('no model is configured')])
    expect((await cluster.run(asking())).error.message).toContain('set llm.baseUrl')
  })
})
