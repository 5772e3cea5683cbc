import { expect, it } from 'vitest'
import { ToolIndex } from '../../../../src/features/clients/tools/search-index.ts'
import { Listing } from '../../../../src/mcp/routing/listing.ts'

const tool = (own, description) => ({ server: 's', name: `s__${own}`, own, text: JSON.stringify({ description }) })
const filler = Array.from({ length: 3000 }, (_, at) => tool(`get_record_${at}`, `Returns the record of type ${at}`))
const all = new Listing('tools', [
  ...filler,
  tool('createIssue', 'Opens a ticket on GitHub'),
  tool('forecast', 'Weather for a city'),
])
const index = new ToolIndex()

it.each([
  ['create an issue', 'createIssue'],
  ['github', 'createIssue'],
  ['what is the wether in Oslo', 'forecast'],
  ['s__get_record_271', 'get_record_271'],
])('finds "%s" among thousands of tools', async (query, own) => {
  expect((await index.search(query, all))[0].entry.own).toBe(own)
})

it('returns only visible tools', async () => {
  expect(await index.search('weather', new Listing('tools', filler))).toEqual([])
})
