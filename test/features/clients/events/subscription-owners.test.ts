import { expect, it, vi } from 'vitest'
import { subscriptionsState } from '../../../../src/features/clients/events/state.ts'
import { SubscriptionOwners } from '../../../../src/features/clients/events/subscription-owners.ts'
import { credentialKeyOf } from '../../../../src/model/identity/caller.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { ManualClock } from '../../../cluster/consensus/manual-clock.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

function start(answer, isolation = 'auto') {
  const clock = new ManualClock()
  const owners = new SubscriptionOwners(
    () => ({ link: { kind: 'stdio' }, isolation }),
    clock,
    memoryState(subscriptionsState).handle,
  )
  const execute = owners.keepApart(() => Promise.resolve({ kind: 'result', result: JSON.stringify(answer) }))
  const isServed = async (who, params = '{"name":"x"}', method = 'events/poll') =>
    (await execute({ server: 's', method, params, context: { principal: { id: `key:${who}` } } })).kind === 'result'
  return { clock, isServed }
}

it.each([
  [null, 'auto', false],
  [null, 'principal', true],
  ['7', 'auto', true],
])('with cursor %s and isolation %s, serves a simultaneous second poller: %s', async (cursor, isolation, expected) => {
  const { isServed } = start({ cursor }, isolation)
  expect(await Promise.all([isServed('ann'), isServed('bob'), isServed('ann')])).toEqual([true, expected, true])
})

it.each([
  ['{"name":"x"}', '{"arguments":{},"name":"\\u0078","cursor":"made up"}'],
  ['{"name":"x","arguments":{"a":1,"b":2}}', '{"name":"x","arguments":{"b":2.0,"a":1}}'],
])('keeps %s from a caller of %s until it lapses', async (first, second) => {
  const { isServed, clock } = start({ cursor: null })
  await isServed('ann', first)
  clock.advance(359_000)
  expect(await isServed('bob', second)).toBe(false)
  clock.advance(1000)
  expect(await isServed('bob', second)).toBe(true)
})

it('lets only its owner change a webhook', async () => {
  const { isServed } = start({ cursor: '7' })
  const send = (who, verb, url) => isServed(who, JSON.stringify({ name: 'x', delivery: { url } }), `events/${verb}`)
  await send('ann', 'subscribe', 'a')
  expect(await send('bob', 'subscribe', 'a')).toBe(false)
  expect(await send('bob', 'unsubscribe', 'a')).toBe(false)
  expect(await send('bob', 'subscribe', 'b')).toBe(true)
  await send('ann', 'unsubscribe', 'a')
  expect(await send('bob', 'subscribe', 'a')).toBe(true)
})

const withCursor = (cursor) => ({ kind: 'result', result: JSON.stringify({ cursor }) })
const taken = -32_025
const retry = -31_001

/** Two nodes that reach one HTTP server. A request resolves to its error code, or else the kind of its outcome. */
function startNodes(entry = {}) {
  const clock = new ManualClock()
  const { handle } = memoryState(subscriptionsState, { now: () => clock.monotonic() })
  const nodes = []
  const revoke = (id) =>
    Promise.all(nodes.map((each) => each.releaseEnded((key) => key === credentialKeyOf({ principal: { id } }))))
  const startNode = () => {
    const owners = new SubscriptionOwners(() => ({ link: { kind: 'http' }, ...entry }), clock, handle)
    nodes.push(owners)
    return async (who, answer = withCursor(null), more = {}) => {
      const call = { server: 's', method: 'events/poll', params: '{"name":"x"}', context: { principal: { id: who } } }
      const outcome = await owners.keepApart(() => Promise.resolve(answer))({ ...call, ...more })
      return outcome.kind === 'error' ? JSON.parse(outcome.error).code : outcome.kind
    }
  }
  return { clock, revoke, propose: vi.spyOn(handle, 'propose'), a: startNode(), b: startNode() }
}

it('keeps a subscription for its owner on every node, with few writes, until it lapses', async () => {
  const { a, b, clock, propose } = startNodes()
  for (let second = 0; second < 1200; second += 1) {
    await a('ann')
    clock.advance(1000)
  }
  expect(propose.mock.calls.length).toBeLessThan(15)
  expect(await b('ann', { kind: 'not-sent' })).toBe('not-sent')
  expect([await b('bob'), await b('ann')]).toEqual([taken, 'result'])
  clock.advance(480_000)
  expect([await b('bob'), await a('ann')]).toEqual(['result', taken])
})

it.each([
  [withCursor('7'), 'result'],
  [{ kind: 'not-sent' }, 'result'],
  [{ kind: 'unknown' }, retry],
])("after a first poll that ends in %j, another user's ends in %s", async (first, expected) => {
  const { a, b } = startNodes()
  await a('ann', first)
  expect([await a('bob', withCursor('7')), await b('bob', withCursor('7'))]).toEqual([expected, expected])
})

it('serves only a standing claim without a leader', async () => {
  const { a, b, clock, propose } = startNodes()
  await a('ann')
  propose.mockRejectedValue(new OperatingError('no-leader', 'no leader'))
  clock.advance(300_000)
  expect([await a('ann'), await b('bob')]).toEqual(['result', retry])
  clock.advance(180_000)
  expect(await a('ann')).toBe(retry)
})

it.each([
  [{ identityHeaders: { 'X-User': 'principal' } }, undefined, taken],
  [{ forwardHeaders: { 'X-Token': 'Authorization' } }, undefined, taken],
  [{ forwardHeaders: { 'X-Token': 'Authorization' } }, { 'x-token': 'own' }, 'result'],
])('with %j and the headers %j, a second poller gets %s', async (entry, forwardedHeaders, expected) => {
  const { a } = startNodes(entry)
  await a('ann')
  expect(await a('bob', withCursor(null), { forwardedHeaders })).toBe(expected)
})

it.each(['a', 'b'])('frees the subscription of an ended key, for a caller on node %s', async (node) => {
  const nodes = startNodes()
  await nodes.a('ann')
  await nodes.revoke('cy')
  expect(await nodes[node]('bob')).toBe(taken)
  await nodes.revoke('ann')
  expect(await nodes[node]('bob')).toBe('result')
})
