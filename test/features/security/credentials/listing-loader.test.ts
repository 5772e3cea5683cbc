import { expect, it } from 'vitest'
import { ListingLoader } from '../../../../src/features/security/credentials/personal/listing-loader.ts'
import { placeholderOffer } from '../../../../src/mcp/routing/personal-servers.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { ManualClock } from '../../../cluster/consensus/manual-clock.ts'

/** A follower that gets the new instance's listings with the first read that a leader confirms. */
async function requireListings({ leaderAfterMs }) {
  const clock = new ManualClock()
  const electedAt = clock.monotonic() + leaderAfterMs
  const offers = new Map([['account/mail', { instance: 'old' }]])
  const barrier = async () => {
    if (clock.monotonic() < electedAt) throw new OperatingError('no-leader', 'an election is under way')
    offers.set('account/mail', { instance: 'new' })
  }
  const policy = { name: 'mail', credentials: { personal: ['token'] } }
  const loader = new ListingLoader({
    own: { lacks: () => false },
    catalogOf: () => ({ servers: new Map([['mail', placeholderOffer('mail', '')]]) }),
    personal: { state: { tables: { offers }, barrier }, owners: { accountOf: () => 'account' } },
    registry: { entries: new Map([['mail', { policy }]]), onChange: () => undefined },
    runningInstances: () => ['new'],
    calls: { call: async () => ({ kind: 'result', result: '{"instance":"new"}' }) },
    nextCallId: () => 'call',
    clock,
  })
  const refusal = loader.require({ server: 'mail', context: {}, timeoutMs: null }, new AbortController().signal)
  await new Promise((resolve) => setImmediate(resolve))
  clock.advance(1000)
  return refusal
}

it('lets a call through a change of leader', async () => {
  expect(await requireListings({ leaderAfterMs: 10 })).toBeNull()
})

it('refuses a call while the listings cannot reach the node', async () => {
  expect((await requireListings({ leaderAfterMs: Infinity })).error.message).toMatch(/has not reached this node/)
})
