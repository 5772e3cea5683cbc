/**
 * `library-server.ts KIND PORT DIR`: runs one fastmcp program with fastmcp, or with Quorate standalone or on a node.
 */
import { createRequire } from 'node:module'
import path from 'node:path'
import { z } from 'zod'

const [kind, port, dir = ''] = process.argv.slice(2)
const options = { name: 'bench', version: '1.0.0' }
const echo = {
  name: 'echo',
  parameters: z.object({ text: z.string() }),
  execute: async ({ text }: { text: string }) => text,
}

const library = kind === 'fastmcp' ? createRequire(path.join(dir, 'package.json'))('fastmcp') : await import('quorate')
const server = new library.FastMCP({ ...options, logger: { ...console, warn() {}, info() {}, debug() {} } })
server.addTool(echo)
if (kind === 'node') {
  const listen = { http: `127.0.0.1:${port}`, peer: '127.0.0.1:0', raft: '127.0.0.1:0' }
  const node = await library.createNode({
    config: { listen, node: { dataDir: path.join(dir, 'data') }, log: { level: 'warn' } },
  })
  await node.mount('bench', server)
} else {
  // fastmcp's transport prints every session.
  console.log = () => undefined
  // A node answers with JSON, so the others are also spared their default of an event stream.
  await server.start({
    transportType: 'httpStream',
    httpStream: { host: '127.0.0.1', port: Number(port), enableJsonResponse: true },
  })
}
process.once('disconnect', () => process.exit())
process.send?.('listening')
