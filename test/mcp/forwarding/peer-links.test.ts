import { expect, it } from 'vitest'
import { silentLog } from '../../../src/std/log/log.ts'
import type { CallsLane } from '../../../src/mcp/forwarding/calls-lane.ts'
import { PeerLinks } from '../../../src/mcp/forwarding/peer-links.ts'
import type { PeerLinksEvents } from '../../../src/mcp/forwarding/peer-links.ts'
import type { Transport } from '../../../src/net/transport/transport.ts'

it('a configured address is still dialled after it leaves the member directory', async () => {
  const dialled = new Set<string>()
  const transport = {
    open: () => Promise.resolve({ host: '127.0.0.1', port: 1 }),
    dial: (address) => void dialled.add(address),
    undial: (address) => void dialled.delete(address),
  } satisfies Partial<Transport>
  const links = new PeerLinks({
    transport: transport as Partial<Transport> as Transport,
    calls: {} as CallsLane,
    join: ['a:1'],
    log: silentLog,
  })
  links.setDirectory(['a:1', 'b:1'])
  expect([...dialled]).toEqual([])
  await links.open({} as PeerLinksEvents)
  expect([...dialled].sort()).toEqual(['a:1', 'b:1'])
  links.setDirectory(['c:1'])
  expect([...dialled].sort()).toEqual(['a:1', 'c:1'])
})
