/** A run fails rather than go on with a wrong value. */
import { readFileSync } from 'node:fs'
import { expect, it } from 'vitest'
import { parse } from 'yaml'
import { stepDetail } from '../../../src/cli/printers/run-printers.ts'
import { withApi } from '../apis/with-api.ts'

const byLink = { items: 'output.body.items', while: 'output.next != null', next: '${{ output.next }}' }
const paging = (pages: object) => ({ steps: { a: { tool: 's__get', pages: { ...byLink, ...pages } } } })

it('fails a step that pages by links if the API gives a cursor, and its advice works', () =>
  withApi({}, async ({ api, run }) => {
    const cursors = [
      { next: 'c2' },
      { next: 'Yz/I+=' },
      { nextPageToken: 'c2' },
      { next_page: 2 },
      { response_metadata: { next_cursor: 'c2' } },
      { 'next-cursor': 'c2' },
      { cursor: 'c2' },
      { data: { after: 't3_x', before: null } },
      { offset: 'itr1/rec2' },
      { _scroll_id: 'c2' },
      { bookmark: 'c2' },
      { PaginationToken: 'c2' },
      { nextCursorMark: 'c2' },
      { metadata: { continue: 'c2' } },
    ]
    for (const cursor of cursors) {
      api.serve = () => ({ body: api.requests.length === 1 ? { items: [1, 2], ...cursor } : { items: [3] } })
      api.requests.length = 0
      const { error } = await run(paging({}))
      const [, condition, value] = /"while: (.*)" and "next: \{ query: \{ CURSOR: '(.*)' \} \}"/.exec(error.message)
      api.requests.length = 0
      const followed = await run(paging({ while: condition, next: { query: { after: value } } }))
      expect(followed.steps.a.output).toEqual([1, 2, 3])
    }
    for (const answer of [
      { body: { items: [1], has_more: true } },
      { body: { items: [1], page: 1, total_pages: 3 } },
      { body: { items: [1], startAt: 0, total: 3 } },
      { body: { items: [1] }, headers: { 'x-next-page': '2' } },
    ]) {
      api.serve = () => answer
      expect((await run(paging({}))).error.message).toContain('there are more pages')
    }
  }))

const manual = (page: string) => readFileSync(new URL(`../../../docs/${page}`, import.meta.url), 'utf8')

it("reads every page with the manual's recipes, and says how many", () =>
  withApi({}, async ({ api, run }) => {
    const { contacts } = parse(/name: contacts\n[^`]*/.exec(manual('servers/http-apis.md'))[0]).steps
    const [, condition, next] = /A path in the body.*?`(.*?)`.*?`(.*?)`/.exec(manual('reference/workflows/data.md'))
    const byPath = { items: 'output.body.results', while: condition, next: parse(next) }
    const cursor = { paging: { next: { after: 'c2' } } }
    for (const [pages, first, last, asked] of [
      [contacts.pages, cursor, {}, '/contacts?after=c2'],
      [contacts.pages, cursor, { paging: { prev: { before: 'c2' } } }, '/contacts?after=c2'],
      [contacts.pages, cursor, { paging: { next: null } }, '/contacts?after=c2'],
      [contacts.pages, cursor, { paging: null }, '/contacts?after=c2'],
      [byPath, { nextRecordsUrl: '/query/01g-2000' }, { done: true }, '/query/01g-2000'],
    ]) {
      api.requests.length = 0
      api.serve = () => ({ body: api.requests.length === 1 ? { results: [1], ...first } : { results: [2], ...last } })
      const { a } = (await run({ steps: { a: { ...contacts, tool: 's__get', pages } } })).steps
      expect([last, a.output, a.pages, stepDetail(a)]).toEqual([last, [1, 2], 2, '2 pages'])
      const { path, query } = api.requests[1]
      expect(`${path}?${query}`).toContain(asked)
    }
    const each = await run({ steps: { a: { ...contacts, tool: 's__get', forEach: '${{ [1, 2, 3] }}' } } })
    expect([each.steps.a.pages, each.steps.a.items.map(({ pages }) => pages)]).toEqual([3, [1, 1, 1]])
  }))

it('accepts a last page, and a deliberate stop', () =>
  withApi({}, async ({ api, run }) => {
    const cases = [
      [{}],
      [{ next: null }],
      [{ next: '' }],
      [{ next_page: 0 }],
      [{ next_cursor: '0' }],
      [{ nextPageToken: 'x', isLast: true }],
      [{ next_offset: 1, total: 1 }],
      [{ next: 'c2', has_more: false }],
      [{ next: 'c2', items: [] }],
      [{ next: '/v1/records/8' }],
      [{ items: [{ next: 'c2' }] }],
      [{ nextSyncToken: 'c2' }],
      [{ next_billing_date: '2030-01-01', retry_after: 'soon', token: 'abc', id: 'c2' }],
      [{ paging: { cursors: { before: 'c1', after: 'c2' } } }],
      [{ cursor: 'c1', next_cursor: null }],
      [{ offset: 20, total: 21 }],
      [{ offset: '20' }],
      [{ total: 120 }],
      [{ page: 1, total: 1 }],
      [{ page: 3, total_pages: 3 }],
      [{ page: 1, total_pages: 1, total: 2 }],
      [{ offset: 0, total: 5, next: null }],
      [{ current_page: 1, total: 5, next_page_url: null }],
      [{ cursor: 'c1', next_url: '' }],
      [{ after: '2030-01-01', links: { nextLink: null } }],
      [{ timezone: { offset: '+02:00' } }],
      [{ filter: { after: '2030-01-01T00:00:00Z' } }],
      [{ next: 'c2' }, 'output.next != null && page < 1'],
      [{ next: 'c2' }, 'size(output.body.items) == 100'],
      [{ next: 'END' }, 'output.next != null || output.body.next != "END"'],
    ]
    for (const [body, condition = byLink.while] of cases) {
      api.serve = () => ({ body: { items: [1], ...body } })
      expect([body, (await run(paging({ while: condition }))).status]).toEqual([body, 'succeeded'])
    }
  }))

it('puts no missing result into a text', () =>
  withApi({}, async ({ api, run }) => {
    const skipped = { tool: 's__get', when: 'false' }
    const failed = { value: '${{ 1 / 0 }}', continueOnError: true }
    const sending = (draft: object, text: string) =>
      run({ steps: { 'a-draft': draft, send: { tool: 's__post', arguments: { body: { text } } } } })
    for (const draft of [skipped, failed])
      for (const field of ['output', 'text', '?output.orValue("x")']) {
        const { error } = await sending(draft, `Hello! \${{ steps.a-draft.${field} }}`)
        expect(api.requests).toEqual([])
        await sending(draft, `Hello! ${/give a default, as in (.*\}\})/.exec(error.message)[1]}`)
        expect(api.requests.pop().json).toEqual({ text: 'Hello! none' })
      }

    const nulls = [
      [skipped, 'Error: ${{ steps.a-draft.error }}'],
      [{ value: '${{ null }}' }, 'It is ${{ steps.a-draft.output }}'],
      [{ value: { a: null } }, 'It is ${{ steps.a-draft.output.a }}'],
    ]
    for (const [draft, template] of nulls) {
      expect((await sending(draft, template)).error.message).toContain('give a default')
      expect(api.requests).toEqual([])
    }

    const cases = [
      [skipped, '${{ steps.a-draft.output }}', null],
      [skipped, 'It was ${{ steps.a-draft.status }}', 'It was skipped'],
      [skipped, 'JSON: ${{ toJson(steps.a-draft.output) }}', 'JSON: null'],
      [{ value: '' }, 'Hi${{ steps.a-draft.output }}', 'Hi'],
      [skipped, 'Hi${{ steps.a-draft.status == "succeeded" ? steps.a-draft.output : "" }}', 'Hi'],
      [skipped, 'Sent: ${{ steps.a-draft.output != null }}', 'Sent: false'],
      [failed, 'It ${{ steps.a-draft.status }}', 'It failed'],
      [{ value: false }, 'It is ${{ steps.a-draft.output }}', 'It is false'],
      [{ value: 0 }, 'Count: ${{ steps.a-draft.output }}', 'Count: 0'],
    ]
    for (const [draft, template, text] of cases) {
      await sending(draft, template)
      expect(api.requests.pop().json).toEqual({ text })
    }
  }))
