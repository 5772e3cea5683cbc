import { setImmediate as settle } from 'node:timers/promises'
import { expect, it, vi } from 'vitest'
import { readLeaseMs } from '../../../../../src/features/servers/placement/leases.ts'
import { awaitHolder } from '../../../../../src/features/servers/volumes/handlers.ts'
import { ManualClock } from '../../../../cluster/consensus/manual-clock.ts'

it('waits out the read lease of a holder that does not confirm an import', async () => {
  const [clock, answered] = [new ManualClock(), vi.fn<() => void>()]
  const rpc = { request: () => Promise.reject(new Error('no link')) }
  void awaitHolder({ rpc, clock }, 'n2').then(answered)
  for (const calls of [0, 1]) {
    await settle()
    clock.advance(readLeaseMs)
    await settle()
    expect(answered).toHaveBeenCalledTimes(calls)
  }
})
