import { describe, expect, it } from 'vitest'
import { Attempts } from '../../../src/mcp/calls/attempts.ts'
import { actionAfterChoice, actionBeforeChoice, answerAfterWait } from '../../../src/mcp/calls/next-action.ts'
import { OperatingError } from '../../../src/model/operating-error.ts'
import { defaultRoutingPolicy } from '../../../src/model/server/routing-policy.ts'
import { replica } from '../routing/replicas.ts'

const failure = (kind, code, options = {}) => ({ kind, error: new OperatingError(code, 'failed', options) })
const lost = failure('unknown', 'outcome-unknown')
const lostWithState = failure('unknown', 'outcome-unknown', { details: { stateLost: true } })
const unreachable = failure('not-sent', 'server-unavailable')
const notHere = failure('rejected', 'not-here')
const overloaded = (limit) => failure('rejected', 'overloaded', { details: { limit } })
const askedToWait = (retryAfterMs) => failure('rejected', 'overloaded', { retryAfterMs, details: { httpStatus: 429 } })

const noReplica = new OperatingError('server-unavailable', 'no replica is ready')
const targets = {
  a: { node: 'a', replica: replica({ server: 's', node: 'a' }) },
  b: { node: 'b', replica: replica({ server: 's', node: 'b' }) },
  restartedA: { node: 'a', replica: replica({ server: 's', node: 'a' }) },
  none: noReplica,
}
const pinned = { pin: 'a', keepsState: true, isOnConnection: false, session: null }
const tools = new Map([['read', { readOnly: true, resources: {}, timeoutMs: null }]])
const noJitter = { below: () => 0 }

function attemptsOf({ tool = 'write', approval, only = null, affinity = null, policy, route }) {
  const call = { method: 'tools/call', params: `{"name":"${tool}"}`, timeoutMs: null, approval }
  const state = { isStarting: false, downSinceMs: null, replicaCount: 2, ...route }
  const attempts = new Attempts(call, { policy: { ...defaultRoutingPolicy, tools, ...policy }, ...state }, only)
  attempts.affinity = affinity
  return { call, attempts }
}

/** Describes the next action of a call that has met `failures` on node a. Only the tool `read` may be repeated. */
function decide({ failures = [], choice = 'a', isSilent = false, round: given, ...situation }) {
  const { call, attempts } = attemptsOf(situation)
  for (const each of failures) {
    if (!attempts.recordFailure('a', each)) return describeAction({ kind: 'answer', outcome: attempts.failure })
    attempts.recordGone(targets.a.replica, each, 0)
  }
  if (choice !== 'none') attempts.recordChoice(targets[choice].replica)
  const round = { call, startedAt: 0, nowMs: 0, leftMs: Infinity, isPinBlocked: false, ...given }
  const ports = { view: { isUnresponsive: () => isSilent }, random: noJitter }
  return describeAction(
    actionBeforeChoice(attempts, round) ?? actionAfterChoice(attempts, round, targets[choice], ports),
  )
}

function describeAction({ kind, outcome, target, needsPing, node, limitMs, delayMs }) {
  if (kind === 'answer') return `answer ${outcome.kind} ${outcome.error.code}`
  if (kind === 'send') return `${needsPing ? 'ping and send' : 'send'} ${target.node}`
  return node === undefined ? `${kind} ${delayMs}` : `${kind} ${node} ${limitMs}`
}

const table = (rows) => it.each(rows)('%s', (_, situation, action) => expect(decide(situation)).toBe(action))

describe('the first attempt', () => {
  table([
    ['pings before a write', {}, 'ping and send a'],
    ['sends a read at once', { tool: 'read' }, 'send a'],
    ['pings before a read that names its node', { tool: 'read', only: 'a' }, 'ping and send a'],
    ['is made however short the timeout is', { round: { leftMs: 1 } }, 'ping and send a'],
    ['waits for a node that is not responding', { isSilent: true, round: { leftMs: 500 } }, 'wait-for-node a 450'],
  ])
})

describe('a call that may have run', () => {
  const unknown = 'answer unknown outcome-unknown'
  const read = { tool: 'read', failures: [lost], choice: 'b' }
  table([
    ['is not repeated if it is a write', { ...read, tool: 'write' }, unknown],
    ['is repeated after a backoff if it is a read', read, 'back-off 100'],
    ['doubles its backoff', { ...read, failures: [lost, lost] }, 'back-off 200'],
    ['ends after its last attempt', { ...read, failures: [lost, lost, lost] }, unknown],
    ['is not repeated if it was approved', { ...read, approval: {} }, unknown],
    ['is not repeated if it names its node', { ...read, only: 'a' }, unknown],
    ['is not repeated if it needs its connection', { ...read, affinity: { ...pinned, isOnConnection: true } }, unknown],
    ['is not repeated if the server has lost state', { ...read, failures: [lostWithState] }, unknown],
    ['is repeated if an attempt fits after the backoff', { ...read, round: { leftMs: 150 } }, 'back-off 100'],
    ['ends if no attempt fits after the backoff', { ...read, round: { leftMs: 149 } }, unknown],
    ['stays unknown after later refusals', { ...read, failures: [lost, unreachable, unreachable] }, unknown],
    ['stays unknown if no replica is left', { ...read, choice: 'none' }, unknown],
    ['does not wait for a first start', { ...read, choice: 'none', route: { isStarting: true } }, unknown],
  ])
})

describe('a call that has not run', () => {
  const unsent = 'answer not-sent server-unavailable'
  const refused = 'answer rejected overloaded'
  const write = { failures: [unreachable], choice: 'b' }
  table([
    ['goes to another node at once', write, 'ping and send b'],
    ['goes there with just enough time', { ...write, round: { leftMs: 50 } }, 'ping and send b'],
    ['ends if it has too little time', { ...write, round: { leftMs: 49 } }, unsent],
    ['does not return to the same node if it is a write', { ...write, choice: 'a' }, unsent],
    [
      'returns to the same node after a backoff if it is a read',
      { ...write, choice: 'a', tool: 'read' },
      'back-off 100',
    ],
    ['waits as long as the server asks', { ...write, failures: [askedToWait(700)] }, 'back-off 700'],
    ['ends if the server asks for too long a wait', { ...write, failures: [askedToWait(2001)] }, refused],
    ['uses no attempt to look for a free slot', { failures: Array(3).fill(overloaded('slots')) }, 'ping and send a'],
    ['ends after it has timed out in a queue', { ...write, failures: [overloaded('queue-wait')] }, refused],
    ['leaves a full queue', { ...write, failures: [overloaded('queue')] }, 'ping and send b'],
    ['does not leave its state for that', { ...write, failures: [overloaded('queue')], affinity: pinned }, refused],
  ])
})

describe('a call whose replica has moved', () => {
  const moved = { failures: [notHere], policy: { isRescheduled: true } }
  table([
    ['waits while the old replica is listed', moved, 'wait-for-replica 100'],
    ['ends if it stays listed', { ...moved, round: { nowMs: 5000 } }, 'answer rejected not-here'],
    ['goes to a replacement on the same node at once', { ...moved, choice: 'restartedA' }, 'ping and send a'],
    ['reports why there is no replica', { ...moved, choice: 'none' }, 'answer not-sent server-unavailable'],
  ])
})

describe('a call that finds no replica', () => {
  const unsent = 'answer not-sent server-unavailable'
  const starting = { choice: 'none', route: { isStarting: true } }
  const down = { choice: 'none', route: { downSinceMs: 0 } }
  table([
    ['waits for a start', starting, 'wait-for-replica 100'],
    ['does not wait beyond its own timeout', { ...starting, round: { leftMs: 149 } }, unsent],
    ["does not wait beyond the server's timeout", { ...starting, round: { nowMs: 60_000 } }, unsent],
    ['does not wait if it names its node', { ...starting, only: 'a' }, unsent],
    ['waits for a restart if it is a read', { ...down, tool: 'read' }, 'wait-for-replica 100'],
    ['does not wait for a restart if it is a write', down, unsent],
    ['waits for a server that is rescheduled', { ...down, policy: { isRescheduled: true } }, 'wait-for-replica 100'],
    ['fails at once in a long outage', { ...down, tool: 'read', round: { nowMs: 15_000 } }, unsent],
  ])
})

describe('a call whose pinned node is unreachable', () => {
  const blocked = (round) => ({ affinity: pinned, choice: 'b', round: { isPinBlocked: true, leftMs: 500, ...round } })
  table([
    ['waits for a new link', blocked(), 'wait-for-pin a 450'],
    ['waits only once', blocked({ awaitedPin: 'a' }), 'ping and send b'],
    ['waits again if the pin has moved', blocked({ awaitedPin: 'b' }), 'wait-for-pin a 450'],
  ])
})

describe('the answer after a wait', () => {
  const forbidden = failure('rejected', 'forbidden')
  const cancelled = { kind: 'cancelled' }
  it.each([
    ['is the refusal if the call has not run', unreachable, forbidden, forbidden],
    ['is unknown if the call may have run', lost, forbidden, lost],
    ['is a cancellation even then', lost, cancelled, cancelled],
  ])('%s', (_, earlier, outcome, answer) => {
    const { attempts } = attemptsOf({ tool: 'read' })
    attempts.recordFailure('a', earlier)
    expect(answerAfterWait(attempts, outcome)).toBe(answer)
  })
})
