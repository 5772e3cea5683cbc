import type { CallId, NodeId, ServerRequestId, ServerName, SessionId } from '../../model/ids.ts'
import type { OperatingError } from '../../model/operating-error.ts'
import type { RequestContext } from '../../model/identity/principal.ts'
import type { JsonText } from '../../std/json/json-text.ts'
import type { MirrorHeaders } from '../protocol/modern-headers.ts'
import type { ClientEnvelope } from '../protocol/modern.ts'
import type { Continuation, StreamAddress } from './stateless.ts'
import type { ResultOutcome } from '../protocol/results.ts'
import type { StepFiles } from './step-files.ts'
import type { LargeJson } from '../../std/json/large-json.ts'
import type { CallEffect } from '../../model/call-effect.ts'
import type { PeerResponsiveness, PeerWait, PeerWaitEnd } from './peer-responsiveness.ts'

/** One MCP request, addressed to one server. */
export type Call = {
  readonly id: CallId
  readonly server: ServerName
  /** MCP method: `tools/call`, `resources/read`, `prompts/get`, ... */
  readonly method: string
  /**
   * The client's params with the server's original names restored, otherwise byte for byte. `_meta.progressToken` is
   * the client's: the upstream connection replaces it in the request and restores it in progress notifications.
   */
  readonly params: JsonText
  /**
   * On expiry, the call is cancelled upstream and its outcome is unknown. Null uses the server's configured timeout.
   */
  readonly timeoutMs: number | null
  /** The client session that made the call. Null if there is none, and then the call cannot be resumed. */
  readonly origin: CallOrigin | null
  /** Set if large arguments are kept as bytes. This holds them, and `params` has placeholders. See large-params.ts. */
  readonly largeParams?: LargeJson | undefined
  /** Set if a step with files calls an HTTP API. Such a call stays on its node. */
  readonly stepFiles?: StepFiles
  // The other optional members must be plain JSON: they are forwarded with the call.
  /** The caller's identity and trace. */
  readonly context?: RequestContext
  /** The client's headers that the server's `forwardHeaders` lists, by lower-case name. */
  readonly forwardedHeaders?: Readonly<Record<string, string>> | undefined
  /** The caller's JWT, sealed, for a server with token exchange. Set just before routing, so that nothing stores it. */
  readonly subjectToken?: string | undefined
  /** Amounts of `node.capacity` to hold during the call. They override the tool's declared amounts by name. */
  readonly resources?: Readonly<Record<string, number>>
  /**
   * Set if an operation or a resource search makes the call. That code has already charged the caller's rate limit, and
   * filters any lists that it gets.
   */
  readonly isMediated?: true
  /** The receiving node has authorized it by rules that are not replicated yet. */
  readonly hasLocalRules?: true
  /** Its idempotency key belongs to the enclosing `call_tool` call, and only passes through to the server. */
  readonly inheritsKey?: true
  /** Set on `call_tool`: the call that it makes takes over its idempotency key. */
  readonly delegatesKey?: true
  /** The id of the approval that released the call. Such a call is never repeated after an unknown outcome. */
  readonly approval?: string
  /** An approved call for which nobody waits. Its outcome is stored, and may never be read. */
  readonly isUnattended?: true
  /**
   * It stands for the operation that starts a workflow, so that policies apply. It reaches no server; see
   * `run-starts.ts`.
   */
  readonly startsRun?: true
  /** The server that did not take the call, which now goes to one of that server's `fallback`. */
  readonly fallbackFor?: ServerName
  /** It depends on a job or on files at its own server, so it never falls back. */
  readonly isBound?: true
  /** A ping that only the caller's process may answer, never the node in its place. It is not forwarded. */
  readonly probesProcess?: true
  /** An outer stage owns the outcome, so no node retains it for a client that resumes. */
  readonly isUnresumable?: true
  /** Set by dispatch: refuse instead of queueing, because another replica may have a free slot. */
  readonly skipsQueue?: true
  /** Set by dispatch: refuse a new process instead of evicting another, because another node may have capacity. */
  readonly skipsEviction?: true
  /** Set by dispatch: lost state counts as reported only once the receiving node confirms that it got the report. */
  readonly awaitsReceipt?: true
  /** Set if the client is stateless (MCP 2026-07-28). `params` do not contain the envelope. */
  readonly client?: ClientEnvelope
  /** A stateless client's `Mcp-Param-*` headers. */
  readonly paramHeaders?: MirrorHeaders | undefined
  /** Set on a stateless request that continues an earlier one. */
  readonly continuation?: Continuation
  /** The listen stream for which a resource is subscribed or unsubscribed. */
  readonly stream?: StreamAddress
  /** Set by the executing node once `params` have the envelope for a modern server. */
  readonly modernHeaders?: MirrorHeaders
}

export type CallOrigin = {
  readonly session: SessionId
  /** The client's request id, which its cancellation refers to. */
  readonly requestId: JsonText
  /** Whether the call must be resumable from the start, because the client gets event ids from the start. */
  readonly isKept: boolean
  /** Whether the server has returned a result to this session before, and so may hold state for it. Set by routing. */
  readonly isContinued: boolean
}

/**
 * A notification or server-initiated request that precedes a call's result. It is the server's complete JSON-RPC
 * message, with the client's progress token and our request ids substituted. `seq` starts at 1 in each call.
 */
export type CallEvent = { readonly seq: number; readonly message: JsonText }

/**
 * Backpressure for one call's events. `hold` pauses reading from the server until `release`, but events that were
 * already read still arrive. A stream that other calls share is never paused.
 */
export type Flow = { hold(): void; release(): void }

/** The party that waits for a call. Once the outcome is settled, no callback fires and its flow is released. */
export type Caller = {
  onEvent(event: CallEvent, flow: Flow): void
  /** Called before each attempt. The events that follow come from this node, and are retained there. */
  routed?(node: NodeId): void
  /** Gets a sentence for each attempt when the call has ended, if the caller may read the call's record. */
  readonly onRoute?: ((route: readonly string[]) => void) | undefined
  /** Aborts when the client cancels. The reason holds the client's params (see `cancellationOf`). */
  readonly cancelled: AbortSignal
  /** Aborts when the client disconnects. The call continues and can be resumed. Null if the caller cannot detach. */
  readonly left: AbortSignal | null
  /** For a call made on a client's behalf: false while that client is disconnected. */
  isAttached?(): boolean
  /** It asks several servers for a resource, and expects all but one to refuse. */
  readonly isProbe?: boolean
  /** The monotonic time at which the caller passed the server's first question on to a person. */
  askedAt?: number | undefined
  /** Set while this call waits before an attempt, which `cancelled` is then certain to prevent. */
  delayedCall?: CallId | undefined
}

/**
 * How a call ended. Only `not-sent` and `rejected` are always safe to try elsewhere. A `result` or `error` is the
 * server's response and passes through unchanged. `unknown` means that the call may have been executed. Ask
 * `effectOfCall` what the call has done, because a stage may have replaced its response.
 */
export type Outcome =
  | (ResultOutcome & { readonly isHeld?: true; readonly effect?: CallEffect })
  /** The server's JSON-RPC error object, unchanged. Only the node that made the request knows of a wait. */
  | { readonly kind: 'error'; readonly error: JsonText; readonly retryAfterMs?: number; readonly effect?: CallEffect }
  /** Provably never reached a server. */
  | { readonly kind: 'not-sent'; readonly error: OperatingError }
  /** Refused before any work was done. */
  | { readonly kind: 'rejected'; readonly error: OperatingError }
  | { readonly kind: 'unknown'; readonly error: OperatingError }
  /** The caller cancelled the call and expects no response. */
  | { readonly kind: 'cancelled' }
  /** The caller detached, and the call continues without it. */
  | { readonly kind: 'left' }

/**
 * Executes calls on this node's servers. Never throws and never returns `left`. The listener receives messages as
 * described for `CallEvent`, and none after the promise has settled.
 */
export type Upstreams = {
  call(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome>
}

export type CallListener = {
  onEvent(message: JsonText, flow: Flow): void
  /** Whether a caller is attached. If not, events are retained in case one resumes the call. */
  readonly hasCaller: boolean
  /**
   * For a listener that must know when the server's work ends. A server does not answer a cancelled request, although
   * its tool may go on. So a call that times out or is cancelled reports that outcome here, and stays in flight for up
   * to `timeoutMaxMs` more.
   */
  readonly onAbandoned?: (outcome: Outcome) => void
  /** Set by admission if calls are likely to queue. A stage that holds back the server's answer calls it first. */
  readonly freeSlot?: FreeSlot | undefined
}

/**
 * Passes a call's slot and resources on. If a queued call takes them, returns a promise that resolves when the queue
 * has run out.
 */
export type FreeSlot = (answer: Outcome) => Promise<void> | null

/** Executes calls. Never throws, and no callback fires after the promise has settled. */
export type Calls = {
  call(call: Call, caller: Caller): Promise<Outcome>
}

/** Identifies the remainder of a call on its executing node: the events after `after`, and the outcome. */
export type CallRef = {
  readonly id: CallId
  readonly session: SessionId
  /** The `seq` of the last event that the client received, or 0. */
  readonly after: number
}

/**
 * Reattaches to a call that is running or has just ended. The new caller takes over, and the previous one gets `left`.
 * The outcome is `unknown` if the call is no longer retained or belongs to another session.
 */
export type Resumable = {
  resume(ref: CallRef, caller: Caller): Promise<Outcome>
}

/** Executes calls on other nodes over the peer link, with the same contract. A call is forwarded at most once. */
export type Peers = {
  call(node: NodeId, call: Call, caller: Caller): Promise<Outcome>
  readonly ask?: PeerResponsiveness['ask']
  /**
   * Waits for a node that is not responding, and sends nothing. The call counts in the link's limits, which may refuse
   * it.
   */
  delay(node: NodeId, call: Call, wait: PeerWait): Promise<PeerWaitEnd | OperatingError>
  resume(node: NodeId, ref: CallRef, caller: Caller): Promise<Outcome>
}

/** A client's response or notification. Any node may receive one and route it to the node that needs it. */
export type ControlMessage =
  /** The client's unchanged result (`answer`) or error (`refusal`). Goes to the node that issued the request id. */
  | { readonly kind: 'answer'; readonly serverRequestId: ServerRequestId; readonly result: JsonText }
  | { readonly kind: 'refusal'; readonly serverRequestId: ServerRequestId; readonly error: JsonText }
  /** Progress on a server-initiated request, whose id is the `progressToken`. Goes to the node that issued the id. */
  | { readonly kind: 'progress'; readonly serverRequestId: ServerRequestId; readonly params: JsonText }
  /** Broadcast, and the node that has the request cancels it. `params` are the client's complete params. */
  | { readonly kind: 'cancel'; readonly requestId: JsonText; readonly params: JsonText }
  /**
   * Broadcast, and forwarded on the session's per-session connections to `server`, or to all servers if it is null. A
   * task status is the exception: only the node whose server requested the task forwards it.
   */
  | {
      readonly kind: 'notification'
      readonly server: ServerName | null
      readonly method: string
      /** Null if the notification has no params. */
      readonly params: JsonText | null
    }

/** Receives control messages. Those that refer to unknown requests are ignored. */
export type ControlSink = {
  sendControl(session: SessionId, message: ControlMessage): void
}

/**
 * Forwards an HTTP+SSE client's messages from the receiving node to the node that holds its stream. That node processes
 * them, and its response is returned to the client.
 */
export type Handoffs = {
  /** Rejects with an OperatingError, whose code is `outcome-unknown` if the node may have accepted the message. */
  handOff(node: NodeId, session: SessionId, message: Uint8Array, context?: RequestContext): Promise<HandoffResponse>
  /**
   * Sets the handler for incoming handoffs, which owns the bytes until it returns. Returns a function that removes it.
   */
  onHandoff(take: HandoffHandler): () => void
}

export type HandoffHandler = (
  session: SessionId,
  message: Uint8Array,
  context?: RequestContext,
) => Promise<HandoffResponse>

/** The HTTP response for the client. A null body means that the message was accepted. */
export type HandoffResponse = {
  readonly status: number
  readonly retryAfterS: number | null
  readonly body: JsonText | null
}

/** A server's message to a session outside any call. It is a complete JSON-RPC message, as in `CallEvent`. */
export type QueuedNotification = {
  /** Increases within the session's queue on one node, for one generation (`epoch`) of that node. */
  readonly seq: number
  readonly server: ServerName
  readonly message: JsonText
}

/** How far a client has received one node's queue. A queue of a different epoch is read from its start. */
export type QueuePosition = { readonly epoch: number; readonly seq: number }

export type NotificationReader = {
  /**
   * Reports the starting position in a node's queue, before its first notification. It must go into all later event
   * ids, so that a notification lost on the way to the client does not count as read.
   */
  at(node: NodeId, position: QueuePosition): void
  /** Notifications from one node arrive in order. */
  onNotification(node: NodeId, epoch: number, notification: QueuedNotification): void
  /** Another stream of the session, possibly on another node, has taken over. Nothing more arrives here. */
  displaced(): void
}

/**
 * Reads a session's queues on all nodes. Without positions, it starts at the unread notifications. With the positions
 * of an event id, it starts after them. For a node that is not among them, it starts where the client's first stream
 * did. A client's first event id therefore includes this node's position, as reported by `at`.
 */
export type NotificationSource = {
  /** Returns a function that stops reading. No callback fires before this returns. */
  read(session: SessionId, positions: ReadonlyMap<NodeId, QueuePosition>, reader: NotificationReader): () => void
}

/** A node sends this ping to get the caller's listings. */
export function isListingPing({ method, origin, probesProcess }: Call): boolean {
  return method === 'ping' && origin === null && !probesProcess
}
