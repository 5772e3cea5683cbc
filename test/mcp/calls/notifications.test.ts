import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import type { QueuedNotification, QueuePosition } from '../../../src/mcp/calls/call.ts'
import { NotificationQueues } from '../../../src/mcp/calls/notification-queues.ts'
import type { CloseQueue, QueueLimits, QueueOpening } from '../../../src/mcp/calls/notification-queues.ts'
import { lossNotice } from '../../../src/mcp/calls/loss-notice.ts'
import { NotificationRouter } from '../../../src/mcp/calls/notification-router.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { NodeId, ServerName, SessionId } from '../../../src/model/ids.ts'
import { ManualClock } from '../../cluster/consensus/manual-clock.ts'

const session = 's1' as SessionId
const server = 'files' as ServerName
const notification = (text: string): { server: ServerName; message: QueuedNotification['message'] } => ({
  server,
  message: asJsonText(text),
})

/** One node's queues, with helpers to fill and read them. */
function queues(limits: Partial<QueueLimits> = {}, epoch = 7) {
  const clock = new ManualClock()
  const store = new NotificationQueues({ epoch, clock, limits })
  const open = (given: Partial<QueueOpening> = {}, capacity = Infinity) => {
    const reading = {
      received: [] as QueuedNotification[],
      at: null as QueuePosition | null,
      displaced: 0,
      close: (() => undefined) as CloseQueue,
    }
    const queue = { session, position: null, isFresh: true, isReconnect: false, ...given }
    reading.close = store.open(queue, {
      at: (position) => (reading.at = position),
      onNotification: (each) => reading.received.length < capacity && reading.received.push(each) > 0,
      displaced: () => (reading.displaced += 1),
    })
    return { ...reading, texts: () => reading.received.map(({ message }) => message as string), now: () => reading }
  }
  const put = (...texts: string[]): void => {
    for (const text of texts) store.put(session, notification(text))
  }
  const at = (seq: number, of = epoch): Partial<QueueOpening> => ({ position: { epoch: of, seq } })
  return { store, clock, open, put, at }
}

describe('a notification queue', () => {
  it('reports the starting position, then delivers queued and new messages in order', () => {
    const { put, open } = queues()
    put('1', '2')
    const reading = open()
    put('3')
    expect(reading.now().at).toEqual({ epoch: 7, seq: 0 })
    expect(reading.now().received).toEqual(['1', '2', '3'].map((text, at) => ({ seq: at + 1, ...notification(text) })))
  })

  it('starts at the unread messages without a position, and after the position with one', () => {
    const { put, open, at } = queues()
    put('1', '2')
    open().close()
    put('3')
    const fresh = open()
    expect(fresh.texts()).toEqual(['3'])
    expect(fresh.now().at).toEqual({ epoch: 7, seq: 2 })
    expect(open(at(1)).texts()).toEqual(['2', '3'])
  })

  it('keeps messages that were in transit at close for the next fresh reader', () => {
    const { put, open } = queues()
    const reading = open()
    put('1', '2', '3')
    reading.now().close(1)
    expect(open().texts()).toEqual(['2', '3'])
  })

  it('replays everything since the fresh start when the event id has no position for it', () => {
    const { put, open } = queues()
    put('1')
    open().close()
    const fresh = open()
    put('2', '3')
    fresh.now().close()
    expect(open({ isFresh: false }).texts()).toEqual(['2', '3'])
    expect(open({ isFresh: false }).texts()).toEqual(['2', '3'])
    expect(open().texts()).toEqual([])
  })

  it('is read from the start when the position has another epoch', () => {
    const { put, open, at } = queues()
    put('1', '2')
    open().close()
    expect(open(at(99, 6)).texts()).toEqual(['1', '2'])
  })

  it('drops the messages that the client has acknowledged', () => {
    const { store, put, open, at } = queues()
    put('1', '2', '3')
    open(at(2)).close()
    expect(store.counters.notifications).toBe(1)
    expect(open(at(0)).texts()).toEqual(['3'])
  })

  it('lets a new reader displace the current one, but not a reconnecting reader', () => {
    const { put, open, at } = queues()
    const first = open()
    const second = open()
    const again = open({ ...at(0), isReconnect: true })
    put('1')
    expect([first, second, again].map((each) => each.now().displaced)).toEqual([1, 0, 1])
    expect([first, second, again].map((each) => each.texts())).toEqual([[], ['1'], []])
    first.now().close()
    put('2')
    expect(second.texts()).toEqual(['1', '2'])
  })

  it('detaches a full reader, which continues from its position when it reopens', () => {
    const { put, open, at } = queues()
    const slow = open({}, 2)
    put('1', '2', '3', '4')
    expect(slow.texts()).toEqual(['1', '2'])
    expect(open({ ...at(2), isReconnect: true }).texts()).toEqual(['3', '4'])
  })

  it('does not reuse a position after it was emptied and recreated', () => {
    const { store, put, open, at, clock } = queues()
    put('1', '2')
    clock.advance(302_000)
    expect(store.counters).toMatchObject({ queues: 0, notifications: 0, bytes: 0, lost: 2 })
    put('3')
    expect(open(at(2)).texts()).toEqual(['3'])
  })
})

describe('notification queue limits', () => {
  it('a session over its count or byte limit loses its oldest message', () => {
    const few = queues({ queueLengthMax: 3 })
    few.put('1', '2', '3', '4', '5')
    expect(few.open().texts()).toEqual(['3', '4', '5'])
    expect(few.store.counters.lost).toBe(2)
    const short = queues({ queueBytesMax: 1000 })
    for (let n = 0; n < 9; n += 1) short.put(`"${n}${'x'.repeat(200)}"`)
    expect(short.store.counters.bytes).toBeLessThanOrEqual(1000)
    const long = `"${'x'.repeat(5000)}"`
    short.put(long)
    expect(short.open().texts()).toEqual([long])
  })

  it('the total byte limit evicts the oldest message overall, and read messages do not count as lost', () => {
    const { store, put, open } = queues({ bytesMax: 2000 })
    open()
    put('"read"')
    for (let n = 0; n < 20; n += 1) store.put(`other ${n}` as SessionId, notification(`"${'x'.repeat(98)}"`))
    expect(store.counters.bytes).toBeLessThanOrEqual(2000)
    expect(store.counters.lost).toBe(20 - store.counters.notifications)
    expect(open({ position: { epoch: 7, seq: 0 } }).texts()).toEqual([lossNotice])
  })

  it('a client that resumes before dropped messages gets a notification of the loss until it has passed them', () => {
    const { put, open, at } = queues({ queueLengthMax: 2 })
    put('1', '2', '3', '4', '5')
    const back = open(at(1))
    expect(back.now().received.map(({ seq, message }) => [seq, message])).toEqual([
      [3, lossNotice],
      [4, '4'],
      [5, '5'],
    ])
    expect(open(at(2)).texts()).toEqual([lossNotice, '4', '5'])
    expect(open(at(3)).texts()).toEqual(['4', '5'])
    put('6')
    expect(open(at(5)).texts()).toEqual(['6'])
  })

  it('a loss is reported even for an empty queue, for up to lossesMax sessions', () => {
    const { store, put, open, at, clock } = queues({ lossesMax: 1 })
    put('1')
    clock.advance(302_000)
    expect(store.counters).toMatchObject({ queues: 0, notifications: 0 })
    expect(open(at(0)).texts()).toEqual([lossNotice])
    store.put('other' as SessionId, notification('1'))
    clock.advance(302_000)
    expect(open(at(0)).texts()).toEqual([])
  })

  it('messages expire, and nothing remains after a session ends or the node stops', () => {
    const { store, put, open, clock } = queues()
    put('1')
    clock.advance(200_000)
    put('2')
    clock.advance(101_000)
    const reading = open()
    expect(reading.texts()).toEqual(['2'])
    clock.advance(200_000)
    expect(store.counters.notifications).toBe(0)
    put('3')
    store.sessionsEnded([session])
    expect(store.counters).toMatchObject({ queues: 0, notifications: 0, bytes: 0 })
    reading.now().close()
    put('4')
    store.stop()
    expect(clock.timers).toBe(0)
    expect(store.counters.queues).toBe(0)
  })
})

/**
 * Nodes with queues and routers. Messages between them wait in order until `carry`, and are lost if the link closes.
 */
class Nodes {
  readonly #nodes = new Map<NodeId, ReturnType<Nodes['make']>>()
  readonly #links = new Map<string, (() => void)[]>()

  constructor(...ids: string[]) {
    for (const id of ids) this.#nodes.set(id as NodeId, this.make(id as NodeId, 1))
    for (const a of ids) for (const b of ids) if (a < b) this.link(a, b)
  }

  make(self: NodeId, epoch: number) {
    const store = new NotificationQueues({ epoch, clock: new ManualClock() })
    const opened = new Map<string, CloseQueue>()
    const to = (node: NodeId, act: (other: ReturnType<Nodes['make']>) => void): void => {
      this.#links.get(`${self} ${node}`)?.push(() => act(this.at(node)))
    }
    const close = (key: string, arrived: number | null = null): void => {
      opened.get(key)?.(arrived ?? undefined)
      opened.delete(key)
    }
    const notifications: NotificationRouter = new NotificationRouter({
      self,
      notificationQueues: store,
      links: {
        nodes: () => [...this.#nodes.keys()].filter((node) => this.#links.has(`${self} ${node}`)),
        open: (node, reading, opening) => to(node, (other) => other.serve(self, reading, opening)),
        close: (node, reading, arrived) => to(node, (other) => other.close(`${self} ${reading}`, arrived)),
      },
    })
    const serve = (peer: NodeId, number: number, opening: QueueOpening): void => {
      close(`${peer} ${number}`)
      const queue = store.open(opening, {
        at: (position) => to(peer, (other) => other.notifications.opened(self, number, position)),
        onNotification: (each) => {
          to(peer, (other) => other.notifications.onNotification(self, number, { epoch, notification: each }))
          return true
        },
        displaced: () => to(peer, (other) => other.notifications.displaced(number)),
      })
      opened.set(`${peer} ${number}`, queue)
    }
    const unlinked = (peer: NodeId): void => {
      for (const key of opened.keys()) if (key.startsWith(`${peer} `)) close(key)
    }
    return { store, notifications, serve, close, unlinked, epoch }
  }

  at(id: string): ReturnType<Nodes['make']> {
    return this.#nodes.get(id as NodeId) ?? expect.fail(`no node ${id}`)
  }

  link(a: string, b: string): void {
    if (this.#links.has(`${a} ${b}`)) return
    this.#links.set(`${a} ${b}`, [])
    this.#links.set(`${b} ${a}`, [])
    this.at(a).notifications.linked(b as NodeId)
    this.at(b).notifications.linked(a as NodeId)
  }

  unlink(a: string, b: string): void {
    this.#links.delete(`${a} ${b}`)
    this.#links.delete(`${b} ${a}`)
    this.at(a).unlinked(b as NodeId)
    this.at(b).unlinked(a as NodeId)
  }

  /** Delivers messages until none is waiting. */
  async carry(): Promise<void> {
    for (;;) {
      await Promise.resolve()
      const waiting = [...this.#links.values()].find((queue) => queue.length > 0)
      if (waiting === undefined) return
      waiting.shift()?.()
    }
  }
}

/** A stream of the session on a node. `has` holds the client's Last-Event-ID positions after each event. */
function listen(nodes: Nodes, at: string, from: ReadonlyMap<NodeId, QueuePosition> = new Map()) {
  const stream = {
    received: [] as { node: NodeId; text: string; seq: number }[],
    has: [new Map(from)],
    displaced: 0,
    stop: (): void => undefined,
  }
  const note = (node: NodeId, position: QueuePosition): void => {
    stream.has.push(new Map(stream.has.at(-1)).set(node, position))
  }
  stream.stop = nodes.at(at).notifications.read(session, from, {
    at: (node, position) => {
      note(node, position)
      stream.received.push({ node, text: '', seq: position.seq })
    },
    onNotification: (node, epoch, { seq, message }) => {
      note(node, { epoch, seq })
      stream.received.push({ node, text: message, seq })
    },
    displaced: () => (stream.displaced += 1),
  })
  return stream
}
const textsOf = (stream: ReturnType<typeof listen>): string[] =>
  stream.received.filter(({ text }) => text !== '').map(({ text }) => text)

describe('the notification router', () => {
  it('reads the local queue and those of all peers', async () => {
    const nodes = new Nodes('a', 'b', 'c')
    nodes.at('b').store.put(session, notification('1'))
    const stream = listen(nodes, 'a')
    expect(stream.received).toEqual([])
    await nodes.carry()
    for (const [at, text] of [
      ['a', '2'],
      ['c', '3'],
    ] as const)
      nodes.at(at).store.put(session, notification(text))
    nodes.at('c').store.put('another' as SessionId, notification('0'))
    await nodes.carry()
    expect(textsOf(stream).toSorted()).toEqual(['1', '2', '3'])
    stream.stop()
    await nodes.carry()
    nodes.at('c').store.put(session, notification('4'))
    await nodes.carry()
    expect(textsOf(stream).length).toBe(3)
    for (const id of ['a', 'b', 'c']) expect(nodes.at(id).notifications.size).toBe(0)
  })

  it('continues from its position after a link reconnects', async () => {
    const nodes = new Nodes('a', 'b')
    const stream = listen(nodes, 'a')
    await nodes.carry()
    nodes.at('b').store.put(session, notification('1'))
    await nodes.carry()
    nodes.at('b').store.put(session, notification('2'))
    nodes.unlink('a', 'b')
    nodes.at('b').store.put(session, notification('3'))
    nodes.link('a', 'b')
    await nodes.carry()
    expect(textsOf(stream)).toEqual(['1', '2', '3'])
  })

  it.each(['a', 'b'])('a later stream on node %s displaces one on node a for all queues', async (at) => {
    const nodes = new Nodes('a', 'b', 'c')
    const first = listen(nodes, 'a')
    await nodes.carry()
    const second = listen(nodes, at)
    await nodes.carry()
    for (const [node, text] of [
      ['a', '1'],
      ['b', '2'],
      ['c', '3'],
    ] as const)
      nodes.at(node).store.put(session, notification(text))
    await nodes.carry()
    expect([first.displaced, second.displaced]).toEqual([1, 0])
    expect([textsOf(first), textsOf(second).toSorted()]).toEqual([[], ['1', '2', '3']])
  })

  it('a stale stream does not displace a later one when its link reconnects', async () => {
    const nodes = new Nodes('a', 'b', 'c')
    nodes.unlink('a', 'c')
    const stale = listen(nodes, 'a')
    await nodes.carry()
    nodes.unlink('a', 'b')
    const later = listen(nodes, 'c')
    await nodes.carry()
    nodes.link('a', 'b')
    await nodes.carry()
    expect([stale.displaced, later.displaced]).toEqual([1, 0])
  })

  it("redelivers a notification that was sent but is not covered by the client's event id", async () => {
    const nodes = new Nodes('a', 'b', 'c')
    const first = listen(nodes, 'a')
    await nodes.carry()
    const has = first.has.at(-1)
    nodes.at('b').store.put(session, notification('1'))
    await nodes.carry()
    expect(textsOf(first)).toEqual(['1'])
    const second = listen(nodes, 'c', has)
    await nodes.carry()
    expect(textsOf(second)).toEqual(['1'])
  })

  it('retains a notification across a link failure until the client acknowledges it', async () => {
    const nodes = new Nodes('a', 'b')
    nodes.at('b').store.put(session, notification('1'))
    const first = listen(nodes, 'a')
    await nodes.carry()
    const has = first.has[1]
    nodes.unlink('a', 'b')
    nodes.link('a', 'b')
    await nodes.carry()
    first.stop()
    const second = listen(nodes, 'a', has)
    await nodes.carry()
    expect([textsOf(first), textsOf(second)]).toEqual([['1'], ['1']])
  })

  type Step =
    | { kind: 'put'; at: number }
    | { kind: 'move'; to: number; lost: number }
    | { kind: 'carry' }
    | { kind: 'flap'; a: number; b: number }
  const which = fc.nat(2)
  const step: fc.Arbitrary<Step> = fc.oneof(
    { weight: 4, arbitrary: fc.record({ kind: fc.constant('put' as const), at: which }) },
    { weight: 2, arbitrary: fc.record({ kind: fc.constant('move' as const), to: which, lost: fc.nat(3) }) },
    { weight: 2, arbitrary: fc.constant({ kind: 'carry' as const }) },
    fc.record({ kind: fc.constant('flap' as const), a: which, b: which }),
  )

  it("a client that moves between nodes receives each node's notifications exactly once, in order", async () => {
    const ids = ['a', 'b', 'c']
    const id = (at: number): string => ids[at] ?? 'a'
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), async (steps) => {
        const nodes = new Nodes(...ids)
        const has = new Map(ids.map((each) => [each, [] as string[]]))
        let sent = 0
        let stream = listen(nodes, 'a')
        // The client has everything sent except the last `lost` events, and its event id reflects that.
        const move = (to: string, lost: number): void => {
          // It has at least the first event. A client without any would start afresh.
          const got = Math.max(1, stream.received.length - lost)
          for (const { node, text } of stream.received.slice(0, got)) if (text !== '') has.get(node)?.push(text)
          stream.stop()
          stream = listen(nodes, to, stream.has[got])
        }
        for (const each of steps) {
          if (each.kind === 'put') {
            sent += 1
            nodes.at(id(each.at)).store.put(session, notification(`${id(each.at)} ${sent}`))
          }
          if (each.kind === 'move') {
            // Let the stream report its positions, or the client would have no newer event id.
            await nodes.carry()
            move(id(each.to), each.lost)
          }
          if (each.kind === 'carry') await nodes.carry()
          if (each.kind === 'flap' && each.a !== each.b) {
            nodes.unlink(id(each.a), id(each.b))
            nodes.link(id(each.a), id(each.b))
          }
        }
        await nodes.carry()
        move('b', 0)
        await nodes.carry()
        move('b', 0)
        for (const each of ids) {
          const texts = has.get(each) ?? []
          expect(texts).toEqual([...new Set(texts)].toSorted((x, y) => Number(x.slice(2)) - Number(y.slice(2))))
        }
        expect([...has.values()].flat().length).toBe(sent)
      }),
      { numRuns: 500 },
    )
  })
})
