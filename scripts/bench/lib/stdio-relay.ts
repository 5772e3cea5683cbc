/**
 * A minimal Node.js relay from HTTP to a stdio server, the baseline for the cluster's overhead. `stdio-relay.ts PORT
 * COMMAND ARG...` writes each body as a line and responds with the next line. It parses neither, because a server that
 * answers in order needs no matching of ids.
 */
import { spawn } from 'node:child_process'
import { createServer, type ServerResponse } from 'node:http'
import { onLines } from '../../lib/lines.ts'

const [port, command = '', ...args] = process.argv.slice(2)
const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] })
const waiting: ServerResponse[] = []

onLines(child.stdout, (line) => {
  const headers = { 'content-type': 'application/json', 'content-length': Buffer.byteLength(line) }
  waiting.shift()?.writeHead(200, headers).end(line)
})
child.once('exit', () => process.exit(0))

const server = createServer((incoming, outgoing) => {
  const parts: Buffer[] = []
  incoming.on('data', (part: Buffer) => parts.push(part))
  incoming.on('end', () => {
    const line = Buffer.concat(parts).toString()
    child.stdin.write(`${line}\n`)
    if (line.includes('"id":')) waiting.push(outgoing)
    else outgoing.writeHead(202).end()
  })
})
server.keepAliveTimeout = 60_000
server.listen(Number(port), '127.0.0.1', () => process.send?.('listening'))
process.on('disconnect', () => {
  child.stdin.end()
  process.exit(0)
})
