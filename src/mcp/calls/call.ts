import type { CallId, NodeId, ServerRequestId, ServerName, SessionId } from '../../model/ids.ts'
import type { OperatingError } from '../../model/operating-error.ts'
import type { RequestContext } from '../../model/principal.ts'
import type { JsonText } from '../../std/json-text.ts'
import type { Signal } from '../../std/signal.ts'
import type { MirrorHeaders } from '../protocol/modern-headers.ts'
import type { ClientEnvelope } from '../protocol/modern.ts'
import type { Continuation, StreamAddress } from './stateless.ts'

/** One MCP request, on its way to the one server that answers it. */
export type Call = {
  readonly id: CallId
  readonly server: ServerName
  /** MCP method: `tools/call`, `resources/read`, `prompts/get`, ... */
  readonly method: string
  /**
   * The client's params with the server's own names in them, otherwise byte for byte. A `_meta.progressToken` is the
   * client's: the upstream replaces it on its way down and restores it on its way back.
   */
  readonly params: JsonText
  /** From start to result; at its end the call is cancelled upstream and its outcome is unknown. Null: the server's own. */
  readonly timeoutMs: number | null
  /** Whose it is; null: nobody's, as an operator's, and then nothing is asked and nothing kept. */
  readonly origin: CallOrigin | null
  // Optional members must be plain JSON: they are forwarded with the call.
  /** The caller's identity and trace. */
  readonly context?: RequestContext
  /** Amounts of `node.capacity` to hold during the call. They override the tool's declared amounts by name. */
  readonly resources?: Readonly<Record<string, number>>
  /** Made by an operation or a resource search that has charged the caller's rate limit, and filters any lists that it gets. */
  readonly isMediated?: true
  /** Its idempotency key belongs to the enclosing `call_tool` call, and only passes through to the server. */
  readonly inheritsKey?: true
  /** Set by dispatch: refuse instead of queueing, because another replica may have a free slot. */
  readonly skipsQueue?: true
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
  /** The client's own id of the request: what its cancellation names. */
  readonly requestId: JsonText
  /** What arises is kept from the start, since the client is given event ids from the start. */
  readonly isKept: boolean
  /** The server may keep something of the session: it has given it a result before. Said by dispatch. */
  readonly isContinued: boolean
}

/**
 * What a server says to the client before the result: a whole JSON-RPC message, a notification or a question, with the
 * client's progress token and our question ids in it and otherwise as the server wrote it. `seq` counts from 1 in its call.
 */
export type CallEvent = { readonly seq: number; readonly message: JsonText }

/**
 * The reading of what a server says of one call. Who can take no more holds it until it releases it; what was read before
 * still comes. A server that says everything on one stream is read on for the others.
 */
export type Flow = { hold(): void; release(): void }

/** Who waits for a call. Nothing is told after the outcome has settled, and nothing of its flow is held any more. */
export type Caller = {
  onEvent(event: CallEvent, flow: Flow): void
  /** Before each try: where it goes now. What follows, and what is kept of it, comes from that node. */
  routed?(node: NodeId): void
  /** The client does not want it any more; what it said is the reason, see `cancellationOf`. */
  readonly cancelled: Signal
  /** The client has gone: the call goes on, and what arises is kept, since it may come back. Null: it never goes. */
  readonly left: Signal | null
}

/**
 * How a call ended. Only `not-sent` and `rejected` may be tried elsewhere; a `result` or `error` is the server's own word
 * and passes untouched; `unknown` means that the work may have been done.
 */
export type Outcome =
  | { readonly kind: 'result'; readonly result: JsonText }
  /** The server's JSON-RPC error object, untouched. */
  | { readonly kind: 'error'; readonly error: JsonText }
  /** Provably never reached a server. */
  | { readonly kind: 'not-sent'; readonly error: OperatingError }
  /** Reached one that refused before it did any work. */
  | { readonly kind: 'rejected'; readonly error: OperatingError }
  | { readonly kind: 'unknown'; readonly error: OperatingError }
  /** The caller cancelled; nobody waits for an answer. */
  | { readonly kind: 'cancelled' }
  /** The caller left; the call goes on without it. */
  | { readonly kind: 'left' }

/**
 * Performs calls on servers that run on this node. Never throws; nothing is heard after the promise has settled, and
 * `left` is none of its outcomes. What is heard are messages as in `CallEvent`.
 */
export type Upstreams = {
  call(call: Call, listener: CallListener, cancelled: Signal): Promise<Outcome>
}

export type CallListener = {
  onEvent(message: JsonText, flow: Flow): void
  /** Somebody waits for the call now. Else what is heard is kept for who comes back, if anybody does. */
  readonly hasCaller: boolean
}

/** Performs calls. Never throws; nothing is told after the promise has settled. */
export type Calls = {
  call(call: Call, caller: Caller): Promise<Outcome>
}

/** What is left of a call on the node that performs it: its events after `after`, and its outcome. */
export type CallRef = {
  readonly id: CallId
  readonly session: SessionId
  /** Seq of the last event that the client has; 0: none. */
  readonly after: number
}

/**
 * Calls that go on, or have just ended, without their caller. Whoever resumes one takes it over: its caller before learns
 * `left`. Of what is not kept, or not of this session, the outcome is `unknown`.
 */
export type Resumable = {
  resume(ref: CallRef, caller: Caller): Promise<Outcome>
}

/** Performs calls on other nodes, over the peer link. The same contract; a call hops once. */
export type Peers = {
  call(node: NodeId, call: Call, caller: Caller): Promise<Outcome>
  resume(node: NodeId, ref: CallRef, caller: Caller): Promise<Outcome>
}

/** What a client says that is no request: of its session, on whichever node it says so. */
export type ControlMessage =
  /** To the question's node: `{"result":...}` or `{"error":...}`, members as the client wrote them. */
  | { readonly kind: 'answer'; readonly serverRequestId: ServerRequestId; readonly result: JsonText }
  | { readonly kind: 'refusal'; readonly serverRequestId: ServerRequestId; readonly error: JsonText }
  /** Of its answer to a question; params with the question's id as `progressToken`. To the question's node. */
  | { readonly kind: 'progress'; readonly serverRequestId: ServerRequestId; readonly params: JsonText }
  /** To every node: the one that has the request ends it. `params`: the whole of what the client said. */
  | { readonly kind: 'cancel'; readonly requestId: JsonText; readonly params: JsonText }
  /**
   * To every node: those with upstreams of the session's own pass it on. Null: to the upstreams of all servers. But the status
   * of a task goes to the server that asked for the task, and so is passed on by one node only.
   */
  | {
      readonly kind: 'notification'
      readonly server: ServerName | null
      readonly method: string
      /** Null: it has none. */
      readonly params: JsonText | null
    }

/** Takes what a client says; unknown questions and requests are ignored. */
export type ControlSink = {
  sendControl(session: SessionId, message: ControlMessage): void
}

/**
 * Messages of clients whose one stream is on another node than the one that took them: the stream's node does with them all
 * that is to be done, and what it answers is the answer to the client.
 */
export type Handoffs = {
  /** Rejects with an OperatingError; with `outcome-unknown` when the node may have taken it. */
  handOff(node: NodeId, session: SessionId, message: Uint8Array, context?: RequestContext): Promise<HandoffResponse>
  /** Takes what other nodes hand to this one; the bytes are its own until it returns. Answers how to stop. */
  onHandoff(take: HandoffHandler): () => void
}

export type HandoffHandler = (
  session: SessionId,
  message: Uint8Array,
  context?: RequestContext,
) => Promise<HandoffResponse>

/** In terms of HTTP. A body of null: accepted. */
export type HandoffResponse = {
  readonly status: number
  readonly retryAfterS: number | null
  readonly body: JsonText | null
}

/** A server's message to a client outside of any call: a whole JSON-RPC message, as in `CallEvent`. */
export type QueuedNotification = {
  /** Rises from mail to mail in the session's box on its node, within one life (`epoch`) of that node's process. */
  readonly seq: number
  readonly server: ServerName
  readonly message: JsonText
}

/** Up to where a client has a node's mail. A box of another epoch is read from its start. */
export type QueuePosition = { readonly epoch: number; readonly seq: number }

export type NotificationReader = {
  /**
   * From where on a node's mail comes, before its first: what the client has of it. To stand in the event id from now on, so
   * that a mail that gets lost on its way to the client is not taken for read.
   */
  at(node: NodeId, position: QueuePosition): void
  /** In order, per node. */
  onNotification(node: NodeId, epoch: number, notification: QueuedNotification): void
  /** Another stream of the session, perhaps on another node, reads the mail now; nothing more comes here. */
  displaced(): void
}

/**
 * The mail of all nodes for one session. Without positions: what nobody has read yet. With those of an event id: what is
 * behind them, and of a node that is not among them all that came since the client had none. So the first event id that a
 * client is given has this node's position in it, as told by `at`.
 */
export type NotificationSource = {
  /** Answers how to stop. Nothing is told before this has returned. */
  read(session: SessionId, positions: ReadonlyMap<NodeId, QueuePosition>, reader: NotificationReader): () => void
}
