import { expect, it } from 'vitest'
import { LoadShedder } from '../../../../src/api/http/load-shedder.ts'
import { silentLog } from '../../../../src/std/log/log.ts'

/** An event loop on which a request costs `costMs` of CPU. */
function loop({ costMs = 1, cpuShare = 1 } = {}) {
  const node = { nowMs: 0, cpuMs: 0, longestTurnMs: 0, deferred: [], requests: [] }
  const shedder = new LoadShedder({
    defer: (work) => node.deferred.push(work),
    clock: { monotonic: () => node.nowMs },
    load: { cpuMs: () => node.cpuMs },
    log: silentLog,
  })
  const send = (caller, count = 1, isWork = true) =>
    Array.from({ length: count }, () => {
      const sentAt = node.nowMs
      const end = (outcome) => Object.assign(request, { outcome, waitedMs: node.nowMs - sentAt })
      const start = () => {
        end('served')
        node.cpuMs += costMs
        node.nowMs += costMs / cpuShare
      }
      const request = { caller, isWork, isGone: () => request.hasLeft === true, start, refuse: () => end('refused') }
      node.requests.push(request)
      if (shedder.mayStart(caller, isWork)) start()
      else shedder.enqueue(request)
      return request
    })
  const turn = () => {
    const fromMs = node.nowMs
    for (const work of node.deferred.splice(0)) work()
    node.nowMs += 0.2
    return node.nowMs - fromMs
  }
  const settle = () => {
    while (node.deferred.length > 0) turn()
  }
  /** `rates` are requests per second, by caller. */
  const offer = (rates, seconds) => {
    const [fromMs, sent] = [node.nowMs, {}]
    while (node.nowMs < fromMs + 1000 * seconds) {
      const elapsedMs = node.nowMs - fromMs
      for (const [caller, rate] of Object.entries(rates))
        sent[caller] =
          (sent[caller] ?? 0) + send(caller, Math.floor((rate * elapsedMs) / 1000) - (sent[caller] ?? 0)).length
      node.longestTurnMs = Math.max(node.longestTurnMs, turn())
    }
  }
  const of = (caller, outcome) => node.requests.filter((each) => each.caller === caller && each.outcome === outcome)
  return { node, shedder, send, turn, settle, offer, of }
}

const longestWait = (requests) => requests.reduce((most, { waitedMs }) => Math.max(most, waitedMs), 0)

it('serves a whole burst in order, also if the machine pauses meanwhile', () => {
  const { node, send, turn, settle, of } = loop()
  const burst = send('a', 1000)
  turn()
  node.nowMs += 60_000
  settle()
  expect(of('a', 'served')).toHaveLength(1000)
  expect(burst.slice(256).every(({ waitedMs }, at, all) => at === 0 || waitedMs >= all[at - 1].waitedMs)).toBe(true)
})

it.each([
  [2, 2],
  [5, 2],
  [2, 20],
])('refuses only the heavy caller at %i times the capacity, for requests of %d ms', (times, costMs) => {
  const { node, shedder, offer, settle, of } = loop({ costMs })
  offer({ greedy: (times * 1000) / costMs, modest: 5 }, 20)
  const [greedy, modest] = shedder.callers()
  expect(greedy.caller).toBe('greedy')
  expect(greedy.refusedPerSecond / greedy.requestsPerSecond).toBeCloseTo(1 - 1 / times, 0)
  expect(modest).toEqual({ caller: 'modest', requestsPerSecond: expect.closeTo(5, 0), refusedPerSecond: 0 })
  expect(shedder.lastShed.caller).toBe('greedy')
  expect(node.cpuMs / node.nowMs).toBeGreaterThan(0.95)
  settle()
  expect(node.requests.filter(({ outcome }) => outcome === undefined)).toEqual([])
  expect(longestWait(node.requests)).toBeLessThan(5000)
  expect(longestWait(of('modest', 'served').slice(-50))).toBeLessThan(100 + 10 * costMs)
  expect(longestWait(of('greedy', 'refused').slice(-100))).toBe(0)
})

it('starts or refuses the requests of many light callers before they give up on a starved node', () => {
  const { node, offer, settle } = loop({ costMs: 2, cpuShare: 0.05 })
  offer(Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`user${at}`, 0.5 + at / 1000])), 60)
  settle()
  expect(longestWait(node.requests)).toBeLessThan(8000)
  expect(node.requests.filter(({ outcome }) => outcome === 'served').length).toBeGreaterThan(0.9 * 25 * 60)
})

it('sheds a growing queue on a node that gets little CPU', () => {
  const { offer, of } = loop({ costMs: 0.2, cpuShare: 0.1 })
  offer({ greedy: 1200 }, 6)
  expect(of('greedy', 'refused').length).toBeGreaterThan(1000)
})

it('answers everybody in time when many equal callers overload it', () => {
  const { node, offer, settle } = loop({ costMs: 5 })
  offer(Object.fromEntries(Array.from({ length: 500 }, (_, n) => [`user${n}`, 1])), 20)
  settle()
  expect(node.requests.every(({ outcome }) => outcome !== undefined)).toBe(true)
  expect(longestWait(node.requests)).toBeLessThan(5000)
})

it('serves the other requests of a caller whose work it sheds, and its bursts once it is calm', () => {
  const { node, send, offer, settle } = loop()
  offer({ admin: 5000 }, 5)
  const [[status], work] = [send('admin', 1, false), send('admin', 200)]
  settle()
  expect([status.outcome, work.at(-1).outcome]).toEqual(['served', 'refused'])
  node.nowMs += 1000
  const burst = send('admin', 500)
  settle()
  expect(burst.at(-1).outcome).toBe('served')
})

it('spends most turns on accepting while connections keep arriving', () => {
  const { shedder, send, turn, settle, of } = loop({ costMs: 10 })
  for (let turns = 0; turns < 3000; turns++) {
    shedder.connectionAccepted()
    send('a')
    turn()
  }
  expect(of('a', 'served').length).toBeLessThan(500)
  expect(of('a', 'refused').length).toBeGreaterThan(0)
  settle()
})

it("accepts a flood's connections before it does the flood's work, but not before that of others", () => {
  const { shedder, node, send, turn, offer, of } = loop()
  offer({ greedy: 5000 }, 5)
  const flood = (turns) => {
    for (let count = 0; count < turns; count++) {
      shedder.connectionAccepted()
      send('greedy', 2)
      turn()
    }
  }
  flood(20)
  node.requests.length = 0
  send('modest', 20)
  flood(4000)
  expect(of('modest', 'served')).toHaveLength(20)
  expect(of('greedy', 'served').length).toBeLessThan(40)
})

it('starts nothing for a client that has left', () => {
  const { send, settle, of } = loop()
  send('a', 300).at(-1).hasLeft = true
  settle()
  expect(of('a', 'served')).toHaveLength(299)
})
