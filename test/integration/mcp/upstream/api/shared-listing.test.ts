import { expect, it, vi } from 'vitest'
import { sharedListing } from '../../../../../src/mcp/upstream/api/shared-listing.ts'
import { defaultLimits as limits } from '../../../../../src/mcp/upstream/limits.ts'
import { makeMask } from '../../../../../src/mcp/upstream/mask.ts'

it('writes one list for all accounts, except one whose token it holds', async () => {
  const document = {}
  const list = vi.fn<() => string>(() => '{"tools":[{"name":"a","description":"token-of-bob"}]}')
  const [ann, bob, cem] = await Promise.all(
    ['ann', 'bob', 'cem'].map((name) => {
      const mask = makeMask(
        { kind: 'http', url: 'http://api.test', headers: { Authorization: `token-of-${name}` } },
        {},
      )
      return sharedListing({ list, options: { server: { name: 's' }, limits, mask, latest: () => ({}) } }, document)()
    }),
  )
  expect(list).toHaveBeenCalledOnce()
  expect(cem).toBe(ann)
  expect(bob.entries).toEqual(['{"name":"a","description":"[redacted]"}'])
})
