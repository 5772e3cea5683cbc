/**
 * Held calls while nodes crash and are cut off, and proposals are lost or late. Clients cancel, time out and
 * disconnect, keys are replaced and policies change. `TEST_SEED=N` replays a seed.
 */
import { expect, it, vi } from 'vitest'
import { unmetRequirements } from '../../../src/features/security/approvals/core/approval.ts'
import { sha256Hex } from '../../../src/std/hash.ts'
import {
  adminKey,
  approvalsState,
  injectLosses,
  isolate,
  newestParts,
  onCommand,
  openCall,
  runningMachines,
  simulate,
} from '../world/cluster.ts'
import { areSeedsUsual, seedsOf } from '../../seeds.ts'

vi.setConfig({ testTimeout: 600_000 })

const seeds = seedsOf(3)

const policyOf = (name, action) => ({ name, tools: ['pay__*'], ...action })
const approval = { timeoutMs: 30_000 }
const holding = policyOf('p', { approval })
const addedPolicies = {
  none: [],
  deny: [policyOf('deny', { deny: 'No' })],
  approval: [policyOf('approval', { approval })],
  arguments: [policyOf('arguments', { check: { tool: 'guard__scan', on: 'arguments' } })],
  result: [policyOf('result', { check: { tool: 'guard__scan', on: 'result' } })],
}
const structured = (structuredContent) => ({ content: [], structuredContent })
const scan = ({ on, arguments: given, result }) =>
  structured(
    on === 'result'
      ? { decision: 'redact', result: structured({ ...result.structuredContent, isChecked: true }) }
      : { decision: 'redact', arguments: { ...given, isChecked: true } },
  )

/** What makes two requests the same call. */
function callOf({ params, context: { principal }, forwardedHeaders }) {
  const { arguments: given, _meta } = JSON.parse(params)
  const key = _meta?.['quorate/idempotencyKey']
  return JSON.stringify([given.name, given.count, key, principal.id, principal.keyId, forwardedHeaders['x-tenant']])
}

class Bank {
  isFaulty = true
  executions = []
  received = []
  /** Explicit cancellations of calls that were pending, and the arguments of all cancelled requests. */
  cancellations = []
  cancelled = new Set()
  decided = new Set()
  /** The added policy, and a log position at which it was in force. Null while it changes. */
  policy = { added: 'none', index: 0 }
  keys = new Map()
  /** By key id, and by approval. */
  revokedAt = new Map()
  claimedAt = new Map()
  /** When each machine was last killed, cut off or connected again. Infinity while it is cut off. */
  disturbedAt = new Map()

  constructor(cluster) {
    this.cluster = cluster
    this.parts = newestParts(cluster)
    onCommand(cluster, approvalsState, ({ name, input, index }) => name === 'claim' && this.#claimed(input, index))
  }

  get index() {
    return this.parts().cluster.state.appliedIndex
  }

  get approvals() {
    return this.parts().cluster.module(approvalsState).tables.approvals
  }

  chance = (percent) => this.isFaulty && this.cluster.random.below(100) < percent
  storedCall = (held) => openCall(this.parts().consensus.sealer, held)

  #claimed({ id, token }, index) {
    if (this.approvals.get(id)?.runner?.token === token) this.claimedAt.set(id, index)
  }

  /** The server's tool. */
  refund(process) {
    return async (given, _, { call, fail }) => {
      const { approval: id, context } = call
      if (this.chance(25)) return fail('not-sent')
      const claimedAt = this.claimedAt.get(id)
      const added = this.policy?.index < claimedAt ? this.policy.added : null
      const wasRevoked = this.revokedAt.get(context.principal.keyId) < claimedAt
      this.executions.push({ id, call: callOf(call), isKeyed: given.isKeyed, given, added, wasRevoked })
      await process.sleep(this.cluster.random.below(4000))
      return this.chance(8) ? fail('unknown') : structured({ id })
    }
  }

  async replaceKey(name) {
    const { cluster, keys } = this
    const old = keys.get(name)
    if (old && (await cluster.send(adminKey, `DELETE /keys/${name}`)).body.error === undefined)
      this.revokedAt.set(old.principal.keyId, this.index)
    const { key } = (await cluster.send(adminKey, 'POST /keys', { name, roles: ['client'] })).body
    if (key)
      keys.set(name, {
        key,
        principal: { id: `key:${name}`, keyId: sha256Hex(`key id ${sha256Hex(key)}`).slice(0, 16) },
      })
  }

  async changePolicy(added) {
    const { cluster } = this
    const policies = [holding, ...addedPolicies[added]]
    this.policy = null
    for (const machine of cluster.machines) machine.config.policies = policies
    const isInForce = async (machine) => {
      await cluster.send(adminKey, 'POST /config/reload', {}, { machine })
      const { body } = await cluster.send(adminKey, 'GET /policies', undefined, { machine })
      return (
        String(body.policies?.map(({ name }) => name).sort((a, b) => (a < b ? -1 : 1))) ===
        String(policies.map(({ name }) => name).sort((a, b) => (a < b ? -1 : 1)))
      )
    }
    await Promise.all(cluster.machines.map((machine) => cluster.waitFor('the policies', () => isInForce(machine))))
    this.policy = { added, index: this.index }
  }

  async client(name) {
    const { random, time } = this.cluster
    for (let count = 0; this.isFaulty; count += 1) {
      const isKeyed = random.below(2) === 0
      const _meta = isKeyed ? { 'quorate/idempotencyKey': `${name}/${count}` } : undefined
      const params = { name: 'pay__refund', arguments: { name, count, isKeyed }, _meta }
      for (let tries = 1 + random.below(4); tries > 0; tries -= 1) {
        // A retry may come with a new key of the same name, or for another tenant.
        const tenant = random.below(5) === 0 ? 'b' : 'a'
        await this.#request(params, this.keys.get(name), { 'x-tenant': tenant })
        await time.sleep(random.below(300))
      }
    }
  }

  async #request(params, { key, principal }, forwardedHeaders) {
    const { cluster, policy } = this
    const { random, time } = cluster
    const [machine, startedAt] = [random.pick(runningMachines(cluster)), time.elapsed]
    const accept = 'application/json, text/event-stream'
    const headers = { authorization: `Bearer ${key}`, 'content-type': 'application/json', accept, ...forwardedHeaders }
    const post = (message, timeoutMs = 60_000) => {
      const body = JSON.stringify({ jsonrpc: '2.0', ...message })
      return cluster.fetch('/mcp', { method: 'POST', headers, body, timeoutMs }, machine).catch(() => undefined)
    }
    const hello = { protocolVersion: '2025-11-25', capabilities: {}, clientInfo: { name: 'test', version: '1' } }
    const session = (await post({ id: 0, method: 'initialize', params: hello }))?.headers['mcp-session-id']
    if (session === undefined) return
    headers['mcp-session-id'] = session

    const call = callOf({ params: JSON.stringify(params), context: { principal }, forwardedHeaders })
    const ending = random.pick(['cancel', 'disconnect and cancel', 'time out', 'disconnect', 'disconnect'])
    const patienceMs = random.below(9000)
    const attempt = post(
      { id: 1, method: 'tools/call', params },
      ending.includes('disconnect') ? patienceMs : undefined,
    )
    const response = await Promise.race([attempt, time.sleep(patienceMs)])
    if (response) {
      const answer = JSON.parse(/\{.*\}(?=\s*$)/.exec(response.text)?.[0] ?? '{}')
      return void this.received.push({ call, answer, added: policy === this.policy ? policy?.added : undefined })
    }
    await time.sleep(5)
    if (ending === 'disconnect') return
    if (ending !== 'time out') this.#noteCancellation(call, { machine, startedAt, hasWaited: patienceMs > 2000 })
    const reason = ending === 'time out' ? 'McpError: MCP error -32001: Request timed out' : 'user'
    await post({ method: 'notifications/cancelled', params: { requestId: 1, reason } })
  }

  #noteCancellation(call, { machine, startedAt, hasWaited }) {
    const { time } = this.cluster
    this.cancelled.add(call)
    const held = this.approvals
      .values()
      .find((each) => each.status === 'pending' && callOf(this.storedCall(each)) === call)
    if (!hasWaited || !(held?.expiresAt > time.wall + 15_000)) return
    const cancellation = { id: held.id, isUndisturbed: false }
    this.cancellations.push(cancellation)
    time.after(15_000, () => (cancellation.isUndisturbed = !(this.disturbedAt.get(machine) > startedAt - 3000)))
  }

  /** A withdrawal races with a decision, so the approver leaves those calls alone. It never looks at some others. */
  decide() {
    for (const { id, status } of this.approvals.values()) {
      if (status !== 'pending' || id.endsWith('0') || this.cancellations.some((each) => each.id === id)) continue
      if (!this.chance(35)) continue
      this.decided.add(id)
      void this.cluster.send(adminKey, `POST /approvals/${id}/${this.chance(80) ? 'approve' : 'reject'}`, {})
    }
  }
}

async function underFaults(cluster) {
  const { random, time } = cluster
  const bank = new Bank(cluster)
  cluster.scripts.pay = (process) => ({ tools: { refund: bank.refund(process) } })
  cluster.scripts.guard = () => ({ tools: { scan } })
  const pay = { url: 'http://pay/mcp', forwardHeaders: ['x-tenant'], circuitBreaker: { enabled: false } }
  for (const machine of cluster.machines) {
    machine.config.mcpServers = { pay, guard: { command: 'guard' } }
    await cluster.admin('POST /config/reload', {}, { machine })
  }
  for (const name of ['pay', 'guard']) await cluster.serverWhen(name, ({ isServing }) => isServing)
  const names = ['a', 'b', 'c', 'd', 'e', 'f']
  for (const name of names) await bank.replaceKey(name)
  const losses = Object.assign(injectLosses(cluster), { percent: 4 })
  const clients = Promise.all(names.map((name) => bank.client(name)))

  let repair = null
  function toggleCut(machine) {
    if (repair !== null) return void (repair = repair())
    const connect = isolate(cluster, machine.id)
    bank.disturbedAt.set(machine, Infinity)
    repair = () => (connect(), bank.disturbedAt.set(machine, time.elapsed), null)
  }
  const changes = []
  for (let second = 0; second < 60; second += 1) {
    const machine = random.pick(cluster.machines)
    if (repair === null && bank.chance(5)) {
      machine.kill()
      bank.disturbedAt.set(machine, time.elapsed)
      await machine.start()
    } else if (bank.chance(repair === null ? 8 : 25)) toggleCut(machine)
    if (bank.policy !== null && bank.chance(12))
      changes.push(
        bank.changePolicy(random.pick(Object.keys(addedPolicies).filter((each) => each !== bank.policy.added))),
      )
    if (bank.chance(10)) changes.push(bank.replaceKey(random.pick(names)))
    bank.decide()
    await time.sleep(1000)
  }
  bank.isFaulty = false
  losses.percent = 0
  repair?.()
  await Promise.all([clients, ...changes])
  await cluster.waitFor('every approval to end', () => bank.approvals.values().every(({ finishedAt }) => finishedAt))
  await time.sleep(15_000)
  return bank
}

function* violationsOf(bank) {
  const { approvals, executions, received, cancellations, cancelled } = bank
  const runsOf = (id) => executions.filter((each) => each.id === id).length
  for (const { level, event, fields } of bank.cluster.lines) if (level === 'error') yield [event, fields]
  for (const held of approvals.values()) {
    const { id, status, decisions } = held
    const isApproved = decisions[0]?.verdict === 'approve' && unmetRequirements(held).length === 0
    const runs = isApproved ? { executed: [1], unknown: [0, 1], refused: [0] } : { rejected: [0], expired: [0] }
    if (!{ ...runs, cancelled: [0] }[status]?.includes(runsOf(id))) yield `${id} is ${status} after ${runsOf(id)} runs`
    if (status === 'cancelled' && decisions.at(-1).by !== null && !cancelled.has(callOf(bank.storedCall(held))))
      yield `${id} was withdrawn without a cancellation`
  }
  for (const { id, isUndisturbed } of cancellations)
    if (isUndisturbed && !bank.decided.has(id) && approvals.get(id).status !== 'cancelled')
      yield `${id} survived its cancellation`
  for (const { id, given, added, wasRevoked } of executions) {
    if (wasRevoked) yield `${id} ran for a revoked key`
    const isUnchecked = added === 'arguments' && !given.isChecked
    if (added === 'deny' || isUnchecked || (added === 'approval' && approvals.get(id).requirements.length < 2))
      yield `${id} ran despite the policy "${added}"`
  }
  const keyed = executions.filter(({ isKeyed }) => isKeyed).map(({ call }) => call)
  if (new Set(keyed).size < keyed.length) yield 'a key ran twice'
  for (const { call, answer, added } of received) {
    const text = JSON.stringify(answer)
    const denied = text.includes('"denied"') ? /"approval":"(\w+)"/.exec(text)?.[1] : undefined
    if (runsOf(denied) > 0) yield `${denied} was denied, but ran`
    const { id, isChecked = false } = answer.result?.structuredContent ?? {}
    if (id === undefined) continue
    if (executions.find((each) => each.id === id).call !== call) yield `another call got the answer of ${id}`
    if (added !== undefined && isChecked !== (added === 'result')) yield `the result of ${id} passed outdated checks`
  }
}

const seen = new Set()

it.each(seeds)(
  'runs an approved call at most once, no other call at all, and reports what happened (seed %i)',
  (seed) =>
    simulate({ seed, config: { policies: [holding] } }, async (cluster) => {
      const bank = await underFaults(cluster)
      expect([...violationsOf(bank)]).toEqual([])
      for (const { status, decisions } of bank.approvals.values())
        seen.add(status === 'cancelled' ? decisions.at(-1).comment : status)
      for (const { added } of bank.executions) seen.add(`ran under ${String(added)}`)
      if (bank.cancellations.some(({ isUndisturbed }) => isUndisturbed)) seen.add('a binding cancellation')
      if (bank.received.some(({ answer }) => answer.result?.structuredContent?.id)) seen.add('an answer')
    }),
)

it.runIf(areSeedsUsual)('has reached the cases that matter with those seeds', () => {
  const statuses = ['executed', 'expired', 'refused', 'rejected', 'unknown']
  const withdrawals = ['the client cancelled the call', "its caller's key or grant is no longer valid"]
  const others = ['ran under arguments', 'ran under result', 'a binding cancellation', 'an answer']
  expect([...statuses, ...withdrawals, ...others].filter((each) => !seen.has(each))).toEqual([])
})
