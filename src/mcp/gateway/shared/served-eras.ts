import { modernRevision } from '../../protocol/revisions.ts'
import type { GatewayOptions } from './gateway-options.ts'
import type { Refusal } from './refusal.ts'

/** Refuses an era that `mcp.eras` excludes. The error is not one of the modern era, so clients fall back to a session. */
export function refusalOfEra(
  { eras = [] }: Pick<GatewayOptions, 'eras'>,
  era: 'legacy' | 'modern',
): Refusal | undefined {
  if (eras.length === 0 || eras.includes(era)) return undefined
  const served = era === 'modern' ? 'only sessions; send initialize' : `only MCP ${modernRevision}`
  return { status: 400, message: `because of mcp.eras, this node serves ${served}` }
}
