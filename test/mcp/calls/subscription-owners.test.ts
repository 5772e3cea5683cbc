import { expect, it } from 'vitest'
import { SubscriptionOwners } from '../../../src/mcp/calls/subscription-owners.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'

function start(answer, isolation = 'auto') {
  const clock = new ManualClock()
  const owners = new SubscriptionOwners(() => ({ link: { kind: 'stdio' }, isolation }), clock)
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
