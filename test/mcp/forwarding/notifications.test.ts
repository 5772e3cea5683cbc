import { afterEach, describe, expect, it } from 'vitest'
import type { QueuePosition } from '../../../src/mcp/calls/call.ts'
import { lossNotice } from '../../../src/mcp/calls/loss-notice.ts'
import { asJsonText } from '../../../src/std/json/json-text.ts'
import type { NodeId, ServerRequestId, ServerName } from '../../../src/model/ids.ts'
import { encodeQueueMessage } from '../../../src/mcp/forwarding/notification-codec.ts'
import { frameTypes } from '../../../src/net/wire/frame-types.ts'
import { waitFor } from '../../wait.ts'
import { linked, pair, session, startNode, stopNodes } from './lane-rig.ts'
import type { RigNode } from './lane-rig.ts'

afterEach(stopNodes)

const server = 'files' as ServerName

function put(node: RigNode, ...texts: string[]): void {
  for (const text of texts) node.notificationQueues.put(session, { server, message: asJsonText(text) })
}

/** A stream of the session on the node. `has` holds the positions of its current event id. */
function listen(node: RigNode, from: ReadonlyMap<NodeId, QueuePosition> = new Map()) {
  const stream = { received: [] as string[], has: new Map(from), displaced: 0, stop: (): void => undefined }
  stream.stop = node.lane.notifications.read(session, from, {
    at: (of, position) => void stream.has.set(of, position),
    onNotification(of, epoch, { seq, message }) {
      stream.has.set(of, { epoch, seq })
      stream.received.push(`${of} ${message}`)
    },
    displaced: () => (stream.displaced += 1),
  })
  return stream
}
const numbered = (node: string, from: number, to: number): string[] =>
  Array.from({ length: to - from + 1 }, (_, at) => `${node} ${from + at}`)

async function three(): Promise<[RigNode, RigNode, RigNode]> {
  const b = await startNode('b')
  const a = await startNode('a', { join: [b.address] })
  const c = await startNode('c', { join: [a.address, b.address] })
  await linked(a, b, c)
  return [a, b, c]
}

describe('notifications between nodes', () => {
  it("reach the stream's node from all nodes, and continue on another when it dies", async () => {
    const [a, b, c] = await three()
    put(b, '1', '2')
    const first = listen(a)
    await waitFor('all queues', () => first.has.size === 3 && first.received.length === 2)
    put(b, '3')
    put(c, '1')
    await waitFor('the notifications', () => first.received.length === 4)
    const has = new Map(first.has).set(b.node, { epoch: 1, seq: 2 })
    await a.links.close()
    put(b, '4')
    const second = listen(c, has)
    put(b, '5')
    await waitFor('the missed notifications', () => second.received.length === 3)
    expect(first.received.filter((text) => text.startsWith('b'))).toEqual(numbered('b', 1, 3))
    expect(second.received).toEqual(numbered('b', 3, 5))
    expect(second.displaced).toBe(0)
  })

  it('continue from their position after a link reconnects', async () => {
    const [a, b] = await pair()
    const stream = listen(a)
    put(b, '1')
    await waitFor('the first', () => stream.received.length === 1)
    b.transport.disconnect(a.node)
    put(b, '2', '3')
    await waitFor('the others', () => stream.received.length === 3)
    put(b, '4')
    await waitFor('the last', () => stream.received.length === 4)
    expect(stream.received).toEqual(numbered('b', 1, 4))
  })

  it('reach only the latest stream, and the previous one is told that it was displaced', async () => {
    const [a, b, c] = await three()
    const first = listen(a)
    await waitFor('all queues', () => first.has.size === 3)
    const second = listen(c)
    await waitFor('the displacement', () => first.displaced === 1)
    await waitFor('all queues', () => second.has.size === 3)
    put(a, '1')
    put(b, '1')
    await waitFor('the notifications', () => second.received.length === 2)
    expect([first.received, second.displaced]).toEqual([[], 0])
    second.stop()
    // Node b may still send this to the stopped stream, because it does not know yet.
    put(b, '2')
    const third = listen(a)
    await waitFor('what nobody has read', () => third.received.length === 1)
    expect(third.received).toEqual(['b 2'])
    for (const node of [a, b, c]) expect(node.lane.notifications.size).toBe(node === a ? 1 : 0)
  })

  it("stay unread while the stream's node is gone, and reach a fresh stream on another", async () => {
    const [a, b, c] = await three()
    const first = listen(a)
    await waitFor('all queues', () => first.has.size === 3)
    await a.links.close()
    await waitFor('the end of the links', () => b.linkEvents.closed.length === 1 && c.linkEvents.closed.length === 1)
    expect([b, c].map((node) => node.notificationQueues.counters.queues)).toEqual([0, 0])
    put(b, '1')
    const second = listen(c)
    await waitFor('the notifications', () => second.received.length === 1)
    expect(second.received).toEqual(['b 1'])
  })

  it('are fetched again by a slow node, so that none is missed', async () => {
    const [a, b] = await pair({ outboxBytesMax: 40_000 })
    const stream = listen(a)
    await waitFor('both queues', () => stream.has.size === 2)
    b.valve.isShut = true
    for (let n = 1; n <= 100; n += 1) put(b, `"${String(n).padEnd(1000, 'x')}"`)
    expect(b.lane.counters.peersBehind).toBe(1)
    b.valve.isShut = false
    await waitFor('all', () => stream.received.length === 100)
    expect(stream.received.map((text) => Number.parseInt(text.slice(3), 10))).toEqual(
      Array.from({ length: 100 }, (_, at) => at + 1),
    )
  })

  it('are counted and replaced with a notification of the loss if they exceed a frame', async () => {
    const [a, b] = await pair({ limits: { frameBytesMax: 4096, sendBufferBytesMax: 65_536 } })
    const stream = listen(a)
    put(b, `"${'x'.repeat(5000)}"`, '2')
    await waitFor('both', () => stream.received.length === 2)
    expect(stream.received).toEqual([`b ${lossNotice}`, 'b 2'])
    expect(b.lane.counters.notificationsDropped).toBe(1)
  })

  it('count malformed frames without closing the link', async () => {
    const [a, b] = await pair()
    const { type, payload } = encodeQueueMessage({ kind: 'mail-displaced', reading: 77 })
    b.transport.send(a.node, 'calls', type, payload)
    b.transport.send(a.node, 'calls', frameTypes['mail-open'], Uint8Array.of(0x90))
    b.transport.send(a.node, 'calls', frameTypes['client-word'], Uint8Array.of(0x90))
    await waitFor('the count', () => a.lane.counters.framesMalformed === 2)
    expect(a.links.reachable(b.node)).toBe(true)
  })
})

describe('control messages between nodes', () => {
  const serverRequestId = `q.b.1.1.${'x'.repeat(16)}` as ServerRequestId

  it('arrive unchanged and in order', async () => {
    const [a, b] = await pair()
    const control = [
      { kind: 'answer', serverRequestId, result: asJsonText('{ "n": 12345678901234567890 }') },
      { kind: 'refusal', serverRequestId, error: asJsonText('{"code":-1}') },
      { kind: 'progress', serverRequestId, params: asJsonText('{"progress":1}') },
      { kind: 'cancel', requestId: asJsonText('"1"'), params: asJsonText('{}') },
      { kind: 'notification', server, method: 'notifications/roots/list_changed', params: asJsonText('{}') },
    ] as const
    for (const message of control) a.lane.control.sendControl(b.node, session, message)
    await waitFor('all', () => b.control.length === control.length)
    expect(b.control).toEqual(control.map((message) => ({ session, message })))
  })

  it('sent during an outage arrive once and in order after the reconnect', async () => {
    const [a, b] = await pair()
    a.transport.disconnect(b.node)
    expect(a.links.reachable(b.node)).toBe(false)
    const respond = (n: number): void =>
      a.lane.control.sendControl(b.node, session, {
        kind: 'answer',
        serverRequestId,
        result: asJsonText(String(n)),
      })
    respond(1)
    a.lane.control.broadcastControl(session, { kind: 'cancel', requestId: asJsonText('2'), params: asJsonText('{}') })
    respond(3)
    await linked(a, b)
    respond(4)
    await waitFor('all', () => b.control.length >= 4)
    expect(b.control.map(({ message }) => ('result' in message ? message.result : message.kind))).toEqual([
      '1',
      'cancel',
      '3',
      '4',
    ])
    expect(a.lane.counters.controlMessagesDropped).toBe(0)
  })

  it('sent while the link is closing wait for the next link', async () => {
    const [a, b] = await pair()
    const cancel = { kind: 'cancel', requestId: asJsonText('2'), params: asJsonText('{}') } as const
    a.valve.isClosing = true
    a.lane.control.broadcastControl(session, cancel)
    a.transport.disconnect(b.node)
    a.valve.isClosing = false
    await waitFor('the control message', () => b.control.length > 0)
    expect([b.control, a.lane.counters.controlMessagesDropped]).toEqual([[{ session, message: cancel }], 0])
  })

  it('broadcast during an outage do not reach the next generation of the node', async () => {
    const [a, b, c] = await three()
    const notification = (method: string) =>
      a.lane.control.broadcastControl(session, { kind: 'notification', server: null, method, params: null })
    const port = Number(b.address.split(':').at(-1))
    await b.links.close()
    await waitFor('the end of the link', () => a.linkEvents.closed.length === 1)
    notification('for the one before')
    const next = await startNode('b', {
      hello: { generation: 2, boot: 'another' },
      transport: { listen: { host: '127.0.0.1', port } },
    })
    await linked(a, next)
    notification('for all')
    await waitFor('the control messages', () => next.control.length > 0 && c.control.length === 2)
    expect(next.control).toMatchObject([{ message: { method: 'for all' } }])
    expect(a.lane.counters.controlMessagesDropped).toBe(1)
  })

  it('that cannot be sent are counted, and logged once a second', async () => {
    const [a, b] = await pair({ limits: { frameBytesMax: 4096, sendBufferBytesMax: 65_536 } })
    for (let sent = 0; sent < 2; sent += 1)
      a.lane.control.sendControl(b.node, session, {
        kind: 'answer',
        serverRequestId,
        result: asJsonText(`"${'x'.repeat(5000)}"`),
      })
    expect(a.lane.counters.controlMessagesDropped).toBe(2)
    expect(a.logged.filter(({ event }) => event === 'client-word-dropped').length).toBe(1)
  })
})
