/**
 * Generated calls pass through the real policy and the real request builder. Decoders that the policy does not use then
 * read what would be sent. A request with the forbidden value must be denied, and any other must be allowed.
 */
import { parse as parseQuery } from 'node:querystring'
import { parse as parseCsv } from 'csv-parse/sync'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { parseServerEntry } from '../../../../src/config/server-entry.ts'
import { apiFactsOf, encodingsIn } from '../../../../src/features/security/policies/core/api-facts.ts'
import { evaluatePolicies } from '../../../../src/features/security/policies/core/evaluate.ts'
import { PolicySet } from '../../../../src/features/security/policies/core/policy-set.ts'
import { methodTools } from '../../../../src/mcp/upstream/api/method-tools.ts'
import { operationTools } from '../../../../src/mcp/upstream/api/operation-tools.ts'
import { RequestRules } from '../../../../src/mcp/upstream/api/request-rules.ts'
import { joinPairs } from '../../../../src/mcp/upstream/api/values.ts'
import { scaled } from '../../../scale.ts'
import { tableOf } from '../../../integration/mcp/upstream/api/api-under-test.ts'

const urlEncoded = 'application/x-www-form-urlencoded'
const typed = (type, text) => ({ headers: { 'content-type': type }, text })

/** `@` stands for the place of the fields. `forbids` gets the fields as text, each with all its values. */
const conditions = [
  { when: '@.?amount.orValue(0) > 100', forbids: ({ amount }) => amount > 100 },
  { when: '@.?role.orValue("") == "admin"', forbids: ({ role }) => `${role}` === 'admin' },
  {
    when: '@.?code.orValue("").startsWith("4") && @.?force.orValue(false) == true',
    forbids: ({ code, force }) => `${code}`.startsWith('4') && `${force}` === 'true',
  },
  {
    when: '"vip" in @.?tags.orValue([]) && @.?force.orValue(false) == true',
    forbids: ({ tags = [], force }) => tags.includes('vip') && `${force}` === 'true',
  },
]

const decoys = ['The amount is due', '&amount=500&', 'a;role=admin', '<amount>500</amount>', 'é, "x"\n', '<!-- ]]>']
const payments = fc.record(
  {
    amount: fc.constantFrom(5, 100, 500),
    role: fc.constantFrom('user', 'admin'),
    code: fc.constantFrom('42', '7', '4x'),
    force: fc.boolean(),
    tags: fc.constantFrom(['vip'], ['new'], ['new', 'vip'], ['a', 'b']),
    note: fc.constantFrom(...decoys),
  },
  { requiredKeys: ['note'], noNullPrototype: true },
)

const entriesOf = (fields) =>
  Object.entries(fields).flatMap(([name, value]) => [value].flat().map((v) => [name, String(v)]))
const mapValues = (map, change) =>
  Object.fromEntries(Object.entries(map).map(([key, value]) => [key, change(value, key)]))

/** Spellings that differ as JSON and are the same in a form. A condition on such a value may fail, which denies. */
function disguised(fields, pick) {
  const spellings = { role: (v) => [v, [v]], force: (v) => [v, `${v}`] }
  return mapValues(fields, (value, name) => pick(spellings[name]?.(value) ?? [value]))
}

function xmlOf(fields, pick) {
  const escaped = (text) => text.replaceAll(/[<>&"\n]/g, (each) => `&#${each.codePointAt(0)};`)
  const contentOf = (text) =>
    pick([
      escaped(text),
      text.replaceAll(/[^]/g, (each) => `&#x${each.codePointAt(0).toString(16)};`),
      `${escaped(text.slice(0, 1))}<!-- amount -->${escaped(text.slice(1))}`,
      `<![CDATA[${text.replaceAll(']]>', ']]]]><![CDATA[>')}]]>`,
    ])
  const entries = entriesOf(fields)
  const attribute = entries.find(([name]) => name === pick(['amount', 'role', 'none']))
  const elements = entries
    .filter((each) => each !== attribute)
    .map(([name, text]) => `<${name}>${contentOf(text)}</${name}>`)
  const payment = `<payment${attribute ? ` ${attribute[0]}="${attribute[1]}"` : ''}>${elements.join('\n')}</payment>`
  const declaration = pick([
    '',
    ...['UTF-8', 'ISO-8859-1', 'utf-16'].map((each) => `<?xml version="1.0" encoding="${each}"?>`),
  ])
  const doctype = pick(['', '<!DOCTYPE payment>', '<!DOCTYPE payment SYSTEM "payment.dtd">'])
  return declaration + doctype + pick([payment, `<envelope><body>${payment}</body></envelope>`])
}

/** It reads only what `xmlOf` writes. */
function readXml(text) {
  const references = (part) =>
    part.replaceAll(/&#(x?)(\w+);/g, (_, x, digits) => String.fromCodePoint(Number.parseInt(digits, x ? 16 : 10)))
  const plain = text.replaceAll(/<!\[CDATA\[([^]*?)\]\]>|<!--[^]*?-->/g, (_, data = '') =>
    data.replaceAll(/[<&]/g, (each) => `&#${each.codePointAt(0)};`),
  )
  const found = [...plain.matchAll(/<(\w+)>([^<]*)<\/\1>/g), ...plain.matchAll(/<payment (\w+)="([^"]*)"/g)]
  return found.map(([, name, value]) => [name, references(value)])
}

function csvOf(fields, pick, hasHeader) {
  const delimiter = pick([',', ';'])
  const entries = entriesOf(fields).filter(([name]) => name !== 'tags' && (hasHeader || name !== 'note'))
  const line = (cells) =>
    cells
      .map((cell) => (/^\w+$/.test(cell) ? pick([cell, `"${cell}"`]) : `"${cell.replaceAll('"', '""')}"`))
      .join(delimiter)
  const rows = [
    ['id', ...entries.map(([name]) => name)],
    ['1', ...entries.map(([, value]) => value)],
  ]
  const text = (hasHeader ? rows : [rows[1], rows[1]]).map(line).join(pick(['\n', '\r\n']))
  return typed(pick(['text/csv', 'text/csv; charset=windows-1252', 'text/csv; charset=shift_jis']), text)
}

const kinds = { amount: 'integer', role: 'string', code: 'string', force: 'boolean', tags: 'array', note: 'string' }
const operation = (mediaType, content) => ({ requestBody: { content: { [mediaType]: content } } })

/** Moves some fields into the map `extra`, and declares some of the others. */
function split(fields, pick) {
  const [outer, extra, properties] = [{}, {}, {}]
  for (const [name, value] of Object.entries(fields)) {
    const place = pick([outer, extra])
    const isDeclared = pick([true, false])
    if (isDeclared) properties[name] = { type: kinds[name] }
    place[name] = isDeclared && place === outer ? value : disguised({ [name]: value }, pick)[name]
  }
  return { outer, extra, properties }
}

function withMap(mediaType, argument, encodings) {
  return (fields, pick) => {
    const { outer, extra, properties } = split(fields, pick)
    const schema = { type: 'object', properties: { ...properties, extra: { type: 'object' } } }
    const encoding = { extra: pick(fitting(encodings, extra)) }
    const given = { [argument]: { ...(mediaType === 'application/json' ? pickedFrom(fields, outer) : outer), extra } }
    return { post: operation(mediaType, { schema, encoding }), given }
  }
}

/** A delimited map cannot hold a list. */
const fitting = (styles, map) =>
  styles.filter(({ explode }) => explode !== false || !Object.values(map).some(Array.isArray))
const pickedFrom = (fields, names) => mapValues(names, (_, name) => fields[name])
const exploded = { style: 'form', explode: true }
const mapStyles = [
  exploded,
  { explode: true },
  { explode: false },
  { style: 'deepObject' },
  { contentType: 'application/json' },
]

/** Each gives the arguments, and with a document its operation. `places` are where a condition expects the fields. */
const spellings = {
  body: (fields) => ({ given: { body: fields } }),
  form: (fields, pick) => ({ given: { form: disguised(fields, pick) } }),
  multipart: (fields, pick) => ({ given: { multipart: disguised(fields, pick) } }),
  query: (fields, pick) => ({ given: { query: disguised(fields, pick) }, places: ['arguments.?query'] }),
  'JSON text': (fields, pick) => ({
    given: typed(pick(['text/plain', 'application/json']), JSON.stringify(fields, null, pick([0, 2]))),
  }),
  'JSON lines': (fields) => ({ given: typed('application/x-ndjson', `{"index":{}}\n${JSON.stringify(fields)}\n`) }),
  'form text': (fields, pick) => ({
    given: typed(
      pick([urlEncoded, `${urlEncoded}; charset=shift_jis`]),
      `${pick(['', 'a=1;b=2&', 'A=1&a=2&'])}${new URLSearchParams(entriesOf(fields)).toString()}`,
    ),
  }),
  XML: (fields, pick) => ({
    given: typed(pick(['text/xml', 'application/soap+xml; charset=utf-8']), xmlOf(fields, pick)),
  }),
  CSV: (fields, pick) => ({ given: csvOf(fields, pick, true) }),
  'CSV without a header': (fields, pick) => ({ given: csvOf(fields, pick, false), isHarmless: true }),
  "a document's JSON": withMap('application/json', 'body', [exploded]),
  "a document's form": withMap(urlEncoded, 'body', mapStyles),
  "a document's multipart": withMap('multipart/form-data', 'multipart', mapStyles),
  "a document's XML": (fields, pick) => ({
    post: operation('application/xml', {}),
    given: { body: xmlOf(fields, pick) },
  }),
  "a document's exploded map": (fields, pick) => {
    const { outer, extra } = split(fields, pick)
    const schema = { type: 'object', properties: { extra: { type: 'object' } } }
    const post = operation(urlEncoded, { schema, encoding: { extra: exploded } })
    return { post, given: { body: { ...outer, extra } }, places: ['arguments.?body.?extra'] }
  },
  "a document's query": (fields, pick) => {
    const { outer, extra } = split(fields, pick)
    const declared = Object.keys(outer).map((name) => ({ name, in: 'query', schema: { type: kinds[name] } }))
    const map = {
      name: 'extra',
      in: 'query',
      schema: { type: 'object' },
      ...pick(fitting(mapStyles.slice(0, 4), extra)),
    }
    return {
      post: { parameters: [...declared, map] },
      given: { ...pickedFrom(fields, outer), extra },
      places: ['arguments'],
    }
  },
}

function memoized(make) {
  const made = new Map()
  return (key) => made.get(key) ?? made.set(key, make(key)).get(key)
}

const serverOf = memoized(
  (openapi) => parseServerEntry('s', { url: 'http://api.test', api: { files: true, openapi } }).server,
)

const rulesOf = memoized((when) => {
  const policy = { name: 'p', tools: ['*'], when, deny: 'No', approval: null, check: null, mode: 'enforce' }
  return new PolicySet([policy]).forTool('s', 'post', undefined)
})

function toolOf(post) {
  const server = serverOf(post && 'document.json')
  const rules = new RequestRules(server)
  const table = post && tableOf({ openapi: '3.1.0', paths: { '/pay': { post: { operationId: 'post', ...post } } } })
  const tool = (table ? operationTools({ table, sign: String }, rules) : methodTools(rules)).get('post')
  const facts = apiFactsOf([server.api], server.link, table ? [encodingsIn(table).get('post')] : [])
  return { tool, rules, facts, inputSchema: JSON.parse(tool.definition()).inputSchema }
}

/** The top-level fields that the API gets. */
async function received({ tool, rules }, given) {
  const request = tool.request(given, JSON.stringify(given.body), undefined)
  const type = rules.headersOf(request)['content-type']
  const text =
    request.body === null
      ? joinPairs(request.query)
      : (request.body.text ?? Buffer.concat(request.body.parts).toString())
  if (type === undefined || type.startsWith(urlEncoded)) return entriesOf(parseQuery(text))
  if (type.startsWith('multipart/'))
    return [...(await new Response(text, { headers: { 'content-type': type } }).formData())]
  if (type.includes('xml')) return readXml(text)
  if (type.includes('csv')) return parseCsv(text, { columns: true, delimiter: [',', ';'] }).flatMap(entriesOf)
  return (type.includes('ndjson') ? text.trim().split('\n') : [text]).flatMap((line) => entriesOf(JSON.parse(line)))
}

function findingOn({ facts, inputSchema }, when, given) {
  return evaluatePolicies({ ...rulesOf(when), api: facts, inputSchema }, JSON.stringify({ arguments: given }), null)[0]
}

it.each(Object.entries(spellings))('denies exactly the requests with the forbidden value: %s', async (_, spell) => {
  const reached = new Set()
  const property = fc.property(payments, fc.gen(), async (fields, generate) => {
    const pick = (options) => options[generate(fc.nat, options.length - 1)]
    const { post, given, places, isHarmless } = spell(fields, pick)
    const api = toolOf(post)
    const values = {}
    for (const [name, value] of await received(api, given)) (values[name] ??= []).push(value)
    const place = pick(
      places ?? (post ? ['arguments.?body'] : ['body', 'form', 'multipart'].map((each) => `arguments.?${each}`)),
    )
    for (const { when, forbids } of conditions) {
      const condition = when.replaceAll('@', place)
      const { effect, reason } = findingOn(api, condition, given)
      const expected = forbids(values) ? 'deny' : 'none'
      expect(effect, JSON.stringify({ condition, given, post, reason })).toBe(expected)
      reached.add(expected)
      if (isHarmless) reached.add('deny')
    }
  })
  await fc.assert(property, { numRuns: scaled(40) })
  expect(reached).toEqual(new Set(['deny', 'none']))
})
