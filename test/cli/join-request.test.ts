import { expect, it, vi } from 'vitest'
import { reachCluster } from '../../src/cli/commands/setup/join-request.ts'
import * as network from '../../src/net/peers/connect-once.ts'

it.each([
  [['10.0.0.5:6271'], true],
  [['[fd00::5]:6271', '100.64.0.5:6271'], true],
  [['mcp.example.org:6271'], false],
  [['10.0.0.5:6271', 'mcp.example.org:6271'], false],
])('advises --host on the first machine if it cannot reach %j: %s', async (addresses, isAdvised) => {
  using _ = vi.spyOn(network, 'connectOnce').mockResolvedValue({ failure: 'no answer' })
  const { message } = await reachCluster({ addresses }).catch((error) => error)
  expect([message.includes('firewalls'), message.includes('"create" there needs --host')]).toEqual([true, isAdvised])
})
