import { expect, it } from 'vitest'
import { headlineOf, partsOfMessage } from '../../src/dashboard/core/message-text.ts'
import { entriesOf, plainFieldsOf, valueOf, withoutFallbacks } from '../../src/dashboard/core/schema-fields.ts'

it('submits no default for a prefilled control that was cleared', () => {
  const text = { type: 'string', default: 'everybody' }
  const properties = {
    cc: text,
    untouched: text,
    to: { type: 'array', items: { type: 'string' }, default: ['all'] },
    amount: { type: 'number', default: 100 },
    mail: { properties: { bcc: text }, default: {} },
  }
  const prefill = { cc: 'bo', to: ['cy'], amount: 5, mail: { bcc: 'di' } }
  const fields = withoutFallbacks(plainFieldsOf({ properties }, prefill), prefill)
  expect(valueOf(fields, {})).toEqual({ cc: '', to: [], mail: { bcc: '' } })
  expect(fields.find(({ name }) => name === 'amount').isRequired).toBe(true)
})

it('leaves out no prefilled choice that has a default', () => {
  const properties = {
    level: { enum: ['low', 'high'], default: 'low' },
    to: { type: 'array', items: { enum: ['a', 'b'] }, default: ['a'] },
  }
  const prefill = { level: 'high', to: ['b'] }
  const fields = withoutFallbacks(plainFieldsOf({ properties }, prefill), prefill)
  expect(fields[0].isRequired).toBe(true)
  expect(valueOf(fields, entriesOf(fields, { level: 'low' }))).toEqual({ level: 'low', to: [] })
})

function submittedUnchanged(schema, prefill) {
  const fields = withoutFallbacks(plainFieldsOf(schema, prefill), prefill)
  return { data: valueOf(fields, entriesOf(fields, prefill)), fields }
}

it.each([
  [{ type: 'string' }, ''],
  [{ type: 'string', pattern: '^[a-z]*$' }, ''],
  [{ type: 'array', items: { type: 'string' } }, []],
  [{ type: 'array', items: { enum: ['a'] } }, []],
  [{ type: ['string', 'null'] }, null],
  [{ anyOf: [{ type: 'integer' }, { type: 'null' }] }, null],
  [{ properties: { cc: { type: 'string' } }, required: ['cc'] }, { cc: '' }],
  [{ properties: { cc: { type: 'string' } } }, {}],
  [{ type: 'number' }, 0],
  [{ type: 'boolean' }, false],
])('submits the unchanged prefill of %j, which is %j', (note, value) => {
  for (const required of [[], ['note']])
    expect(submittedUnchanged({ properties: { note }, required }, { note: value }).data).toEqual({ note: value })
})

it('lets the browser submit a required text that was prefilled as empty', () => {
  const schema = { properties: { note: { type: 'string' } }, required: ['note'] }
  expect(submittedUnchanged(schema, { note: '' }).fields[0].isRequired).toBe(false)
})

it.each([
  [{ type: 'string', minLength: 1 }, ''],
  [{ type: 'string', format: 'email' }, ''],
  [{ type: 'string' }, null],
  [{ type: ['string', 'null'], enum: ['a'] }, null],
  [{ anyOf: [{ type: 'string' }, { type: 'integer' }] }, null],
  [{ properties: { cc: { type: 'string' } }, required: ['cc'] }, {}],
])('leaves out an empty prefill that %j would refuse', (note, value) =>
  expect(submittedUnchanged({ properties: { note } }, { note: value }).data).toEqual({}),
)

it.each([
  ['See https://a.test/7?x=1#c.', ['https://a.test/7?x=1#c']],
  ['[it](http://a.test/A_(b)), <https://b.test>', ['http://a.test/A_(b)', 'https://b.test']],
  ['javascript:alert(1) ftp://a.test https:// https://bank.test@other.test/', []],
  ['https://a.test/\u202Etxt', ['https://a.test/']],
])('finds the links in %j, and keeps its text', (message, links) => {
  const parts = partsOfMessage(message)
  expect(parts.flatMap(({ text, isLink }) => (isLink ? text : []))).toEqual(links)
  expect(parts.map(({ text }) => text).join('')).toBe(message)
})

it('takes the beginning of a message as its title', () => {
  expect(headlineOf('\nPay Bo?\nDetails')).toBe('Pay Bo? Details')
  expect(headlineOf('word '.repeat(50))).toMatch(/^(word ){19}word…$/)
})
