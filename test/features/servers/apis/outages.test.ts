import { expect, it } from 'vitest'
import { apiOutage, apiOutageRule } from '../../../../src/features/servers/apis/outages.ts'
import { OutageReporter } from '../../../../src/features/servers/outages/reporter.ts'

/** Two nodes whose gossip arrives at once. */
function twoNodes() {
  let now = 1
  const states = [new Map(), new Map()]
  const members = states.map((_, node) => ({ node, status: 'alive' }))
  const gossip = { published: (node) => ({ state: states[node] }), members: () => members }
  const reporters = states.map((state, self) => {
    function setState(key, value) {
      state.set(key, value)
      reporters[1 - self].review()
    }
    return new OutageReporter(apiOutageRule, {
      gossip: { ...gossip, setState },
      self,
      now: () => now,
    })
  })
  /** Whether the API counts as down some minutes after this call. */
  function call(node: number, failure: string | null, minutes: number): boolean {
    if (failure === null) reporters[node].succeeded('s')
    else reporters[node].failed('s', failure)
    now += minutes * 60_000
    return apiOutage({ gossip, self: 0 }, 's', now) !== undefined
  }
  return { call, members, states }
}

it.each([5, 60, 1440])('reports one outage to a schedule that calls every %d minutes', (minutes) => {
  for (const retryMinutes of [0.5, minutes]) {
    const { call } = twoNodes()
    const pauses = [retryMinutes, retryMinutes, minutes, minutes]
    expect(pauses.map((pause) => call(0, '502', pause))).toEqual([false, false, true, true])
    expect(call(1, null, 0)).toBe(false)
  }
})

it('drops the report of an API that nobody calls any more', () => {
  const { call } = twoNodes()
  expect([1, 1, 1, 26 * 60].map((pause) => call(0, '502', pause))).toEqual([false, false, true, false])
})

it("reports no rare failures between another node's successes", () => {
  const { call } = twoNodes()
  for (let round = 0; round < 6; round++) expect([call(0, '502', 60), call(1, null, 60)]).toEqual([false, false])
})

it('does not revive a report when the node that disproved it dies', () => {
  const { call, members } = twoNodes()
  for (let count = 0; count < 3; count++) call(0, '502', 1)
  call(1, null, 1)
  members[1].status = 'dead'
  expect([10, 1, 1].map((pause) => call(0, '502', pause))).toEqual([false, false, true])
})

it('gossips the tuples that earlier releases read', () => {
  const { call, states } = twoNodes()
  const gossiped = () => JSON.parse(states[0].get('apis.outages'))
  for (let count = 0; count < 3; count++) call(0, '502', 1)
  expect(gossiped()).toEqual([['s', 1, 120_001 + 26 * 3_600_000, '502']])
  call(0, null, 1)
  expect(gossiped()).toEqual([['s', 180_001]])
})
