/** The code that the six servers share: a directory for each, and tools that are idempotent by the key in `_meta`. */
import { createHash, randomUUID } from 'node:crypto'
import { McpServer } from '@modelcontextprotocol/sdk/server/mcp.js'
import type { CallToolResult } from '@modelcontextprotocol/sdk/types.js'
import type { z } from 'zod'
import { serveStdio } from '../../servers/stdio.ts'
import { Workspace } from '../workspace.ts'

export function requiredEnv(name: string): string {
  const value = process.env[name]
  if (value === undefined) throw new Error(`${name} is not set; start the servers with: npm run example`)
  return value
}

export const workspace = new Workspace(requiredEnv('PIPELINE_WORKSPACE'))

type Tool = (server: McpServer) => void

/**
 * A repeated call returns the stored result of the first. A crash can fall between the effect and that receipt, so `execute`
 * must be repeatable too. It names whatever it creates after `id`, which is the same for every attempt.
 * It creates that atomically, so the effect happens only once even if two attempts overlap.
 */
export function tool<Shape extends z.ZodRawShape>(
  name: string,
  description: string,
  parameters: Shape,
  execute: (args: z.infer<z.ZodObject<Shape>>, id: string) => object | Promise<object>,
): Tool {
  const inputSchema: z.ZodRawShape = parameters
  return (server) =>
    server.registerTool(name, { description, inputSchema }, async (args, { _meta: meta }) => {
      const key = meta?.['quorate/idempotencyKey'] ?? randomUUID()
      const id = createHash('sha256')
        .update(JSON.stringify([name, key]))
        .digest('hex')
        .slice(0, 16)
      const receipt = `receipts/${id}.json`
      if (!workspace.has(receipt)) {
        const result = await execute(args as z.infer<z.ZodObject<Shape>>, id)
        workspace.create(receipt, { key, at: Date.now(), result })
      }
      const { result } = workspace.read(receipt) as { result: Record<string, unknown> }
      return toolResult(result)
    })
}

/** A tool that writes output files stores no receipt: a repeated call has a new `step.dir`, and must write them again. */
export function fileTool<Shape extends z.ZodRawShape>(
  name: string,
  description: string,
  parameters: Shape,
  execute: (args: z.infer<z.ZodObject<Shape>>) => Record<string, unknown>,
): Tool {
  const inputSchema: z.ZodRawShape = parameters
  return (server) =>
    server.registerTool(name, { description, inputSchema }, (args) =>
      toolResult(execute(args as z.infer<z.ZodObject<Shape>>)),
    )
}

function toolResult(result: Record<string, unknown>): CallToolResult {
  return { content: [{ type: 'text', text: JSON.stringify(result) }], structuredContent: result }
}

export async function serve(name: string, tools: Tool[]): Promise<void> {
  const server = new McpServer({ name, version: '1.0.0' })
  for (const register of tools) register(server)
  await serveStdio(server)
}
