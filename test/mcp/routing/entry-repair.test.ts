import {
  PromptSchema,
  ResourceSchema,
  ResourceTemplateSchema,
  ServerCapabilitiesSchema,
  ToolSchema,
} from '@modelcontextprotocol/sdk/types.js'
import { AjvJsonSchemaValidator } from '@modelcontextprotocol/sdk/validation/ajv'
import * as fc from 'fast-check'
import { expect, it, vi } from 'vitest'
import { buildCatalog } from '../../../src/mcp/routing/catalog.ts'
import { repairEntry } from '../../../src/mcp/routing/entry-repair.ts'
import { offer, replica, tools } from './replicas.ts'
import { scaled } from '../../scale.ts'

const repaired = (list, entry) => JSON.parse(repairEntry(list, entry, JSON.stringify(entry)).text)
const catalogOf = (...offers) =>
  buildCatalog(offers.map((lists, at) => replica({ server: `s${at}`, node: 'a', offer: offer(lists) })))
const toolWith = (schema) => ({
  name: 'x',
  inputSchema: { type: 'object' },
  outputSchema: { type: 'object', ...schema },
})

/** Objects built from meaningful keys and values in meaningless combinations. */
const jumble = (keys, values, maxKeys) =>
  fc.letrec((tie) => ({
    object: fc.dictionary(fc.constantFrom(...keys.split(/\s+/)), tie('value'), { maxKeys, noNullPrototype: true }),
    value: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom(null, true, false, 2, ...values),
      tie('object'),
      fc.array(tie('value'), { maxLength: 2 }),
    ),
  })).object

it.each([
  ['tools', 'name', ToolSchema],
  ['prompts', 'name', PromptSchema],
  ['resources', 'uri', ResourceSchema],
  ['resourceTemplates', 'uriTemplate', ResourceTemplateSchema],
])('the official client accepts any repaired entry of %s', async (list, naming, schema) => {
  const keys = `name title description icons src sizes theme _meta mimeType size annotations audience priority lastModified
    inputSchema outputSchema type properties required readOnlyHint execution taskSupport arguments`
  await fc.assert(
    fc.property(jumble(keys, ['object', 'user'], 8), (members) => {
      expect(schema.safeParse(repaired(list, { ...members, [naming]: 'x' })).error).toBeUndefined()
    }),
    { numRuns: scaled(250) },
  )
})

it('the official client compiles any outputSchema that is kept', async () => {
  const warn = vi.spyOn(console, 'warn').mockImplementation(() => undefined)
  const keys = `type $ref $defs $id $anchor id a properties patternProperties additionalProperties items anyOf not if then enum
    const required pattern format nullable minimum exclusiveMinimum maxLength uniqueItems dependencies $comment $schema`
  const values = ['string', 'int', '#', '#/properties/a', '#/$defs/a', 'other.json', '(', String.raw`\-`]
  const validator = new AjvJsonSchemaValidator()
  await fc.assert(
    fc.property(jumble(keys, values, 2), (a) => {
      const { outputSchema } = repaired('tools', toolWith({ properties: { a } }))
      expect(() => outputSchema && validator.getValidator(outputSchema)).not.toThrow()
    }),
    { numRuns: scaled(750) },
  )
  warn.mockRestore()
})

it('keeps a valid recursive schema', () => {
  const node = { type: 'object', properties: { id: { type: ['string', 'null'] }, next: { $ref: '#/$defs/a~1b' } } }
  const tool = toolWith({
    $id: 'urn:x:tree',
    $defs: { 'a/b': node },
    properties: { root: { $ref: 'urn:x:tree#/$defs/a~1b' } },
  })
  expect(repaired('tools', tool)).toEqual(tool)
})

it("reports a repair, and leaves the server's own URL untouched", () => {
  const { all, servers, faults } = catalogOf({ tools: '[{"name":"x"}]' })
  expect(all.tools.page(null)).toBe('{"tools":[{"name":"s0__x","inputSchema":{"type":"object"}}]}')
  expect(servers.get('s0').tools.page(null)).toBe('{"tools":[{"name":"x"}]}')
  expect(faults).toMatchObject([{ server: 's0', reason: '"x": repaired inputSchema (missing)' }])
})

it('drops the second of two different schemas with one $id', () => {
  const { all } = catalogOf(
    ...['a', 'b'].map((name) => ({ tools: JSON.stringify([toolWith({ $id: 'out', required: [name] })]) })),
  )
  expect(all.tools.entries.map(({ text }) => text.includes('outputSchema'))).toEqual([true, false])
})

it('confines deep and malformed values to their server', () => {
  const deep = `${'{"a":'.repeat(20_000)}{}${'}'.repeat(20_000)}`
  const { all } = catalogOf(
    { initialize: `{"capabilities":{"tasks":${deep}}}`, tools: `[{"name":"x","_meta":${deep}}]` },
    { initialize: '{"capabilities":{"tasks":{"list":true,"cancel":{}}}}', tools: tools('y') },
  )
  expect(ServerCapabilitiesSchema.parse(all.capabilities).tasks).toEqual({ cancel: {} })
  expect(all.tools.entries.map(({ name }) => name)).toEqual(['s1__y'])
})

it('keeps names apart that differ only outside the alphabet', () => {
  const names = ['a b', 'a_b', 'a/b', '天気', '時間']
  const { all } = catalogOf({ tools: tools(...names) })
  expect(names.map((name) => all.tools.find(all.tools.find(`s0__${name}`).name).own)).toEqual(names)
})
