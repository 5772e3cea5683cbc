import { describe, expect, it } from 'vitest'
import { callKeyOf } from '../../../../src/features/clients/idempotency/key.ts'
import { KeyedCalls } from '../../../../src/features/clients/idempotency/keyed-calls.ts'
import { callKeysState } from '../../../../src/features/clients/idempotency/state.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { defaultRoutingPolicy } from '../../../../src/model/routing-policy.ts'
import { PeerRpc } from '../../../../src/net/peers/rpc.ts'
import { realClock } from '../../../../src/std/clock.ts'
import { silentLog as log } from '../../../../src/std/log/log.ts'
import { LightSignal } from '../../../../src/std/signal.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

const callOf = (input = '{}', id = 'ann') => ({
  server: 's',
  method: 'tools/call',
  params: `{"name":"t","arguments":${input},"_meta":{"quorate\\/idempotencyKey":"k"}}`,
  timeoutMs: null,
  origin: null,
  context: { principal: { id } },
})

/** One node whose tool returns the number of its executions. */
function keyedNode() {
  const world = { now: 0, runs: 0, loseAcknowledgement: false, outcome: null }
  const { handle } = memoryState(callKeysState, { now: () => world.now })
  const clock = { ...realClock, now: () => world.now }
  const propose = async (name, input) => {
    const result = await handle.propose(name, input)
    if (name === 'claim' && world.loseAcknowledgement) throw new OperatingError('outcome-unknown', 'timed out')
    return result
  }
  const keyed = new KeyedCalls({
    node: 'n1',
    state: { ...handle, propose },
    answers: { save: (kind, text) => ({ kind, text }), load: ({ text }) => text },
    rpc: new PeerRpc({ node: 'n1', clock, log }),
    resumableCalls: { call: (call, caller, upstreams) => upstreams.call(call, caller, new LightSignal()) },
    policyOf: () => defaultRoutingPolicy,
    during: (work) => work(),
    nextCallId: () => 'id',
    ttlMs: 1000,
    clock,
    log,
  })
  const run = () => {
    world.runs += 1
    return Promise.resolve(world.outcome ?? { kind: 'result', result: String(world.runs) })
  }
  return Object.assign(world, { call: (...args) => keyed.deduplicate(run)(callOf(...args), {}, { only: null }) })
}

describe('an idempotency key', () => {
  it('belongs to one principal and expires, also in an idle cluster', async () => {
    const node = keyedNode()
    const outcomes = [await node.call(), await node.call('{}', 'bob'), await node.call()]
    node.now = 1000
    outcomes.push(await node.call('{"other":1}'))
    expect(outcomes.map(({ result }) => result)).toEqual(['1', '2', '1', '3'])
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

  it('compares arguments by value without rounding numbers', () => {
    const fingerprint = (input) => callKeyOf(callOf(input)).fingerprint
    expect(fingerprint('{ "b": [1 , {"y":"\\u00e9","x":2}], "a": null }')).toBe(
      fingerprint('{"a":null,"b":[1,{"x":2,"y":"é"}]}'),
    )
    expect(fingerprint('{"id":9007199254740993}')).not.toBe(fingerprint('{"id":9007199254740992}'))
    expect(fingerprint('{"a":[1,2]}')).not.toBe(fingerprint('{"a":[2,1]}'))
  })
})
