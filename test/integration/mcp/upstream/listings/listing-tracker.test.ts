import { expect, it } from 'vitest'
import { silentLog } from '../../../../../src/std/log/log.ts'
import { asJsonText } from '../../../../../src/std/json/json-text.ts'
import { defaultLimits } from '../../../../../src/mcp/upstream/limits.ts'
import { ListingTracker } from '../../../../../src/mcp/upstream/listings/listing-tracker.ts'
import type { ListReply } from '../../../../../src/mcp/upstream/listings/listings.ts'
import { ManualClock } from '../../../../cluster/consensus/manual-clock.ts'
import { waitFor } from '../../../../wait.ts'
import { OperatingError } from '../../../../../src/model/operating-error.ts'

it('settled waits for the changes announced before it, but not for later ones', async () => {
  const fires: (() => void)[] = []
  const requested: PromiseWithResolvers<ListReply>[] = []
  const tracker = new ListingTracker({
    server: 'x',
    log: silentLog,
    clock: {
      now: () => 0,
      monotonic: () => 0,
      after: (_ms, fire) => {
        fires.push(fire)
        return { cancel: () => undefined }
      },
    },
    limits: defaultLimits,
    isListed: () => true,
    ask: () => {
      const reply = Promise.withResolvers<ListReply>()
      requested.push(reply)
      return reply.promise
    },
    changed: () => undefined,
  })
  const answer = async (nth: number): Promise<void> => {
    await waitFor(`request ${nth}`, () => requested.length > nth)
    requested[nth]?.resolve({ kind: 'result', text: asJsonText('{"tools":[]}') })
  }
  const started = tracker.start(asJsonText('{"capabilities":{"tools":{"listChanged":true}}}'))
  await answer(0)
  await started
  await tracker.settled()

  tracker.markStale(['tools'])
  fires[0]?.()
  await waitFor('the first asking', () => requested.length === 2)
  tracker.markStale(['tools'])
  let isSettled = false
  const settled = tracker.settled().then(() => (isSettled = true))
  await answer(1)
  await waitFor('the next asking', () => fires.length === 2)
  expect(isSettled).toBe(false)
  fires[1]?.()
  await waitFor('the second asking', () => requested.length === 3)
  tracker.markStale(['tools'])
  await answer(2)
  await settled
  expect(fires).toHaveLength(3)
})

it('constantly changing lists are refetched in a burst of ten, then every ten seconds', async () => {
  const clock = new ManualClock()
  const requestedAtMs: number[] = []
  const tracker = new ListingTracker({
    server: 'x',
    log: silentLog,
    clock,
    limits: defaultLimits,
    isListed: () => true,
    ask: () => {
      requestedAtMs.push(clock.monotonic())
      tracker.markStale(['tools'])
      return Promise.resolve({ kind: 'result', text: asJsonText(`{"tools":[{"name":"${requestedAtMs.length}"}]}`) })
    },
    changed: () => undefined,
  })
  await tracker.start(asJsonText('{"capabilities":{"tools":{"listChanged":true}}}'))
  const beganAtMs = clock.monotonic()
  for (let ms = 0; ms < 60_000; ms += 100) {
    clock.advance(100)
    await new Promise(setImmediate)
  }
  tracker.end()
  const inFirst = (ms: number): number => requestedAtMs.filter((at) => at - beganAtMs <= ms).length - 1
  expect([inFirst(5000), inFirst(60_000)]).toEqual([10, 15])
})

/** Tracks a remote server whose lists the test can change. A list is an array, an error or a promise. */
function trackRemote(lists, { isRemote = true } = {}) {
  const clock = new ManualClock()
  const seen = { offer: null, requests: 0 }
  const tracker = new ListingTracker({
    server: 'x',
    log: silentLog,
    clock,
    limits: defaultLimits,
    isRemote,
    isListed: () => true,
    async ask(method) {
      const [kind] = method.split('/')
      seen.requests += 1
      if (lists[kind] instanceof Error) throw lists[kind]
      return { kind: 'result', text: JSON.stringify({ [kind]: await lists[kind] }) }
    },
    changed: (offer) => (seen.offer = offer),
  })
  void tracker
    .start('{"capabilities":{"tools":{"listChanged":true},"prompts":{}}}')
    .then((offer) => (seen.offer = offer))
  const pass = async (seconds) => {
    for (let second = 0; second < seconds; second += 1) {
      clock.advance(1000)
      await new Promise(setImmediate)
    }
  }
  return { tracker, seen, pass }
}

it('retries a failed list, and keeps its entries when it fails again', async () => {
  const down = new OperatingError('server-failed', 'down')
  const lists = { tools: [{ name: 'a' }], prompts: down }
  const { seen, pass } = trackRemote(lists)
  await pass(1)
  expect(seen.offer).toMatchObject({ tools: '[{"name":"a"}]', prompts: '[]' })
  lists.prompts = [{ name: 'p' }]
  await pass(3)
  lists.prompts = down
  await pass(60)
  expect(seen.offer.prompts).toBe('[{"name":"p"}]')
})

it('serves and polls tools while another list hangs', async () => {
  const lists = { tools: [{ name: 'a' }], prompts: Promise.withResolvers().promise }
  const { seen, pass } = trackRemote(lists)
  await pass(5)
  expect(seen.offer.tools).toBe('[{"name":"a"}]')
  lists.tools = []
  await pass(55)
  expect(seen.offer.tools).toBe('[]')
})

it('refreshes for an unknown name the list of a local server that declares listChanged and sends nothing', async () => {
  const lists = { tools: [], prompts: [] }
  const { tracker, seen, pass } = trackRemote(lists, { isRemote: false })
  await pass(1)
  lists.tools = [{ name: 'late' }]
  for (const kind of ['tools', 'tools', 'resources']) await tracker.refresh(kind)
  expect([seen.offer.tools, seen.requests]).toEqual(['[{"name":"late"}]', 3])
})

it('limits the rate of refreshes for unknown names', async () => {
  const { tracker, seen, pass } = trackRemote({ tools: [], prompts: [] })
  for (const expected of [3, 4]) {
    await pass(2)
    for (let call = 0; call < 20; call += 1) await tracker.refresh('tools')
    expect(seen.requests).toBe(expected)
  }
})
