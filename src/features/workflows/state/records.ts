/**
 * The replicated records of workflows and runs.
 *
 * A run has three kinds of record. Its `RunSpec` says what was started, and its `Run` how far it has come. Each `Task`
 * is a step, an item of a `forEach`, or a compensation. One node, the run's _owner_, advances the run and commits each
 * change as a `RunUpdate`. module.ts has the commands.
 */
import type { NodeId } from '../../../model/ids.ts'
import type { Principal, RequestContext } from '../../../model/identity/principal.ts'
import { table, type ApplyContext, type ReadonlyTables } from '../../../state/machine/module.ts'
import type { Requirements } from '../definition/graph.ts'
import { knownItemsIn } from './memory/known-items.ts'
import { memoryTables, type KeyChange, type Memory, type RememberedValues } from './memory/tables.ts'
import { taskKey } from '../base/task-key.ts'
import type { Verification } from '../base/verification.ts'
import type { WorkflowRecord } from './record/record.ts'
import type { CallEffect } from '../../../model/call-effect.ts'

/** The records of a run are charged to it, and `RunCapacity` charges each run to its principal. */
const ofRun = { holderOf: (key: string): string => (key.includes('/') ? key.slice(0, key.indexOf('/')) : key) }

export const tables = {
  workflows: table<Workflow>(),
  /** JSON text by digest. A definition lives as long as a workflow or a run uses it. */
  definitions: table<string>({ holderOf: (digest) => digest }),
  definitionUses: table<number>(),
  /** Since feature level 7. By `WORKFLOW/VERSION`, oldest first. */
  versions: table<Version>({ holderOf: (key) => key.slice(0, key.indexOf('/')) }),
  schedules: table<ScheduleState>(),
  /** Since feature level 7. By workflow. */
  webhooks: table<WebhookState>(),
  specs: table<RunSpec>(ofRun),
  runs: table<Run>(ofRun),
  /** By `RUN/TASK`. A task that has not started usually has no record. */
  tasks: table<Task>(ofRun),
  /** Sizes by `blobKey`. */
  blobs: table<number>(ofRun),
  /** Run ids by hashed idempotency key. */
  runKeys: table<string>(),
  /** Concurrency slots in use, by workflow. */
  slots: table<number>(),
  /** Ids of runs that wait for a slot, by `WORKFLOW/RUN`. Run ids sort by creation time. */
  queue: table<string>(),
  unfinished: table<true>(),
  /** Ids of finished top-level runs, oldest first. */
  finished: table<string>(),
  /** Child run ids by `PARENT/CHILD`. */
  children: table<string>(),
  /** Since feature level 3. The sizes of steps' output files, by blob key. */
  files: table<number>(ofRun),
  /** Since feature level 3. The number of admitted runs, by concurrency group. */
  groupSizes: table<number>(),
  /** Since feature level 3. Ids of runs that wait for a place in their group, by `GROUP/RUN`. */
  groupQueue: table<string>(),
  /** Since feature level 3. Runs that retention deleted while their key still holds, by hashed idempotency key. */
  expiredRuns: table<ExpiredRun>({ expiresAt: ({ until }) => until, holderOf: (_, { holder = '' }) => holder }),
  /** Since feature level 4. Ids of the runs that count against a quota, by `QUOTA/RUN`. */
  quotaRuns: table<string>(),
  /** Since feature level 8. By workflow. */
  records: table<WorkflowRecord>(),
  ...memoryTables,
}

export type Context = ApplyContext<typeof tables>
export type WorkflowTables = ReadonlyTables<typeof tables>

export type Workflow = {
  readonly name: string
  readonly digest: string
  readonly version: number
  readonly updatedAt: number
  readonly description: string
  readonly steps: number
  readonly concurrencyMax: number
  readonly expose: boolean
  /** Since feature level 7. Its `expose.waitMs`. */
  readonly waitMs?: number
  /** Since feature level 14. A null in a text is an error. Versions that were stored earlier insert the word. */
  readonly refusesNull?: true
}

export type Version = Pick<Workflow, 'version' | 'digest'> & {
  readonly at: number
  /** Null without authentication, and for a version that was applied below feature level 7. */
  readonly by: string | null
  /** The definition as JSON. Absent while the version is current, because `definitions` has it. */
  readonly text?: string
  /** Since feature level 8. Whether it was last applied with `schedule.paused: true`, which is no part of `text`. */
  readonly declaresPause?: boolean
}

export type ScheduleState = {
  /** Firings up to this time are done or were skipped. */
  readonly firedUntil: number
  readonly isPaused: boolean
  /** Since feature level 12. A restore has paused it, and nobody has paused or resumed it since. */
  readonly isPausedByRestore?: true
  readonly context: RequestContext
  readonly lastRun: string | null
}

export type WebhookState = {
  readonly verify: Verification
  readonly isPaused: boolean
  /** Since feature level 12. A restore has paused it, and nobody has paused or resumed it since. */
  readonly isPausedByRestore?: true
  readonly context: RequestContext
  readonly secret: WebhookSecret | 'unset' | 'ended'
}

export type WebhookSecret = {
  readonly sealed: string
  /** The log index at which it was set. */
  readonly revision: number
  readonly setAt: number
  readonly setBy: Principal | null
}

export type BlobRef = {
  readonly hash: string
  readonly bytes: number
  /** Unique to one poll. No other value shares such a blob, so it can be deleted when the next poll replaces it. */
  readonly tag?: string
}

export const blobKey = (run: string, { hash, tag }: BlobRef): string =>
  `${run}/${tag === undefined ? '' : `${tag}-`}${hash}`

/** JSON text, or a reference to it in the run's blobs. */
export type Payload = string | BlobRef

/** One process of a node. A restart increases the generation. */
export type Incarnation = { readonly node: NodeId; readonly generation: number }

export type Failure = { readonly code: string; readonly message: string }

export type ExpiredRun = Pick<RunSpec, 'id' | 'version' | 'createdAt'> & {
  readonly inputsHash: string
  readonly traceparent: string | undefined
  readonly status: RunStatus
  readonly finishedAt: number
  readonly until: number
  /** Since feature level 5. */
  readonly holder?: string | undefined
}

/** The part of a run that changes only when it is retried on the latest definition. */
export type RunSpec = {
  readonly id: string
  readonly workflow: string
  readonly version: number
  readonly digest: string
  readonly requirements: Requirements
  readonly inputs: Payload
  readonly context: RequestContext
  readonly createdAt: number
  /** The definition has steps that a rollback may have to undo. */
  readonly isReversible: boolean
  readonly finallySteps: readonly string[]
  readonly parent?: { readonly run: string; readonly depth: number }
  /** Since feature level 9. Its inputs hold the placeholder of a value that one of these servers has masked. */
  readonly maskedBy?: readonly string[]
  /** Since feature level 9. It has got that placeholder from a `finally` step, and so may write it. */
  readonly isCleanup?: true
  /** From level 5, `holder` is whom the key is charged to once the run is deleted. */
  readonly idempotency?: { readonly key: string; readonly inputsHash: string; readonly holder?: string }
  readonly scheduledAt?: number
  /** Since feature level 7. */
  readonly isFromWebhook?: true
  /** Since feature level 3. The run or an ancestor has secret inputs, so its values are stored encrypted. */
  readonly isSealed?: true | undefined
  /** Since feature level 3. `group` is a hash of the workflow's name and the key. */
  readonly concurrency?: { readonly group: string; readonly max: number } | undefined
  /**
   * Since feature level 4. Set on a one-off run of a principal that may not store workflows: a hash of that principal.
   */
  readonly quota?: string | undefined
  /** Since feature level 7. The run has its own process of each server with `isolation: session`. */
  readonly hasOwnSession?: true | undefined
  /** Since feature level 8. What the run uses of its workflow's memory: only keys, or values too. */
  readonly memory?: 'keys' | 'values' | undefined
  /** Since feature level 14. See `Workflow`. */
  readonly refusesNull?: true
}

/**
 * Since feature level 4. Starts the workflow name of a run whose definition is not stored. A stored workflow's name has
 * no colon.
 */
export const oneOffPrefix = 'once:'

export const isOneOff = ({ workflow }: Pick<RunSpec, 'workflow'>): boolean => workflow.startsWith(oneOffPrefix)

export const runStatuses = [
  'queued',
  'running',
  'waiting',
  'paused',
  'succeeded',
  'failed',
  'compensating',
  'compensated',
  'compensation-failed',
  'cancelled',
] as const
export type RunStatus = (typeof runStatuses)[number]

export type Phase = 'steps' | 'rollback' | 'finally' | 'done'

/** The part of a run that its owner decides. */
export type Progress = {
  readonly status: RunStatus
  readonly phase: Phase
  readonly isPaused?: true | undefined
  /** Time spent paused by a person, up to the run's `updatedAt`. It does not count toward the run's timeout. */
  readonly pausedMs?: number | undefined
  /** Nothing is running, and a step waits for approval. */
  readonly needsApproval?: true | undefined
  /** Why the run starts no further steps. */
  readonly stop?: 'failed' | 'cancelled' | undefined
  readonly error?: (Failure & { readonly step?: string }) | undefined
  readonly outputs?: Payload | undefined
  /** Since feature level 8. What the run stores if it succeeds, or the task whose failure prevents that. */
  readonly remembered?: RememberedValues | { readonly failed: string } | undefined
  /**
   * Since feature level 8. By the owner's clock, like the times of its tasks. Log time can be a Raft tick behind those.
   */
  readonly finishedAt?: number | undefined
  /** Since feature level 9. Its error is that of a task with `isChildRejected`. */
  readonly isChildRejected?: true | undefined
  /** Since feature level 3. */
  readonly isTerminated?: true | undefined
}

export type Run = {
  readonly progress: Progress
  readonly owner: Incarnation | null
  /** Increases with every change of owner and every retry. Updates from an earlier epoch are refused. */
  readonly epoch: number
  /** The number of applied updates. */
  readonly sequence: number
  readonly hasSlot: boolean
  /** Requests that the owner has yet to process. */
  readonly controls: readonly Control[]
  readonly updatedAt: number
  readonly retriedAt?: number
  /** Since feature level 8. The remembered values, as of its first admission. */
  readonly recalled?: Memory | undefined
  /** Since feature level 8. Its `remembered` values became those of the workflow. */
  readonly hasStored?: true | undefined
  /** Since feature level 8. Its workflow was deleted, and the memory with it. */
  readonly hasLostMemory?: true | undefined
  /** Since feature level 8. When its workflow's record counted it as undone work. */
  readonly undoneAt?: number | undefined
  /** Since feature level 3. It holds a place in its concurrency group. */
  readonly isAdmitted?: true | undefined
  /** Since feature level 3. Its latest retry asked for the latest definition, so the retries of its children do too. */
  readonly followsLatest?: true | undefined
  /** Since feature level 3. The latest iteration that ran on probation. */
  readonly probe?: Probe | undefined
  /**
   * Since feature level 3. `node` was lost in an iteration. `controls` counts the requests that were pending then,
   * which do not end it.
   */
  readonly quarantine?: { readonly node: NodeId; readonly controls: number } | undefined
}

export type Probe = Incarnation & {
  readonly epoch: number
  readonly round: number
  /** The run's sequence when the iteration began. */
  readonly sequence: number
  /** No other run had an iteration under this probe. */
  readonly isAlone: boolean
  readonly isOpen: boolean
}

/** Since feature level 3. The data for a `signal` step. */
export type Signal = { readonly kind: 'signal'; readonly task: string; readonly result: Payload }

export type Control =
  | Signal
  /** A failed parent sends `abort` to its unfinished children, with `isOverdue` if its deadline has passed. */
  | {
      readonly kind: 'pause' | 'resume' | 'cancel' | 'abort'
      readonly isOverdue?: true | undefined
      /** Since feature level 7. The client has cancelled the tool call that started the run. */
      readonly isOfCall?: true | undefined
    }
  | { readonly kind: 'approve'; readonly task: string; readonly result: Payload }
  | { readonly kind: 'reject'; readonly task: string; readonly message: string }
  | {
      readonly kind: 'resolve'
      readonly task: string
      readonly outcome: 'succeeded' | 'failed' | 'retry'
      readonly result: Payload
    }

/** `retry` and `rollback` reopen a finished run. A parent sends `rollback` to undo a child. */
export type RunRequest = Control | { readonly kind: 'retry'; readonly plan?: RetryPlan } | { readonly kind: 'rollback' }

/** Since feature level 3. What a retry does beyond repeating the steps that failed or were undone. */
export type RetryPlan = {
  /** The epoch of the finished run that the plan was made for. */
  readonly epoch: number
  /** Steps whose results are outdated. They start afresh. From level 8, also the keys of changed compensations. */
  readonly stale: readonly string[]
  /** Steps that stay as they are, although they failed or are `finally` steps. */
  readonly settled: readonly string[]
  readonly removed: readonly string[]
  /**
   * Since feature level 7. Blocks that had succeeded, and in which something runs again. Their other steps keep their
   * results.
   */
  readonly reopened?: readonly string[] | undefined
  /**
   * Since feature level 8. Unfinished steps that keep their finished items and parts, although the block around them is
   * stale.
   */
  readonly continued?: readonly string[] | undefined
  /** Since feature level 8. Tasks that stay as they are, with their parts, because their deduplication key is done. */
  readonly done?: readonly string[] | undefined
  readonly followsLatest?: true | undefined
  readonly definition?: Omit<RunSpec, 'context'> | undefined
}

export type TaskStatus =
  | 'pending'
  | 'running'
  /** Between two calls: before a retry or a poll, or while no server is available. */
  | 'delayed'
  /** For a timer, an approval or a child run. */
  | 'waiting'
  | 'unknown'
  | 'succeeded'
  | 'failed'
  | 'skipped'
  | 'cancelled'

/** A step, one item of a `forEach` step, or the compensation of either. */
export type Task = { readonly status: TaskStatus } & {
  readonly [Field in keyof TaskFields]?: TaskFields[Field] | undefined
}

/** The MCP task as which a server runs a call. */
export type ToolTask = {
  readonly id: string
  readonly era: 'legacy' | 'modern'
  readonly endpoint?: number | undefined
}

/** `id` is the key of its blob. */
export type StepFile = { readonly name: string; readonly id: string; readonly bytes: number }

export type FileRequest = { readonly in: readonly Omit<StepFile, 'bytes'>[]; readonly out: readonly string[] }

type TaskFields = {
  input: Payload
  result: Payload
  /** Since feature level 3. A signal that arrived before its step started. */
  signal: Payload
  /** Since feature level 3. Set on a step with a directory or a URL for files. */
  fileRequest: FileRequest
  /** Since feature level 3. The output files that were stored after the call had succeeded. */
  files: readonly StepFile[]
  /** Since feature level 3. The polls are over, and the next attempt only stores the output files. */
  isCollecting: true
  error: Failure
  startedAt: number
  finishedAt: number
  wakeAt: number
  /** The attempt in flight, or the one whose outcome is unknown. Only this process may execute it. */
  attempt: Incarnation & { readonly id: string }
  /** Since feature level 3. An attempt that replaces a lost one follows this task instead of calling the tool again. */
  toolTask: ToolTask
  /** Where the latest attempt went. */
  node: NodeId
  server: string
  /** Since feature level 5. An attempt went to a server that did not answer everybody alike at the time. */
  isPrivate: true
  /** Since feature level 9. The servers that have masked a value of its result that may be no secret. */
  maskedBy: readonly string[]
  /**
   * Since feature level 10. The settings of `server` whose values were masked in its result, as in `url,
   * headers.X-Tenant`.
   */
  maskedFrom: string
  /** Since feature level 11, this takes the place of `maskedFrom` if all the masked values are declared secrets. */
  secretFrom: string
  /** Since feature level 11. It is a write, and its arguments hold the `[redacted]` placeholder. */
  writesPlaceholder: true
  attempts: number
  polls: number
  /** Attempts that count toward `retry.maxAttempts`. */
  failures: number
  /** Attempts that were lost with their node. */
  losses: number
  /** Since feature level 9. What its attempts have done since it was last undone. Read it with `effectOf`. */
  effect: CallEffect
  /** Since feature level 9. The effect before the latest attempt, if there was any. */
  earlierEffect: Exclude<CallEffect, 'none'>
  /**
   * Since feature level 9. Another run may repeat its call: the tool is read-only, or it is an idempotent PUT or
   * DELETE.
   */
  harmlessAs: 'read' | 'overwrite'
  /**
   * Since feature level 9. The attempts under its idempotency key, except those that were unsent or that an API turned
   * down.
   */
  keyUses: number
  /**
   * Since feature level 9. The retries of the run that found no such attempt. It is part of an API's `Idempotency-Key`.
   */
  refusedRounds: number
  /** An earlier attempt may have taken effect. */
  isInDoubt: true
  /** Since feature level 8. A cancellation ended it while its call was in flight. */
  isInterrupted: true
  /** It failed, but repeating it could duplicate an effect. Only an operator may retry it. */
  isUnrepeatable: true
  blockedSince: number
  blockedBy: 'unavailable' | 'busy'
  /** Since feature level 8. The server itself has refused the latest call that reached it. */
  isRefused: true
  /** Since feature level 8. In answer to this task, the server asked for no calls before this time. */
  serverWaitUntil: number
  /** How often a retry of the run made this task start afresh. It is part of the idempotency key. */
  round: number
  callMs: number
  /** Backoff and polling intervals. */
  delayMs: number
  bytesReceived: number
  /** Set on a `forEach` step, whose `input` is the list. */
  items: number
  /**
   * Since feature level 7. Set on a block, a step with `pages` and a `model` step. Other tasks do its work; see
   * base/task-key.ts.
   */
  hasParts: true
  /** Since feature level 7. The tool that a model has chosen for this call. */
  tool: string
  /** Since feature level 7. That tool is not read-only. */
  mayWrite: true
  /**
   * Since feature level 7. What the model called under this key, and may have written, before a retry started its step
   * anew.
   */
  earlierWrites: readonly { readonly tool: string; readonly hasSucceeded: boolean }[]
  /**
   * Since feature level 7. `failWhen` could not be evaluated. A retry of the run evaluates `result` again instead of
   * calling the tool.
   */
  isUnjudged: true
  /** Since feature level 8. The id of the key that it has claimed. */
  onceKey: string
  /** Since feature level 8. It was skipped, because another task has its key. */
  isKnown: true
  /** Since feature level 8. The items that were skipped in that way; see memory/known-items.ts. */
  knownItems: string
  /** The id of its child run. */
  child: string
  isChildStopped: true
  /** Since feature level 9. Its child has failed, because an approver has rejected it or a descendant. */
  isChildRejected: true
}

/** What one iteration of an owner changed in a run. It is applied atomically. */
export type RunUpdate = {
  readonly run: string
  readonly epoch: number
  readonly sequence: number
  readonly progress: Progress
  readonly wantsSlot: boolean
  readonly controlsHandled: number
  readonly tasks: readonly (readonly [key: string, task: Task])[]
  readonly children: readonly ChildAction[]
  /** Since feature level 8. */
  readonly keys?: readonly KeyChange[]
}

export type NewRun = { readonly spec: RunSpec; readonly owner: Incarnation | null }
export type ChildAction = NewRun | { readonly run: string; readonly request: RunRequest }

export const isFinished = (run: Run): boolean => run.progress.phase === 'done'

/** It only stands for its items or parts. */
export const isGroup = ({ items, hasParts }: Task): boolean => items !== undefined || hasParts === true

export const wasRejected = ({ error, isChildRejected }: Progress): boolean =>
  error?.code === 'rejected' || isChildRejected === true

export const canRetry = ({ progress: { status } }: Run): boolean =>
  status === 'failed' || status === 'compensated' || status === 'compensation-failed'

export const isSameIncarnation = (left: Incarnation | null, right: Incarnation): boolean =>
  left?.node === right.node && left.generation === right.generation

export const sizeOf = (payload: Payload | undefined): number =>
  typeof payload === 'string' ? Buffer.byteLength(payload) : (payload?.bytes ?? 0)

/** The tasks of a run. Items that `once` has skipped have no stored record, and are added here. */
export function tasksOf({ tasks }: Pick<WorkflowTables, 'tasks'>, run: string): Map<string, Task> {
  const all = new Map<string, Task>()
  for (const [stored, task] of tasks.entries({ prefix: `${run}/` })) {
    const key = stored.slice(run.length + 1)
    all.set(key, task)
    if (task.knownItems !== undefined)
      for (const item of knownItemsIn(task.knownItems)) all.set(taskKey(key, item), knownItem(task))
  }
  return all
}

export const knownItem = (step: Task): Task => ({ status: 'skipped', isKnown: true, finishedAt: step.startedAt })

/** The blobs that an update refers to, apart from the inputs of new children. */
export function blobsOf({ tasks, progress }: RunUpdate): BlobRef[] {
  const blobs = typeof progress.outputs === 'object' ? [progress.outputs] : []
  for (const [, { input, result }] of tasks) {
    if (typeof input === 'object') blobs.push(input)
    if (typeof result === 'object') blobs.push(result)
  }
  return blobs
}
