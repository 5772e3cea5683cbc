import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { readFilter } from '../../../../src/mcp/gateway/modern/listen-stream.ts'
import { RequestReader } from '../../../../src/mcp/gateway/modern/request.ts'
import { Tickets } from '../../../../src/mcp/gateway/modern/tickets.ts'
import { standardHeaders } from '../../../../src/mcp/protocol/modern-headers.ts'
import { metaKeys } from '../../../../src/mcp/protocol/modern.ts'
import { ClusterSecret } from '../../../../src/net/identity/secret.ts'
import { Sealer } from '../../../../src/state/sealer.ts'

const envelope = { [metaKeys.protocolVersion]: '2026-07-28', [metaKeys.clientCapabilities]: {} }
const reader = new RequestReader()
const read = (params: string) => reader.read({ method: 'tools/call', params }, standardHeaders('tools/call', params))

it('removes the envelope and nothing else, in any layout', async () => {
  const rest = fc.constantFrom(undefined, { progressToken: 0 })
  const order = fc.shuffledSubarray(['name', 'arguments', '_meta'], { minLength: 3 })
  const property = fc.property(
    fc.string({ unit: 'grapheme' }),
    fc.json(),
    rest,
    order,
    fc.nat(1),
    (name, args, _meta, names, indent) => {
      const params = { name, arguments: JSON.parse(args), _meta: { ...envelope, ..._meta } }
      const text = JSON.stringify(Object.fromEntries(names.map((each) => [each, params[each]])), null, indent)
      expect(JSON.parse(read(text).params)).toEqual({ ...params, _meta })
    },
  )
  await fc.assert(property)
  expect(read(`{"_meta":${JSON.stringify(envelope)},"name":"a","n":12345678901234567890}`).params).toContain(
    '12345678901234567890',
  )
})

it.each([
  ['protocolVersion', { _meta: [] }],
  ['clientCapabilities', { _meta: { ...envelope, [metaKeys.clientCapabilities]: null } }],
  ['clientInfo', { _meta: { ...envelope, [metaKeys.clientInfo]: 'me' } }],
  ['logLevel', { _meta: { ...envelope, [metaKeys.logLevel]: 'loud' } }],
  ['limited to', { _meta: { ...envelope, [metaKeys.clientCapabilities]: { a: 'x'.repeat(100_000) } } }],
  ['params.name', { name: 7 }],
  ['requestState', { requestState: {} }],
  ['inputResponses', { inputResponses: [] }],
])('names the cause of a malformed request: %s', (cause, change) => {
  expect(read(JSON.stringify({ name: 'a', _meta: envelope, ...change }))).toMatchObject({
    status: 400,
    code: -32_602,
    message: expect.stringContaining(cause),
  })
})

it.each([null, { toolsListChanged: 1 }, { resourceSubscriptions: 'a' }, { resourceSubscriptions: [1] }])(
  'refuses the filter %j',
  (notifications) => {
    expect(readFilter(JSON.stringify({ notifications }))).toMatch(/^params.notifications/)
  },
)

it('opens a requestState for equal arguments, in its own cluster, until it expires', () => {
  let now = 0
  const ticketsOf = (letter: string) =>
    new Tickets(new Sealer(null, () => [ClusterSecret.from(letter.repeat(32))]), { now: () => now })
  const holder = (args: string) => ({
    request: { method: 'tools/call', name: 'a', params: `{"arguments":${args}}` },
    scope: { path: '/mcp' },
    context: { principal: null },
  })
  const sealed = ticketsOf('a').sealState(holder('{"a":1,"b":2}'), { server: 's', own: 'x' })
  const retry = holder('{ "b": 2, "a": 1 }')
  expect(ticketsOf('a').openState(retry, sealed)).toEqual({ server: 's', own: 'x' })
  expect(ticketsOf('b').openState(retry, sealed)).toBe('invalid')
  expect(ticketsOf('a').openTask(retry, sealed)).toBeNull()
  now = 600_001
  expect(ticketsOf('a').openState(retry, sealed)).toBe('expired')
})
