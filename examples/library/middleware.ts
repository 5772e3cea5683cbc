/** Logs every call and limits each client to two, then calls the server. Run `node examples/library/middleware.ts`. */
import { connectServers, defineServer, UserError } from 'quorate'
import { z } from 'zod'

const server = defineServer({ name: 'math' })
server.addTool({ name: 'double', parameters: z.object({ n: z.number() }), execute: ({ n }) => n * 2 })

server.use((call, next) => {
  console.log(`${call.method} ${call.name}`)
  return next()
})
server.use(async ({ context }, next) => {
  const key = `calls/${context.sessionId ?? 'anonymous'}`
  const used = (await context.state.get<number>(key)) ?? 0
  if (used >= 2) throw new UserError('the quota is used up')
  await context.state.set(key, used + 1)
  return next()
})

await server.start({ httpStream: { port: 0 } })
const client = await connectServers({ mcpServers: { math: { url: server.url } } })
for (const n of [1, 2, 3]) {
  const [block] = (await client.callTool('math__double', { n })).content
  if (block?.type === 'text') console.log(block.text)
}
await client.close()
await server.stop()
