import { expect, it } from 'vitest'
import { Entities } from '../../../../src/features/clients/resources/core/entities.ts'
import { runSliced } from '../../../../src/features/clients/resources/entity-search.ts'

let now = 0
const slowClock = { monotonic: () => (now += 10) }
const finish = (work, signal = new AbortController().signal) => runSliced(work, slowClock, signal)

const server = (name, priority, keys) => ({
  name,
  priority,
  resources: [
    {
      uri: `${name}://x`,
      name: `${name}-file`,
      contents: [{ text: `\uFEFF{${keys.map((key) => `"${key}":9007199254740993`).join(',')}}` }],
    },
  ],
})
const entities = await finish(
  Entities.index([
    server('high', 10, ['Products', 'widgets', 'Standing desk', 'Café', 'C++', '北京', 'invoice 1001']),
    server('low', 1, ['products', 'widget', 'desk', 'order_lines', 'C#', '__proto__']),
  ]),
)

it.each([
  ['products', 'low', 'products', ['high']],
  ['PRODUCTS', 'high', 'Products', ['low']],
  ['prodcuts', 'high', 'Products', ['low']],
  ['Widget', 'low', 'widget', []],
  ['OrderLines', 'low', 'order_lines', []],
  ['cafe', 'high', 'Café', []],
  ['c#', 'low', 'C#', []],
  ['low-file', 'low', 'low-file', []],
  ['__proto__', 'low', '__proto__', []],
])('resolves %s', async (name, winner, entity, losers) => {
  const conflicts = losers.map((loser) => ({ server: loser }))
  expect(await finish(entities.resolve(name))).toMatchObject({ server: winner, entity: { name: entity }, conflicts })
})

it.each(['invoice 1002', 'disk', 'constructor', '?'])('does not resolve %s', async (name) => {
  expect(await finish(entities.resolve(name))).toBeNull()
})

it('applies the threshold and keeps values byte for byte', async () => {
  expect(await finish(entities.resolve('disk', 0.7))).toMatchObject({
    score: 0.75,
    entity: { value: { text: '9007199254740993' } },
  })
  expect(await finish(entities.resolve('PRODUCTS', 1))).toBeNull()
})

it('finds each entity of a question once, preferring long names and high priorities', async () => {
  const found = await finish(
    entities.mentionedIn('Which products, in order lines, outsell a standng desk 在北京吗? List products.'),
  )
  expect(found.map(({ server: from, entity }) => `${from}:${entity.name}`)).toEqual([
    'high:Products',
    'low:order_lines',
    'high:Standing desk',
    'high:北京',
  ])
})

it('yields to the event loop while it indexes and searches many entities, and can be cancelled', async () => {
  const servers = [
    server(
      'big',
      1,
      Array.from({ length: 5000 }, (_, at) => `customer ${at}`),
    ),
  ]
  const many = await finish(Entities.index(servers))
  expect((await finish(many.resolve('custmer 4999'))).entity.name).toBe('customer 4999')
  for (const work of [Entities.index(servers), many.resolve('custmer 4999'), many.mentionedIn('custmer 4999')]) {
    const abort = new AbortController()
    setImmediate(() => abort.abort())
    await expect(finish(work, abort.signal)).rejects.toMatchObject({ code: 'cancelled' })
  }
})

const holding = (name, priority, value) => ({
  name,
  priority,
  resources: [{ uri: `${name}://x`, contents: [{ text: JSON.stringify(value) }] }],
})

it('finds nested keys to five levels, after top-level entities of the same name', async () => {
  const deep = { a: { b: { c: { d: { fifth: { sixth: 1 } } } } }, terms: { churn_rate: 'lost', type: 'x' } }
  const servers = [holding('high', 10, deep), holding('low', 1, { type: 'y', rows: [{ cell: 1 }], z: { fifth: 2 } })]
  const index = await finish(Entities.index(servers))
  const find = (name) => finish(index.resolve(name))
  expect(await find('Churn Rtae')).toMatchObject({
    entity: { path: ['terms', 'churn_rate'], value: { text: '"lost"' } },
  })
  expect(await find('fifth')).toMatchObject({ server: 'high', conflicts: [{ server: 'low' }] })
  expect(await find('type')).toMatchObject({ server: 'low', conflicts: [{ server: 'high' }] })
  expect([await find('sixth'), await find('cell')]).toEqual([null, null])
  expect(await finish(index.mentionedIn('What is our churn rate?'))).toMatchObject([{ mention: 'churn rate' }])
})

it('leaves out nested keys beyond the limit, and still resolves the others', async () => {
  const wide = Object.fromEntries(Array.from({ length: 250_000 }, (_, at) => [`k${at}`, 0]))
  const index = await finish(Entities.index([holding('s', 0, { wide, terms: { margin: 1 } })]))
  expect(index.isComplete).toBe(false)
  expect(await finish(index.resolve('margin'))).toMatchObject({ score: 1 })
})

const tables = ['old_invoices', 'invoices', 'order_lines', 'Cafés', 'sales_2024']
const schemas = tables.map((table) => ({ uri: `db://${table}`, name: `"${table}" database schema`, contents: [] }))
const database = await finish(
  Entities.index([{ name: 'db', priority: 1, resources: schemas }, server('other', 0, ['lines'])]),
)

it.each([
  ['invoices', 'db://invoices'],
  ['OrderLines', 'db://order_lines'],
  ['cafes', 'db://Cafés'],
  ['sales 2024', 'db://sales_2024'],
  ['lines', 'other://x'],
  ['liness', 'other://x'],
  ['voices', undefined],
  ['sales 202', undefined],
])('resolves %s by whole words of a name only if nothing else matches', async (name, uri) => {
  expect((await finish(database.resolve(name)))?.entity.uri).toBe(uri)
})

it('matches no words of a name above the default threshold', async () => {
  expect(await finish(database.resolve('invoices', 0.9))).toBeNull()
})
