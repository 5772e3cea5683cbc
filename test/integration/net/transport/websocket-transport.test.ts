import { randomBytes } from 'node:crypto'
import { afterEach, describe, expect, it, onTestFinished } from 'vitest'
import { ClusterSecret } from '../../../../src/net/identity/secret.ts'
import { encodeFrame } from '../../../../src/net/wire/frame.ts'
import { wireVersions } from '../../../../src/net/wire/handshake-codec.ts'
import type { PeerHello } from '../../../../src/model/cluster/handshake.ts'
import type { ClusterId } from '../../../../src/model/ids.ts'
import { OperatingError } from '../../../../src/model/operating-error.ts'
import { ManualClock } from '../../../cluster/consensus/manual-clock.ts'
import { waitFor } from '../../../wait.ts'
import { closeStations, helloOf, linked, station, testLanes } from '../../../net/transport/rig.ts'
import type { Station } from '../../../net/transport/rig.ts'
import { RawClient, RawPeer, rawTcp, Relay } from '../../../net/transport/strangers.ts'

afterEach(closeStations)

const opens = (at: Station, lane = 'ctl'): number => at.recorder.opens.filter((each) => each.lane === lane).length

describe('connecting two nodes', () => {
  it('different secrets are refused once, and neither is logged', async () => {
    const text = 'another secret that is certainly long enough'
    const a = await station('a', {}, { secret: ClusterSecret.from(text) })
    const b = await station('b')
    const { relay, address } = await Relay.to(b.address)
    onTestFinished(() => relay.close())
    a.transport.dial(address)
    await waitFor('both refusals', () => a.recorder.refusals.length > 0 && b.recorder.refusals.length > 0)
    const before = relay.dialled.length
    await waitFor('a slow retry', () => relay.dialled.length > before + 4)
    expect(a.recorder.refusals).toMatchObject([{ code: 'wrong-secret', address, fatal: false }])
    expect(b.recorder.refusals).toMatchObject([{ code: 'wrong-secret', fatal: false }])
    expect(JSON.stringify([a.recorder, b.recorder, a.logged, b.logged])).not.toContain(text)
  })

  it('lists an address as failing only until a dial reaches it, even if the other end has opened the link', async () => {
    const [a, b, gone] = [await station('a'), await station('b'), await station('gone')]
    await gone.transport.close()
    a.transport.dial(b.address)
    await waitFor('the link', () => opens(b) > 0)
    for (const { address } of [a, gone]) b.transport.dial(address)
    await waitFor('every first attempt', () => !b.transport.isDialing)
    expect([a.transport.failingAddresses(), b.transport.failingAddresses()]).toEqual([[], [gone.address]])
  })

  it('different cluster names are refused, and both are named', async () => {
    const a = await station('a', { clusterName: 'alpha' })
    const b = await station('b', { clusterName: 'beta' })
    a.transport.dial(b.address)
    await waitFor('both refusals', () => a.recorder.refusals.length > 0 && b.recorder.refusals.length > 0)
    for (const { recorder } of [a, b]) {
      expect(recorder.refusals[0]).toMatchObject({ code: 'wrong-cluster', fatal: false })
      expect(recorder.refusals[0]?.message).toMatch(/alpha.*beta|beta.*alpha/)
    }
  })

  it('different cluster ids are refused', async () => {
    const a = await station('a', { clusterId: 'aaaa' as ClusterId })
    const b = await station('b', { clusterId: 'bbbb' as ClusterId })
    a.transport.dial(b.address)
    await waitFor('both refusals', () => a.recorder.refusals.length > 0 && b.recorder.refusals.length > 0)
    expect(a.recorder.refusals[0]?.code).toBe('wrong-cluster')
    expect(b.recorder.refusals[0]?.code).toBe('wrong-cluster')
  })

  it('a node that looked wiped just before bootstrap is retried soon', async () => {
    let wiped = true
    const admit = () => (wiped ? new OperatingError('wiped-node', 'it came with an empty data directory') : null)
    const a = await station('a', {}, { admit, refusedRetryMs: 60_000 })
    const b = await station('b')
    a.transport.dial(b.address)
    await waitFor('the refusal', () => a.recorder.refusals.length > 0)
    wiped = false
    await linked(a, b)
  })

  it('a node that bootstraps during the handshake is not treated as wiped', async () => {
    const clusterId = 'aaaa' as ClusterId
    let own = helloOf('a')
    const a = await station('a', {}, { hello: () => own })
    const admit = (peer: PeerHello): OperatingError | null => {
      own = { ...own, clusterId }
      return peer.clusterId === null ? new OperatingError('wiped-node', 'it came with an empty data directory') : null
    }
    const b = await station('b', { clusterId }, { admit })
    a.transport.dial(b.address)
    await linked(a, b)
    expect(a.recorder.refusals).toEqual([])
  })

  it('a permanent refusal is retried slowly', async () => {
    const a = await station('a', { clusterName: 'other' }, { refusedRetryMs: 60_000 })
    const b = await station('b')
    const c = await station('c', { clusterName: 'other' })
    a.transport.dial(b.address)
    await waitFor('the refusal', () => a.recorder.refusals.length > 0)
    await waitFor('both lanes to be refused', () => b.transport.counters.framesIn === 4)
    a.transport.dial(c.address)
    await linked(a, c)
    expect(b.transport.counters.framesIn).toBe(4)
  })

  it('a peer without a common wire version is told both ranges', async () => {
    const a = await station('a')
    const peer = new RawPeer(a.address, helloOf('b'), { versions: { min: 7, max: 9 } })
    expect(await peer.shakeHands()).toBe('incompatible-version')
    await waitFor('the report', () => a.recorder.refusals.length === 1)
    expect(a.recorder.refusals[0]).toMatchObject({ code: 'incompatible-version', peer: 'b', fatal: false })
    expect(a.recorder.refusals[0]?.message).toContain('7 to 9')
  })

  it('the highest common wire version is used', async () => {
    const a = await station('a')
    const peer = new RawPeer(a.address, helloOf('b'), { versions: { min: 1, max: 9 } })
    expect(await peer.shakeHands()).toBe('open')
    await waitFor('the opening', () => opens(a) === 1)
    expect(a.recorder.opens).toMatchObject([{ node: 'b', version: wireVersions.max }])
    peer.socket.terminate()
  })

  it('a listener of the wrong kind gives a clear failure', async () => {
    const a = await station('a')
    const b = await station('b', {}, { kind: 'peer' })
    a.transport.dial(b.address)
    const line = await waitFor('a log line', () => a.logged.find((each) => each.event === 'connection-failed'))
    expect((line.fields['error'] as Error).message).toContain('404')
  })

  it('an invalid address is not dialed', async () => {
    const a = await station('a')
    for (const address of ['nonsense', '127.0.0.1', '127.0.0.1:0', '127.0.0.1:99999']) a.transport.dial(address)
    expect(a.logged.map((each) => each.event)).toEqual(Array.from({ length: 4 }, () => 'dial-address-invalid'))
  })
})

describe('a second process with the same node id', () => {
  it('is refused and told to stop while the first one is alive', async () => {
    const a = await station('a')
    const first = await station('twin', { generation: 3 })
    first.transport.dial(a.address)
    await linked(a, first)
    const second = await station('twin', { generation: 1 })
    second.transport.dial(a.address)
    await waitFor('the refusal', () => second.recorder.refusals.length > 0)
    expect(second.recorder.refusals).toMatchObject([{ code: 'duplicate-node', peer: 'a', fatal: true }])
    await waitFor('the report', () => a.recorder.refusals.length > 0)
    expect(a.recorder.refusals).toMatchObject([{ code: 'duplicate-node', peer: 'twin', fatal: false }])
    expect([a.recorder.closes, first.recorder.closes]).toEqual([[], []])
    expect(a.transport.isOpen(first.node, 'ctl')).toBe(true)
  })

  it('is also refused when it is the acceptor', async () => {
    const a = await station('a')
    const first = await station('twin')
    first.transport.dial(a.address)
    await linked(a, first)
    const second = await station('twin')
    a.transport.dial(second.address)
    await waitFor('the refusal', () => second.recorder.refusals.length > 0)
    expect(second.recorder.refusals).toMatchObject([{ code: 'duplicate-node', peer: 'a', fatal: true }])
  })

  it('replaces the first one if that no longer responds', async () => {
    const a = await station('a', {}, { livenessMs: 400 })
    const dead = new RawPeer(a.address, helloOf('twin'), { autoPong: false })
    expect(await dead.shakeHands()).toBe('open')
    const living = await station('twin', { generation: 2 })
    living.transport.dial(a.address)
    await linked(a, living)
    await dead.closed()
    expect(living.recorder.refusals).toEqual([])
    expect(a.recorder.closes).toEqual([{ node: 'twin', lane: 'ctl' }])
  })

  it('cannot take the place of a first one that returns after a pause', async () => {
    const a = await station('a')
    const paused = new RawPeer(a.address, helloOf('twin', { boot: 'first' }), { autoPong: false })
    const [first, second] = [await station('twin', { boot: 'first' }), await station('twin', { generation: 2 })]
    expect(await paused.shakeHands()).toBe('open')
    second.transport.dial(a.address)
    await paused.closed()
    first.transport.dial(a.address)
    await waitFor('a refusal', () => first.recorder.refusals.length + second.recorder.refusals.length > 0)
    expect(second.recorder.refusals).toMatchObject([{ code: 'duplicate-node', fatal: true }])
    expect([first.recorder.refusals, second.recorder.opens]).toEqual([[], []])
  })

  /** The first one has served with `a`, and is then refused by `b`, which is linked to the second. */
  async function refusedAfterServing() {
    const [a, b, first, second] = await Promise.all(['a', 'b', 'twin', 'twin'].map((node) => station(node)))
    first.transport.dial(a.address)
    second.transport.dial(b.address)
    await Promise.all([linked(a, first), linked(b, second)])
    first.transport.dial(b.address)
    await waitFor('the refusal', () => first.recorder.refusals.length > 0)
    expect(first.recorder.refusals[0]).toMatchObject({ code: 'duplicate-node', fatal: false })
    const fatal = () => first.recorder.refusals.find((refusal) => refusal.fatal)
    return { b, first, second, fatal }
  }

  it('ends a first one that has served if it keeps its link', async () => {
    const { fatal } = await refusedAfterServing()
    expect((await waitFor('the end', fatal)).message).toContain('node replace twin')
  })

  it('spares a first one that has served if it stops', async () => {
    const { b, first, second, fatal } = await refusedAfterServing()
    await second.transport.close()
    await linked(b, first)
    // Longer than the grace period.
    await new Promise((resolve) => setTimeout(resolve, 3200))
    expect(fatal()).toBeUndefined()
  })

  it('is detected when the two connect, and the one without a cluster must stop', async () => {
    const member = await station('twin', { clusterId: 'cccc' as ClusterId })
    const newcomer = await station('twin')
    member.transport.dial(newcomer.address)
    await waitFor('both refusals', () => member.recorder.refusals.length > 0 && newcomer.recorder.refusals.length > 0)
    expect(member.recorder.refusals).toMatchObject([{ code: 'duplicate-node', fatal: false }])
    expect(newcomer.recorder.refusals).toMatchObject([{ code: 'duplicate-node', fatal: true }])
  })
})

describe('another data directory with the same node id', () => {
  const twin = (letter: string, commitIndex: number) =>
    station('twin', { clusterId: 'cccc' as ClusterId, directory: letter.repeat(16) as never, commitIndex })

  it('takes the lanes if it has committed more, and neither must stop', async () => {
    const [a, old, successor] = [await station('a'), await twin('a', 5), await twin('b', 9)]
    old.transport.dial(a.address)
    await linked(a, old)
    successor.transport.dial(a.address)
    const hasAnswer = () => successor.recorder.refusals.length > 0 || successor.transport.isOpen(a.node, 'ctl')
    await waitFor('an answer', hasAnswer)
    expect([...successor.recorder.refusals, ...old.recorder.refusals]).toEqual([])
    await linked(a, successor)
    expect(old.transport.isOpen(a.node, 'ctl')).toBe(false)
  })

  it('is told that it was replaced, though its successor has connected while it was still empty', async () => {
    const replaced = new OperatingError('removed', 'node twin was replaced')
    const a = await station('a', {}, { admit: ({ commitIndex }) => (commitIndex === 5 ? replaced : null) })
    const successor = await station('twin', { clusterId: null, directory: 'b'.repeat(16) as never, commitIndex: 0 })
    successor.transport.dial(a.address)
    await linked(a, successor)
    const old = await twin('a', 5)
    old.transport.dial(a.address)
    await waitFor('a refusal', () => old.recorder.refusals.length > 0)
    expect(old.recorder.refusals[0]).toMatchObject({ code: 'removed' })
    expect(successor.transport.isOpen(a.node, 'ctl')).toBe(true)
  })

  it('gets the refusal of `refuseBeside` only while the first one answers', async () => {
    const refusal = new OperatingError('removed', 'node twin is running')
    const a = await station('a', {}, { refuseBeside: ({ commitIndex }) => (commitIndex === 0 ? refusal : null) })
    const [member, empty] = [await twin('a', 5), await twin('b', 0)]
    member.transport.dial(a.address)
    await linked(a, member)
    empty.transport.dial(a.address)
    await waitFor('a refusal', () => empty.recorder.refusals.length > 0)
    expect(empty.recorder.refusals[0]).toMatchObject({ code: 'removed' })
    await member.transport.close()
    await linked(a, empty)
  })

  it('is no duplicate when the two connect', async () => {
    const [old, successor] = [await twin('a', 5), await twin('b', 9)]
    old.transport.dial(successor.address)
    await waitFor('both refusals', () => old.recorder.refusals.length > 0 && successor.recorder.refusals.length > 0)
    expect([old.recorder.refusals, successor.recorder.refusals]).toMatchObject([[{ fatal: false }], [{ fatal: false }]])
  })
})

describe('two nodes that dial each other', () => {
  it('end up with one connection per lane, and close none that the other keeps', async () => {
    for (let round = 0; round < 50; round += 1) {
      const [a, b] = await Promise.all([station('a'), station('b')])
      // Alternate between dialing simultaneously and slightly apart.
      a.transport.dial(b.address)
      for (let turn = 0; turn < round % 10; turn += 1) await new Promise((resolve) => setImmediate(resolve))
      b.transport.dial(a.address)
      await linked(a, b)
      a.transport.send(b.node, 'ctl', 16, Buffer.from('there'))
      b.transport.send(a.node, 'ctl', 16, Buffer.from('back'))
      await waitFor('frames in both directions', () => a.recorder.frames.length === 1 && b.recorder.frames.length === 1)
      expect([opens(a), opens(b), opens(a, 'log'), opens(b, 'log')], `round ${round}`).toEqual([1, 1, 1, 1])
      expect(
        [a.recorder.closes, b.recorder.closes, a.recorder.refusals, b.recorder.refusals],
        `round ${round}`,
      ).toEqual([[], [], [], []])
      await closeStations()
    }
  })

  it('keep one connection when reachable at two addresses', async () => {
    const a = await station('a')
    const b = await station('b')
    a.transport.dial(b.address)
    a.transport.dial(b.address.replace('127.0.0.1', 'localhost'))
    await linked(a, b)
    const c = await station('c')
    a.transport.dial(c.address)
    await linked(a, c)
    expect([opens(b), opens(b, 'log')]).toEqual([1, 1])
    expect(b.recorder.closes).toEqual([])
  })

  it('reconnect when one restarts with the same id', async () => {
    const a = await station('a')
    const b = await station('b')
    a.transport.dial(b.address)
    b.transport.dial(a.address)
    await linked(a, b)
    await b.transport.close()
    await waitFor('the lanes to close', () => a.recorder.closes.length === 2)
    const again = await station('b', { generation: 2 })
    again.transport.dial(a.address)
    await linked(a, again)
    expect(again.recorder.refusals).toEqual([])
  })
})

describe('a silent connection', () => {
  /** An empty ping or pong, by its size: 6 bytes in a TLS record that adds 22. */
  function isPing(bytes: Buffer): boolean {
    return bytes.length === 28
  }

  it('is closed by both sides, and reopened when the network recovers', async () => {
    const a = await station('a')
    const b = await station('b')
    const { relay, address } = await Relay.to(b.address)
    try {
      a.transport.dial(address)
      await linked(a, b)
      relay.swallow(true)
      await waitFor('both to notice', () => a.recorder.closes.length === 2 && b.recorder.closes.length === 2)
      expect(a.transport.send(b.node, 'ctl', 16, new Uint8Array(1))).toBe(false)
      // Silence says nothing about its process.
      expect([a.recorder.gones, b.recorder.gones]).toEqual([[], []])
      relay.swallow(false)
      await linked(a, b)
    } finally {
      await relay.close()
    }
  })

  it('stays open while the peer answers pings', async () => {
    const [a, b] = [await station('a'), await station('b')]
    const { relay, address } = await Relay.to(b.address)
    try {
      a.transport.dial(address)
      await linked(a, b)
      // Longer than the liveness timeout, on both lanes.
      await waitFor('signs of life', () => relay.dialled.filter(isPing).length >= 32, 20_000)
      expect([a.recorder.closes, b.recorder.closes]).toEqual([[], []])
    } finally {
      await relay.close()
    }
  })

  it('is pinged after a fifth of the liveness timeout, and not before', async () => {
    const clock = new ManualClock()
    const lanes = { ctl: testLanes.ctl }
    const a = await station('a', {}, { lanes, clock })
    const b = await station('b', {}, { lanes, heartbeatMs: 60_000 })
    const { relay, address } = await Relay.to(b.address)
    try {
      a.transport.dial(address)
      clock.advance(0)
      await linked(a, b, ['ctl'])
      for (let frames = 1; frames <= 3; frames += 1) {
        b.transport.send(a.node, 'ctl', 16, new Uint8Array(1))
        await waitFor('the frame', () => a.recorder.frames.length === frames)
        for (let beats = 0; beats < 2; beats += 1) clock.advance(100)
      }
      clock.advance(100)
      await waitFor('a ping', () => relay.dialled.some(isPing))
      expect(relay.dialled.filter(isPing)).toHaveLength(1)
    } finally {
      await relay.close()
    }
  })

  it('accepts no more than its send buffer holds', async () => {
    const a = await station('a', {}, { livenessMs: 10_000 })
    const b = await station('b', {}, { livenessMs: 10_000 })
    const { relay, address } = await Relay.to(b.address)
    try {
      a.transport.dial(address)
      await linked(a, b)
      const frame = Buffer.alloc(200 * 1024)
      let taken = 0
      while (taken < 100 && a.transport.send(b.node, 'ctl', 16, frame)) taken += 1
      expect(taken).toBeGreaterThan(1)
      expect(taken).toBeLessThan(100)
      await waitFor('what was taken to arrive', () => b.recorder.frames.length === taken)
      expect(a.transport.send(b.node, 'ctl', 16, frame)).toBe(true)
    } finally {
      await relay.close()
    }
  })
})

describe('the listener', () => {
  it('leaks nothing when it cannot listen', async () => {
    const clock = new ManualClock()
    const taken = await station('a')
    const [host = '', port] = taken.address.split(':')
    await expect(station('b', {}, { clock, listen: { host, port: Number(port) } })).rejects.toThrow(
      'listen on 127.0.0.1',
    )
    expect(clock.timers).toBe(0)
  })

  async function survives(at: Station): Promise<void> {
    const friend = await station('friend')
    friend.transport.dial(at.address)
    await linked(at, friend)
  }

  it('answers a plain HTTP request with 426', async () => {
    const a = await station('a')
    const response = await fetch(`http://${a.address}/`)
    expect([response.status, response.headers.get('upgrade')]).toEqual([426, 'websocket'])
    await response.text()
    await survives(a)
  })

  it.each([
    ['an unknown path', 'GET /nowhere HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n', '404'],
    [
      'an upgrade to something else',
      'GET /raft/ctl HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n',
      '400',
    ],
    [
      "a browser's WebSocket upgrade",
      'GET /raft/ctl HTTP/1.1\r\nHost: x\r\nOrigin: http://localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
      '403',
    ],
    ["a browser's form", 'POST /join HTTP/1.1\r\nHost: x\r\nOrigin: null\r\nContent-Length: 0\r\n\r\n', '403'],
    ['random bytes', randomBytes(500), ''],
    ['an endless header', `GET / HTTP/1.1\r\nX: ${'x'.repeat(20_000)}`, ''],
  ])('answers a TCP client that sends %s', async (_, bytes, status) => {
    const a = await station('a')
    expect(await rawTcp(a.address, bytes)).toContain(status)
    await survives(a)
  })

  it.each([
    ['nothing', ''],
    ['half a request', 'GET /raft/ctl HTTP/1.1\r\nHost: x\r\n'],
  ])('closes a TCP client that sends %s after the handshake timeout', async (_, bytes) => {
    const a = await station('a', {}, { handshakeTimeoutMs: 100 })
    expect(await rawTcp(a.address, bytes)).toBe('')
    await survives(a)
  })

  it('closes a silent WebSocket client after the handshake timeout', async () => {
    const a = await station('a', {}, { handshakeTimeoutMs: 100 })
    // A poll could miss the moment in which it is open.
    expect(await new RawClient(a.address).closed()).toBe(1006)
  })

  it.each([
    ['random bytes', randomBytes(300), 1002],
    ['a text frame', 'hello', 1003],
    ['an empty frame', new Uint8Array(0), 1002],
    ['a frame out of order', encodeFrame({ type: 1, seq: 5, payload: new Uint8Array(0) }), 1002],
    ['a frame of an unknown type', encodeFrame({ type: 99, seq: 0, payload: Uint8Array.of(0x90) }), 1002],
    ['a truncated hello', encodeFrame({ type: 1, seq: 0, payload: Uint8Array.of(0x91, 0xc4, 40, 1, 2) }), 1002],
    ['an unexpected welcome', encodeFrame({ type: 4, seq: 0, payload: Uint8Array.of(0x90) }), 1002],
  ])('closes and counts an unauthenticated client that sends %s', async (_, bytes, code) => {
    const a = await station('a')
    const client = await new RawClient(a.address).open()
    client.socket.send(bytes)
    expect(await client.closed()).toBe(code)
    expect(a.transport.counters.framesRejected).toBe(1)
    expect(a.logged.map((each) => each.event)).toContain('frame-rejected')
    expect(a.recorder.opens).toEqual([])
    await survives(a)
  })

  it('limits an unauthenticated client to 64 KiB', async () => {
    const a = await station('a')
    const client = await new RawClient(a.address).open()
    client.socket.send(randomBytes(200 * 1024))
    expect(await client.closed()).toBe(1006)
    await survives(a)
  })

  it('keeps at most 320 unauthenticated clients, and evicts the oldest so that nodes can connect', async () => {
    const a = await station('a', {}, { handshakeTimeoutMs: 30_000 })
    const strangers = Array.from({ length: 320 }, () => new RawClient(a.address))
    await Promise.all(strangers.map((stranger) => stranger.open()))
    await survives(a)
    await new RawClient(a.address).open()
    expect(a.logged).toMatchObject([{ event: 'strangers-turned-away', fields: { limit: 320 } }])
    const isEnded = ({ closedWith }: RawClient): boolean => closedWith !== null
    await waitFor('the oldest to be ended', () => strangers.some(isEnded))
    expect(strangers.filter(isEnded).length).toBeLessThan(5)
  })

  it.each([
    ['random bytes', (peer: RawPeer) => peer.socket.send(randomBytes(300)), 1002],
    ['a text frame', (peer: RawPeer) => peer.socket.send('hello'), 1003],
    [
      'a truncated frame',
      (peer: RawPeer) =>
        peer.socket.send(encodeFrame({ type: 16, seq: peer.seq, payload: new Uint8Array(99) }).subarray(0, 50)),
      1002,
    ],
    ['a duplicate frame', (peer: RawPeer) => ((peer.seq -= 1), peer.sendFrame(16, new Uint8Array(1))), 1002],
    ['an oversized frame', (peer: RawPeer) => peer.sendFrame(16, new Uint8Array(testLanes.ctl.frameBytesMax)), 1009],
  ])('closes an authenticated peer that sends %s, and accepts it again', async (_, misbehave, code) => {
    const a = await station('a')
    const hello = helloOf('b')
    const peer = new RawPeer(a.address, hello)
    expect(await peer.shakeHands()).toBe('open')
    await waitFor('the opening', () => opens(a) === 1)
    misbehave(peer)
    expect(await peer.closed()).toBe(code)
    await waitFor('the lane to be closed here', () => a.recorder.closes.length > 0)
    expect(a.recorder.closes).toEqual([{ node: 'b', lane: 'ctl' }])
    expect(a.recorder.frames).toEqual([])
    expect(a.transport.counters.framesRejected).toBe(1)
    const again = new RawPeer(a.address, hello)
    expect(await again.shakeHands()).toBe('open')
    again.socket.terminate()
  })

  it('survives random bytes after the upgrade', async () => {
    const a = await station('a')
    const upgrade = [
      'GET /raft/ctl HTTP/1.1',
      'Host: x',
      'Connection: Upgrade',
      'Upgrade: websocket',
      'Sec-WebSocket-Version: 13',
      'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==',
    ]
    for (let round = 0; round < 10; round += 1) {
      const bytes = Buffer.concat([Buffer.from(`${upgrade.join('\r\n')}\r\n\r\n`), randomBytes(200)])
      expect(await rawTcp(a.address, bytes, true)).toContain('101 Switching Protocols')
    }
    await survives(a)
  })

  it('refuses to send an oversized frame', async () => {
    const a = await station('a')
    const b = await station('b')
    a.transport.dial(b.address)
    await linked(a, b)
    expect(a.transport.send(b.node, 'ctl', 16, new Uint8Array(testLanes.ctl.frameBytesMax))).toBe(false)
    expect(a.logged.map((each) => each.event)).toEqual(['frame-too-large'])
    expect(a.transport.isOpen(b.node, 'ctl')).toBe(true)
  })
})

describe('after close', () => {
  it('no timer or socket is left, whatever was in progress', async () => {
    const resources = (): string[] => process.getActiveResourcesInfo().filter((name) => /Timeout|TCP/.test(name))
    const before = resources().length
    const a = await station('a')
    const b = await station('b')
    const nobody = await station('nobody')
    await nobody.transport.close()
    a.transport.dial(b.address)
    a.transport.dial(nobody.address)
    await linked(a, b)
    const stranger = await new RawClient(a.address).open()
    const c = await station('c')
    a.transport.dial(c.address)
    await closeStations()
    await stranger.closed()
    await waitFor('the resources to be gone', () => resources().length <= before)
    await expect(fetch(`http://${a.address}/`)).rejects.toThrowError('fetch failed')
    expect(a.recorder.closes.length).toBe(a.recorder.opens.length)
  })
})
