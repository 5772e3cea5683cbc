/**
 * Runs the real held calls, runners, sweepers and state machine of three nodes in virtual time, over a modelled log. Nodes crash
 * and are cut off, and proposals are lost, delayed and duplicated. `APPROVAL_SEED=N` replays a seed.
 */
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { Answers } from '../../../../src/features/security/approvals/answers.ts'
import { HeldCalls } from '../../../../src/features/security/approvals/held-calls.ts'
import { OpenApprovals } from '../../../../src/features/security/approvals/open-approvals.ts'
import { Runner } from '../../../../src/features/security/approvals/runner.ts'
import { Sender } from '../../../../src/features/security/approvals/sender.ts'
import { approvalsState } from '../../../../src/features/security/approvals/state.ts'
import { Sweeper } from '../../../../src/features/security/approvals/sweeper.ts'
import { WaitingCalls } from '../../../../src/mcp/calls/waiting-calls.ts'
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

  function commit(name, input) {
    entries.push([name, input, Date.now()])
    const result = truth.apply(name, input, Date.now())
    for (const node of nodes) setTimeout(() => node.catchUp(), random.below(50))
    return result
  }

  function start(index) {
    const copy = memoryState(approvalsState)
    const stopped = new LightSignal()
    let applied = 0
    const node = { isCut: false, stopped, runner: null, held: null, catchUp: null }
    node.catchUp = () => {
      while (!node.isCut && !stopped.aborted && applied < entries.length) copy.apply(...entries[applied++])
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
    async function call({ approval, params }) {
      if (stopped.aborted) return never()
      if (chance(25)) return { kind: 'not-sent', error: new OperatingError('server-unavailable', 'down') }
      executions.push({ approval, params })
      await sleep(random.below(4000))
      if (stopped.aborted) return never()
      if (chance(5)) return { kind: 'unknown', error: new OperatingError('outcome-unknown', 'crashed') }
      return { kind: 'result', result: JSON.stringify({ approval }) }
    }
    const state = {
      tables: copy.tables,
      watch: (listener) => copy.handle.watch(listener),
      propose,
      requireLevel: async () => undefined,
    }
    const open = new OpenApprovals(state)
    const common = { state, open, sealer, stopped, clock, log, answers: new Answers({ sealer, log }) }
    const runner = new Runner({ ...common, node: index, during: (work) => work() })
    const sender = new Sender({
      ...common,
      calls: { call },
      timeoutOf: () => 0,
      nextCallId: () => '',
      finishTask: (end) => end,
    })
    const request = async (to, _, { id, token }) => {
      if (to !== index && (node.isCut || nodes[to].isCut)) throw new OperatingError('timeout', 'unreachable')
      return nodes[to].runner.holds(id, token)
    }
    const ports = { ...common, runner, sender, rpc: { request }, waiting: new WaitingCalls() }
    // A leader that is cut off does not know that it has been replaced.
    void new Sweeper({ ...ports, isLeader: () => leader === index || node.isCut, mayRun: () => true }).run()
    node.catchUp()
    return Object.assign(node, {
      runner,
      held: new HeldCalls({ ...ports, isDraining: () => false, hasLeader: () => !node.isCut }),
    })
  }
  const nodes = [0, 1, 2].map((index) => start(index))

  async function client(name) {
    for (let count = 0; ; count += 1) {
      if (!isFaulty) return
      const key = random.below(2) === 0 ? { _meta: { 'quorate/idempotencyKey': `${name}/${count}` } } : {}
      const params = JSON.stringify({ name: 'refund', arguments: { name, count }, ...key })
      const call = {
        server: 'pay',
        method: 'tools/call',
        params,
        origin: null,
        timeoutMs: null,
        context: { principal: { id: name } },
      }
      const hold = {
        call,
        original: call,
        tool: 'pay__refund',
        approvals: [{ name: 'p', approval: { timeoutMs: 9000 } }],
        onHeld() {},
      }
      for (let tries = 1 + random.below(4); tries > 0; tries -= 1) {
        const cancelled = new LightSignal()
        const attempt = nodes[random.below(3)].held.hold(hold, { onEvent() {}, cancelled, left: null }, { only: null })
        const outcome = await Promise.race([attempt, sleep(random.below(9000))])
        cancelled.abort()
        if (outcome) received.push({ params, outcome })
      }
    }
  }
  const clients = Promise.all(['a', 'b', 'c', 'd'].map((name) => client(name)))

  for (let second = 0; second < 60; second += 1) {
    const index = random.below(3)
    if (chance(10)) {
      nodes[index].stopped.abort()
      nodes[index] = start(index)
    } else if (chance(20)) nodes[index].isCut = !nodes[index].isCut
    if (chance(10) || nodes[leader].isCut) leader = index
    for (const { id, status } of truth.tables.approvals.values())
      if (status === 'pending' && chance(25))
        commit('decide', { id, verdict: chance(80) ? 'approve' : 'reject', by: 'boss', comment: null, policies: ['p'] })
    await vi.advanceTimersByTimeAsync(1000)
  }
  isFaulty = false
  for (const node of nodes) Object.assign(node, { isCut: false }).catchUp()
  await vi.advanceTimersByTimeAsync(70_000)
  await clients
  for (const node of nodes) node.stopped.abort()
  vi.clearAllTimers()
  return { approvals: truth.tables.approvals.values(), executions, received, errors }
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
      const { approvals, executions, received, errors } = await simulate(seed)
      const runsOf = (id) => executions.filter(({ approval }) => approval === id).length
      expect(errors, `seed ${seed}`).toEqual([])
      for (const { id, status, decisions } of approvals) {
        seen.add(status)
        const isApproved = decisions[0]?.verdict === 'approve'
        const allowed = isApproved ? { executed: [1], unknown: [0, 1] } : { rejected: [0], expired: [0] }
        expect(allowed[status] ?? [], `seed ${seed}: ${status}`).toContain(runsOf(id))
      }
      const keyed = executions.map(({ params }) => params).filter((params) => params.includes('idempotencyKey'))
      expect(new Set(keyed).size, `seed ${seed}`).toBe(keyed.length)
      for (const { params, outcome } of received) {
        expect(outcome.error?.code === 'denied' ? runsOf(outcome.error.details.approval) : 0, `seed ${seed}`).toBe(0)
        if (outcome.kind !== 'result') continue
        const execution = executions.find(({ approval }) => approval === JSON.parse(outcome.result).approval)
        expect(JSON.parse(execution.params), `seed ${seed}`).toEqual(JSON.parse(params))
      }
    }
    if (APPROVAL_SEED) return
    expect([...seen].sort((a, b) => a.localeCompare(b))).toEqual(['executed', 'expired', 'rejected', 'unknown'])
  },
)
