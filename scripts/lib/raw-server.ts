/**
 * A minimal MCP server without the SDK, with one tool, `echo`, as a benchmark baseline. `raw-server.ts http PORT`
 * serves Streamable HTTP with plain JSON responses, and `raw-server.ts stdio` serves stdin and stdout. With the
 * arguments `shape` and `bytes`, `echo` returns a large result instead. A URL that ends in `?tools=N` lists that many
 * tools.
 */
import { randomBytes } from 'node:crypto'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { onLines } from './lines.ts'

type Message = { id?: string | number; method?: string; params?: { arguments?: Arguments } }
type Arguments = { text?: string; shape?: string; bytes?: number }

const bodyBytesMax = 4 * 1024 * 1024
const initialized = {
  protocolVersion: '2025-11-25',
  capabilities: { tools: {} },
  serverInfo: { name: 'raw-echo', version: '1.0.0' },
}
const echoTool = {
  name: 'echo',
  description: 'Answers with the text',
  inputSchema: { type: 'object', properties: { text: { type: 'string' } }, required: ['text'] },
}

/** The answer as JSON; null for a notification. */
function answer(line: string, toolCount = 1): string | null {
  const { id, method, params } = JSON.parse(line) as Message
  if (id === undefined) return null
  const reply = (part: object): string => JSON.stringify({ jsonrpc: '2.0', id, ...part })
  switch (method ?? '') {
    case 'initialize':
      return reply({ result: initialized })
    case 'ping':
      return reply({ result: {} })
    case 'tools/list':
      return reply({ result: { tools: Array.from({ length: toolCount }, (_, at) => toolAt(at)) } })
    case 'tools/call':
      if (params?.arguments?.shape !== undefined)
        return `{"jsonrpc":"2.0","id":${JSON.stringify(id)},"result":${largeResult(params.arguments)}}`
      return reply({ result: { content: [{ type: 'text', text: params?.arguments?.text ?? '' }] } })
    default:
      return reply({ error: { code: -32601, message: 'Method not found' } })
  }
}

/** Each further tool takes about 240 bytes in a list. */
function toolAt(at: number): object {
  if (at === 0) return echoTool
  return { ...echoTool, name: `echo${at}`, description: `Tool ${at}. ${'Answers with the text. '.repeat(4)}` }
}

const largeResults = new Map<string, string>()

function largeResult({ shape, bytes = 0 }: Arguments): string {
  const key = `${shape} ${bytes}`
  const result = largeResults.get(key) ?? JSON.stringify(resultOf(shape, bytes))
  largeResults.set(key, result)
  return result
}

/**
 * An image in base64, source code with quotes and a euro sign on each line, or small rows as text and as structured
 * content.
 */
function resultOf(shape: string | undefined, bytes: number): object {
  if (shape === 'image')
    return { content: [{ type: 'image', mimeType: 'image/png', data: randomBytes(bytes * 0.75).toString('base64') }] }
  const line = '  const price = format("total", amount) // in €\n'
  if (shape === 'source') return { content: [{ type: 'text', text: line.repeat(bytes / 53) }] }
  const rows = Array.from({ length: bytes / 115 }, (_, id) => ({ id, name: `row ${id}`, price: 12.5, ok: true }))
  return { content: [{ type: 'text', text: JSON.stringify({ rows }) }], structuredContent: { rows } }
}

function serveHttp(port: number): void {
  const server = createServer((request, response) => void serve(request, response))
  server.keepAliveTimeout = 60_000
  server.listen(port, '127.0.0.1', () => process.send?.('listening'))
}

async function serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
  if (request.method !== 'POST') {
    request.resume()
    response.writeHead(405, { allow: 'POST' }).end()
    return
  }
  try {
    const text = answer(await bodyOf(request), Number(request.url?.split('?tools=')[1] ?? 1))
    const headers = { 'content-type': 'application/json', 'content-length': Buffer.byteLength(text ?? '') }
    if (text === null) response.writeHead(202).end()
    else response.writeHead(200, headers).end(text)
  } catch {
    response.writeHead(400).end()
  }
}

async function bodyOf(request: IncomingMessage): Promise<string> {
  const parts: Buffer[] = []
  let bytes = 0
  for await (const part of request as AsyncIterable<Buffer>) {
    bytes += part.length
    if (bytes > bodyBytesMax) throw new Error('the body is too large')
    parts.push(part)
  }
  return Buffer.concat(parts).toString()
}

function serveStdio(): void {
  onLines(process.stdin, (line) => {
    const text = answer(line)
    if (text !== null) process.stdout.write(`${text}\n`)
  })
}

if (process.argv[2] === 'stdio') serveStdio()
else serveHttp(Number(process.argv[3]))
process.on('disconnect', () => process.exit(0))
