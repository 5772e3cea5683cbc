import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { evaluatePolicies, evaluateBriefly } from '../../../../src/features/security/policies/core/evaluate.ts'
import { PolicySet } from '../../../../src/features/security/policies/core/policy-set.ts'
import { apiFactsOf } from '../../../../src/features/security/policies/core/api-facts.ts'

const urlEncoded = 'application/x-www-form-urlencoded'
const typed = (type, text) => ({ headers: { 'Content-Type': type }, text })
const entry = (headers = {}, api = {}, operations = []) => apiFactsOf([api], { kind: 'http', headers }, operations)
const sending = (kind, mediaType, styles = {}) =>
  entry({}, { digest: 'd' }, [{ body: { kind, mediaType, styles }, query: {} }])

function verdict(when, given, api = entry(), properties = { multipart: { title: 'multipart' } }) {
  const policy = { name: 'p', tools: ['*'], when, deny: 'denied', approval: null, check: null, mode: 'enforce' }
  const rules = { ...new PolicySet([policy]).forTool('pay', 'post', undefined), api, inputSchema: { properties } }
  const [finding] = evaluatePolicies(rules, JSON.stringify({ arguments: { path: '/pay', ...given } }), null)
  return finding.reason ?? 'allowed'
}

const large = 'arguments.?body.amount.orValue(0) > 100'

it('gives a payment the same verdict in every form, whichever form the condition reads', async () => {
  const conditions = [
    ['arguments.?FORM.amount.orValue(0) > 100', ({ amount }) => amount > 100],
    ['has(arguments.FORM) && arguments.FORM.to.account != "42"', ({ to }) => to.account !== '42'],
    ['arguments.?FORM.to.account.orValue("").startsWith("4")', ({ to }) => to.account.startsWith('4')],
    ['cel.bind(a, arguments, a.?FORM.urgent.orValue(false) == true)', ({ urgent }) => urgent],
    ['arguments.?FORM.orValue({}).?amount.orValue(0) == 100', ({ amount }) => amount === 100],
  ]
  const payments = fc.record({
    amount: fc.integer({ min: 98, max: 102 }),
    urgent: fc.boolean(),
    to: fc.record({ account: fc.constantFrom('42', '43', '7', 'a&b') }),
  })
  const forms = fc.constantFrom('body', 'form', 'multipart')
  await fc.assert(
    fc.property(payments, fc.constantFrom(...conditions), forms, (payment, [when, applies], form) => {
      const flat = { amount: `${payment.amount}`, urgent: `${payment.urgent}`, 'to[account]': payment.to.account }
      const spellings = [
        { body: payment },
        { form: payment },
        { multipart: payment },
        { base64: btoa(JSON.stringify(payment)) },
        { text: JSON.stringify(payment) },
        typed('application/vnd.api+json; charset=UTF-8', JSON.stringify(payment, null, 2)),
        typed(urlEncoded, new URLSearchParams(flat).toString()),
        ...(form === 'body' ? [{ form: flat }] : []),
      ]
      const verdicts = spellings.map((given) => verdict(when.replaceAll('FORM', form), given))
      expect(verdicts).toEqual(spellings.map(() => (applies(payment) ? 'denied' : 'allowed')))
    }),
  )
})

describe('a body that servers read in several ways', () => {
  it.each([
    [{ form: { amount: [500] } }, /^denied/],
    [{ form: { Amount: 500 } }, /differs only in case/],
    [{ multipart: { Amount: 500, scan: { file: 'a' } } }, /differs only in case/],
    [{ form: { ' amount': 500 } }, /in different ways/],
    [{ text: '{"Amount":500}' }, /differs only in case/],
    [{ text: '{"amount":500,"amount":1}' }, /is repeated/],
    [{ text: '{"amount":100.00000000000000001}' }, /64-bit float/],
    [{ text: '\uFEFF{"amount":500}' }, /not valid JSON/],
    [typed(urlEncoded, '{"amount":500} and more'), /not valid JSON/],
    [typed(urlEncoded, 'a=1;amount=500'), /begin a new field/],
    [typed(urlEncoded, '%61mount=500'), /^denied/],
    [typed(urlEncoded, '?amount=500'), /in different ways/],
    [{ body: { note: '&amount=500&' }, headers: { 'content-type': urlEncoded } }, /^denied/],
    [{ body: { note: '&amount=500&' } }, /^allowed/],
    [typed('application/json; charset=utf-7', '{"+AGE-mount":500}'), /charset is unknown/],
  ])('%j', (given, expected) => expect(verdict(large, given)).toMatch(expected))

  it('is evaluated with each value of a repeated name', () => {
    const when = 'arguments.?form.role.orValue("") == "admin"'
    expect(verdict(when, { form: { role: ['user', 'admin'] } })).toBe('denied')
    expect(verdict(when, { form: { role: ['user', 'guest'] } })).toBe('allowed')
    for (const to of [['a'], ['a', 'b']])
      expect(verdict('arguments.?body.to.orValue([]).exists(x, x == "c")', { form: { to } })).toBe('allowed')
  })

  it("takes the entry's content type", () => {
    const api = entry({ 'Content-Type': urlEncoded })
    expect([5, 500].map((amount) => verdict(large, { text: `amount=${amount}` }, api))).toEqual(['allowed', 'denied'])
  })
})

it.each([typed('application/xml', '<p><amount>500</p>'), { text: 'amount: 500' }, { text: '{"amount":' }])(
  'denies %j only where the verdict depends on its fields',
  (given) => {
    expect(verdict(`arguments.path == "/pay" && ${large}`, given)).toMatch(/cannot be decoded.*send JSON in body/)
    expect(verdict(`arguments.path == "/other" && ${large}`, given)).toBe('allowed')
    expect(verdict(`${large} && arguments.path == "/other"`, given)).toBe('allowed')
  },
)

it.each([
  ['arguments.?body.force.orValue(false) == true || arguments.?query.force.orValue("") == "true"', { force: true }],
  ['arguments.?body.to.id.orValue(0) in [1, 2] || arguments.path.endsWith("1")', { to: { id: 1 } }],
  ['7 in arguments.?body.ids.orValue([]) || arguments.?body.name.orValue("") == "7"', { ids: [6, 7] }],
])('gives a field the type with which %s compares it', (when, fields) => {
  for (const form of ['body', 'form', 'multipart']) expect(verdict(when, { [form]: fields })).toBe('denied')
})

it.each([
  'arguments.form.account != arguments.query.account',
  '!(arguments.form.account in "41,42,43".split(","))',
  'type(arguments.form.account) != string',
])('leaves the strings of a form as they are for %s', (when) => {
  expect(verdict(when, { form: { account: '42' }, query: { account: '42' } })).toBe('allowed')
})

it.each([
  '[backup] It has finished: 500 files.',
  '[2027-01-02] Done',
  'The amount is due',
  'Check the amount.',
  'See https://example.org/a%20b',
  'Saved in C:\\Users\\xavier',
])('finds no fields in the prose %j', (text) => expect(verdict(large, { text })).toBe('allowed'))

it.each([
  '%61mount=500',
  '%u0061mount=500',
  '"\\x61mount": 500',
  '"\\u0061mount": 500',
  '"\\U00000061mo\\\n  unt": 500',
])('finds the escaped field in %j', (text) => expect(verdict(large, { text })).toContain('cannot be decoded'))

describe.each([undefined, 'text/plain; charset=utf-8', 'text/markdown'])('plain text of the type %s', (type) => {
  const judged = (text, when = large, api = entry()) => verdict(when, type ? typed(type, text) : { text }, api)

  it.each([
    'Amount: 50 EUR',
    'AMOUNT=5000',
    '[2027-01-02] Amount: 50 EUR',
    '[1] Invoice {42}, Amount: 50',
    'amount\n======\n\n| amount | 50 |',
    'We have paid the amount, and the amount (net) is 50',
    'tax_amount: 5, tax-amount=5, amounts: 5, <amount-due>',
    '<b>Amount</b> is <i>500</i>',
    '<p>The Amount is 500</p>',
    '<p><b>Amount</b>: 500</p>',
    '<table><tr><th>Amount</th></tr><tr><td class="amount">500</td></tr></table>',
    '<!DOCTYPE html><html><body><h1>Amount</h1>&nbsp;</body></html>',
    '<ada@example.org> wrote: Amount: 500',
    'Subject: =?utf-8?B?SGk=?=',
  ])('has no field in %j', (text) => expect(judged(text)).toBe('allowed'))

  it.each([
    'amount: 50',
    'to=a&amount=500',
    "to: a\n'amount' = 500",
    'data: {\\"amount\\": 500}',
    '&quot;amount&quot;: 500',
    '<p><amount>500</amount></p> and more',
    '<p>amount: 500</p>',
    '<p amount="500"/>',
    `<Pay data='{"amount":500}'/>`,
    '<Pay><![CDATA[<amount>500</amount>]]></Pay>',
    '<Pay><!-- <a &amount=500& > --></Pay>',
    '&lt;amount value="500"/>',
    'amount%3D500',
  ])('has the field in %j', (text) => expect(judged(text)).toMatch(/it is plain text, and it has "amount"/))

  it.each([
    ['<Pay><Amount>500</Amount></Pay>', 'denied'],
    ['\uFEFF<?xml version="1.0"?>\n<Pay Amount="500"/>\n', 'denied'],
    ['<p><Amount>500</Amount></p>', 'denied'],
    ['<p Amount="500"/>', 'denied'],
    ['<Pay><Field name="Amount">500</Field></Pay>', 'cannot be decoded'],
    ['<Pay><Name>Amount</Name><Value>500</Value></Pay>', 'cannot be decoded'],
    ['<Pay><Title>Amount</Title><Value>500</Value></Pay>', 'cannot be decoded'],
    ['<Pay><Field title="Amount">500</Field></Pay>', 'cannot be decoded'],
    ['<Pay amount="50"/>', 'allowed'],
    ['<Pay><Amount>50</Amount></Pay>', 'allowed'],
    ['<pay><amount>50</amount></pay>', 'allowed'],
    ['<!DOCTYPE Pay [<!ENTITY n "500">]><Pay><Amount>&n;</Amount></Pay>', 'cannot be decoded'],
    [`${'<a>'.repeat(60)}<Amount>500</Amount>${'</a>'.repeat(60)}`, 'cannot be decoded'],
  ])('is checked as XML if it is the document %j', (text, expected) => {
    expect(judged(text)).toContain(expected)
    expect(verdict(large, typed('application/xml', text))).toContain(expected)
  })

  it.each([
    '<html><o:p>Hi</o:p><table><tr><th>Amount</th></tr></table></html>',
    '<div><svg width="1"/><h2>Amount</h2></div>',
    '<TABLE><TR><TH>Amount</TH></TR></TABLE>',
    '<rss><channel><item><title>Amount</title></item></channel></rss>',
    '<speak>The <emphasis>amount</emphasis> is due</speak>',
  ])('takes no heading in %j for the name of a field, unless it is sent as XML', (text) => {
    expect(judged(text)).toBe('allowed')
    expect(verdict(large, typed('application/xml', text))).toContain('cannot be decoded')
  })

  it('has a nested field by its whole name', () => {
    const when = 'arguments.?body.to.name.orValue("") == "x"'
    for (const text of ['to: x', 'to.name=x', 'to%5Bname%5D=x']) expect(judged(text, when)).toContain('plain text')
    expect(judged('name: x', when)).toBe('allowed')
  })

  it('has the words of a condition that reads the whole body', () => {
    const when = 'arguments.?body.orValue({}).exists(key, key == "amount")'
    expect(judged('Amount: 50', when)).toBe('allowed')
    expect(judged('amount: 50', when)).toContain('plain text')
  })

  it('is searched for any spelling if it begins as a JSON object, or the entry may set another type', () => {
    for (const text of ['{"Amount":500} and more', '[1, {"Amount":500}'])
      expect(judged(text)).toContain('not valid JSON')
    expect(judged('amount\n500', large, apiFactsOf([{}], undefined))).toContain('cannot be decoded')
  })

  it('is covered by a condition on text', () =>
    expect(judged('Amount: 5000', `${large} || arguments.?text.orValue("").matches("(?i)amount")`)).toBe('denied'))
})

it.each([
  typed('text/csv', 'tax amount,amount\n500,5'),
  typed('text/csv', 'id;"tax amount";amount (net)\n1;500;500'),
  typed('text/csv', 'tax amount\n500.5'),
  typed('text/csv', 'id,tax amount\n1,500 EUR'),
  typed('text/xml', '<p><tax-amount>500</tax-amount></p>'),
])('matches a column or an element only by its whole name: %j', (given) =>
  expect(verdict(large, given)).toBe('allowed'),
)

it.each([' ', '   ', ':', '^', '~', '\u0001'])('denies a table with the field and the delimiter %j', (delimiter) => {
  const table = (header) => typed('text/csv', `${header}\n1\n2 500 x`.replaceAll(' ', delimiter))
  expect(verdict(large, table('id amount note'))).not.toBe('allowed')
  expect(verdict(large, table('id weight note'))).toBe('allowed')
})

it.each([
  ['text/csv', (amounts) => `amount\n${amounts.join('\n')}`],
  ['text/xml', (amounts) => `<all>${amounts.map((each) => `<p amount="${each}"/>`).join('')}</all>`],
  ['application/x-ndjson', (amounts) => amounts.map((each) => `{"amount":${each}}`).join('\n')],
])('evaluates each of 8,000 different records in %s', (type, write) => {
  const amounts = Array.from({ length: 8000 }, (_, index) => index / 100)
  expect(verdict(large, typed(type, write(amounts)))).toBe('allowed')
  expect(verdict(large, typed(type, write([...amounts, 500])))).toBe('denied')
})

it('leaves a call to another thread if it is long, has many rows, or its condition is costly', () => {
  function briefly(when, given, mode = 'enforce') {
    const policy = { name: 'p', tools: ['*'], when, deny: 'denied', approval: null, check: null, mode }
    const rules = { ...new PolicySet([policy]).forTool('pay', 'post', undefined), api: entry() }
    return evaluateBriefly(rules, JSON.stringify({ arguments: { path: '/pay', ...given } }), null)?.[0].effect
  }
  const ids = Array.from({ length: 1000 }, (_, index) => index / 100)
  const costly = 'arguments.body.all(a, arguments.body.all(b, a + b >= 0.0))'
  expect(briefly(large, typed('text/csv', 'amount\n5\n500'))).toBe('deny')
  expect(briefly('arguments.path == "/other"', { text: 'a'.repeat(100_000) })).toBe('none')
  expect(briefly('arguments.path == "/other"', { text: 'a'.repeat(600_000) })).toBeUndefined()
  expect(briefly(large, { text: 'a'.repeat(100_000) })).toBeUndefined()
  for (const mode of ['enforce', 'report']) {
    expect(briefly(large, typed('text/csv', `amount\n${ids.join('\n')}`), mode)).toBeUndefined()
    for (const given of [{ body: ids }, { text: JSON.stringify(ids) }])
      expect(briefly(`has(arguments.body) && ${costly}`, given, mode)).toBeUndefined()
  }
})

it('shows a condition on text what is sent', () => {
  const when = 'arguments.?text.orValue("").contains("DROP TABLE")'
  for (const given of [{ body: 'DROP TABLE a' }, { form: { q: 'DROP TABLE a' } }])
    expect(verdict(when, given)).toBe('denied')
  expect(verdict(when, { form: { q: 'SELECT 1' } })).toBe('allowed')
})

it.each([
  'has(arguments.text) || has(arguments.form)',
  '"form" in arguments',
  'arguments.?form.hasValue()',
  'arguments.?text.orValue("") != ""',
  'size(arguments.?form.orValue({})) > 0',
  `has(arguments.form) || ${large}`,
])('lets %s forbid only that form', (when) => expect(verdict(when, { body: { amount: 5 } })).toBe('allowed'))

it("leaves the arguments of an MCP server, and a document's parameters, as they are", () => {
  const document = sending('form', urlEncoded)
  for (const api of [null, document]) expect(verdict(large, { text: '{"amount":500}' }, api)).toBe('allowed')
  expect(verdict('arguments.?body.to.sum.orValue(0) > 1', { body: { 'to[sum]': 5 } }, document)).toBe('denied')
})

it("evaluates a document's form even if a field exceeds the limits, as one in JSON may", () => {
  const document = sending('form', urlEncoded, { meta: { style: 'json', explode: false } })
  const judged = (body) => verdict('arguments.?body.to.sum.orValue(0) > 1', { body }, document)
  const meta = { ['k'.repeat(300)]: 1 }
  expect(judged({ 'to[sum]': 5, meta })).toBe('denied')
  expect(judged({ 'to[sum]': 1, meta })).toBe('allowed')
  expect(judged({ 'to[sum]': 5, to: meta })).toContain('cannot be decoded')
})

describe.each([
  ['without a document', entry()],
  ['with a document', entry({}, { digest: 'd' })],
])('files %s', (_, api) => {
  const attached = (text) => ({ filename: 'a', base64: btoa(text) })
  const streamed = [{ file: 'a' }, { multipart: { f: { file: 'a' } } }]
  const holding = (text) => [
    { base64: btoa(text) },
    { base64: btoa(`\xFF${text}`) },
    { multipart: { f: text } },
    { multipart: { f: attached(text) } },
  ]
  const [text, form] = api.forms.length > 1 ? ['text', 'form'] : ['body', 'body']

  it('do not get past a policy that forbids forms of a body', () => {
    for (const given of [...holding('a'), ...streamed])
      expect(verdict(`has(arguments.${text}) || has(arguments.${form})`, given, api)).not.toBe('allowed')
  })

  it.each(['toJson(arguments)', `toJson(arguments.?${text}.orValue(""))`])(
    'do not get past a search in %s',
    (where) => {
      const when = `${where}.contains("DROP TABLE")`
      for (const given of [...holding('DROP TABLE a'), ...streamed])
        expect(verdict(when, given, api)).not.toBe('allowed')
      expect(verdict(when, { multipart: { f: attached('hello') } }, api)).toBe('allowed')
    },
  )

  it.each([
    [{ multipart: { amount: 5, scan: { file: 'a' } } }, true],
    [{ multipart: { amount: '500', scan: { file: 'a' } } }, false],
    [{ multipart: { Amount: 500, meta: { ['k'.repeat(300)]: 1 }, scan: { file: 'a' } } }, false],
    [{ multipart: { amount: attached('500') } }, false],
    [{ base64: btoa('{"amount":500}') }, false],
    [{ base64: Buffer.from('{"amount":500}', 'utf16le').toString('base64') }, false],
    [{ file: 'a' }, false],
    [{ body_file: 'a' }, false],
  ])('are evaluated by their fields: %j', (given, isAllowed) => {
    expect(verdict(large, given, api) === 'allowed').toBe(isAllowed)
    expect(verdict(`${large} && arguments.path == "/other"`, given, api)).toBe('allowed')
  })

  it('stay files for a condition on multipart', () => {
    const when = 'arguments.multipart.scan.filename != "a" || arguments.multipart.?role.orValue("") == "admin"'
    const judged = (more) => verdict(when, { multipart: { scan: attached('1'), ...more } }, api)
    expect(judged({})).toBe('allowed')
    expect(judged({ role: attached('admin') })).toContain('is a file')
    expect(verdict(`!has(arguments.multipart) && ${large}`, { multipart: { amount: 500 } }, api)).toBe('allowed')
  })

  it("can be exempted, and are not confused with a document's parameter", () => {
    expect(verdict(`!has(arguments.file) && ${large}`, { file: 'a' }, api)).toBe('allowed')
    expect(verdict(large, { file: 'a' }, api, { file: { type: 'string' } })).toBe('allowed')
  })
})

it('evaluates the forms of both versions while an update changes the document', () => {
  const next = { digest: 'next', files: true }
  const during = (...other) => apiFactsOf([next, ...other], { kind: 'http', headers: {} })
  expect(verdict(large, { text: '{"amount":500}' }, during({ digest: null }))).toBe('denied')

  const policy = { name: 'p', tools: ['*'], when: large, deny: 'denied', approval: null, check: null, mode: 'enforce' }
  const rules = {
    ...new PolicySet([policy]).forTool('pay', 'post', undefined),
    inputSchema: { properties: { base64: {} } },
  }
  const params = JSON.stringify({ arguments: { base64: btoa('{"amount":500}') } })
  const effects = [during(), during({ digest: 'earlier' })].map(
    (api) => evaluatePolicies({ ...rules, api }, params, null)[0].effect,
  )
  expect(effects).toEqual(['none', 'deny'])
})

describe('other text', () => {
  const total = 'arguments.?body.net_total.orValue(0) > 100'
  const parts = (name) => `--b\r\nContent-Disposition: form-data; ${name}\r\n\r\n500\r\n--b--\r\n`

  it.each([
    typed('application/atom+xml', '<?xml version="1.0" encoding="UTF-8"?><entry><title>500</title></entry>'),
    typed('text/xml', '<?xml version="1.0" encoding="utf-16"?><note>A &amp; B, the net_total</note>'),
    typed('text/xml', '<!DOCTYPE p SYSTEM "p.dtd"><p><!-- net_total --><![CDATA[a]]>&#233;</p>'),
    typed('text/csv', 'name,"Home town"\r\nAda,London'),
    typed('text/csv; charset=shift_jis', 'a,500'),
    typed('text/html', '<!DOCTYPE html><p>Caf&eacute;<!-- a -->'),
    typed('application/yaml', 'to: a'),
    typed('multipart/form-data; boundary=b', parts('name="to"')),
  ])('lacks the fields that it does not name: %j', (given) => {
    expect(verdict(total, given)).toBe('allowed')
    expect(verdict('arguments.?body.orValue({}).?net_total.orValue(0) > 100', given)).toBe('allowed')
    expect(verdict('has(arguments.body) && arguments.body.amount > 100', given)).toBe('allowed')
    expect(verdict('has(arguments.body) && !has(arguments.body.dryRun)', given)).toBe('denied')
    expect(verdict('toJson(arguments.?body.orValue({})).matches("[0-9]{16}")', given)).toContain('cannot be decoded')
  })

  it.each([
    typed('text/xml', '<p><net-total>500</net-total></p>'),
    typed('text/xml', '<p a:NetTotal="500"/>'),
    typed('text/csv', 'to,Net total\na,5\nb,500'),
    typed('text/csv', 'to,"ne"t_total\na,500'),
    typed('application/x-ndjson', '{"net_total":5}\n{"net_total":500}\n'),
    typed(`${urlEncoded}; charset=iso-2022-jp`, 'net_%1B(Btotal=500'),
  ])('has a field in another spelling: %j', (given) => expect(verdict(total, given)).toBe('denied'))

  it.each([
    typed('text/xml', '<field name="n&#101;t_total">500</field>'),
    typed('text/xml', '<!DOCTYPE p SYSTEM "p.dtd"><p>&field;</p>'),
    typed('text/xml', '<!DOCTYPE p [<!ATTLIST p net_total CDATA "500">]><p/>'),
    typed('text/xml', '<!DOCTYPE p [<!ENTITY a "total">]><p name="net_&a;"/>'),
    typed('text/xml', '<name>ne<?a?>t_total</name>'),
    typed('text/xml', '<p><net_total value="500"/></p>'),
    typed('text/xml', '<?xml version="1.0" encoding="utf-7"?><p +AG4-et_total="500"/>'),
    typed('text/xml', '<net_total/>'.replaceAll(/./g, '$&\0')),
    { text: 'net_total=500'.replaceAll(/./g, '$&\0') },
    typed('text/plain; charset=iso-2022-jp', 'net_\x1B(Btotal=500'),
    typed('text/csv', 'net_total,500'),
    typed('text/csv', 'Net total,500'),
    typed('text/csv', 'Report\nto;net_total\na;500'),
    typed('application/jwt', `e30.${btoa('{"net_total":500}')}.`),
    typed('multipart/form-data; boundary=b', parts('name="net_\\total"')),
    typed('multipart/form-data; boundary=b', parts('name*0=net_; name*1=total')),
  ])('may hide a field: %j', (given) => expect(verdict(total, given)).toContain('cannot be decoded'))
})

it.each([
  [typed('text/xml', '<p dryRun="true"/>'), 'allowed'],
  [typed('text/xml', '<p><unread dryRun="true"/></p>'), 'denied'],
  [typed('text/csv', 'id,dryRun\n1,true\n2,true'), 'allowed'],
  [typed('text/csv', 'id,dryRun\n1,true\n2,'), 'denied'],
])('finds a required field only in the root element or in every row: %j', (given, expected) => {
  expect(verdict('has(arguments.body) && !has(arguments.body.dryRun)', given)).toBe(expected)
})

it('keeps what a form leaves out, such as an empty list or map', () => {
  const document = sending('form', urlEncoded, { extra: { style: 'form', explode: true } })
  const when = 'has(arguments.body.extra.force) || "a" in arguments.body.tags'
  expect(verdict(when, { body: { extra: {}, tags: [] } }, document)).toBe('allowed')
})

it('counts the items of a list, although a list of one is sent like its item', () => {
  for (const place of ['form', 'query'])
    for (const count of [1, 2, 3])
      expect(verdict(`size(arguments.${place}.to) > 2`, { [place]: { to: Array(count).fill('ada') } })).toBe(
        count > 2 ? 'denied' : 'allowed',
      )
})

it.each([
  ['arguments.query["page[size]"] > 100', { 'page[size]': 5 }, { page: { size: 500 } }],
  ['arguments.query[?"filter[org]"].orValue("") != "acme"', { 'filter[org]': 'acme' }, { 'filter[org]': 'x' }],
  ['size(arguments.query["to[]"]) > 2', { 'to[]': ['ada'] }, { 'to[]': ['a', 'b', 'c'] }],
  ['arguments.query.exists(k, k != "q" && !k.startsWith("page["))', { 'page[size]': 5 }, { 'sort[by]': 'a' }],
  [
    'has(arguments.query.page) && arguments.query.page.size > 9 || "page[x]" in arguments.query',
    {},
    { 'page[size]': 10 },
  ],
  ['size(arguments.query) == 0 || has(arguments.query.all)', { id: 7 }, { id: [] }],
  ['arguments.query.labels != ["a"]', { labels: ['a'] }, { labels: ['b'] }],
  ['arguments.query.labels != ["a", "b"]', { labels: ['a', 'b'] }, { labels: ['a'] }],
  ['"vip" in arguments.query.?tags.orValue([])', { 'tags[1]': 'new' }, { 'tags[1]': 'vip' }],
  ['arguments.query.?to.id.orValue("") == "x"', { 'to.id': 'y' }, { 'to.id': 'x' }],
  ['arguments.query.labels["a.b"] != "x"', { labels: { 'a.b': 'x' } }, { labels: { 'a.b': 'y' } }],
  ['arguments.query.?force.orValue(false) == true', { force: 0 }, { force: 1 }],
  ['arguments.query.?force.orValue(false) == true', { force: 'False' }, { force: 'True' }],
  ['arguments.query.?items.orValue([]).exists(i, i.?sum.orValue(0) > 9)', { 'a.b': 10 }, { 'items[0].sum': 10 }],
])('evaluates the fields of a query and a form as %s spells them', (when, harmless, forbidden) => {
  for (const place of ['query', 'form']) {
    const judged = (fields) => verdict(when.replaceAll('query', place), { [place]: fields })
    expect(judged(harmless)).toBe('allowed')
    expect(judged(forbidden)).not.toBe('allowed')
  }
})

it('counts fields that a condition does not name if it tests for an empty body', () => {
  const when = 'size(arguments.?body.orValue({})) > 0 && !has(arguments.body.dryRun)'
  for (const given of [{ form: { id: 7 } }, typed(urlEncoded, 'id=7')]) expect(verdict(when, given)).toBe('denied')
})

it("does not take JSON for a form on a node whose file lacks the server's entry", () => {
  const elsewhere = apiFactsOf([{}], undefined)
  for (const when of ['arguments.body.amount > 100', 'arguments.body.?amount.orValue(0) != 5']) {
    expect(verdict(when, { body: { amount: 5, link: '/?a=1&amount-due=2' } }, elsewhere)).toBe('allowed')
    expect(verdict(when, { body: { amount: 5, note: '&amount=500&' } }, elsewhere)).toBe('denied')
  }
})

it('lets several policies evaluate thousands of JSON lines', () => {
  function effects(when, lineAt) {
    const policy = { name: 'p', tools: ['*'], when, deny: 'denied', approval: null, check: null, mode: 'enforce' }
    const rules = { ...new PolicySet([policy, policy, policy]).forTool('pay', 'post', undefined), api: entry() }
    const text = Array.from({ length: 3000 }, (_, id) => JSON.stringify({ id, ...lineAt(id) })).join('\n')
    return evaluatePolicies(rules, JSON.stringify({ arguments: { path: '/bulk', text } }), null).map(
      ({ effect }) => effect,
    )
  }
  expect(effects(large, () => ({ amount: 5 }))).toEqual(['none', 'none', 'none'])
  expect(effects(large, (id) => ({ amount: id === 2000 ? 500 : 5 }))).toEqual(['deny', 'deny', 'deny'])
  expect(effects(`arguments.path == "/pay" && ${large}`, (id) => ({ amount: id }))).toEqual(['none', 'none', 'none'])
})

it('finds a key in another case after a default', () => {
  const when = 'arguments.?body.orValue({}).?force.orValue(false)'
  expect(verdict(when, { body: { Force: true } }, null)).toContain('differs only in case')
})

it('needs a document only if the verdict depends on how its operation sends the call', () => {
  const judged = (when, given) => verdict(when, given, entry({}, { digest: 'd' }, null), { id: { type: 'integer' } })
  expect(judged(large, { body: { amount: 5 } })).toContain('has not read')
  expect(judged(`arguments.id == 2 && ${large}`, { id: 1, body: { amount: 5 } })).toBe('allowed')
  expect(judged('arguments.id == 2', { id: 1, filter: { a: 1 } })).toContain('has not read')
})

it('checks XML that is sent with the content type of a form', () =>
  expect(verdict(large, typed(urlEncoded, '<Pay><Amount>500</Amount></Pay>'))).not.toBe('allowed'))
