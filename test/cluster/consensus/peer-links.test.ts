import { describe, expect, it } from 'vitest'
import { proposalFrameBytesMax } from '../../../src/cluster/consensus/limits.ts'
import type { Message } from '../../../src/cluster/raft/messages.ts'
import type { ProposalId } from '../../../src/model/ids.ts'
import { frameTypes } from '../../../src/net/wire/frame-types.ts'
import { pack } from '../../../src/net/wire/pack.ts'
import { PeerLinks, type PeerLinksOptions } from '../../../src/cluster/consensus/peer-links.ts'
import { newCounters } from '../../../src/cluster/consensus/status-report.ts'
import { MemoryNetwork } from '../../doubles/memory-transport.ts'
import { raftLanes } from '../../../src/net/wire/limits.ts'
import type { Transport } from '../../../src/net/transport/transport.ts'
import { helloOf } from '../../net/transport/rig.ts'
import { ManualClock } from './manual-clock.ts'

const lanes = Object.keys(raftLanes)
const peer = helloOf('b')

it('a peer counts as reached on any lane, so that one briefly missing lane does not suggest death', () => {
  const links = openLinks()
  const seen = (): unknown[] => [links.reached(), links.connected()]
  expect(seen()).toEqual([[], []])
  for (const lane of lanes) {
    links.opened(peer, lane, 1)
    expect(links.reached()).toEqual([peer.node])
  }
  expect(seen()).toEqual([[peer.node], [peer.node]])
  for (const lane of lanes) {
    links.closed(peer.node, lane)
    expect(seen()).toEqual([[peer.node], []])
    links.opened(peer, lane, 1)
  }
  for (const lane of lanes) links.closed(peer.node, lane)
  expect(seen()).toEqual([[], []])
})

describe('messages of one tick', () => {
  const envelope = { from: helloOf('a').node, to: peer.node, term: 2 }
  const propose = (number: number, { term = 2, bytes = 3 } = {}): Message => ({
    ...envelope,
    term,
    kind: 'propose',
    id: `a.1.${number}` as ProposalId,
    content: { kind: 'command', data: new Uint8Array(bytes).fill(number) },
  })
  const accepted = (match: number, term = 2): Message => ({ ...envelope, term, kind: 'append-accepted', match })
  const change: Message = {
    ...envelope,
    kind: 'propose',
    id: 'a.1.9' as ProposalId,
    content: { kind: 'change', change: { kind: 'remove', node: peer.node } },
  }

  function deliver(messages: Message[]): { frames: number; received: Message[] } {
    const received: Message[] = []
    const counters = newCounters()
    const receiver = openLinks({ self: peer.node, message: (message) => void received.push(message) })
    const sender = openLinks({ counters }, (_, lane, type, payload) => {
      receiver.frame(envelope.from, lane, type, payload)
      return true
    })
    expect(sender.send(messages)).toEqual([])
    return { frames: counters.framesOut, received }
  }

  const half = { bytes: proposalFrameBytesMax / 2 }
  it.each([
    ['commands share a frame', [propose(1), propose(2), propose(3)], 1],
    ['a new term starts a new frame', [propose(1), propose(2, { term: 3 }), propose(3, { term: 3 })], 2],
    ['a membership change keeps its place', [propose(1), propose(2), change, propose(3)], 3],
    ['a full frame is followed by another', [propose(1, half), propose(2, half), propose(3), propose(4)], 2],
    ['a large command goes alone', [propose(1), propose(2, { bytes: proposalFrameBytesMax + 1 }), propose(3)], 3],
    ['an acknowledgement is not replaced by a lower one', [accepted(7), accepted(5)], 2],
    ['an acknowledgement is not replaced by one of another term', [accepted(5), accepted(7, 3)], 2],
  ])('%s', (_, messages, frames) => {
    expect(deliver(messages)).toEqual({ frames, received: messages })
  })

  it('only the highest acknowledgement is sent', () => {
    expect(deliver([accepted(5), accepted(6), accepted(9)])).toEqual({ frames: 1, received: [accepted(9)] })
  })

  it('a heartbeat response is skipped only if it repeats one of the last half interval', () => {
    const [clock, counters] = [new ManualClock(), newCounters()]
    const links = openLinks({ clock, counters }, () => true)
    const isSent = (changes = {}): boolean => {
      const before = counters.framesOut
      links.send([{ ...envelope, kind: 'heartbeat-response', read: 0, isDiskFull: false, ...changes }])
      return counters.framesOut > before
    }
    expect([isSent(), isSent()]).toEqual([true, false])
    clock.advance(49)
    expect(isSent()).toBe(false)
    clock.advance(1)
    expect(isSent()).toBe(true)
    for (const news of [{ read: 1 }, { term: 3 }, { isDiskFull: true }, { to: 'c' }])
      expect([isSent(news), isSent()]).toEqual([true, true])
  })

  it('every command of a frame that did not leave is reported', () => {
    const messages = [propose(1), propose(2), accepted(5)]
    expect(openLinks({}, (_, lane) => lane !== 'log').send(messages)).toEqual(messages.slice(0, 2))
  })

  const data = new Uint8Array(1)
  it.each([
    ['no list', [2]],
    ['a negative term', [-1, ['a.1.1', data]]],
    ['an id without a command', [2, ['a.1.1', data, 'a.1.2']]],
    ['an empty id', [2, ['a.1.1', data, '', data]]],
    ['text for a command', [2, ['a.1.1', data, 'a.1.2', 'text']]],
  ])('a shared frame with %s is dropped whole', (_, fields) => {
    const received: Message[] = []
    const counters = newCounters()
    const links = openLinks({ counters, message: (message) => void received.push(message) })
    links.frame(peer.node, 'log', frameTypes.proposals, pack(fields))
    expect({ received, rejected: counters.framesRejected }).toEqual({ received: [], rejected: 1 })
  })
})

function openLinks(options: Partial<PeerLinksOptions> = {}, send?: Transport['send']): PeerLinks {
  const clock = new ManualClock()
  const hello = helloOf('a')
  const transport = new MemoryNetwork(clock).transport({
    address: '127.0.0.1:1',
    lanes,
    hello: () => hello,
    admit: () => null,
  })
  if (send !== undefined) transport.send = send
  const nothing = (): void => undefined
  return new PeerLinks(transport, {
    self: hello.node,
    clock,
    counters: newCounters(),
    log: nothing,
    opened: nothing,
    closed: nothing,
    message: nothing,
    bootstrapMessage: nothing,
    snapshotMessage: nothing,
    gone: nothing,
    denied: nothing,
    fatal: nothing,
    watermarks: nothing,
    heartbeatMs: 100,
    ...options,
  })
}
