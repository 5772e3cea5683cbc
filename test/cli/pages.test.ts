import { expect, it } from 'vitest'
import { allPages } from '../../src/cli/pages.ts'

type Page = { rows: { id: number }[]; unreachable: string[]; names?: Record<string, string>; next?: string }

const pages: Record<string, Page> = {
  first: { rows: [{ id: 1 }], unreachable: ['n2'], names: { a: 'Ada' }, next: 'second' },
  second: { rows: [{ id: 1 }, { id: 2 }], unreachable: ['n2', 'n3'], names: { b: 'Bo' }, next: 'third' },
  third: { rows: [{ id: 3 }], unreachable: [] },
}

it('joins all pages of a listing, and names each unreachable node once', async () => {
  expect(await allPages('rows', async ({ after = 'first' }) => pages[after] as Page)).toEqual({
    rows: [{ id: 1 }, { id: 1 }, { id: 2 }, { id: 3 }],
    unreachable: ['n2', 'n3'],
    names: { a: 'Ada', b: 'Bo' },
  })
})

it('asks for no more than the limit, and says where the listing continues', async () => {
  const limits: number[] = []
  const read = async ({ limit, after = 'first' }: { limit: number; after?: string }) => {
    limits.push(limit)
    return pages[after] as Page
  }
  expect((await allPages('rows', read, 3)).next).toBe('third')
  expect(limits).toEqual([3, 2])
})
