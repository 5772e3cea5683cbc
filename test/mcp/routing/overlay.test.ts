import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { CatalogView } from '../../../src/features/security/access/core/catalog-view.ts'
import { Grants } from '../../../src/features/security/access/core/grants.ts'
import { digestLists } from '../../../src/mcp/gateway/shared/list-digests.ts'
import { buildCatalog, overlaidCatalog } from '../../../src/mcp/routing/catalog.ts'
import { offer, replica, tools } from './replicas.ts'

const servers = ['a', 'b', 'c', 'd', 'e']
const names = ['x', 'y', 'z', 'x y', 'x_y', 'a__x', 'b__y', 'own1', 'own2', 'own3']
const uris = ['ui://v', 'ui://w', 'file:///1', 'file:///2', 'link://quorate/a/file:///1']
const few = (values) => fc.subarray(values, { maxLength: 2 })
const rarely = (value) => fc.option(value, { freq: 4, nil: 'yes' }).map((each) => each === 'yes')

const anyTool = fc.record({ hasView: rarely(fc.nat()), view: fc.constantFrom(...uris), schema: fc.nat(8) })
const anyOffer = fc
  .record({ named: few(names), details: fc.tuple(anyTool, anyTool), prompts: few(names), resources: few(uris) })
  .map(({ named, details, prompts, resources }) =>
    offer({
      tools: JSON.stringify(
        named.map((name, at) => ({
          name,
          inputSchema: { type: 'object' },
          ...(details[at].schema < 2 && { outputSchema: { $id: 's', type: 'object', title: `${details[at].schema}` } }),
          ...(details[at].hasView && { _meta: { ui: { resourceUri: details[at].view } } }),
        })),
      ),
      prompts: JSON.stringify(prompts.map((name) => ({ name }))),
      resources: JSON.stringify(resources.map((uri) => ({ uri, name: uri }))),
    }),
  )
const anyServer = fc.record({
  published: anyOffer,
  own: fc.option(anyOffer, { freq: 2 }),
  priority: fc.nat(1),
  groups: few(['plain', 'curated']),
})
const patterns = few(['*', 'a__*', 'b__y', 'x', '*__own*', 'file:*'])

function contentsOf(catalog) {
  const listing = (each) => ({
    page: each.page(null),
    found: [...names, ...uris, ...servers.flatMap((server) => names.map((name) => `${server}__${name}`))].map((name) =>
      each.find(name),
    ),
  })
  const scope = (each) => ({
    lists: [each.tools, each.prompts, each.resources, each.resourceTemplates].map(listing),
    digests: digestLists(each),
    rest: [[...each.servers], each.capabilities, each.viewCalls],
  })
  const scopes = (byName) => Array.from(byName, ([name, each]) => [name, scope(each)])
  const collisions = catalog.collisions.map((each) => JSON.stringify(each)).sort()
  return JSON.stringify([scope(catalog.all), scopes(catalog.servers), scopes(catalog.groups), collisions], (_, value) =>
    value instanceof Map ? [...value] : value,
  )
}

describe("a caller's catalog", () => {
  it('equals one that is built from its listings, with and without a role', async () => {
    const anyCase = fc.record({
      parts: fc.tuple(...servers.map(() => anyServer)),
      naming: fc.constantFrom('always', 'conditional', 'never'),
      include: patterns,
      role: fc.record({ tools: patterns, prompts: patterns, resources: patterns }),
    })
    const property = fc.property(anyCase, ({ parts, naming, include, role }) => {
      const groups = new Map([['curated', { instructions: null, include, exclude: [], tools: {}, discovery: 'list' }]])
      const build = (offerOf) =>
        buildCatalog(
          parts.map((part, at) => replica({ ...part, server: servers[at], node: 'n1', offer: offerOf(part) })),
          naming,
          groups,
        )
      const [shared, whole] = [build(({ published }) => published), build(({ own, published }) => own ?? published)]
      const overlaid = overlaidCatalog(shared, new Map(parts.map(({ own }, at) => [servers[at], () => own])))
      const grants = new Grants([{ ...role, operations: [], rateLimit: null }])
      const viewOf = (catalog) =>
        new CatalogView(catalog, grants, () => true, catalog.overlay && viewOf(catalog.overlay.shared))
      expect(contentsOf(overlaid)).toBe(contentsOf(whole))
      expect(contentsOf(viewOf(overlaid).visible)).toBe(contentsOf(viewOf(whole).visible))
    })
    await fc.assert(property, { numRuns: 100 })
  })

  it('merges only its own entries, and shares the groups without its servers', () => {
    const shared = buildCatalog(
      servers.map((server) => replica({ server, node: 'n1', offer: offer({ tools: tools('x') }), groups: [server] })),
    )
    const own = overlaidCatalog(shared, new Map([['c', () => offer({ tools: tools('y', 'z') })]]))
    expect(own.all.tools.difference.shared).toBe(shared.all.tools)
    expect(own.all.tools.difference.own.entries.map(({ name }) => name)).toEqual(['c__y', 'c__z'])
    expect(servers.filter((group) => own.groups.get(group) !== shared.groups.get(group))).toEqual(['c'])
    expect(digestLists(own.all).prompts).toBe(digestLists(shared.all).prompts)
  })
})
