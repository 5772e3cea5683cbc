/** A stdio server for tests and benchmarks of workflow files. A place is a path or an http URL. */
import { createHash, randomBytes } from 'node:crypto'
import fs from 'node:fs'
import path from 'node:path'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { request } from 'undici'
import { z } from 'zod'
import { serveStdio } from '../../examples/servers/stdio.ts'

const server = new McpServer({ name: 'files', version: '1.0.0' })
const answer = (value: object) => ({ content: [{ type: 'text' as const, text: JSON.stringify(value) }] })
const isUrl = (place: string): boolean => place.startsWith('http://')

async function send(url: string, body?: Readable): Promise<Readable> {
  const response = await request(url, body === undefined ? {} : { method: 'PUT', body })
  if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${await response.body.text()}`)
  return response.body
}

server.registerTool('write', { inputSchema: { to: z.string(), bytes: z.int() } }, async ({ to, bytes }) => {
  const [hash, block] = [createHash('sha256'), randomBytes(1024 * 1024)]
  function* parts(): Generator<Buffer> {
    for (let left = bytes; left > 0; left -= block.length) {
      hash.update(block.subarray(0, left))
      yield block.subarray(0, left)
    }
  }
  const content = Readable.from(parts())
  if (isUrl(to)) (await send(to, content)).resume()
  else await pipeline(content, fs.createWriteStream(to))
  return answer({ to, sha256: hash.digest('hex') })
})

server.registerTool('hash', { inputSchema: { from: z.string() } }, async ({ from }) => {
  const hash = createHash('sha256')
  for await (const part of isUrl(from) ? await send(from) : fs.createReadStream(from)) hash.update(part as Buffer)
  return answer({ from, sha256: hash.digest('hex') })
})

// Each poll adds a character to the file.
server.registerTool('append', { inputSchema: { to: z.string() } }, ({ to }) => {
  fs.appendFileSync(to, 'x')
  return answer({ bytes: fs.statSync(to).size, dir: path.dirname(to) })
})

// Shows the step's URL to the test, and returns when the test deletes the note.
server.registerTool('hold', { inputSchema: { url: z.string(), note: z.string() } }, async ({ url, note }) => {
  fs.writeFileSync(`${note}.tmp`, url)
  fs.renameSync(`${note}.tmp`, note)
  while (fs.existsSync(note)) await new Promise((resolve) => setTimeout(resolve, 20))
  return answer({})
})

await serveStdio(server)
