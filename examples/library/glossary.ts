/**
 * A product glossary that outranks the SQL server. Run `node examples/library/glossary.ts`.
 * Set QUORATE_LLM_BASE_URL and QUORATE_LLM_MODEL to use a real model in place of the scripted one.
 */
import { fileURLToPath } from 'node:url'
import { createNode, defineServer, type Model } from 'quorate'

const glossary = defineServer({ name: 'glossary' })
const terms = {
  products: 'The furniture and lamps in the products table. The category "accessories" does not count.',
  Skylift: 'The marketing name of the product "Standing desk".',
}
glossary.addResource({
  uri: 'glossary://terms',
  name: 'terms',
  mimeType: 'application/json',
  load: () => ({ text: JSON.stringify(terms) }),
})

/** Shows the shape of a model function. It knows only this example's question; yours would call a model's SDK. */
const scriptedModel: Model = ({ messages }) => {
  const last = messages.at(-1)
  if (last?.role === 'tool') return `It costs ${last.text.split('\n')[1]}.`
  return {
    toolCalls: [{ name: 'sql__query', arguments: { sql: "SELECT price FROM products WHERE name = 'Standing desk'" } }],
  }
}

const sqlServer = fileURLToPath(new URL('../demo/sql.js', import.meta.resolve('quorate')))
const node = await createNode({
  config: {
    node: { dataDir: 'data/glossary' },
    log: { level: 'warn' },
    mcpServers: { sql: { command: process.execPath, args: [sqlServer], domains: ['shop'], priority: 1 } },
  },
  model: process.env['QUORATE_LLM_BASE_URL'] ? undefined : scriptedModel,
})
await node.mount('glossary', glossary, { domains: ['shop'], priority: 10 })

// Both servers define "products": the glossary as a term, and the SQL server as a table.
const { server, entity, conflicts } = await node.resources.resolve('prodcts', { domain: 'shop' })
console.log(`${entity.name}: ${server} outranks ${conflicts.map((conflict) => conflict.server).join(', ')}`)

const { answer, entities, calls } = await node.query('What does the Skylift cost?')
for (const found of entities) console.log('entity:', found.mention, 'from', found.server)
for (const call of calls) console.log('call:', call.tool, call.status)
console.log('answer:', answer)

await node.close()
