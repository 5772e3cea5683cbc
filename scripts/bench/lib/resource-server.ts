/** A stdio server on the official SDK with as many JSON resources of about 1 kB as its argument says. */
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { StdioServerTransport } from '@modelcontextprotocol/sdk/server/stdio.js'

const server = new McpServer({ name: 'resources', version: '1.0.0' })
for (let index = 0; index < Number(process.argv[2]); index += 1) {
  const uri = `bench://resource/${index}`
  const text = JSON.stringify({ [`product ${index}`]: 'x'.repeat(1000) })
  server.registerResource(`resource-${index}`, uri, {}, () => ({ contents: [{ uri, text }] }))
}
await server.connect(new StdioServerTransport())
