import type { QueuePosition } from '../../calls/call.ts'
import { asJsonText } from '../../../std/json/json-text.ts'
import { isNodeId, isServerName } from '../../../model/ids.ts'
import type { CallId, NodeId, ServerName } from '../../../model/ids.ts'
import { requestId } from '../../protocol/client-messages.ts'
import type { RequestId } from '../../protocol/client-messages.ts'
import { isResultKind } from './translation.ts'
import type { ResultKind } from './translation.ts'
import { builtinServerName } from '../../../model/server/builtin-server.ts'

/**
 * SSE event ids. An id holds everything that any node needs to resume the stream, so no node stores state for it. Ids
 * are visible ASCII, because clients return them in a header. A forged id is harmless: it can reach only its own
 * session's data.
 * - Call: `c~{node}~{call}~{seq}~{server}~{result kind}~{request id}`, where `node` executes the call.
 * - Notification stream: `s~{tools}~{resources}~{prompts}~{node}:{epoch}:{seq}~...`, with the digests of the lists last
 * announced and the client's position in each node's queue.
 */
export type CallEventId = {
  readonly node: NodeId
  readonly call: CallId
  /** 0 before the first event, and `end` for the response. */
  readonly seq: number | 'end'
  readonly server: ServerName
  /** How the result's names are translated. */
  readonly result: ResultKind
  readonly request: RequestId
}

export type FeedEventId = {
  readonly announced: ListDigests
  readonly positions: ReadonlyMap<NodeId, QueuePosition>
}

/** Equal digests mean equal lists. Templates count as resources. */
export type ListDigests = { readonly tools: string; readonly resources: string; readonly prompts: string }

/** In UTF-8. A request with a longer id gets no event ids and cannot be resumed. */
export const resumableRequestIdBytesMax = 512
/** Maximum number of node positions in an id. The least recently updated ones are dropped. */
export const positionsMax = 64

export function printCallEventId({ node, call, seq, server, result, request }: CallEventId): string {
  return `c~${node}~${call}~${seq}~${server}~${result}~${Buffer.from(request.text).toString('base64url')}`
}

export function printFeedEventId({ announced, positions }: FeedEventId): string {
  let text = `s~${announced.tools}~${announced.resources}~${announced.prompts}`
  for (const [node, { epoch, seq }] of positions) text += `~${node}:${epoch}:${seq}`
  return text
}

/** Returns undefined if the text is not a valid event id. */
export function readEventId(
  text: string,
): ({ readonly kind: 'call' } & CallEventId) | ({ readonly kind: 'feed' } & FeedEventId) | undefined {
  const call = callPattern.exec(text)
  if (call !== null) return readCallEventId(call)
  return feedPattern.test(text) ? readFeedEventId(text) : undefined
}

const callPattern =
  /^c~([A-Za-z0-9._-]{1,64})~([A-Za-z0-9._-]{1,128})~(\d{1,15}|end)~([\w-]{1,48})~([a-z-]{1,16})~([\w-]{1,800})$/
const feedPattern = /^s(?:~[\w-]{1,16}){3}(?:~[A-Za-z0-9._-]{1,64}:\d{1,15}:\d{1,15}){0,64}$/

function readCallEventId(matched: RegExpExecArray): ({ readonly kind: 'call' } & CallEventId) | undefined {
  const [, node = '', call = '', seq = '', name = '', result = '', id = ''] = matched
  const request = readRequestId(Buffer.from(id, 'base64url').toString())
  const server = name === builtinServerName ? builtinServerName : isServerName(name) && name
  if (request === undefined || !isNodeId(node) || server === false || !isResultKind(result)) return undefined
  return { kind: 'call', node, call: call as CallId, seq: seq === 'end' ? seq : Number(seq), server, result, request }
}

function readRequestId(text: string): RequestId | undefined {
  try {
    return requestId(JSON.parse(text), asJsonText(text))
  } catch {
    return undefined
  }
}

function readFeedEventId(text: string): { readonly kind: 'feed' } & FeedEventId {
  const [, tools = '', resources = '', prompts = '', ...rest] = text.split('~')
  const positions = new Map<NodeId, QueuePosition>()
  for (const position of rest) {
    const [node = '', epoch, seq] = position.split(':')
    if (isNodeId(node)) positions.set(node, { epoch: Number(epoch), seq: Number(seq) })
  }
  return { kind: 'feed', announced: { tools, resources, prompts }, positions }
}
