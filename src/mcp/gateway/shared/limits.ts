import { heapShare } from '../../../std/heap/heap-share.ts'

/**
 * The gateway's limits. They keep any one client from starving the others. The header timeout belongs to the HTTP
 * server (`headersTimeout`) and applies before a request arrives here.
 */
export type GatewayLimits = {
  /** Maximum standalone Streamable HTTP streams on this node. Further ones get 503. */
  readonly streamsMax: number
  /** Maximum memory for the requests and subscriptions of listen streams. */
  readonly listenBytesMax: number
  /** A session expires after this long without a request, call or open stream on any node. */
  readonly sessionIdleMs: number
  /** The same for HTTP+SSE sessions. They are useless without their stream, so they expire soon after its node dies. */
  readonly sseSessionIdleMs: number
  /** Maximum HTTP+SSE streams on this node, initialized or not. Further ones get 503. */
  readonly sseStreamsMax: number
  /** Maximum size of a POST body. */
  readonly bodyBytesMax: number
  /** The time allowed from a request's headers to the end of its body. */
  readonly bodyTimeoutMs: number
  /** Maximum total size of the bodies being read or belonging to calls in flight. Beyond it, a POST gets 503. */
  readonly bodiesBytesMax: number
  /** Maximum calls in flight, per session and per node. */
  readonly sessionCallsMax: number
  readonly nodeCallsMax: number
  /** When this much is buffered for a slow client, the calls that feed its stream are paused. */
  readonly streamHoldBytes: number
  /**
   * The hard limit of that buffer, since not every source can pause. Beyond it, the stream closes as if the client
   * left.
   */
  readonly streamBytesMax: number
  /** A stream with paused calls is closed after this long without a read, because those calls occupy slots. */
  readonly streamStalledMs: number
  /** The idle time before a keep-alive comment. After twice this, a client may assume that the node is dead. */
  readonly keepAliveMs: number
  /** A call that takes longer is answered as a stream, so that intermediaries do not time it out. */
  readonly streamAfterMs: number
  /** How long a list request or an unknown name waits for this node to catch up. Then local state is used. */
  readonly catchUpMs: number
  /** How long a per-session connection may take to open and return a first page. Then the catalog answers. */
  readonly sessionListMs: number
  /** The same for a later page, which only the server can supply. Then the client is told to retry. */
  readonly sessionPageMs: number
  /** Maximum number of servers searched for an unlisted resource. */
  readonly searchServersMax: number
  /** How long a search waits for one server before it also asks the next. */
  readonly searchNextMs: number
  /** How long a search may take to find a server. */
  readonly searchMs: number
  /** Maximum length of the instructions of a combined endpoint. Some clients cut longer ones at the end. */
  readonly instructionsMax: number
  /** How long `stop` waits for the last responses to be sent. */
  readonly stopMs: number
}

export const defaultLimits: GatewayLimits = {
  streamsMax: 10_000,
  listenBytesMax: heapShare(1 / 12, 512 * 1024 * 1024),
  sessionIdleMs: 30 * 60_000,
  sseSessionIdleMs: 2 * 60_000,
  sseStreamsMax: 4096,
  bodyBytesMax: 4 * 1024 * 1024,
  bodyTimeoutMs: 30_000,
  bodiesBytesMax: heapShare(1 / 8, 256 * 1024 * 1024),
  sessionCallsMax: 256,
  nodeCallsMax: 4096,
  streamHoldBytes: 256 * 1024,
  streamBytesMax: 4 * 1024 * 1024,
  streamStalledMs: 60_000,
  keepAliveMs: 5000,
  streamAfterMs: 500,
  catchUpMs: 500,
  sessionListMs: 1000,
  sessionPageMs: 5000,
  searchServersMax: 16,
  searchNextMs: 1000,
  searchMs: 30_000,
  instructionsMax: 4096,
  stopMs: 2000,
}

export const nodeCalls = { limit: 'nodeCalls', what: 'calls in flight' } as const
