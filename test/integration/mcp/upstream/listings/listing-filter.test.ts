import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { asJsonText, toJsonText } from '../../../../../src/std/json/json-text.ts'
import { ListingFilter } from '../../../../../src/mcp/upstream/listings/listing-filter.ts'
import type { OfferedNames } from '../../../../../src/model/server/configured-server.ts'

const rules = (given: Partial<OfferedNames> = {}): OfferedNames => ({ tools: [], resources: [], prompts: [], ...given })
const filter = (given: { allow?: Partial<OfferedNames>; deny?: Partial<OfferedNames> }): ListingFilter =>
  new ListingFilter({ allow: rules(given.allow), deny: rules(given.deny) })

describe('the listing filter', () => {
  it.each([
    [[], [], true],
    [['read_file'], [], true],
    [['read_*'], [], true],
    [['*'], [], true],
    [['r*d_f*le'], [], true],
    [['*_file'], [], true],
    [['read'], [], false],
    [['write_*'], [], false],
    [['read_file*x'], [], false],
    [[], ['read_*'], false],
    [['read_*'], ['*_file'], false],
    [['read_*'], ['*_folder'], true],
    [['read_?ile'], [], false],
    [['r.*'], [], false],
    [['read_file*read_file'], [], false],
  ])('with allow %j and deny %j the tool read_file: %s', (allow, deny, expected) => {
    expect(filter({ allow: { tools: allow }, deny: { tools: deny } }).allows('tools', 'read_file')).toBe(expected)
  })

  it.each([
    // Deny cases first, then allow cases.
    ['x://app/secret', [], ['x://app/secret'], false],
    ['x://app/a/../secret', [], ['x://app/secret'], false],
    ['X://app/./secret', [], ['x://app/secret'], false],
    ['x://app/sec\tret', [], ['x://app/secret'], false],
    ['x://app/%73ecret', [], ['x://app/sec*'], false],
    ['x://app/a%2f..%2fsecret', [], ['x://app/secret'], false],
    ['file:///my%20files/a', [], ['file:///my files/*'], false],
    ['x://app/secrets', [], ['x://app/secret'], true],
    ['x://app/100%', [], ['x://app/secret'], true],
    ['x://app/open/../secret', ['x://app/open/*'], [], false],
    ['x://app/open/%2e%2e%2fsecret', ['x://app/open/*'], [], false],
    ['x://app/open/a', ['x://app/open/*'], [], true],
    ['x://app/a%2Fb', ['x://app/a%2F*'], [], true],
    ['file:///my files/a', ['file:///my files/*'], [], true],
    ['no URI', ['no *'], [], true],
    // Characters that a URL parser encodes.
    ['x://app/{id}', ['*{id}'], [], true],
    ['x://app/é a', ['*/é *'], [], true],
    // An encoded asterisk is not a wildcard.
    ['x://app/a', ['x://app/%2A'], [], false],
    ['x://app/a', [], ['x://app/%2a'], true],
    ['x://app/%2A', ['x://app/%2A'], [], true],
  ])('the resource %j with allow %j and deny %j: %s', (uri, allow, deny, expected) => {
    const under = filter({ allow: { resources: allow }, deny: { resources: deny } })
    expect(under.allows('resources', uri)).toBe(expected)
  })

  it('matches like the equivalent regular expression', async () => {
    const text = fc.string({ unit: fc.constantFrom('a', 'b', '*', '.'), maxLength: 8 })
    await fc.assert(
      fc.property(text, text, (pattern, name) => {
        const parts = pattern.split('*').map((part) => part.replaceAll('.', String.raw`\.`))
        const expected = pattern === '' ? name === '' : new RegExp(`^${parts.join('[^]*')}$`).test(name)
        expect(filter({ deny: { tools: [pattern] } }).allows('tools', name)).toBe(!expected)
      }),
      { numRuns: 2000 },
    )
  })

  it('is fast for a pathological pattern', () => {
    const name = 'a'.repeat(50_000)
    expect(filter({ deny: { tools: [`${'a*'.repeat(400)}b`] } }).allows('tools', name)).toBe(true)
  })

  it('keeps the text of the remaining entries unchanged', () => {
    const offer = {
      initialize: asJsonText('{"capabilities":{}}'),
      tools: asJsonText('[{"name":"a", "n":1.0}, {"name" : "b"},{"name":"c","x":[1, 2]}]'),
      resources: asJsonText('[{"uri":"x://1"},{"uri":"y://1"}]'),
      resourceTemplates: asJsonText('[{"uriTemplate":"x://{id}"},{"uriTemplate":"y://{id}"}]'),
      prompts: asJsonText('[{"name":"b"}]'),
    }
    const seen = filter({ allow: { resources: ['x:*'] }, deny: { tools: ['b'] } }).offered(offer)
    expect(seen).toEqual({
      ...offer,
      tools: '[{"name":"a", "n":1.0},{"name":"c","x":[1, 2]}]',
      resources: '[{"uri":"x://1"}]',
      resourceTemplates: '[{"uriTemplate":"x://{id}"}]',
    })
    expect(filter({}).offered(offer)).toBe(offer)
  })

  it('removes entries without a valid name', () => {
    const tools = asJsonText('[{"name":{"toString":1}},{"name":7},{},{"name":"a"}]')
    expect(filter({ deny: { tools: ['b'] } }).listed('tools', tools)).toBe('[{"name":"a"}]')
  })
})

describe('a call that names a hidden entry', () => {
  const of = filter({ deny: { tools: ['rm'], resources: ['x://secret/*'], prompts: ['p'] } })
  const refused = (method: string, params: unknown): unknown => {
    const outcome = of.refusal({ method, params: toJsonText(params) })
    return outcome?.kind === 'error' ? JSON.parse(outcome.error) : outcome
  }

  it.each([
    ['tools/call', { name: 'rm', arguments: {} }, { code: -32_602, message: 'Unknown tool: rm' }],
    ['prompts/get', { name: 'p' }, { code: -32_602, message: 'Unknown prompt: p' }],
    [
      'resources/read',
      { uri: 'x://secret/1' },
      { code: -32_002, message: 'Resource not found', data: { uri: 'x://secret/1' } },
    ],
    ['resources/subscribe', { uri: 'x://secret/1' }, { code: -32_002 }],
    ['completion/complete', { ref: { type: 'ref/prompt', name: 'p' } }, { code: -32_602 }],
    ['completion/complete', { ref: { type: 'ref/resource', uri: 'x://secret/{id}' } }, { code: -32_002 }],
  ])('%s %j gets the error for a missing entry', (method, params, expected) => {
    expect(refused(method, params)).toMatchObject(expected)
  })

  it.each([
    ['tools/call', { name: 'ls' }],
    ['tools/call', {}],
    ['resources/read', { uri: 'x://open' }],
    ['completion/complete', { ref: { type: 'ref/prompt', name: 'q' } }],
    ['completion/complete', { ref: 'p' }],
    ['tasks/get', { taskId: 'rm' }],
    ['constructor', { name: 'rm' }],
  ])('%s %j is not refused', (method, params) => {
    expect(of.refusal({ method, params: toJsonText(params) })).toBeNull()
  })

  it.each([
    ['tools/call', '{"name":7}'],
    ['tools/call', '{"name":["rm"]}'],
    ['tools/call', '{"name":"ls","Name":"rm"}'],
    ['tools/call', '{"NAME":"rm"}'],
    ['tools/call', '{"name":"rm","name":"ls"}'],
    ['resources/read', '{"uri":{"x":1}}'],
    ['completion/complete', '{"ref":{"type":"ref/prompt","name":"q"},"Ref":{"type":"ref/prompt","name":"p"}}'],
    ['completion/complete', '{"ref":{"type":"ref/prompt","name":"q","Name":"p"}}'],
    ['completion/complete', '{"ref":{"type":"ref/resource","Type":"ref/prompt","uri":"x://open","name":"p"}}'],
  ])('%s %s is refused, because the server could read a different name', (method, params) => {
    const outcome = of.refusal({ method, params: asJsonText(params) })
    expect(outcome).toMatchObject({ kind: 'error', error: expect.stringContaining('-32602') as string })
  })

  it('is refused if the hidden name is a duplicate member written with escapes', () => {
    const params = asJsonText(String.raw`{"name":"ls","name":"\u0072m"}`)
    expect(of.refusal({ method: 'tools/call', params })).not.toBeNull()
  })
})
