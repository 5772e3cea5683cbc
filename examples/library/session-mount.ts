/** Gives one session further tools once it asks for them. Run `node examples/library/session-mount.ts`. */
import { Client } from '@modelcontextprotocol/sdk/client/index.js'
import { InMemoryTransport } from '@modelcontextprotocol/sdk/inMemory.js'
import { defineServer, UserError } from 'quorate'

const charts = defineServer({ name: 'charts' })
charts.addTool({ name: 'draw', execute: () => 'a chart' })

const server = defineServer({ name: 'office' })
server.addTool({
  name: 'load_charts',
  async execute(_, { client }) {
    if (client === undefined) throw new UserError('this tool needs a session')
    await client.mount('charts', charts)
    return 'The chart tools are loaded.'
  },
})

async function open(name: string): Promise<Client> {
  const [near, far] = InMemoryTransport.createLinkedPair()
  const client = new Client({ name, version: '1.0.0' })
  await Promise.all([server.connect(far), client.connect(near)])
  return client
}

const clients = { ada: await open('ada'), bob: await open('bob') }
await clients.ada.callTool({ name: 'load_charts' })
for (const [name, client] of Object.entries(clients)) {
  console.log(`${name}:`, (await client.listTools()).tools.map((tool) => tool.name).join(' '))
  await client.close()
}
