import { setImmediate } from 'node:timers/promises'
import { describe, expect, it } from 'vitest'
import { AnswerStore } from '../../../../src/features/clients/idempotency/answer-store.ts'
import { callKeyOf } from '../../../../src/features/clients/idempotency/key.ts'
import { Deduplicator } from '../../../../src/features/clients/idempotency/deduplicator.ts'
import { callKeysState } from '../../../../src/features/clients/idempotency/state.ts'
import { RunOnceClaims } from '../../../../src/features/clients/run-once/claims.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { defaultRoutingPolicy } from '../../../../src/model/server/routing-policy.ts'
import { PeerRpc } from '../../../../src/net/peers/rpc.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { sha256Hex } from '../../../../src/std/hash.ts'
import { silentLog as log } from '../../../../src/std/log/log.ts'
import { memoryState } from '../../../doubles/memory-state.ts'
import { Random } from '../../../../src/std/random.ts'

const callOf = (input = '{}', id = 'ann', changes = {}) => ({
  server: 's',
  method: 'tools/call',
  params: `{"name":"t","arguments":${input},"_meta":{"quorate\\/idempotencyKey":"k"}}`,
  timeoutMs: null,
  origin: null,
  context: { principal: { id } },
  ...changes,
})

/** One node whose tool returns the number of its executions. */
function keyedNode(answers?) {
  const world = { now: 0, runs: 0, loseAcknowledgement: false, outcome: null, sent: [] }
  const state = memoryState(callKeysState, { now: () => world.now })
  const { handle, sealer } = state
  const clock = { ...realClock, now: () => world.now }
  const propose = async (name, input) => {
    const result = await handle.propose(name, input)
    if (name === 'claimFor' && world.loseAcknowledgement) throw new OperatingError('outcome-unknown', 'timed out')
    return result
  }
  const [rpc, stopped] = [new PeerRpc({ node: 'n1', clock, log }), new AbortController().signal]
  const keyed = new Deduplicator({
    storedLimits: () => 2 ** 30,
    node: 'n1',
    state: Object.create(handle, { propose: { value: propose } }),
    answers:
      answers ?? new AnswerStore({ rpc, blobs: { register: () => () => undefined }, state: handle, sealer, log }),
    claims: new RunOnceClaims({ during: (work) => work(), stopped, clock, random: new Random(1), log }),
    rpc,
    resumableCalls: { call: (call, caller, upstreams) => upstreams.call(call, caller, new AbortController().signal) },
    policyOf: () => defaultRoutingPolicy,
    nextCallId: () => 'id',
    ttlMs: 1000,
    stopped,
    clock,
  })
  const run = (call) => {
    world.sent.push(call)
    world.runs += 1
    return Promise.resolve(world.outcome ?? { kind: 'result', result: String(world.runs) })
  }
  const call = (...args) => keyed.deduplicate(run)(callOf(...args), {}, { only: null, tool: 'call_tool' })
  /** Stores an answer as a release below feature level 4 did. */
  function recordByName(...args) {
    const { keyByName: key, fingerprintByName: fingerprint } = callKeyOf(callOf(...args))
    state.apply('claim', { key, fingerprint, owner: 'n1', token: 't', ttlMs: 1000, replaces: null })
    state.apply('settle', { key, token: 't', answer: { kind: 'result', text: '"earlier"' }, ttlMs: 1000 })
  }
  return Object.assign(world, { call, recordByName })
}

describe('an idempotency key', () => {
  it('belongs to one principal and expires, also in an idle cluster', async () => {
    const node = keyedNode()
    const outcomes = [await node.call(), await node.call('{}', 'bob'), await node.call()]
    node.now = 1000
    outcomes.push(await node.call('{"other":1}'))
    expect(outcomes.map(({ result }) => result)).toEqual(['1', '2', '1', '3'])
  })

  it('belongs to one credential and one set of forwarded headers', async () => {
    const node = keyedNode()
    const as = async (keyId, tenant) => {
      const caller = { context: { principal: { id: 'key:ci', keyId } }, forwardedHeaders: { 'x-tenant': tenant } }
      return (await node.call('{}', '', caller)).result
    }
    expect([await as('old', 'a'), await as('new', 'a'), await as('old', 'b'), await as('old', 'a')]).toEqual([
      '1',
      '2',
      '3',
      '1',
    ])
  })

  it.each(['authorization', 'x-tracker-token', 'x-api-key', 'cookie'])(
    'neither runs again nor gives its answer to a retry with another %s',
    async (name) => {
      const node = keyedNode()
      const withToken = (token) => node.call('{}', 'ann', { forwardedHeaders: { [name]: token } })
      await withToken('first')
      expect(await withToken('second')).toMatchObject({ kind: 'rejected', error: { code: 'bad-request' } })
      expect([(await withToken('first')).result, node.runs]).toEqual(['1', 1])
    },
  )

  it.each(['x-request-id', 'x-correlation-id', 'x-amzn-trace-id', 'baggage'])(
    'ignores the header %s, which a retry renews',
    async (name) => {
      const node = keyedNode()
      for (const value of ['1', '2']) await node.call('{}', 'ann', { forwardedHeaders: { [name]: value } })
      expect(node.runs).toBe(1)
    },
  )

  it('finds the answer that an earlier release has stored under the name of the caller', async () => {
    expect(callKeyOf(callOf()).keyByName).toBe(sha256Hex('["ann","k"]').slice(0, 32))
    const node = keyedNode()
    node.recordByName()
    expect([(await node.call()).result, node.runs]).toEqual(['"earlier"', 0])
  })

  it('of call_tool is left to the inner call, unless an earlier release has recorded it', async () => {
    const node = keyedNode()
    const relay = (id) => node.call('{}', id, { server: 'quorate' })
    node.recordByName('{}', 'ann', { server: 'quorate' })
    for (const id of ['ann', 'bob', 'bob']) await relay(id)
    expect(node.sent.map(({ delegatesKey }) => delegatesKey)).toEqual([true, true])
  })

  it('is freed when its claim was committed but never acknowledged', async () => {
    const node = keyedNode()
    node.loseAcknowledgement = true
    expect(await node.call()).toMatchObject({ kind: 'not-sent', error: { code: 'no-quorum' } })
    node.loseAcknowledgement = false
    expect(await node.call()).toMatchObject({ result: '1' })
  })

  it.each([
    { kind: 'error', error: '{"code":1}' },
    { kind: 'unknown', error: new OperatingError('outcome-unknown', 'lost') },
  ])('replays an outcome of kind $kind', async (outcome) => {
    const node = Object.assign(keyedNode(), { outcome })
    expect([await node.call(), await node.call(), node.runs]).toEqual([outcome, outcome, 1])
  })

  it('loads the large answers of one principal one at a time, beside those of others', async () => {
    const loads = []
    const result = { kind: 'result', result: '1' }
    const node = keyedNode({
      async prepare() {},
      save: async () => ({ kind: 'result', digest: 'a'.repeat(64), holders: ['n1'], bytes: 10_000_000 }),
      load: () => new Promise((resolve) => loads.push(() => resolve(result))),
    })
    for (const id of ['ann', 'bob']) await node.call('{}', id)
    const repeats = ['ann', 'ann', 'ann', 'bob'].map((id) => node.call('{}', id))
    const loading = []
    while ((await setImmediate(), loads.length > 0)) {
      loading.push(loads.length)
      for (const finish of loads.splice(0)) finish()
    }
    expect(loading).toEqual([2, 1, 1])
    expect(await Promise.all(repeats)).toEqual([result, result, result, result])
  })

  it('compares arguments by value without rounding numbers', () => {
    const fingerprint = (input) => callKeyOf(callOf(input)).fingerprint
    expect(fingerprint('{ "b": [1 , {"y":"\\u00e9","x":2}], "a": null }')).toBe(
      fingerprint('{"a":null,"b":[1,{"x":2,"y":"é"}]}'),
    )
    expect(fingerprint('{"id":9007199254740993}')).not.toBe(fingerprint('{"id":9007199254740992}'))
    expect(fingerprint('{"a":[1,2]}')).not.toBe(fingerprint('{"a":[2,1]}'))
  })
})
