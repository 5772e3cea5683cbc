/**
 * Asks the cluster whether the operator marks a tool as read-only, so that a call lost with its node can be sent again.
 */
import { parseObject } from '../../mcp/protocol/json-rpc.ts'
import { wholeText } from '../../std/json/large-json.ts'
import type { BridgedNodes } from './stdio-nodes.ts'

const askLimitMs = 5000

/** False if that is not known. The answer is not kept, because the operator may remove the mark. */
export async function isReadOnlyTool(nodes: BridgedNodes, tool: string): Promise<boolean> {
  const [, server] = /\/mcp(?:\/(.+))?$/.exec(nodes.names[0] ?? '') ?? []
  // A group may give any tool this name.
  if (server?.includes('/') === true) return false
  // An unpaired surrogate cannot be written in a URL.
  if (/\p{Cs}/u.test(tool)) return false
  const name = encodeURIComponent(server === undefined ? tool : `${server}__${tool}`)
  let shown: Readonly<Record<string, unknown>> | undefined
  await nodes.perform({
    method: 'GET',
    path: ({ pathname }) => pathname.replace(/\/mcp(?:\/[^/]+)?$/, () => `/v1/tools/${name}`),
    body: null,
    headers: { accept: 'application/json' },
    limitMs: askLimitMs,
    message: (text) => void (shown = parseObject(wholeText(text))),
  }).ended
  return shown?.['readOnly'] === true && (server ?? shown['server']) === shown['server']
}
