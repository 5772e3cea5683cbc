/** Shows each user only the servers of their plan, with or without a session. Run `node examples/library/plans.ts`. */
import { createNode, FastMCP } from 'quorate'
import { z } from 'zod'

const users = new Map([
  ['free-example', { id: 'ada', plan: 'free' }],
  ['paid-example', { id: 'bob', plan: 'paid' }],
])

const node = await createNode({
  config: { node: { dataDir: 'data/plans' }, log: { level: 'warn' } },
  authenticate: (request) =>
    users.get(String(request.headers['x-api-key'] ?? request.headers.authorization?.replace('Bearer ', ''))),
  filter: ({ server, session }) => server !== 'search' || session?.plan === 'paid',
})

const weather = new FastMCP({ name: 'weather', version: '1.0.0' })
weather.addTool({
  name: 'forecast',
  parameters: z.object({ city: z.string() }),
  execute: ({ city }) => `Rain in ${city}.`,
})
await node.mount('weather', weather)

const search = new FastMCP({ name: 'search', version: '1.0.0' })
search.addTool({
  name: 'web',
  parameters: z.object({ words: z.string() }),
  execute: ({ words }) => `Nothing on ${words}.`,
})
await node.mount('search', search)

process.once('SIGINT', () => void node.close())
console.log(`Connect to ${node.urls.mcp} with the header X-API-Key: free-example or paid-example.`)
