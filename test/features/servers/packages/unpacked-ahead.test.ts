import { expect, it, vi } from 'vitest'
import { UnpackedAhead } from '../../../../src/features/servers/packages/unpacked-ahead.ts'

const blob = { key: 'a', bytes: 1 }

it('hands out each directory once, and deletes those that are no longer wanted', async () => {
  let count = 0
  const remove = vi.fn<() => Promise<void>>()
  const ahead = new UnpackedAhead({ unpack: async () => ({ directory: `d${(count += 1)}` }), remove })
  ahead.keep([blob])
  ahead.keep([blob])
  expect([await ahead.take(blob), await ahead.take(blob), await ahead.take(blob)]).toEqual([
    { directory: 'd1' },
    { directory: 'd2' },
    null,
  ])
  ahead.keep([blob])
  ahead.keep([])
  await vi.waitFor(() => expect(remove.mock.calls).toEqual([['d3'], ['d4']]))
  expect(await ahead.take(blob)).toBeNull()
})

it('has nothing to hand out if unpacking fails', async () => {
  const ahead = new UnpackedAhead({ unpack: () => Promise.reject(new Error('disk full')), remove: async () => {} })
  ahead.keep([blob])
  expect(await ahead.take(blob)).toBeNull()
})
