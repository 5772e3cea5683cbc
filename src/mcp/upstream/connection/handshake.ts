/** What a node sends in `initialize`, and what it requires of the result. */
import { OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'
import { asJsonText, jsonScalarAt, toJsonText, type JsonText } from '../../../std/json/json-text.ts'
import { latestSessionRevision, modernRevision, serverRevisions } from '../../protocol/revisions.ts'
import { parseObject } from '../../protocol/json-rpc.ts'
import { appsClientCapabilities } from '../../protocol/apps.ts'
import { exceedsDepth, nestingMax } from '../../protocol/json-depth.ts'
import type { UpstreamLimits } from '../limits.ts'
import { listingsTooLarge } from '../listings/listings.ts'
import { withRootsCapability, type ServerRoots } from './roots.ts'
import type { Handshake } from '../../../model/server/sharing.ts'

export type Identity = {
  readonly protocolVersion: string
  readonly capabilities: JsonText
  readonly clientInfo: JsonText
}

/** The node's identity as an MCP client. It accepts no requests, because no user could answer them. */
export function nodeIdentity(version: string): Identity {
  const clientInfo = toJsonText({ name: 'quorate', version })
  return { protocolVersion: latestSessionRevision, capabilities: appsClientCapabilities, clientInfo }
}

export function initializeParams(identity: Identity, roots: ServerRoots): JsonText {
  const { protocolVersion: offered, capabilities: given, clientInfo } = identity
  const capabilities = withRootsCapability(given, roots, toJsonText({ listChanged: true }))
  const params = `{"protocolVersion":${JSON.stringify(offered)},"capabilities":${capabilities},"clientInfo":${clientInfo}}`
  return asJsonText(params)
}

/** Returns the revision that the server has chosen. Throws if the result of `initialize` is unusable. */
export function negotiatedRevision(text: JsonText, server: string, limits: UpstreamLimits): string {
  if (Buffer.byteLength(text) > limits.offerBytesMax) throw listingsTooLarge(server, limits)
  const result = parseObject(text)
  const protocolVersion = result?.['protocolVersion']
  if (typeof protocolVersion !== 'string' || !isObject(result?.['capabilities']))
    throw new OperatingError(
      'server-failed',
      `server ${server} sent an initialize result without protocolVersion or capabilities`,
    )
  if (exceedsDepth(result))
    throw new OperatingError(
      'server-failed',
      `server ${server} sent an initialize result nested more than ${nestingMax} levels deep`,
    )
  if (!serverRevisions.includes(protocolVersion))
    throw new OperatingError(
      'server-failed',
      `server ${server} uses MCP revision ${protocolVersion.slice(0, 40)}, which is not supported`,
    )
  return protocolVersion
}

/** What an `initialize` result and its link show about how the server keeps state. */
export function handshakeOf({ initialize, hasSession }: { initialize: JsonText; hasSession: boolean }): Handshake {
  if (hasSession || declares(initialize, 'tasks')) return 'sessions'
  return jsonScalarAt(initialize, 'protocolVersion') === modernRevision ? 'modern' : 'plain'
}

/** Whether an `initialize` result declares the capability. */
export function declares(initialize: JsonText | null, capability: string): boolean {
  const capabilities = initialize === null ? undefined : parseObject(initialize)?.['capabilities']
  return isObject(capabilities) && isObject(capabilities[capability])
}
