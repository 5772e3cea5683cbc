import { modernRevision } from '../../protocol/revisions.ts'
import type { GatewayOptions } from './gateway-options.ts'
import type { Refusal } from './refusal.ts'

/**
 * Refuses an era that `mcp.eras` excludes, and the modern one at a URL with `?era=legacy`. The error is not one of the
 * modern era, so a client that speaks both falls back to a session.
 */
export function refusalOfEra(
  { eras = [] }: Pick<GatewayOptions, 'eras'>,
  era: 'legacy' | 'modern',
  url = '',
): Refusal | undefined {
  if (era === 'modern' && /[?&]era=legacy(?:&|$)/.test(url))
    return { status: 400, message: 'because of era=legacy, this URL serves only sessions; send initialize' }
  if (eras.length === 0 || eras.includes(era)) return undefined
  const served = era === 'modern' ? 'only sessions; send initialize' : `only MCP ${modernRevision}`
  return { status: 400, message: `because of mcp.eras, this node serves ${served}` }
}
