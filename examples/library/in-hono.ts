/** Serves MCP from a route of a Hono application. Run `node examples/library/in-hono.ts`. */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { serve } from '@hono/node-server'
import { Hono } from 'hono'
import { connectServers, defineServer } from 'quorate'

const server = defineServer({ name: 'shop' })
server.addTool({ name: 'stock', execute: () => ({ apples: 3 }) })

const app = new Hono()
app.all('/mcp', (context) => server.fetch(context.req.raw))
const listener = serve({ fetch: app.fetch, hostname: '127.0.0.1', port: 0 })
await once(listener, 'listening')

const url = `http://127.0.0.1:${(listener.address() as AddressInfo).port}/mcp`
const client = await connectServers({ mcpServers: { shop: { url } } })
console.log('stock:', JSON.stringify((await client.callTool('shop__stock')).structuredContent))

await client.close()
await server.stop()
listener.close()
