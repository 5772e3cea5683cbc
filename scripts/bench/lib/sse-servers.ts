/** Serves any number of MCP servers over SSE on one port, at `/NAME/sse`. Each has five resources of 2 kB. */
import { createServer } from 'node:http'
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { SSEServerTransport } from '@modelcontextprotocol/sdk/server/sse.js'

const transports = new Map<string, SSEServerTransport>()

function serverNamed(name: string): McpServer {
  const server = new McpServer({ name, version: '1' })
  for (let at = 0; at < 5; at += 1) {
    const uri = `test://${name}/${at}`
    server.registerResource(`${name}-${at}`, uri, {}, () => ({ contents: [{ uri, text: uri.padEnd(2000, 'x') }] }))
  }
  return server
}

createServer((request, response) => {
  const url = new URL(request.url ?? '/', 'http://localhost')
  const transport = transports.get(url.searchParams.get('sessionId') ?? '')
  if (transport !== undefined) return void transport.handlePostMessage(request, response)
  if (request.method !== 'GET') return void response.writeHead(405).end()
  const opened = new SSEServerTransport('/messages', response)
  transports.set(opened.sessionId, opened)
  response.once('close', () => transports.delete(opened.sessionId))
  return void serverNamed(url.pathname.split('/')[1] ?? '').connect(opened)
}).listen(Number(process.argv[2]), '127.0.0.1', () => process.send?.('listening'))
process.once('disconnect', () => process.exit())
