import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { authSection } from '../../../../src/config/sections/auth.ts'
import { PolicyStore } from '../../../../src/features/security/access/policy-store.ts'
import { StalenessGate } from '../../../../src/features/security/access/staleness-gate.ts'
import { accessState } from '../../../../src/features/security/access/state.ts'
import { realClock as clock } from '../../../../src/std/clock.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

/** The gate of a node without an auth section, in a cluster where another node has `auth`. */
async function gateUnder(auth) {
  const state = memoryState(accessState).handle
  const barrier = vi.spyOn(state, 'barrier').mockResolvedValue()
  const storeOn = (node, own) => new PolicyStore({ node, auth: authSection.parse(own), hasHook: false, state, clock })
  const gate = new StalenessGate(storeOn('n1', {}), { clock, log: { info() {}, warn() {} } })
  await storeOn('n2', auth).publish()
  return { gate, barrier }
}

it('does no work by default', async () => {
  const { gate, barrier } = await gateUnder({ apiKeys: [{ name: 'a', key: 'a' }] })
  expect([gate.wait(), barrier.mock.calls.length, vi.getTimerCount()]).toEqual([null, 0, 0])
})

it("applies another node's limit from the last confirmation, also with authentication off", async () => {
  const { gate, barrier } = await gateUnder({ staleMaxMs: 60_000 })
  await vi.advanceTimersByTimeAsync(120_000)
  barrier.mockRejectedValue(new Error('no leader'))
  await vi.advanceTimersByTimeAsync(59_999)
  expect([gate.wait(), gate.isClosed]).toEqual([null, false])
  await vi.advanceTimersByTimeAsync(1)
  await expect(gate.wait()).rejects.toMatchObject({ code: 'no-leader', retry: 'elsewhere' })
  barrier.mockResolvedValue()
  await vi.advanceTimersByTimeAsync(1000)
  expect(gate.wait()).toBeNull()
  gate.stop()
  expect(vi.getTimerCount()).toBe(0)
})

it('counts the time for which the machine was suspended', async () => {
  const { gate, barrier } = await gateUnder({ staleMaxMs: 60_000 })
  await vi.advanceTimersByTimeAsync(1000)
  expect(gate.wait()).toBeNull()
  barrier.mockRejectedValue(new Error('no leader'))
  // Only the wall clock moves.
  vi.setSystemTime(Date.now() + 60_000)
  await expect(gate.wait()).rejects.toMatchObject({ code: 'no-leader' })
  gate.stop()
})

it('stays open while each confirmation takes a few seconds', async () => {
  const { gate, barrier } = await gateUnder({ staleMaxMs: 60_000 })
  barrier.mockImplementation(
    (timeoutMs) =>
      new Promise((resolve, reject) => {
        clock.after(3000, resolve)
        clock.after(timeoutMs, () => reject(new Error('no quorum')))
      }),
  )
  await vi.advanceTimersByTimeAsync(120_000)
  expect(gate.isClosed).toBe(false)
  gate.stop()
})
