import { expect, it } from 'vitest'
import { principalPins } from '../../../../src/features/servers/bindings/pins.ts'
import { affinityState, principalPinTtlMs } from '../../../../src/features/servers/bindings/state.ts'
import { lowestFeatureLevel } from '../../../../src/model/cluster/feature-level.ts'
import { silentLog } from '../../../../src/std/log/log.ts'
import { memoryState } from '../../../doubles/memory-state.ts'

function twoNodes() {
  const clock = { time: 0, now: () => clock.time }
  const state = memoryState(affinityState, clock)
  state.raiseLevel(lowestFeatureLevel)
  const [a, b] = [0, 1].map(() => principalPins(state.handle, { clock, log: silentLog }))
  return { clock, state, a, b }
}
const committed = () => new Promise((resolve) => setImmediate(resolve))

it('agrees on the first of two pins that nodes propose at once', async () => {
  const { a, b } = twoNodes()
  a.pin('key:ci', 's', 'n1')
  b.pin('key:ci', 's', 'n2')
  await committed()
  expect([a.pinOf('key:ci', 's'), b.pinOf('key:ci', 's'), b.pinOf('key:ci', 'other')]).toEqual(['n1', 'n1', undefined])
})

it('writes a pin in use once a day, and forgets an unused one', async () => {
  const { a, clock, state } = twoNodes()
  const useAt = async (time: number) => {
    clock.time = time
    const before = state.handle.appliedIndex
    a.pin('key:ci', 's', 'n1')
    await committed()
    return state.handle.appliedIndex - before
  }
  expect([await useAt(0), await useAt(1000), await useAt(principalPinTtlMs - 1)]).toEqual([1, 0, 1])
  state.advanceTo(principalPinTtlMs + 1)
  expect(a.pinOf('key:ci', 's')).toBe('n1')
  state.advanceTo(2 * principalPinTtlMs)
  expect(a.pinOf('key:ci', 's')).toBeUndefined()
})
