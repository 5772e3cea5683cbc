import { expect, it } from 'vitest'
import { PeerLinks } from '../../../src/cluster/consensus/peer-links.ts'
import { newCounters } from '../../../src/cluster/consensus/status-report.ts'
import { MemoryNetwork } from '../../doubles/memory-transport.ts'
import { raftLanes } from '../../../src/net/wire/limits.ts'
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

function openLinks(): PeerLinks {
  const clock = new ManualClock()
  const hello = helloOf('a')
  const transport = new MemoryNetwork(clock).transport({
    address: '127.0.0.1:1',
    lanes,
    hello: () => hello,
    admit: () => null,
  })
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
  })
}
