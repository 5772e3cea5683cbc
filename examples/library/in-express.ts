/** Serves MCP from a route of an Express application. Run `node examples/library/in-express.ts`. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
// @ts-ignore -- Express ships no types, and this example needs none
import express from 'express'
import { connectServers, defineServer } from 'quorate'

const server = defineServer({ name: 'shop' })
server.addTool({ name: 'stock', execute: () => ({ apples: 3 }) })

const app = express()
app.use(express.json())
app.all('/mcp', server.handler)
const listener = createServer(app)
await once(listener.listen(0, '127.0.0.1'), 'listening')

const url = `http://127.0.0.1:${(listener.address() as AddressInfo).port}/mcp`
const client = await connectServers({ mcpServers: { shop: { url } } })
console.log('stock:', JSON.stringify((await client.callTool('shop__stock')).structuredContent))

await client.close()
await server.stop()
listener.close()
