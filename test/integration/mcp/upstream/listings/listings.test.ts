import { describe, expect, it } from 'vitest'
import { asJsonText } from '../../../../../src/std/json/json-text.ts'
import { defaultLimits, type UpstreamLimits } from '../../../../../src/mcp/upstream/limits.ts'
import { composeListings, fetchList } from '../../../../../src/mcp/upstream/listings/listings.ts'

/** Fetches tools from a server that returns these pages and then repeats the last. */
const listed = (pages: readonly string[], limits: Partial<UpstreamLimits> = {}) => {
  let requested = 0
  return fetchList(
    {
      server: 'files',
      isListed: () => true,
      limits: { ...defaultLimits, ...limits },
      ask: () => {
        const text = asJsonText(pages[Math.min(requested, pages.length - 1)] ?? '')
        requested += 1
        return Promise.resolve({ kind: 'result', text })
      },
    },
    'tools',
  )
}

const page = (name: string, next?: string): string => JSON.stringify({ tools: [{ name }], nextCursor: next })

describe('a list keeps what is usable and reports the rest', () => {
  const [a, b] = ['a'.repeat(300), 'b'.repeat(300)]

  it.each([
    ['an empty cursor', [page('a', '')], {}, ['a'], undefined],
    ['exactly the limits', [page('a', '1'), page('b')], { offerPagesMax: 2, offerItemsMax: 2 }, ['a', 'b'], undefined],
    ['no array', ['{"tools":{}}'], {}, [], 'server-failed'],
    ['a broken second page', [page('a', '1'), '{}'], {}, ['a'], 'server-failed'],
    ['entries without a name', ['{"tools":[{"title":"a"},null,{"name":"b"}]}'], {}, ['b'], 'server-failed'],
    ['a repeated page', [page('a', '1')], {}, ['a'], 'server-failed'],
    ['too many pages', [page('a', '1'), page('b', '2'), page('c')], { offerPagesMax: 2 }, ['a', 'b'], 'server-failed'],
    ['too many entries', [page('a', '1'), page('b', '2'), page('c')], { offerItemsMax: 2 }, ['a', 'b'], 'too-large'],
    ['too many bytes', [page(a, '1'), page(b)], { offerBytesMax: 600 }, [a], 'too-large'],
    ['one oversized entry', [page(a, '1'), page('b')], { offerBytesMax: 100 }, ['b'], 'too-large'],
  ])('with %s', async (_, pages, limits, names, code) => {
    const { entries, failure, problems } = await listed(pages, limits)
    expect(entries.map((entry) => JSON.parse(entry).name)).toEqual(names)
    expect((failure ?? problems[0])?.code).toBe(code)
  })

  it('when the lists together exceed the limit, preferring tools', async () => {
    const list = await listed([page(a)])
    const source = { server: 'files', limits: { ...defaultLimits, offerBytesMax: 600 } }
    const { offer, problems } = composeListings(
      source,
      '{}',
      new Map([
        ['resources', list],
        ['tools', list],
      ]),
    )
    expect(offer).toMatchObject({ tools: `[{"name":"${a}"}]`, resources: '[]' })
    expect(problems).toMatchObject([{ message: expect.stringContaining('resources/list exceeds') }])
  })
})
