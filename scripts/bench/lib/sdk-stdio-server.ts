/** A typical stdio server on the official SDK, with one tool, `echo`. It shows a realistic cost per call. */
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { StdioServerTransport } from '@modelcontextprotocol/sdk/server/stdio.js'
import { z } from 'zod'

const server = new McpServer({ name: 'sdk-echo', version: '1.0.0' })
server.registerTool(
  'echo',
  { description: 'Answers with the text', inputSchema: { text: z.string() } },
  ({ text }) => ({
    content: [{ type: 'text', text }],
  }),
)
await server.connect(new StdioServerTransport())
