import { afterEach, describe, expect, it } from 'vitest'
import type { Transport } from '../../src/net/transport/transport.ts'
import type { AdmitPeer, PeerHello } from '../../src/model/cluster/handshake.ts'
import type { ClusterId, NodeId } from '../../src/model/ids.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { helloOf, Recorder } from '../net/transport/rig.ts'
import { waitFor } from '../wait.ts'

/** The contract of every Transport, with the lanes `ctl` and `log`. */
export function describeTransport(name: string, world: () => TransportWorld): void {
  describe(`the ${name} transport`, () => {
    const lanes = ['ctl', 'log']
    let open: Transport[] = []
    let current: TransportWorld | null = null

    afterEach(async () => {
      await Promise.all(open.map((transport) => transport.close()))
      open = []
      current = null
    })

    async function start(
      node: string,
      options: { hello?: Partial<PeerHello>; admit?: AdmitPeer; address?: string } = {},
    ) {
      current ??= world()
      const hello = helloOf(node, options.hello)
      const transport = current.make({ hello, admit: options.admit ?? (() => null), address: options.address ?? null })
      const recorder = new Recorder()
      const bound = await transport.open(recorder)
      open.push(transport)
      return { node: hello.node, transport, recorder, address: `${bound.host}:${bound.port}` }
    }
    type End = Awaited<ReturnType<typeof start>>

    async function linked(a: End, b: End): Promise<void> {
      await waitFor('both to say that every lane is open', () =>
        lanes.every((lane) => opensOf(a, b.node, lane) > 0 && opensOf(b, a.node, lane) > 0),
      )
    }
    const opensOf = (end: End, node: NodeId, lane: string): number =>
      end.recorder.opens.filter((each) => each.node === node && each.lane === lane).length

    it('opens every lane once when both sides dial', async () => {
      const a = await start('a')
      const b = await start('b')
      a.transport.dial(b.address)
      b.transport.dial(a.address)
      await linked(a, b)
      expect(lanes.map((lane) => [a.transport.isOpen(b.node, lane), b.transport.isOpen(a.node, lane)])).toEqual([
        [true, true],
        [true, true],
      ])
      expect([a.recorder.closes, b.recorder.closes]).toEqual([[], []])
    })

    it('delivers the frames of a lane in order, only to the addressed peer', async () => {
      const [a, b, c] = [await start('a'), await start('b'), await start('c')]
      a.transport.dial(b.address)
      a.transport.dial(c.address)
      await linked(a, b)
      await linked(a, c)
      for (let n = 0; n < 200; n += 1) {
        expect(a.transport.send(b.node, 'ctl', 16 + (n % 5), Buffer.from(`b${n}`))).toBe(true)
      }
      expect(a.transport.send(c.node, 'log', 20, Buffer.from('c'))).toBe(true)
      await waitFor('all frames', () => b.recorder.frames.length === 200 && c.recorder.frames.length === 1)
      expect(b.recorder.frames.map((frame) => frame.text)).toEqual(Array.from({ length: 200 }, (_, n) => `b${n}`))
      expect(b.recorder.frames[7]).toEqual({ node: 'a', lane: 'ctl', type: 18, text: 'b7' })
      expect(c.recorder.frames).toEqual([{ node: 'a', lane: 'log', type: 20, text: 'c' }])
    })

    it('allows sending from within `opened`', async () => {
      const a = await start('a')
      const b = await start('b')
      const opened = b.recorder.opened.bind(b.recorder)
      b.recorder.opened = (peer, lane, version) => {
        opened(peer, lane, version)
        b.transport.send(peer.node, lane, 16, Buffer.from(`hello on ${lane}`))
      }
      a.transport.dial(b.address)
      await waitFor('the greetings', () => a.recorder.frames.length === 2)
      expect(a.recorder.frames.map((frame) => frame.text).sort()).toEqual(['hello on ctl', 'hello on log'])
    })

    it('returns false for a peer or lane that is not open', async () => {
      const a = await start('a')
      const b = await start('b')
      expect(a.transport.send(b.node, 'ctl', 16, new Uint8Array(1))).toBe(false)
      a.transport.dial(b.address)
      await linked(a, b)
      expect(a.transport.send(b.node, 'nowhere', 16, new Uint8Array(1))).toBe(false)
      expect(a.transport.isOpen(b.node, 'nowhere')).toBe(false)
    })

    it('reports closed lanes when a peer stops, and reconnects when it returns', async () => {
      const a = await start('a')
      const b = await start('b')
      a.transport.dial(b.address)
      await linked(a, b)
      await b.transport.close()
      await waitFor('the lanes to close', () => a.recorder.closes.length === 2)
      expect(a.transport.isOpen(b.node, 'ctl')).toBe(false)
      expect(b.recorder.closes.length).toBe(2)
      const again = await start('b', { address: b.address })
      await linked(again, a)
      await waitFor('the lanes to be open again', () => lanes.every((lane) => opensOf(a, b.node, lane) === 2))
      expect(a.transport.isOpen(b.node, 'log')).toBe(true)
    })

    it('reports a peer as gone once when its port is closed, and again only after it has returned', async () => {
      const [a, b, c] = [await start('a'), await start('b'), await start('c')]
      a.transport.dial(b.address)
      b.transport.dial(a.address)
      c.transport.dial(b.address)
      await linked(a, b)
      await linked(b, c)
      await b.transport.close()
      await waitFor('both to say so', () => a.recorder.gones.length > 0 && c.recorder.gones.length > 0)
      expect(a.recorder.closes.length).toBe(2)
      const again = await start('b', { address: b.address })
      await linked(again, a)
      await again.transport.close()
      await waitFor('it to be said again', () => a.recorder.gones.length > 1)
      expect([a.recorder.gones, b.recorder.gones]).toEqual([['b', 'b'], []])
    })

    it('does not report a peer that it does not dial as gone', async () => {
      const [a, b] = [await start('a'), await start('b')]
      a.transport.dial(b.address)
      await linked(a, b)
      await a.transport.close()
      await waitFor('the lanes to close', () => b.recorder.closes.length === 2)
      expect(b.recorder.gones).toEqual([])
    })

    it('repeats admission after a disconnect', async () => {
      let welcome = true
      const admit: AdmitPeer = () => (welcome ? null : new OperatingError('denied', 'no part of it any more'))
      const [a, b] = [await start('a'), await start('b', { admit })]
      a.transport.dial(b.address)
      await linked(a, b)
      b.transport.disconnect(a.node)
      await waitFor('the lanes to be open again', () => lanes.every((lane) => opensOf(a, b.node, lane) === 2))
      welcome = false
      b.transport.disconnect(a.node)
      b.transport.disconnect('nobody' as NodeId)
      await waitFor('the refusal', () => a.recorder.refusals.length > 0)
      expect(a.recorder.refusals[0]).toMatchObject({ code: 'denied', peer: 'b', fatal: false })
      expect([a.recorder.gones, b.recorder.gones]).toEqual([[], []])
    })

    it('drops its own address silently', async () => {
      const a = await start('a')
      const b = await start('b')
      a.transport.dial(a.address)
      a.transport.dial(b.address)
      await linked(a, b)
      expect(a.transport.isOpen(a.node, 'ctl')).toBe(false)
      expect(a.recorder.refusals).toEqual([])
    })

    it('stops dialing after undial', async () => {
      const a = await start('a')
      const b = await start('b')
      a.transport.dial(b.address)
      await linked(a, b)
      a.transport.undial(b.address)
      await b.transport.close()
      await waitFor('the lanes to close', () => a.recorder.closes.length === 2)
      const again = await start('b', { address: b.address })
      const c = await start('c')
      a.transport.dial(c.address)
      await linked(a, c)
      expect(again.recorder.opens).toEqual([])
    })

    it('notifies both sides once when admission is refused', async () => {
      const a = await start('a')
      const error = new OperatingError('wiped-node', 'comes without its data')
      const b = await start('b', { admit: () => error })
      a.transport.dial(b.address)
      await waitFor('both refusals', () => a.recorder.refusals.length > 0 && b.recorder.refusals.length > 0)
      expect(a.recorder.refusals).toMatchObject([{ code: 'wiped-node', peer: 'b', fatal: true }])
      expect(b.recorder.refusals).toMatchObject([{ code: 'wiped-node', peer: 'a', fatal: false }])
      expect([...a.recorder.opens, ...b.recorder.opens]).toEqual([])
    })

    it('refuses a node of another cluster', async () => {
      const a = await start('a', { hello: { clusterId: 'aaaa' as ClusterId } })
      const b = await start('b', { hello: { clusterId: 'bbbb' as ClusterId } })
      a.transport.dial(b.address)
      await waitFor('both refusals', () => a.recorder.refusals.length > 0 && b.recorder.refusals.length > 0)
      expect([a.recorder.refusals[0]?.code, b.recorder.refusals[0]?.code]).toEqual(['wrong-cluster', 'wrong-cluster'])
    })

    it('fails to listen on an address that is in use', async () => {
      const a = await start('a')
      await expect(start('b', { address: a.address })).rejects.toMatchObject({ code: 'listen-failed' })
    })
  })
}

export type TransportWorld = {
  /** A transport that listens at the address, or at a free one. */
  make(options: { hello: PeerHello; admit: AdmitPeer; address: string | null }): Transport
}
