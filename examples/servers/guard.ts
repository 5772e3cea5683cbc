/** A small guard for policy checks. It denies private keys and masks e-mail addresses, in arguments or in a result. */
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import { z } from 'zod'
import { serveStdio } from './stdio.ts'

const privateKey = /-----BEGIN [A-Z ]{0,20}PRIVATE KEY-----/
const address = /[\w.+-]{1,64}@[\w-]{1,63}(?:\.[\w-]{1,63}){1,8}/g

function judge(on: 'arguments' | 'result', value: unknown): Record<string, unknown> {
  const text = JSON.stringify(value)
  if (privateKey.test(text)) return { decision: 'deny', reason: 'it contains a private key' }
  const mask = (_: string, part: unknown): unknown =>
    typeof part === 'string' && part.includes('@') ? part.replaceAll(address, '[address]') : part
  const masked = JSON.stringify(value, mask)
  return masked === text ? { decision: 'allow' } : { decision: 'redact', [on]: JSON.parse(masked) }
}

const server = new McpServer({ name: 'guard', version: '1.0.0' })
server.registerTool(
  'scan',
  {
    description: 'Checks the arguments or the result of another tool',
    inputSchema: { on: z.enum(['arguments', 'result']), arguments: z.unknown(), result: z.unknown().optional() },
    annotations: { readOnlyHint: true },
  },
  (input) => ({ content: [{ type: 'text', text: JSON.stringify(judge(input.on, input[input.on])) }] }),
)
await serveStdio(server)
