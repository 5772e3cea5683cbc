/**
 * Runs the real policy stage, held calls, runners, sweepers and state machine of three nodes in virtual time. Nodes crash
 * and are cut off, and proposals are lost, delayed and duplicated. Clients cancel, time out and disconnect, keys are replaced,
 * policies change and the feature level rises. `APPROVAL_SEED=N` replays a seed.
 */
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { Claims } from '../../../../src/features/clients/run-once/claims.ts'
import { ApprovalAnswers } from '../../../../src/features/security/approvals/answers.ts'
import { unmetRequirements } from '../../../../src/features/security/approvals/core/approval.ts'
import { HeldCalls } from '../../../../src/features/security/approvals/held-calls.ts'
import { callerKeyOf } from '../../../../src/features/security/approvals/identity.ts'
import { OpenApprovals } from '../../../../src/features/security/approvals/open-approvals.ts'
import { Runner } from '../../../../src/features/security/approvals/runner.ts'
import { Sender } from '../../../../src/features/security/approvals/sender.ts'
import { approvalsState } from '../../../../src/features/security/approvals/state.ts'
import { openCall } from '../../../../src/features/security/approvals/stored-call.ts'
import { Sweeper } from '../../../../src/features/security/approvals/sweeper.ts'
import { Waiters } from '../../../../src/features/security/approvals/waiters.ts'
import { PolicySet } from '../../../../src/features/security/policies/core/policy-set.ts'
import { Enforcer } from '../../../../src/features/security/policies/enforcer.ts'
import { WaitingCalls } from '../../../../src/mcp/calls/waiting-calls.ts'
import { withMeta } from '../../../../src/mcp/protocol/modern.ts'
import { credentialIn, credentialKey } from '../../../../src/model/caller.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { Random } from '../../../../src/std/random.ts'
import { LightSignal } from '../../../../src/std/signal.ts'
import { memoryState } from '../../../doubles/memory-state.ts'
import { bySuite } from '../../../suite.ts'

beforeEach(() => void vi.useFakeTimers({ now: 0 }))
afterEach(() => void vi.useRealTimers())

const clock = { ...realClock, now: () => Date.now(), monotonic: () => Date.now() }
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
const never = () => new Promise(() => undefined)

const policyOf = (name, action) => ({
  name,
  tools: ['pay__*'],
  when: null,
  deny: null,
  approval: null,
  check: null,
  mode: 'enforce',
  ...action,
})
const holding = policyOf('p', { approval: { roles: [], timeoutMs: 9000 } })
const addedPolicies = {
  none: [],
  deny: [policyOf('deny', { deny: 'No' })],
  approval: [policyOf('approval', { approval: { roles: [], timeoutMs: 9000 } })],
  arguments: [policyOf('arguments', { check: { tool: 'guard__scan', on: 'arguments' } })],
  result: [policyOf('result', { check: { tool: 'guard__scan', on: 'result' } })],
}
const policySets = Object.fromEntries(
  Object.entries(addedPolicies).map(([name, added]) => [name, new PolicySet([holding, ...added])]),
)
const guards = {
  async ask({ name }, { call, result }) {
    const checked = name === 'result' ? JSON.parse(result) : JSON.parse(call.params).arguments
    return { decision: 'redact', replacement: JSON.stringify({ ...checked, isChecked: true }) }
  },
}

async function simulate(seed) {
  const random = new Random(seed)
  const chance = (percent) => isFaulty && random.below(100) < percent
  const { sealer } = memoryState(approvalsState)
  await sealer.prepare()
  const truth = memoryState(approvalsState)
  const entries = []
  const executions = []
  const received = []
  const errors = []
  const log = { debug() {}, warn() {}, error: (event, fields) => errors.push([event, fields]) }
  let isFaulty = true
  let leader = 0
  let added = 'none'
  /** The current key of each client, and the log position at which a credential was revoked. */
  const keys = { a: 0, b: 0, c: 0, d: 0 }
  const revokedAt = new Map()
  const principalOf = (name) => ({ id: `key:${name}`, keyId: String(keys[name]), roles: [] })
  /** Explicit cancellations of calls that were pending. */
  const cancellations = []
  const applyTo = (state, name, input, time) => {
    if (name === 'raise') return state.raiseLevel(input)
    return name === 'revoke' ? undefined : state.apply(name, input, time)
  }

  function commit(name, input) {
    entries.push([name, input, Date.now()])
    const result = applyTo(truth, name, input, Date.now())
    for (const node of nodes) setTimeout(() => node.catchUp(), random.below(50))
    return result
  }

  function start(index) {
    const copy = memoryState(approvalsState)
    const stopped = new LightSignal()
    let applied = 0
    const node = { isCut: false, faults: 0, stopped, runner: null, receive: null, catchUp: null }
    node.catchUp = () => {
      while (!node.isCut && !stopped.aborted && applied < entries.length) applyTo(copy, ...entries[applied++])
    }
    async function propose(name, input) {
      await sleep(random.below(30))
      if (stopped.aborted) return never()
      if (node.isCut) throw new OperatingError('no-leader', 'no leader')
      if (chance(15)) {
        if (chance(70)) setTimeout(() => commit(name, input), random.below(8000))
        await sleep(500)
        throw new OperatingError('outcome-unknown', 'timed out')
      }
      const result = commit(name, input)
      await sleep(random.below(chance(10) ? 3000 : 30))
      if (stopped.aborted) return never()
      if (node.isCut) throw new OperatingError('outcome-unknown', 'timed out')
      node.catchUp()
      return result
    }
    async function execute({ approval, params, context, forwardedHeaders }) {
      if (stopped.aborted) return never()
      if (chance(25)) return { kind: 'not-sent', error: new OperatingError('server-unavailable', 'down') }
      const claimedAt = entries.findLastIndex(
        ([name, input]) => name === 'claim' && input.token === truth.tables.approvals.get(approval).runner.token,
      )
      const wasRevoked = revokedAt.get(credentialKey(context.principal)) < claimedAt
      executions.push({ approval, params, caller: [context.principal, forwardedHeaders], added, wasRevoked })
      await sleep(random.below(4000))
      if (stopped.aborted) return never()
      if (chance(5)) return { kind: 'unknown', error: new OperatingError('outcome-unknown', 'crashed') }
      return { kind: 'result', result: JSON.stringify({ approval }) }
    }
    const state = {
      tables: copy.tables,
      watch: (listener) => copy.handle.watch(listener),
      propose,
      get featureLevel() {
        return copy.handle.featureLevel
      },
      requireLevel: async () => undefined,
    }
    const open = new OpenApprovals(state)
    const waiting = new WaitingCalls()
    const isRevoked = (approval) => revokedAt.get(credentialIn(callerKeyOf(sealer, approval))) < applied
    const common = { state, open, sealer, waiting, isRevoked, stopped, clock, log }
    const answers = new ApprovalAnswers(common)
    const claims = new Claims({ ...common, random: new Random(1), during: (work) => work() })
    const runner = new Runner({ ...common, node: index, claims, answers })
    const sender = new Sender({
      ...common,
      calls: { call: (...sent) => node.receive(...sent) },
      refresh: (principal) => principal,
      hasSession: () => true,
      timeoutOf: () => 0,
      nextCallId: () => '',
      finishTask: (end) => end,
    })
    const request = async (to, _, { token }) => {
      if (to !== index && (node.isCut || nodes[to].isCut)) throw new OperatingError('timeout', 'unreachable')
      return nodes[to].runner.holds(token)
    }
    const ports = { ...common, runner, sender, answers, rpc: { request }, waiters: new Waiters(common) }
    // A leader that is cut off does not know that it has been replaced.
    void new Sweeper({ ...ports, isLeader: () => leader === index || node.isCut, mayRun: () => true }).run()
    node.catchUp()
    const enforcer = new Enforcer({
      policies: () => policySets[added],
      catalog: () => ({ servers: new Map() }),
      listingLoader: { lacks: () => false },
      held: new HeldCalls({ ...ports, random: new Random(1), isDraining: () => false, hasLeader: () => !node.isCut }),
      guards,
      waiting,
      onDecision() {},
    })
    const receive = (call, caller) =>
      enforcer.receive(execute, call, caller, { only: null, node: null, startedAt: Date.now() })
    return Object.assign(node, { runner, receive, waiting })
  }
  const nodes = [0, 1, 2].map((index) => start(index))

  async function client(name) {
    for (let count = 0; ; count += 1) {
      if (!isFaulty) return
      const key = random.below(2) === 0 ? { _meta: { 'quorate/idempotencyKey': `${name}/${count}` } } : {}
      const params = JSON.stringify({ name: 'refund', arguments: { name, count }, ...key })
      for (let tries = 1 + random.below(4); tries > 0; tries -= 1) {
        // A retry may come with a new key of the same name, or for another tenant.
        await request(params, principalOf(name), { 'x-tenant': random.below(5) === 0 ? 'b' : 'a' })
        await sleep(random.below(300))
      }
    }
  }

  async function request(params, principal, forwardedHeaders) {
    const node = nodes[random.below(3)]
    const origin = { session: principal.id, requestId: String((requests += 1)) }
    const call = {
      server: 'pay',
      method: 'tools/call',
      params,
      origin,
      timeoutMs: null,
      context: { principal },
      forwardedHeaders,
    }
    let id
    const onEvent = ({ message }) => (id ??= /approval (\w+)/.exec(message)[1])
    const [cancelled, left] = [new LightSignal(), new LightSignal()]
    const tracked = { ...call, params: withMeta(params, { progressToken: '1' }) }
    const attempt = node.receive(tracked, { onEvent, cancelled, left })
    const outcome = await Promise.race([attempt, sleep(random.below(9000))])
    if (outcome) return received.push({ params, outcome, caller: [principal, forwardedHeaders], added })
    const ending = ['cancel', 'disconnect and cancel', 'time out', 'disconnect', 'disconnect'][random.below(5)]
    if (ending.includes('disconnect')) left.abort()
    await sleep(1)
    if (ending === 'time out') cancelled.abort('{"reason":"McpError: Request timed out"}')
    if (!ending.includes('cancel')) return undefined
    cancelledParams.add(JSON.stringify(JSON.parse(params).arguments))
    const { status, expiresAt } = truth.tables.approvals.get(id) ?? {}
    const cancellation = { id, node, isUndisturbed: false }
    if (status === 'pending' && expiresAt > Date.now() + 5000) cancellations.push(cancellation)
    node.waiting.cancelRequest(origin.session, origin.requestId, '{}')
    const { faults } = node
    const wasUp = !node.isCut && !node.stopped.aborted
    return void setTimeout(() => (cancellation.isUndisturbed = wasUp && node.faults === faults), 5000)
  }
  let requests = 0
  const cancelledParams = new Set()
  const clients = Promise.all(['a', 'b', 'c', 'd'].map((name) => client(name)))

  for (let second = 0; second < 60; second += 1) {
    const index = random.below(3)
    const faulty = nodes[index]
    const wasCut = faulty.isCut
    if (chance(10)) {
      nodes[index].stopped.abort()
      nodes[index] = start(index)
    } else if (chance(20)) nodes[index].isCut = !nodes[index].isCut
    if (faulty.stopped.aborted || faulty.isCut !== wasCut) faulty.faults += 1
    if (chance(10) || nodes[leader].isCut) leader = index
    if (second === seed % 40) commit('raise', 4)
    if (chance(15)) added = chance(50) ? 'none' : Object.keys(addedPolicies)[random.below(5)]
    if (chance(10)) {
      const name = 'abcd'[random.below(4)]
      revokedAt.set(credentialKey(principalOf(name)), entries.length)
      commit('revoke', name)
      keys[name] += 1
    }
    // A withdrawal races with a decision, so the approver leaves those calls alone unless the withdrawing node has crashed.
    const isBeingWithdrawn = (id) =>
      cancellations.some((each) => each.id === id && !each.node.stopped.aborted && !each.node.isCut)
    for (const { id, status } of truth.tables.approvals.values())
      if (status === 'pending' && !isBeingWithdrawn(id) && chance(35))
        commit('decide', { id, verdict: chance(80) ? 'approve' : 'reject', by: 'boss', comment: null, policies: ['p'] })
    await vi.advanceTimersByTimeAsync(1000)
  }
  isFaulty = false
  for (const node of nodes) Object.assign(node, { isCut: false }).catchUp()
  await vi.advanceTimersByTimeAsync(70_000)
  await clients
  for (const node of nodes) node.stopped.abort()
  vi.clearAllTimers()
  const argumentsOf = (approval) =>
    JSON.stringify({ ...JSON.parse(openCall(sealer, approval).params).arguments, isChecked: undefined })
  const approvals = truth.tables.approvals
    .values()
    .map((each) => ({ ...each, wasCancelled: cancelledParams.has(argumentsOf(each)) }))
  return { approvals, executions, received, errors, cancellations }
}

function callOf({ params, caller }) {
  const { arguments: given, _meta } = JSON.parse(params)
  return JSON.stringify([given.name, given.count, _meta?.['quorate/idempotencyKey'], caller])
}

function* violationsOf({ approvals, executions, received, errors, cancellations }) {
  const runsOf = (id) => executions.filter(({ approval }) => approval === id).length
  const approvalOf = (id) => approvals.find((each) => each.id === id)
  yield* errors
  for (const approval of approvals) {
    const { id, status, decisions, wasCancelled } = approval
    const isApproved = decisions[0]?.verdict === 'approve' && unmetRequirements(approval).length === 0
    const runs = isApproved ? { executed: [1], unknown: [0, 1], refused: [0] } : { rejected: [0], expired: [0] }
    if (!{ ...runs, cancelled: [0] }[status]?.includes(runsOf(id))) yield `${id} is ${status} after ${runsOf(id)} runs`
    if (status === 'cancelled' && decisions.at(-1).by !== null && !wasCancelled)
      yield `${id} was withdrawn without a cancellation`
  }
  for (const { id, isUndisturbed } of cancellations)
    if (isUndisturbed && approvalOf(id).status !== 'cancelled') yield `${id} survived its cancellation`
  for (const { approval: id, params, added, wasRevoked } of executions) {
    if (wasRevoked) yield `${id} ran for a revoked key`
    const isUnchecked = added === 'arguments' && !JSON.parse(params).arguments.isChecked
    if (added === 'deny' || isUnchecked || (added === 'approval' && approvalOf(id).requirements.length < 2))
      yield `${id} ran despite the policy "${added}"`
  }
  const keyed = executions.filter(({ params }) => params.includes('idempotencyKey')).map(callOf)
  if (new Set(keyed).size < keyed.length) yield 'a key ran twice'
  for (const each of received) {
    const { error, result } = each.outcome
    if (error?.code === 'denied' && runsOf(error.details?.approval) > 0)
      yield `${error.details.approval} was denied, but ran`
    if (result === undefined) continue
    const { approval: id, isChecked = false } = JSON.parse(result)
    if (callOf(executions.find(({ approval }) => approval === id)) !== callOf(each))
      yield `another call got the answer of ${id}`
    if (isChecked !== (each.added === 'result')) yield `the result of ${id} passed outdated checks`
  }
}

it(
  'runs an approved call at most once, no other call at all, and reports what happened',
  { timeout: 600_000 },
  async () => {
    const { APPROVAL_SEED } = process.env
    const seeds = APPROVAL_SEED
      ? [Number(APPROVAL_SEED)]
      : Array.from({ length: bySuite(15, 500) }, (_, seed) => seed + 1)
    const seen = new Set()
    for (const seed of seeds) {
      const history = await simulate(seed)
      expect([...violationsOf(history)], `seed ${seed}`).toEqual([])
      for (const { status, decisions } of history.approvals)
        seen.add(status === 'cancelled' ? decisions.at(-1).comment : status)
      for (const { added } of history.executions) seen.add(`ran under ${added}`)
    }
    if (APPROVAL_SEED) return
    const statuses = ['executed', 'expired', 'refused', 'rejected', 'unknown']
    const withdrawals = ['the client cancelled the call', "its caller's key or grant is no longer valid"]
    expect([...seen]).toEqual(
      expect.arrayContaining([...statuses, ...withdrawals, 'ran under arguments', 'ran under result']),
    )
  },
)
