/** The MCP endpoint that a request or a resource indicator (RFC 8707) names. */
import { scopeOfPath, type Scope } from '../../../../mcp/gateway/shared/scope.ts'

/** The HTTP+SSE transport serves what `/mcp` does. */
export function endpointOfPath(path: string): Scope | undefined {
  return scopeOfPath(/^\/(?:sse|messages)\/?$/.test(path) ? '/mcp' : path)
}

/** `base` has no trailing slash. Some clients name only the base URL, which stands for `/mcp`. */
export function endpointOfResource(resource: string, base: string): Scope | undefined {
  if (!URL.canParse(resource) || resource.includes('#') || !URL.canParse(base)) return undefined
  const url = new URL(resource)
  const home = new URL(`${base}/`)
  if (url.origin !== home.origin || !`${url.pathname}/`.startsWith(home.pathname)) return undefined
  const rest = url.pathname.slice(home.pathname.length)
  return endpointOfPath(rest === '' ? '/mcp' : `/${rest}`)
}
