/**
 * Tells a client that its own process was replaced, whatever replaced it.
 *
 * Every connection that a loop opens has a process id. A client's continuity remembers the id that the client last used. A call that
 * may depend on state, and finds another id, is not sent; it fails with the notice, and the next call runs. With
 * `lostState: notify` it runs instead, and its result carries the notice. A session's continuity is kept beside its connection, and starts as broken if the session has been on another. A caller has no record of its own, so
 * `ProcessRecords` keeps its continuity in the cluster.
 */
import type { Revocations } from '../../../model/caller.ts'
import type { ConfiguredServer } from '../../../model/configured-server.ts'
import type { CallId } from '../../../model/ids.ts'
import { isGuardCall } from '../../../model/principal.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { jsonScalarAt, type JsonText } from '../../../std/json-text.ts'
import { isOfTask } from '../../calls/affinity.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import { errorCodeOf } from '../../protocol/server-messages.ts'
import type { McpConnection } from './mcp-connection.ts'
import { withNote } from './result-note.ts'
import type { TaskOwners } from './task-owners.ts'
import { unknownOutcome } from './unanswered.ts'

export type Continuity = {
  /** The call runs after a loss, and its result says so. */
  readonly notifies?: boolean
  /** Whether the connection may hold state that a new one lacks. */
  appliesTo(connection: McpConnection): boolean
  /** Whether the client used another process last. */
  isBroken(process: string): boolean
  /** Records that the client now uses this process. Returns what `isBroken` did before. */
  follow(process: string): boolean
}

/** One client's use of the process that belongs to `owner`. */
export type ProcessUse = {
  readonly server: string
  /** Begins with the caller's credential key, if it has one. */
  readonly owner: string
  readonly client: string
  readonly process: string
}

/** What the cluster knows about the processes of callers. No method waits. */
export type ProcessRecords = Pick<Revocations, 'onRevoked'> & {
  has(server: string, owner: string): boolean
  isBroken(use: ProcessUse): boolean
  follow(use: ProcessUse): boolean
  /** The owner whose process the client has used, if any. */
  ownerOf(server: string, client: string): string | undefined
  /** Calls the listener when an owner's process is replaced by one on another node. Returns a function that unsubscribes. */
  onMoved(listener: (server: string, owner: string) => void): () => void
  /** A session is using a process of its own on this node. */
  usedBySession(server: string, session: string): void
  /** A second principal has used the server's shared process. */
  shared(server: string): void
}

export function sessionContinuity(isContinued: boolean, appliesTo: Continuity['appliesTo']): Continuity {
  let last = isContinued ? 'earlier' : null
  const isBroken = (process: string): boolean => last !== null && last !== process
  const follow = (process: string): boolean => {
    const wasBroken = isBroken(process)
    last = process
    return wasBroken
  }
  return { appliesTo, isBroken, follow }
}

/** A caller that has only read has nothing to lose, so it gets no record until a call `mayWrite`. */
export function callerContinuity(
  records: ProcessRecords,
  use: Omit<ProcessUse, 'process'>,
  { appliesTo, mayWrite }: Pick<Continuity, 'appliesTo'> & { readonly mayWrite: () => boolean },
): Continuity | undefined {
  if (!records.has(use.server, use.owner) && !mayWrite()) return undefined
  return {
    appliesTo,
    isBroken: (process) => records.isBroken({ ...use, process }),
    follow: (process) => records.follow({ ...use, process }),
  }
}

/** The latest calls that were given the notice. If an answer is lost between nodes, the call may come again under its id. */
export class NoticeCarriers {
  #calls: readonly CallId[] = []

  has({ id }: Call): boolean {
    return this.#calls.includes(id)
  }

  /** As `Continuity.follow`. */
  follow(continuity: Continuity, process: string, { id }: Call): boolean {
    const wasBroken = continuity.follow(process)
    if (wasBroken) this.#calls = [...this.#calls.slice(1 - carriersMax), id]
    return wasBroken
  }
}

/** One for each client and each run that a caller's record can name. */
const carriersMax = 128

/** Tells the clients of one caller apart, so that each is told. */
export function clientKeyOf({ client, context, origin }: Pick<Call, 'client' | 'context' | 'origin'>): string {
  if (client !== undefined) return `mcp ${String(jsonScalarAt(client.clientInfo ?? '{}', 'name')).slice(0, 24)}`
  if (origin !== null) return sessionKeyOf(origin.session)
  return context?.workflow ? runPrefix + context.workflow.run.slice(-12) : 'api'
}

/** A workflow run is a client of its own. It begins without state, so only the loss of a process that it has used concerns it. */
export function isRunKey(client: string): boolean {
  return client.startsWith(runPrefix)
}

const runPrefix = 'run '

export function sessionKeyOf(session: string): string {
  return session.slice(0, 13)
}

/** The notice. It is `unknown` because no client or node retries that kind by itself. */
export function lostState(server: string): Outcome {
  const what = "lost this session's state when its process or node stopped"
  return withLoss(`server ${server} ${what}; this call was not sent, and the next call starts with fresh state`, false)
}

/** A workflow step, an approved call and a policy's check have nobody who would read a notice in their result. */
export function hasReader({ context, approval }: Call): boolean {
  return context?.workflow === undefined && approval === undefined && !isGuardCall(context)
}

/**
 * `readOnlyHint` speaks of a tool's environment, so the tool may still remember its calls. An entry with `lostState` therefore does not
 * rely on it, except where `notify` would have to fail a call on mere suspicion.
 */
export function trustsReadOnlyHints({ lostState: policy }: ConfiguredServer, call: Call): boolean {
  return !policy || (policy === 'notify' && !hasReader(call))
}

/** Whether somebody waits for the call's outcome now. */
export function isAttended({ isUnattended }: Call, { hasCaller }: CallListener): boolean {
  return hasCaller && isUnattended !== true
}

export function forCall(
  continuity: Continuity | undefined,
  server: ConfiguredServer,
  call: Call,
): Continuity | undefined {
  if (continuity === undefined || server.lostState !== 'notify') return continuity
  return hasReader(call) ? { ...continuity, notifies: true } : continuity
}

export function withNotice(result: JsonText, call: Call): { result: JsonText; isTold: boolean } {
  const text = `Note: server ${call.server} was restarted before this call. The call ran, but what the server remembered from your earlier calls may be gone.`
  return withNote(result, call, { member: 'quorate/stateLost', text })
}

/** The notice for a call that was in flight when the process ended. */
export function lostDuring({ message }: OperatingError): Outcome {
  return withLoss(`${message}; the server lost this session's state, and the next call starts with fresh state`, true)
}

function withLoss(message: string, wasSent: boolean): Outcome {
  const error = new OperatingError('outcome-unknown', message, { details: { stateLost: true, wasSent } })
  return { kind: 'unknown', error }
}

export function lostTask(server: string): Outcome {
  return unknownOutcome(server, 'lost the task when its process stopped; the task may have completed')
}

/**
 * Whether the result may depend on session state in the server. Listings and completions do not. Log levels and
 * subscriptions are restored. Task requests are forwarded, because the server may store its tasks elsewhere.
 */
export function dependsOnState({ method }: Call): boolean {
  return method === 'tools/call' || method === 'resources/read' || method === 'prompts/get'
}

/** Whether the server rejected the task id as unknown and the task was not created on this connection. */
export function isUnknownTask(call: Call, outcome: Outcome, tasks: TaskOwners | undefined): boolean {
  if (outcome.kind !== 'error' || !isOfTask(call)) return false
  return errorCodeOf(outcome.error) === noSuchTask && tasks?.isKnown(jsonScalarAt(call.params, 'taskId')) !== true
}

/** JSON-RPC "invalid params", which MCP also uses for an unknown task id. */
const noSuchTask = -32_602
