import { expect, it } from 'vitest'
import { headlineOf, partsOfMessage } from '../../src/dashboard/core/message-text.ts'
import { plainFieldsOf, valueOf, withoutFallbacks } from '../../src/dashboard/core/schema-fields.ts'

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
