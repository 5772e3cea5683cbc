/** Combines a live server, a copy, an SDK server and a remote server. Run `node examples/library/composition.ts`. */
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { createNode, defineServer, type WorkflowDefinition } from 'quorate'
import { z } from 'zod'

const math = defineServer({ name: 'math' })
const pair = z.object({ a: z.number(), b: z.number() })
math.addTool({ name: 'add', parameters: pair, execute: ({ a, b }) => ({ value: a + b }) })

const text = new McpServer({ name: 'text', version: '1.0.0' })
text.registerTool('shout', { inputSchema: { words: z.string() } }, ({ words }) => ({
  content: [{ type: 'text', text: words.toUpperCase() }],
}))

const clock = defineServer({ name: 'clock' })
clock.addTool({ name: 'now', execute: () => new Date().toISOString() })
await clock.start({ transportType: 'httpStream', httpStream: { port: 0 } })

const node = await createNode({ config: { node: { dataDir: 'data/composition' }, log: { level: 'warn' } } })
await node.mount('live', math)
await node.import('frozen', math)
await node.mount('text', text)
await node.mount({ mcpServers: { clock: { url: clock.url } } })

// Only the live mount gains this tool.
math.addTool({ name: 'multiply', parameters: pair, execute: ({ a, b }) => ({ value: a * b }) })
const product = await node.callTool<{ value: number }>('live__multiply', { a: 6, b: 7 })
console.log('product:', product.structuredContent?.value)
console.log('tools:', (await node.listTools()).map((tool) => tool.name).join(' '))

const announce: WorkflowDefinition = {
  steps: {
    sum: { tool: 'frozen__add', arguments: { a: '${{ inputs.a }}', b: 2 } },
    shout: { tool: 'text__shout', arguments: { words: 'the sum is ${{ steps.sum.output.value }}' } },
  },
  outputs: { announcement: '${{ steps.shout.output }}' },
}
await node.workflows.apply('announce', announce)
const run = await node.workflows.run('announce', { a: 1 })
console.log('run:', run.status, JSON.stringify(run.outputs))

await node.close()
await clock.stop()
