import { expect, it } from 'vitest'
import { buildCatalog } from '../../../src/mcp/routing/catalog.ts'
import { findQualifiedTool, findTool, splitName } from '../../../src/mcp/routing/name-lookup.ts'
import { placeholderOffer } from '../../../src/mcp/routing/personal-servers.ts'
import { offer, replica, tools } from './replicas.ts'

it.each([
  ['echo', []],
  ['__echo', []],
  ['a__b__c', ['a b__c']],
  ['a___b', ['a _b', 'a_ b']],
  ['___b', ['_ b']],
])('splits %s wherever the name of a server could end', (name, readings) => {
  expect(splitName(name).map(({ server, own }) => `${server} ${own}`)).toEqual(readings)
})

it.each(['mail', 'mail_'])(
  'finds an unlisted tool of the personal server %s for a caller, but not for a rule',
  (server) => {
    const catalog = buildCatalog([replica({ server, node: 'n1', offer: placeholderOffer(server, 'first') })])
    expect(findTool(catalog, `${server}__send`)).toMatchObject({ server, own: 'send' })
    expect(findTool(catalog, `${server}__`)).toBeUndefined()
    expect(findQualifiedTool(catalog, `${server}__send`)).toBeUndefined()
  },
)

it('finds only the listed tools of any other server', () => {
  const catalog = buildCatalog([replica({ server: 'a_', node: 'n1', offer: offer({ tools: tools('b') }) })])
  for (const find of [findTool, findQualifiedTool]) {
    expect(find(catalog, 'a___b')).toMatchObject({ server: 'a_', own: 'b' })
    expect(find(catalog, 'a___c')).toBeUndefined()
  }
})
