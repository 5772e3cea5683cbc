import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import {
  evidenceOf,
  evidenceOfTask,
  failingCallsRule,
  failingSubjects,
} from '../../../../src/features/servers/outages/failing-calls.ts'
import { OutageReporter } from '../../../../src/features/servers/outages/reporter.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'

const result = (text, isError) => ({ kind: 'result', result: JSON.stringify({ content: [{ text }], isError }) })
const rpcError = (code) => JSON.stringify({ code, message: 'no' })
const failure = (kind, code, options?) => ({ kind, error: new OperatingError(code, 'no', options) })
const didNotStart = { details: { didNotStart: true } }

it.each([
  ['a result', result('rows', false), 'success'],
  ['a result that quotes an error', result('"isError": true'), 'success'],
  ['a result with isError', result('connection refused', true), 'failure'],
  ["the SDK's result for invalid arguments", result('MCP error -32602: Input validation error', true), 'none'],
  ...[
    'Error executing tool forecast: 1 validation error for forecastArguments\ncity\n  Field required',
    '2 validation errors for call[add]\na\n  Missing required argument',
    "Input validation error: 'city' is a required property",
  ].map((text) => [`Python's result ${text.slice(0, 30)}`, result(text, true), 'none']),
  [
    "Python's result for invalid data of the server's own",
    result('Error executing tool forecast: 1 validation error for Weather\ncity', true),
    'failure',
  ],
  ["our library's result for invalid arguments", result('invalid arguments for "greet": name', true), 'none'],
  ["the SDK's result for an internal error", result('MCP error -32603: down', true), 'failure'],
  ['error -32603', { kind: 'error', error: rpcError(-32_603) }, 'failure'],
  ["a server's own error code", { kind: 'error', error: rpcError(1) }, 'failure'],
  ['error -32600', { kind: 'error', error: rpcError(-32_600) }, 'none'],
  ['error -32601', { kind: 'error', error: rpcError(-32_601) }, 'none'],
  ['error -32602', { kind: 'error', error: rpcError(-32_602) }, 'none'],
  ['a refusal by the server', failure('rejected', 'server-failed'), 'failure'],
  ['a refusal with error -32602', failure('rejected', 'server-failed', { said: rpcError(-32_602) }), 'none'],
  ['a refusal by the node', failure('rejected', 'overloaded'), 'none'],
  ['a timeout', failure('unknown', 'outcome-unknown'), 'failure'],
  ['a notification of lost state', failure('unknown', 'outcome-unknown', { details: { wasSent: false } }), 'none'],
  ['a call that an update ended', failure('unknown', 'outcome-unknown', { details: { wasStopped: true } }), 'none'],
  ['a result that is too large', failure('unknown', 'too-large', { details: { limit: 'messageBytesMax' } }), 'none'],
  ['a call whose process did not start', failure('not-sent', 'server-unavailable', didNotStart), 'failure'],
  ['a call that found its server restarting', failure('not-sent', 'server-unavailable'), 'none'],
  ["a call whose user's own process did not start", failure('rejected', 'server-unavailable', didNotStart), 'failure'],
  ['a question to the user', { kind: 'result', result: '{"resultType":"input_required"}' }, 'none'],
  ['a result that quotes a question', result('"resultType":"input_required"'), 'success'],
  ['a call that the node had no capacity for', failure('not-sent', 'overloaded'), 'none'],
  ['a cancelled call', { kind: 'cancelled' }, 'none'],
])('counts %s', (_, outcome, evidence) => {
  expect(evidenceOf(outcome)).toBe(evidence)
})

/** Three nodes. Gossip arrives when time passes. */
function threeNodes() {
  let now = 1
  const states = [new Map(), new Map(), new Map()]
  const members = states.map((_, node) => ({ node, status: 'alive' }))
  const gossip = { published: (node) => ({ state: states[node] }), members: () => members }
  const reporters = states.map((state, self) => {
    const setState = (key, value) => state.set(key, value)
    const ports = { gossip: { ...gossip, setState }, self, now: () => now }
    return new OutageReporter(failingCallsRule, ports)
  })
  return {
    reporters,
    states,
    now: () => now,
    isFailing: () => failingSubjects({ gossip, self: 0 }, now).has('s'),
    pass(ms: number): void {
      for (const reporter of [...reporters, ...reporters]) reporter.review()
      now += ms
    },
  }
}

it.each([
  ['five failures over a minute', [15, 15, 15, 15, 10], true],
  ['four failures', [30, 30, 30, 30], false],
  ['a burst of failures', [1, 1, 1, 1, 1, 1, 1, 1, 120], false],
  ['failures 14 minutes ago', [15, 15, 15, 15, 14 * 60], true],
  ['failures 15 minutes ago', [15, 15, 15, 15, 15 * 60], false],
  ['one failure after an old outage', [15, 15, 15, 15, 16 * 60, 30], false],
])('evaluates %s', (_, pausesInSeconds, isFailing) => {
  const nodes = threeNodes()
  for (const seconds of pausesInSeconds) {
    nodes.reporters[1].failed('s')
    nodes.pass(seconds * 1000)
  }
  expect(nodes.isFailing()).toBe(isFailing)
})

it('adds up the failures on all nodes, once the others have had time to dispute them', () => {
  const nodes = threeNodes()
  for (const node of [0, 1, 0, 1]) {
    nodes.reporters[node].failed('s')
    nodes.pass(15_000)
  }
  nodes.reporters[2].failed('s')
  nodes.pass(9000)
  expect(nodes.isFailing()).toBe(false)
  nodes.pass(1000)
  expect(nodes.isFailing()).toBe(true)
})

it('gossips nothing about a busy server that fails some of its calls', () => {
  const nodes = threeNodes()
  for (let count = 0; count < 1000; count++) {
    if (count % 20 === 0) nodes.reporters[0].succeeded('s')
    else nodes.reporters[0].failed('s')
    nodes.pass(100)
  }
  expect(nodes.states[0].size).toBe(0)
})

it('keeps reporting an outage while many other servers fail once', () => {
  const nodes = threeNodes()
  for (let round = 0; round < 6; round++) {
    nodes.reporters[0].failed('s')
    nodes.pass(15_000)
  }
  for (let count = 0; count < 100; count++) nodes.reporters[0].failed(`other-${count}`)
  expect(nodes.isFailing()).toBe(true)
  expect(nodes.states[0].get(failingCallsRule.gossipKey).length).toBeLessThanOrEqual(1024)
})

it('reports only what the rule says, and misses no outage that lasts on one node', async () => {
  const call = fc.record({
    node: fc.nat(2),
    isSuccess: fc.nat(24).map((draw) => draw === 12),
    pauseMs: fc.constantFrom(1, 200, 3000, 9000, 25_000),
  })
  const verdicts = new Set()
  await fc.assert(
    fc.property(fc.array(call, { maxLength: 150, size: 'max' }), (calls) => {
      const nodes = threeNodes()
      let failures = []
      for (const { node, isSuccess, pauseMs } of calls) {
        if (isSuccess) nodes.reporters[node].succeeded('s')
        else nodes.reporters[node].failed('s')
        failures = isSuccess ? [] : [...failures, { node, at: nodes.now() }]
        nodes.pass(pauseMs)
        const isOutage = (some, spanMs): boolean => some.length >= 5 && some.at(-1).at - some[0].at >= spanMs
        const settled = failures.filter(({ at }) => at <= nodes.now() - 10_000)
        const isCertain = [0, 1, 2].some((each) =>
          isOutage(
            settled.filter((one) => one.node === each),
            70_000,
          ),
        )
        const isFailing = nodes.isFailing()
        verdicts.add(isFailing)
        expect(isFailing ? isOutage(failures, 60_000) : !isCertain).toBe(true)
      }
    }),
  )
  expect(verdicts.size).toBe(2)
})

it.each([
  [{ status: 'working' }, 'none'],
  [{ status: 'cancelled' }, 'none'],
  [{ status: 'failed' }, 'failure'],
  [{ status: 'completed' }, 'none'],
  [{ status: 'completed', result: { content: [] } }, 'success'],
  [{ status: 'completed', result: { content: [], isError: true } }, 'failure'],
])('takes the task %j for %s', (task, evidence) => {
  expect(evidenceOfTask('tasks/get', { kind: 'result', result: JSON.stringify(task) })).toBe(evidence)
})
