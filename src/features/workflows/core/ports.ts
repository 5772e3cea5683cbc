/**
 * The boundary between the pure engine of a run and its _driver_, the code that does the I/O for it. On a node, the
 * driver is owner/owned-run.ts. In `workflow test`, it is testing/test-run.ts.
 *
 * The engine cannot wait for anything, so the two communicate in three ways:
 *
 * - A _port_ answers at once, from what the node already knows: "which node should run this tool?"
 * - An `Effect` asks for work that takes time: "send this call", or "wake this task at noon".
 * - A `RunEvent` brings the end of that work to a later iteration.
 *
 * For one tool step, the engine asks the port `route` for a node, records an attempt on that node, and returns an
 * `attempt` effect with a `StepCall`. The driver commits the record, and sends the call. The node's answer is an
 * `AttemptOutcome`, which reaches the engine in an `attempt` event.
 *
 * `StepCall` and `AttemptReport` travel between nodes, which may run different releases. A new field must therefore be
 * optional.
 */
import type { Host } from '../../../expressions/budget.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { ToolAction } from '../definition/step.ts'
import type {
  Failure,
  FileRequest,
  StepFile,
  Incarnation,
  NewRun,
  Run,
  Payload,
  RunRequest,
  RunStatus,
  Task,
  ToolTask,
} from '../state/records.ts'
import type { Memory, OnceKey, RememberedValues } from '../state/memory/tables.ts'
import type { CallEffect } from '../../../model/call-effect.ts'
import type { KnownSecrets } from '../../../std/log/known-secrets.ts'
import type { MaskedRun } from './redacted-data/sources.ts'
import type { KeyFacts } from '../state/memory/freeable-keys.ts'

/**
 * Reads the values of a run. A `Payload` is the stored form of one: its JSON text, or a reference to a blob. Both
 * methods throw ValueError for a value that is over the budget.
 */
export type StoredValues = {
  read(payload: Payload): unknown
  /** The `output` of a tool result. */
  output(result: Payload): unknown
}

/** What the engine may ask during an iteration. A driver without a cluster can leave out the optional ports. */
export type EnginePorts = StoredValues & {
  readonly host: Host
  readonly memory: MemoryPorts
  readonly masking?: MaskingPorts
  /** The driver makes a blob durable before it commits an update that refers to it. Throws ValueError. */
  store(value: unknown): Payload
  /**
   * The work of reading and storing since the last call. The engine adds it to the cost of the iteration, so that large
   * values cannot block the event loop for long. What is read between two calls shares one limit.
   */
  takeWork(): number
  /**
   * Caches the list that a finished `forEach` step yields. Without it, each item of a later step that reads the list
   * would build it again from all the results. Throws ValueError if it is too large.
   */
  cached(key: string, build: (values: StoredValues) => unknown): unknown
  /**
   * Chooses the node for an attempt, or says why none can take it now. With `mayStay`, the owner's own replica is as
   * good as any other, because the call is no repetition and has no parallel ones. Staying saves a round trip.
   */
  route(action: ToolAction, preferred: NodeId | undefined, mayStay: boolean): Route
  /** Whether a call may be repeated although it may already have run. */
  isIdempotent(tool: string): boolean
  isReadOnly?(tool: string): boolean
  textBodiesOf?(tool: string): readonly string[]
  serverOf?(tool: string): string | undefined
  /** Whether the server that has lost the state of this task, or of its child run, has `lostState: notify`. */
  toleratesLostState?(task: Task): boolean
  /** A server whose process has ended with the child run, although a retry of the child would need it. */
  endedSessionOf?(child: string): string | undefined
  /** Whether the driver's attempts report their `Pace`. Otherwise all open items get an attempt at once. */
  readonly queuesItems?: boolean
  /** Why the run must stop, or null. */
  quotaExceeded?(run: Run): string | null
  /** Whether a policy holds the task's call for a decision. */
  awaitsApproval?(task: string): boolean
  /**
   * Takes back an attempt that is still queued on this node. It will then never be sent, and the result is its outcome.
   * Null: it is not queued here, so it may have been sent.
   */
  withdraw?(task: string, attempt: string): AttemptOutcome | null
  /** Whether this is a child run within a step that has claimed a deduplication key. */
  isUnderParentKey?(): boolean
  /**
   * Whether a task that calls the server now must record that its values are private. The server may be shared later,
   * and that must not disclose what it once told one user (secret-hiding/private-values.ts).
   */
  marksPrivate?(server: string): boolean
  /** Builds the record of a child run, which the update of this iteration then creates. Throws ValueError. */
  prepareChild(workflow: string, inputs: unknown): NewRun
  /** The request that makes a finished child go on. Throws ValueError. */
  reopenChild(child: string, kind: 'retry' | 'rollback'): RunRequest
  /** Whether a finished child has effects that a rollback of its parent must undo. */
  needsRollback(child: string): boolean
}

/** What the checks in redacted-data/ need in order to tell which value a `[redacted]` in an API's result stands for. */
export type MaskingPorts = {
  /** A search for each value that the results of an HTTP API show, and that these servers may have masked before. */
  unmaskedValues(servers?: readonly string[]): readonly KnownSecrets[]
  /** Whether two servers are known to mask the same values. */
  masksAlike(one: string, other: string): boolean
  /** A parent or child run whose masked values this one has got. */
  relative(run: string): MaskedRun | undefined
  /** Reads a value of this run or of such a relative. Throws ValueError. */
  read(run: string, payload: Payload): unknown
}

/** What `once` and `remember` need. state/memory/tables.ts has their design. */
export type MemoryPorts = KeyFacts & {
  keyId(step: string, text: string): string
  /** For a `once` without `keepMs`. */
  defaultKeepMs(): number
  /** Why the workflow may store no further key, or null. */
  refusalOfKey(key: Pick<OnceKey, 'maskedBy'>): string | null
  /** The map of the values. Throws ValueError. */
  recall(memory: Memory): unknown
  remembered(values: Readonly<Record<string, unknown>>): RememberedValues
}

/** A request to the model has no server. */
export type Route = { readonly kind: 'node'; readonly target: Incarnation; readonly server?: string } | NotSent

/**
 * The call certainly did not reach a server, so it is safe to send it again, even if it writes.
 *
 * - `unavailable`: no server can take it now, for example because its node is draining.
 * - `busy`: a server is there, but has no capacity yet.
 * - `permanent`: waiting would not help, so the task fails.
 */
export type NotSent = {
  readonly kind: 'not-sent'
  readonly error: Failure
  readonly cause: 'unavailable' | 'busy' | 'permanent'
  /** The call was handed back while it was queued. Its wait does not count toward any timeout. */
  readonly isWithdrawn?: true
}

/** The output files that a majority has. With `error`, one of the declared files is not among them. */
export type StoredFiles = { readonly files: readonly StepFile[]; readonly error?: Failure }

export type CallFiles = FileRequest & { readonly server: string; readonly isCollecting?: true | undefined }

/**
 * What a node has learned about a server from the calls of `forEach` items. If the server works on one call at a time,
 * 100 calls at once would only time out in its queue. The executing node finds how many it can take
 * (executor/item-pacer.ts), and the engine starts about that many attempts (item-queues.ts).
 */
export type Pace = {
  /** The calls that the server gets at once. */
  readonly window: number
  /** The attempts of one step that the node wants, including those calls. */
  readonly attempts: number
  /** The server has asked to wait, so the window grows slowly. */
  readonly isThrottled?: true | undefined
}

/**
 * What an attempt says about when to make the next ones. For example, an API answers one item with 429 and
 * `Retry-After: 30`. The other items should then wait too (server-waits.ts).
 */
export type Timing = {
  /** The server itself has refused the call. */
  readonly isRefused?: true
  /** The server wants no calls for this long. Zero: it has not said for how long. */
  readonly requestedWaitMs?: number
  /** The executing node defers calls to this server, and would hand this one back again within this time. */
  readonly withheldMs?: number
  readonly pace?: Pace
}

/**
 * What the executing node knows about a call that has failed. An error alone does not say whether the call has changed
 * anything: an API may have rejected the request, or a policy may have blocked the result of a write that succeeded.
 * Retries and rollbacks must tell those apart (record-effect.ts).
 */
export type FailureFacts = {
  /** Set on an error that hides an effect, such as that for a blocked result. */
  readonly effect?: Exclude<CallEffect, 'none'>
  /** An API has answered with a status that rules out any work. */
  readonly isTurnedDown?: true
  /** The status says that the server is down or overloaded. The call may have run nevertheless. */
  readonly isOutage?: true
  /** For the owner's circuit breaker. */
  readonly httpStatus?: number
  /** The request was a PUT or a DELETE. */
  readonly isOverwrite?: true
}

export type AttemptOutcome = AttemptEnd & Timing & FailureFacts

/**
 * The five ends of an attempt. After `result` and `error`, the answer is known. After `not-sent`, nothing has happened.
 * After `unknown` and `lost`, the call may or may not have run, so tool-task.ts repeats only an idempotent one.
 */
type AttemptEnd =
  | {
      readonly kind: 'result'
      readonly result: Payload
      readonly ms: number
      readonly stored?: StoredFiles
      /** See redacted-data/masked-data.ts. */
      readonly hasMaskedSetting?: true
      /** See state/masked-read.ts. */
      readonly maskedFrom?: string
    }
  | {
      readonly kind: 'error'
      readonly error: Failure
      readonly result?: Payload
      readonly ms: number
      /** The code of a JSON-RPC error, for the owner's circuit breaker. */
      readonly rpcCode?: number
      /** The wait that a model's provider or an HTTP API has asked for. */
      readonly retryAfterMs?: number | undefined
      /** The call was not sent, because a URL has lost the session through which the run has written. */
      readonly isSessionLost?: true
      /** The call was not sent, because the process that the run has used was replaced. */
      readonly isProcessLost?: true
    }
  /** The call timed out, or its server died. `limit` names a limit that ended it, for the owner's circuit breaker. */
  | { readonly kind: 'unknown'; readonly error: Failure; readonly ms: number; readonly limit?: string }
  /** The executing node restarted or is unreachable. The real outcome may still follow. */
  | { readonly kind: 'lost'; readonly error: Failure }
  | NotSent

/** Precedes the outcome of an attempt whose server runs the call as a task. */
export type TaskStarted = { readonly kind: 'task'; readonly toolTask: ToolTask }

/**
 * Precedes the outcome of a paced attempt if its server could work on more calls than have an
 * attempt.
 */
export type PaceRaised = { readonly kind: 'pace'; readonly pace: Pace }

/** An answer of the executing node. After one that is not an outcome, the owner asks again. */
export type AttemptReport = AttemptOutcome | TaskStarted | PaceRaised

/** Null: the child was not created, for example because its definition had just been replaced. */
export type ChildOutcome = {
  readonly status: RunStatus
  /** JSON text. */
  readonly outputs: string
  readonly error: Failure | undefined
  readonly hasUnrepeatableTask: boolean
  /** A call of the child has an unknown outcome. */
  readonly isInDoubt: boolean
  readonly isRejected?: boolean
  readonly maskedBy?: readonly string[]
} | null

/** The answer to an `Effect` of the same kind. `id` tells a late answer to an earlier attempt from the current one. */
export type RunEvent = { readonly task: string } & (
  | { readonly kind: 'timer' }
  | { readonly kind: 'attempt'; readonly id: string; readonly outcome: AttemptReport }
  | { readonly kind: 'child'; readonly outcome: ChildOutcome }
)

/** What the executing node needs in order to make one call. */
export type StepCall = {
  readonly tool: string
  readonly arguments: Payload
  readonly idempotencyKey: string
  readonly timeoutMs: number | null
  readonly resources: ToolAction['resources']
  readonly isPolled: boolean
  /** The executing node holds it back while its server is busy with other items. Earlier releases ignore this. */
  readonly isPaced?: true | undefined
  /** What the executing node last reported for this step. */
  readonly pace?: Pace | undefined
  /** The attempt is a model request. */
  readonly model?: ToolAction['model'] | undefined
  readonly files?: CallFiles | undefined
  readonly toolTask?: ToolTask | undefined
}

/**
 * Work that the engine asks for: to set a timer, to get the outcome of an attempt, or to wait for a child run. The
 * driver performs an effect only after the update of the same iteration is committed.
 */
export type Effect = { readonly task: string } & (
  | { readonly kind: 'timer'; readonly at: number }
  /** Without a call: an earlier owner committed the attempt, and only its outcome is wanted. */
  | { readonly kind: 'attempt'; readonly attempt: NonNullable<Task['attempt']>; readonly call: StepCall | null }
  | { readonly kind: 'child'; readonly run: string }
)
