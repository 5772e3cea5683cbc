/** One tool, served by a node. Run `node examples/library/hello.ts`, and stop it with Ctrl-C. */
import { createNode, defineServer } from 'quorate'
import { z } from 'zod'

const hello = defineServer({ name: 'hello', version: '1.0.0' })
hello.addTool({
  name: 'greet',
  description: 'Greet someone by name',
  parameters: z.object({ name: z.string() }),
  execute: ({ name }) => `Hello, ${name}!`,
})

const node = await createNode({ config: { node: { dataDir: 'data/hello' }, log: { level: 'warn' } } })
await node.mount('hello', hello)
process.once('SIGINT', () => void node.close())

console.log((await node.callTool('hello__greet', { name: 'Ada' })).content)
console.log(`MCP clients can connect to ${node.urls.mcp}`)
