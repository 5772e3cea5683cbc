/**
 * Demo server: rolls a die, over stdio. It keeps no state, and each result names the process that has answered.
 * Every node of the example cluster runs it, so it speaks JSON-RPC itself and saves the time to load an SDK.
 */
import { randomInt } from 'node:crypto'

type Request = { readonly id?: unknown; readonly method?: unknown; readonly params?: { readonly name?: unknown } }

const roll = {
  name: 'roll',
  description: 'Rolls a six-sided die',
  inputSchema: { type: 'object', properties: {} },
  annotations: { readOnlyHint: true, openWorldHint: false },
}

function answer({ method, params }: Request): object {
  switch (method) {
    case 'initialize': {
      const serverInfo = { name: 'dice', version: '1.0.0' }
      return { result: { protocolVersion: '2025-06-18', capabilities: { tools: {} }, serverInfo } }
    }
    case 'ping':
      return { result: {} }
    case 'tools/list':
      return { result: { tools: [roll] } }
    case 'tools/call':
      if (params?.name !== roll.name) return { error: { code: -32602, message: 'Unknown tool; the only tool is roll' } }
      return { result: { content: [{ type: 'text', text: `Process ${process.pid} rolled a ${randomInt(1, 7)}` }] } }
    default:
      return { error: { code: -32601, message: 'Method not found' } }
  }
}

function send(id: unknown, response: object): void {
  process.stdout.write(`${JSON.stringify({ jsonrpc: '2.0', id, ...response })}\n`)
}

process.stdout.once('error', () => process.exit(1))
// `node:readline` would also end a line at U+2028, which JSON leaves unescaped.
let rest = ''
process.stdin.setEncoding('utf8').on('data', (text: string) => {
  const lines = (rest + text).split('\n')
  rest = lines.pop() ?? ''
  for (const line of lines) receive(line)
})

function receive(line: string): void {
  try {
    const request = JSON.parse(line) as Request
    if (request.id !== undefined) send(request.id, answer(request))
  } catch {
    send(null, { error: { code: -32700, message: 'Parse error' } })
  }
}
