import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { afterEach, expect, it, onTestFinished } from 'vitest'
import { parseAddress } from '../../../src/model/addresses.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'
import { waitFor } from '../../wait.ts'
import { closeStations, linked, station, testLanes } from './rig.ts'

afterEach(closeStations)

/** A relay that, once throttled, forwards the dialer's bytes only on `release`. */
async function slowRelay(target) {
  let held = null
  let far
  const server = createServer({ noDelay: true }, (near) => {
    far = connect({ ...parseAddress(target), noDelay: true })
    far.pipe(near)
    near.on('data', (data) => (held === null ? far.write(data) : (held = Buffer.concat([held, data]))))
    for (const socket of [near, far]) socket.on('error', () => undefined)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  return {
    address: `127.0.0.1:${server.address().port}`,
    throttle: () => void (held = Buffer.alloc(0)),
    release(bytes) {
      far.write(held.subarray(0, bytes))
      held = held.subarray(bytes)
    },
  }
}

it.each([500, 1000])('delivers a frame that takes longer than the liveness timeout of %i ms', async (livenessMs) => {
  const clock = new ManualClock()
  const lanes = { ctl: testLanes.ctl, log: { ...testLanes.log, livenessLane: 'ctl' } }
  const a = await station('a', {}, { lanes, clock, livenessMs })
  const b = await station('b', {}, { lanes, clock, livenessMs })
  const relay = await slowRelay(b.address)
  a.transport.dial(relay.address, 'log')
  a.transport.dial(b.address, 'ctl')
  clock.advance(0)
  await linked(a, b)

  relay.throttle()
  a.transport.send(b.node, 'log', 16, new Uint8Array(400_000))
  while (!b.recorder.frames.some(({ lane }) => lane === 'log')) {
    relay.release(20_000)
    const before = a.recorder.frames.length
    a.transport.send(b.node, 'ctl', 16, new Uint8Array(1))
    b.transport.send(a.node, 'ctl', 16, new Uint8Array(1))
    await waitFor('the control frame', () => a.recorder.frames.length > before)
    clock.advance(100)
    expect(a.recorder.closes).toEqual([])
  }
})
