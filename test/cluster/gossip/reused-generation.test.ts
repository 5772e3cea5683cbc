/** A clone or a restored image repeats a generation. Peers must still end up with the values of the running process. */
import { expect, it } from 'vitest'
import { Core } from '../../../src/cluster/gossip/core.ts'
import { gossipTiming } from '../../../src/cluster/gossip/effects.ts'
import { OwnerValues } from '../../../src/cluster/gossip/owner-values.ts'
import { onDigestRequest } from '../../../src/cluster/gossip/spreading.ts'

function processWith(firstVersion: number, values: Record<string, string>): Core {
  const timing = gossipTiming({ tickMs: 100, probeIntervalMs: 1000, probeTimeoutMs: 500 })
  const core = new Core({ ...timing, id: 'n3' as never, generation: 7, address: 'n3:1', seed: 1, firstVersion })
  for (const [key, value] of Object.entries(values)) core.own.set(key, value)
  return core
}

it.each([
  [100, 5000],
  [5000, 100],
])('replaces the values of a process that began at version %i with those of one at %i', (earlier, later) => {
  const replica = new OwnerValues(7)
  replica.applyState(processWith(earlier, { address: 'clone', drained: 'yes' }).own.values.stateAfter(0))
  const core = processWith(later, { address: 'original', role: 'voter' })
  core.send = (_to, { deltas }) => deltas.forEach(({ state }) => state && replica.applyState(state))
  onDigestRequest(core, 'n1' as never, [{ owner: core.id, generation: 7, state: replica.stateVersion, gauges: 0 }])
  expect([...replica.state].map(([key, { value }]) => `${key}=${value}`)).toEqual(['address=original', 'role=voter'])
})
