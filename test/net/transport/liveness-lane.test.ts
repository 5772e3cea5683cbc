import { afterEach, describe, expect, it, onTestFinished } from 'vitest'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'
import { waitFor } from '../../wait.ts'
import { closeStations, linked, station, testLanes } from './rig.ts'
import { Relay } from './strangers.ts'

afterEach(closeStations)

/** Two linked transports, with a relay on the log lane. The liveness timeout is ten beats by default. */
async function link(options = {}) {
  const clock = new ManualClock()
  const lanes = { ctl: testLanes.ctl, log: { ...testLanes.log, livenessLane: 'ctl' } }
  const a = await station('a', {}, { lanes, clock, ...options })
  const b = await station('b', {}, { lanes, heartbeatMs: 600_000 })
  const { relay, address } = await Relay.to(b.address)
  onTestFinished(() => relay.close())
  a.transport.dial(address, 'log')
  a.transport.dial(b.address, 'ctl')
  clock.advance(0)
  await linked(a, b)
  async function beatWithTraffic(beats) {
    for (let beat = 0; beat < beats; beat += 1) {
      const before = a.recorder.frames.length
      b.transport.send(a.node, 'ctl', 16, new Uint8Array(1))
      await waitFor('the frame', () => a.recorder.frames.length > before)
      clock.advance(100)
    }
  }
  await beatWithTraffic(1)
  return { a, b, relay, clock, beatWithTraffic, closed: () => a.recorder.closes.map(({ lane }) => lane) }
}

describe('a lane with a liveness lane', () => {
  it('stays open with rare pings while it is unused', async () => {
    const { relay, beatWithTraffic, closed } = await link()
    const before = relay.dialled.length
    await beatWithTraffic(45)
    expect(relay.dialled).toHaveLength(before)
    await beatWithTraffic(25)
    expect(relay.dialled.length).toBeGreaterThan(before)
    expect(closed()).toEqual([])
  })

  it.each([600, 1000])('sends no ping after an answered frame, with a timeout of %i ms', async (livenessMs) => {
    const { a, b, relay, beatWithTraffic, closed } = await link({ livenessMs })
    const before = a.recorder.frames.length
    a.transport.send(b.node, 'log', 16, new Uint8Array(1))
    await waitFor('the request', () => b.recorder.frames.length > 0)
    b.transport.send(a.node, 'log', 16, new Uint8Array(1))
    await waitFor('the answer', () => a.recorder.frames.length > before)
    const sent = relay.dialled.length
    await beatWithTraffic(20)
    expect(relay.dialled).toHaveLength(sent)
    expect(closed()).toEqual([])
  })

  it('closes in the same beat as that lane when the peer falls silent', async () => {
    const { clock, beatWithTraffic, closed } = await link()
    await beatWithTraffic(15)
    for (let beat = 0; beat < 10; beat += 1) clock.advance(100)
    expect(closed()).toEqual([])
    clock.advance(100)
    expect(closed()).toEqual(['ctl', 'log'])
  })

  it.each([
    ['one timeout after a send', true, 11],
    ['six timeouts if unused', false, 61],
  ])('detects its own failure within %s', async (_, sends, beats) => {
    const { a, b, relay, beatWithTraffic, closed } = await link()
    relay.swallow(true)
    if (sends) a.transport.send(b.node, 'log', 16, new Uint8Array(1))
    await beatWithTraffic(beats)
    expect(closed()).toEqual(['log'])
  })
})
