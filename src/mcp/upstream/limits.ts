import type { ChildLimits } from '../../process/child/limits.ts'

/** All limits and timeouts of upstream connections. Nodes use the defaults, and tests pass smaller values. */
export type UpstreamLimits = ChildLimits & {
  /** Maximum size of one server message: a stdout line, an HTTP body or an SSE event. A larger one fails its call. */
  readonly messageBytesMax: number
  /** A stdout line that exceeds this size terminates the process. */
  readonly skippedBytesMax: number
  /** Maximum HTTP error body that is read as a possible JSON-RPC error. For a larger one, only the status counts. */
  readonly refusalBytesMax: number
  /** Maximum bytes queued for a server's stdin. Beyond it, calls are `overloaded`. One message is always accepted. */
  readonly stdinQueueBytesMax: number
  /**
   * Maximum bytes of queued responses to server-initiated requests. On stdio, this adds to the stdin limit. One
   * response is always accepted. Beyond it, the connection ends, because the server would wait forever for a dropped
   * response.
   */
  readonly answersWaitingBytesMax: number
  /** Attempts to post a response to an HTTP server that is unreachable or disconnects. Then the connection ends. */
  readonly answerTriesMax: number
  /**
   * Maximum calls in flight per connection. Beyond it, calls are `overloaded`. Over HTTP it also limits cancellations
   * in flight: beyond it, a cancelled call's stream is closed without a notification.
   */
  readonly callsInFlightMax: number
  /** Maximum pending server-initiated requests per connection. Beyond it, the oldest is cancelled. */
  readonly serverRequestsMax: number
  /**
   * Maximum entries in each ownership table: server tasks per connection, URL elicitations per server, and client tasks
   * per node. Beyond it, the oldest is evicted.
   */
  readonly taskOwnersMax: number
  /** How long a client task stays mapped to its server. Longer tasks are rare, and servers poll for them. */
  readonly clientTasksKeptMs: number
  /** How long a URL elicitation stays mapped to its session. It must allow for a slow user. */
  readonly elicitationsKeptMs: number
  /** Maximum (session, URI) subscriptions on a shared connection. Beyond it, subscribing is `overloaded`. */
  readonly subscriptionsMax: number
  /** The retry hint for a call that must wait for a per-session connection to become free. */
  readonly isolatedRetryAfterMs: number
  /**
   * Maximum concurrent notifications and responses to one HTTP server. Excess notifications drop, and responses wait.
   */
  readonly notificationsInFlightMax: number
  /** How long a notification to an HTTP server waits for the one before it to be accepted. */
  readonly notificationOrderMs: number
  /** All lists of a server after filtering, as JSON text. They must fit in one Raft entry (2 MiB). */
  readonly offerBytesMax: number
  /** Maximum entries, after filtering, and maximum pages of one list. */
  readonly offerItemsMax: number
  readonly offerPagesMax: number
  /** Timeout of `initialize` and of each page of a list. */
  readonly handshakeTimeoutMs: number
  /** The delay from `list_changed` to the refetch, so that a burst causes one request. */
  readonly relistDelayMs: number
  /**
   * Rate limit for refetching changed lists: a burst of `relistsMax`, then one per `relistEveryMs`. Each change goes
   * through consensus and makes clients refetch their lists.
   */
  readonly relistsMax: number
  readonly relistEveryMs: number
  /** How long a starting server's other lists are awaited once its tools are known. Later ones are added on arrival. */
  readonly listGraceMs: number
  /** The polling interval for lists whose changes may go unannounced. */
  readonly listPollMs: number
  /** The first delay before a failed list is retried. It doubles up to `listPollMs`. */
  readonly listRetryMs: number
  /** The minimum interval between refreshes triggered by unknown names. */
  readonly refreshEveryMs: number
  readonly connectTimeoutMs: number
  /** Timeout of a notification or DELETE over HTTP. */
  readonly notifyTimeoutMs: number
  /** How long a POST stream may stay open after its response. */
  readonly lingerMs: number
  /** How long a cancellation waits for the request's response headers, so that it does not overtake the request. */
  readonly cancelDelayMs: number
  /**
   * The delay before a broken stream is resumed. The server may set another within the minimum and maximum. Resumption
   * stops after `resumeFailuresMax` consecutive failures.
   */
  readonly resumeDelayMs: number
  readonly resumeDelayMinMs: number
  readonly resumeDelayMaxMs: number
  readonly resumeFailuresMax: number
  /**
   * How long a session's first call waits for the response headers of the GET stream. Some servers send none until they
   * have a message.
   */
  readonly listenWaitMs: number
  /** The minimum delay before a GET stream is reopened. The maximum is `restartDelayMaxMs`. */
  readonly listenDelayMinMs: number
  readonly restartDelayMinMs: number
  readonly restartDelayMaxMs: number
  /**
   * Maximum restarts of a child process within `restartsWindowMs`. The next one waits until the oldest leaves the
   * window. Also limits consecutive restarts of a per-session process that only its subscriptions need.
   */
  readonly restartsMax: number
  readonly restartsWindowMs: number
  /** After a server has been ready this long, its backoff and restart count are reset. */
  readonly healthyAfterMs: number
  /** The same for HTTP servers. It is shorter because reconnecting is cheaper than starting a process. */
  readonly httpHealthyAfterMs: number
  /** How long after the last client's process has ended the node restarts its own, if that was on standby. */
  readonly mainReturnMs: number
  /** The delay from closing stdin to SIGTERM. */
  readonly exitGraceMs: number
}

export const defaultLimits: UpstreamLimits = {
  messageBytesMax: 16 * 1024 * 1024,
  skippedBytesMax: 1024 * 1024 * 1024,
  refusalBytesMax: 64 * 1024,
  stderrLineBytesMax: 8 * 1024,
  logLinesPerSecond: 50,
  stdinQueueBytesMax: 16 * 1024 * 1024,
  answersWaitingBytesMax: 16 * 1024 * 1024,
  answerTriesMax: 3,
  callsInFlightMax: 1024,
  serverRequestsMax: 256,
  taskOwnersMax: 4096,
  clientTasksKeptMs: 86_400_000,
  elicitationsKeptMs: 3_600_000,
  subscriptionsMax: 65_536,
  isolatedRetryAfterMs: 5000,
  notificationsInFlightMax: 64,
  notificationOrderMs: 1000,
  offerBytesMax: 2_000_000,
  offerItemsMax: 10_000,
  offerPagesMax: 1000,
  handshakeTimeoutMs: 60_000,
  relistDelayMs: 100,
  relistsMax: 10,
  relistEveryMs: 10_000,
  listGraceMs: 3000,
  listPollMs: 45_000,
  listRetryMs: 1000,
  refreshEveryMs: 2000,
  connectTimeoutMs: 10_000,
  notifyTimeoutMs: 10_000,
  lingerMs: 1000,
  cancelDelayMs: 250,
  resumeDelayMs: 500,
  resumeDelayMinMs: 50,
  resumeDelayMaxMs: 30_000,
  resumeFailuresMax: 4,
  listenWaitMs: 500,
  listenDelayMinMs: 1000,
  restartDelayMinMs: 500,
  restartDelayMaxMs: 30_000,
  restartsMax: 10,
  restartsWindowMs: 600_000,
  healthyAfterMs: 60_000,
  httpHealthyAfterMs: 5_000,
  mainReturnMs: 8000,
  exitGraceMs: 2000,
  termGraceMs: 3000,
  killWaitMs: 5000,
  drainMs: 500,
}
