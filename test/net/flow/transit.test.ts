import { createServer } from 'node:http'
import { connect } from 'node:net'
import { expect, it, onTestFinished } from 'vitest'
import { refuseSlowReaders } from '../../../src/mcp/calls/transit-limit.ts'
import { chargeTo, endWhole, writeCharged } from '../../../src/net/flow/response-writer.ts'
import { Transit } from '../../../src/net/flow/transit.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'
import { waitFor } from '../../wait.ts'

function setUp(bytesMax = 100) {
  const clock = new ManualClock()
  const transit = new Transit({ clock, bytesMax })
  const seen = []
  const leaving = (holder, name, bytes) => {
    const charge = transit.leaving(holder, () => seen.push(`cut ${name}`))
    charge.resize(bytes)
    return charge
  }
  const arriving = (holder, name, bytes) => {
    const call = {}
    const arrival = transit.arriving(holder, call, () => seen.push(`cut ${name}`))
    arrival.resize(bytes)
    return { ...arrival, call, isPaused: arrival.pauses(() => seen.push(`resumed ${name}`)) }
  }
  return { clock, transit, seen, leaving, arriving }
}

it("cuts off the largest quota owner's oldest response, whoever exceeds the limit", () => {
  const { transit, seen, leaving } = setUp()
  leaving('modest', 'm1', 10)
  const first = leaving('greedy', 'g1', 40)
  leaving('greedy', 'g2', 40)
  leaving('modest', 'm2', 20)
  first.resize(50)
  first.end()
  expect([seen, transit.budget.used]).toEqual([['cut g1'], 70])
})

it('lets a message pass that is alone, whatever its size', () => {
  const { seen, leaving } = setUp()
  leaving('one', 'huge', 500)
  leaving('other', 'small', 5)
  expect(seen).toEqual([])
})

it('pauses the sources of a slow reader alone, until it reads', () => {
  const { transit, seen, leaving, arriving } = setUp()
  const unread = leaving('slow', 'unread', 55)
  const [slow, other] = [arriving('slow', 's', 5), arriving('other', 'o', 5)]
  expect([slow.isPaused, other.isPaused]).toEqual([true, false])
  expect([transit.hasDelayed(slow.call), transit.hasDelayed(other.call)]).toEqual([true, false])
  unread.end()
  expect(seen).toEqual(['resumed s'])
})

it('lets the oldest of many arriving messages finish', () => {
  const { seen, arriving } = setUp()
  const all = ['a', 'b', 'c'].map((name) => arriving('one', name, 30))
  expect(all.map(({ isPaused }) => isPaused)).toEqual([false, true, true])
  expect(all[0].pauses(() => undefined)).toBe(false)
  all[0].end()
  expect(seen).toEqual(['resumed b'])
})

it('ends the pause of a caller that reads nothing, so that the server is free again', () => {
  const { clock, seen, leaving, arriving } = setUp()
  leaving('stalled', 'unread', 60)
  const arrival = arriving('stalled', 'next', 5)
  arriving('stalled', 'last', 5)
  clock.advance(4000)
  expect(seen).toEqual([])
  clock.advance(1500)
  arrival.resize(50)
  expect(seen).toEqual(['resumed next', 'cut unread'])
  clock.advance(5000)
  expect(seen.at(-1)).toBe('resumed last')
})

it('refuses the new calls of only the principal that fills the budget', () => {
  const { transit, leaving } = setUp()
  const refusalOf = (id) => refuseSlowReaders(transit)({ context: { principal: { id } } })
  leaving('greedy', 'g1', 80)
  expect(refusalOf('greedy')).toBeNull()
  leaving('greedy', 'g2', 15)
  leaving('modest', 'm', 1)
  expect(refusalOf('greedy')).toMatchObject({ code: 'overloaded', details: { principal: 'greedy' } })
  expect(refusalOf('modest')).toBeNull()
  leaving('modest', 'fills the rest', 4)
  expect(refusalOf('modest')).toBeNull()
  expect(refusalOf('greedy')).toMatchObject({ code: 'overloaded' })
})

it.each([
  ['whole responses', endWhole],
  ['streams', writeCharged],
])('charges unread %s by their bytes, also pipelined ones, until the client reads or leaves', async (_, write) => {
  const { transit } = setUp(40_000_000)
  const responses = []
  const server = createServer((_request, response) => {
    chargeTo(response, transit, 'slow')
    write(response, '€'.repeat(5_000_000))
    responses.push(response)
  })
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
  onTestFinished(() => server.close().closeAllConnections())
  const ask = async (client = connect(server.address().port, '127.0.0.1').on('error', () => undefined)) => {
    const count = responses.length
    client.pause().write('GET / HTTP/1.1\r\nHost: a\r\n\r\n')
    await waitFor('the response', () => responses.length > count)
    return client
  }
  await ask()
  const second = await ask()
  expect(transit.budget.used).toBeGreaterThan(30_000_000)
  await ask(second)
  expect(responses.map(({ destroyed }) => destroyed)).toEqual([true, false, false])
  second.resume()
  if (write === writeCharged) responses[1].end()
  await waitFor('the release', () => transit.budget.used === 0)
})
