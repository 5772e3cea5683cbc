import { describe, expect, it } from 'vitest'
import { ClusterTime, decodeClockReading, encodeClockReading } from '../../../src/cluster/consensus/cluster-time.ts'
import { clockSkews } from '../../../src/features/observability/alerts/core/clock-skew.ts'
import { agreedClock } from '../../../src/std/agreed-clock.ts'

const [minute, hour] = [60_000, 3_600_000]
const start = Date.UTC(2030, 0, 1)

/** Voters in virtual time. `ahead` has the error of each system clock. */
function clusterOf(ahead: Record<string, number>) {
  const ids = Object.keys(ahead)
  const links = new Map(ids.map((id) => [id, new Set<string>()]))
  let elapsed = 0
  const clockOf = (id) => ({ now: () => start + elapsed + ahead[id], monotonic: () => elapsed + 777 * ids.indexOf(id) })
  const times = new Map()
  for (const id of ids) {
    const send = (to, now) => times.get(to).received(id, decodeClockReading(encodeClockReading(now).payload))
    const linked = () => [...links.get(id)]
    times.set(id, new ClusterTime({ self: id, clock: clockOf(id), voters: () => ids, linked, send, jumped() {} }))
  }
  const link = (...group) => {
    for (const a of group)
      for (const b of group.filter((id) => id !== a)) {
        links.get(a).add(b)
        times.get(a).peerConnected(b)
      }
  }
  /** How wrong the time is that the main thread of each node reads. */
  const errors = () =>
    ids.map((id) => agreedClock(clockOf(id), () => times.get(id).status.epochMs).now() - start - elapsed)
  /** Returns the largest error of any time that a node would have put in the log. */
  const run = (ms) => {
    let worst = 0
    for (const end = elapsed + ms; elapsed < end; elapsed += 100)
      for (const time of times.values()) {
        time.tick()
        worst = Math.max(worst, Math.abs(time.now() - start - elapsed))
      }
    return worst
  }
  const isolate = (id) => ids.forEach((other) => links.get(other).delete(id) && links.get(id).delete(other))
  const reports = (id) => clockSkews(times.get(id).status.skews).map(({ message }) => message)
  return { times, link, isolate, errors, run, reports, trueNow: () => start + elapsed }
}

describe('three nodes', () => {
  it.each([
    [12 * minute, '12 min ahead of'],
    [-12 * minute, '12 min behind'],
    [24 * hour, '24 h ahead of'],
  ])('ignore and name one clock that jumps by %i ms, until it is corrected', (jump, text) => {
    const ahead = { n1: 0, n2: 0, n3: 0 }
    const { link, errors, run, reports } = clusterOf(ahead)
    link('n1', 'n2', 'n3')
    ahead.n1 = jump
    expect([errors(), run(minute)]).toEqual([[0, 0, 0], 0])
    for (const id of Object.keys(ahead)) expect(reports(id)).toEqual([expect.stringContaining(`node n1 is ${text}`)])
    ahead.n1 = 0
    expect([run(5000), reports('n1'), reports('n2')]).toEqual([0, [], []])
  })

  it('correct a node that starts ahead as soon as it has one peer, and could be elected', () => {
    const { link, errors } = clusterOf({ n1: 10 * minute, n2: 0, n3: 0 })
    link('n1', 'n2')
    expect(errors()).toEqual([0, 0, 0])
  })

  it('correct a node that starts behind once all are linked', () => {
    const { link, run, errors } = clusterOf({ n1: -10 * minute, n2: 0, n3: 0 })
    link('n1', 'n2')
    link('n1', 'n2', 'n3')
    expect([run(5000), errors()]).toEqual([0, [0, 0, 0]])
  })

  it.each(['n1', 'n2'])('keep their time if the clock of n1 is wrong while %s is cut off', (id) => {
    const ahead = { n1: 0, n2: 0, n3: 0 }
    const { link, isolate, run } = clusterOf(ahead)
    link('n1', 'n2', 'n3')
    isolate(id)
    ahead.n1 = hour
    expect(run(5 * minute)).toBe(0)
  })

  it('follow a majority of the clocks', () => {
    const ahead = { n1: hour, n2: hour, n3: hour }
    const { link, run, errors, reports } = clusterOf(ahead)
    link('n1', 'n2', 'n3')
    Object.assign(ahead, { n1: 0, n2: 0 })
    run(5000)
    expect([errors(), reports('n1')]).toEqual([[0, 0, 0], [expect.stringContaining('node n3 is 60 min ahead')]])
  })

  it('take a late reading for no wrong clock', () => {
    const { times, link, run, errors, reports, trueNow } = clusterOf({ n1: 0, n2: 0, n3: 0 })
    link('n1', 'n2', 'n3')
    run(5000)
    for (const peer of ['n2', 'n3']) times.get('n1').received(peer, trueNow() - 30_000)
    expect([errors(), reports('n1')]).toEqual([[0, 0, 0], []])
  })
})

it.each([hour, -hour])('keeps the time of two nodes when one clock jumps by %i ms', (jump) => {
  const ahead = { n1: 0, n2: 0 }
  const { link, run } = clusterOf(ahead)
  link('n1', 'n2')
  ahead.n2 = jump
  expect(run(minute)).toBe(0)
})

it('has a single node ignore a brief jump, and follow one that lasts', () => {
  const ahead = { n1: 0 }
  const { run, errors } = clusterOf(ahead)
  ahead.n1 = hour
  expect(run(3000)).toBe(0)
  ahead.n1 = 0
  expect(run(minute)).toBe(0)
  ahead.n1 = hour
  run(12_000)
  expect(errors()).toEqual([hour])
})

it.each([hour, -hour])('lets a learner decide between two voters, of which the first is wrong by %i ms', (error) => {
  const clock = { now: () => start, monotonic: () => 0 }
  const time = new ClusterTime({
    self: 'n3',
    clock,
    voters: () => ['n1', 'n2'],
    linked: () => [],
    send() {},
    jumped() {},
  })
  time.received('n1', start + error)
  expect(time.now()).toBeLessThanOrEqual(start)
  time.received('n2', start)
  expect(time.now()).toBe(start)
})
