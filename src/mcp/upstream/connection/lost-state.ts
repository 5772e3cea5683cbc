/**
 * A server's process may remember things from a client's earlier calls. If the process is replaced, that state is lost,
 * and the client must be told.
 *
 * Every connection that a `ConnectionLoop` opens gets a process id. For each client, a binding records the id that it
 * used last. If a call that may depend on state finds another id, it is not sent, and fails with the lost-state
 * notification. With `lostState: notify` it runs instead, and its result carries the notification. The notification is
 * repeated until the client is known to have read it. A session's binding is kept beside its connection. The bindings
 * of callers with a process of their own are kept in the cluster, by `ProcessRecords`.
 */
import { callerKeys, type Revocations } from '../../../model/identity/caller.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { isGuardCall } from '../../../model/identity/principal.ts'
import { lostStatePhrase } from '../../../model/failure-phrases.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { hasReason, detailsFor } from '../../../model/failure-reason.ts'
import type { FixedDefinition } from '../../../model/server/server-keys.ts'
import { hasUserVolumes } from '../../../model/server/volume.ts'
import { reportsLostSessions, sharingOf } from '../../../model/server/sharing.ts'
import { jsonScalarAt, type JsonText } from '../../../std/json/json-text.ts'
import { isOfTask } from '../../calls/affinity.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { resultOutline } from '../../protocol/results.ts'
import { errorCodeOf } from '../../protocol/server-messages.ts'
import type { McpConnection } from './mcp-connection.ts'
import { withNote } from './result-note.ts'
import type { TaskOwners } from './task-owners.ts'
import { unknownOutcome } from './unanswered.ts'

/** A binding: which process one client used last, and whether it still has to be told of a loss. */
export type LostStateTracker = {
  /** Whether the connection may hold state that a new one lacks. */
  appliesTo(connection: McpConnection): boolean
  /** Whether the client is owed a lost-state notification before it relies on this process. */
  isBroken(process: string): boolean
  /**
   * Records that the client now uses this process. Returns whether it is owed a lost-state notification, which stays so
   * until `told`.
   */
  follow(process: string): boolean
  told(process: string): void
  /** The node of the previous process, if that was another. */
  formerNode?(): string | undefined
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
  told(use: ProcessUse): void
  formerNodeOf(server: string, owner: string): string | undefined
  /**
   * Calls the listener when the client with this `receiptKeyOf` has read a lost-state notification. It replaces an
   * earlier one.
   */
  onReceipt(key: string, listener: () => void): void
  /** The owner whose process the client has used, if any. */
  ownerOf(server: string, client: string): string | undefined
  /**
   * Calls the listener when an owner's process is replaced by one on another node. Returns a function that
   * unsubscribes.
   */
  onMoved(listener: (server: string, owner: string) => void): () => void
  /**
   * A session is using a process of its own on this node. Returns whether its lost-state notification must be repeated.
   */
  usedBySession(server: string, session: string): boolean
}

export type SessionFacts = Pick<LostStateTracker, 'appliesTo'> & {
  /** The session has used the server on an earlier connection. */
  readonly isContinued: boolean
  /** A node that was cut off routes a session's call as its first, and may learn otherwise while the process starts. */
  readonly isPinnedElsewhere: () => boolean
  /** Called when a call reaches a running process. Returns whether the lost-state notification must be repeated. */
  readonly onUse: () => boolean
}

export function sessionBinding({ isContinued, isPinnedElsewhere, appliesTo, onUse }: SessionFacts): LostStateTracker {
  let last: string | null = null
  let isOwed = isContinued
  const isBroken = (process: string): boolean => isOwed || (last !== null && last !== process)
  return {
    appliesTo,
    isBroken,
    follow(process) {
      const isRepeated = onUse()
      isOwed = isRepeated || isBroken(process) || (last === null && isPinnedElsewhere())
      last = process
      return isOwed
    },
    told(process) {
      if (process === last) isOwed = false
    },
  }
}

export function callerBinding(
  records: ProcessRecords,
  use: Omit<ProcessUse, 'process'>,
  appliesTo: LostStateTracker['appliesTo'],
): LostStateTracker {
  return {
    appliesTo,
    isBroken: (process) => records.isBroken({ ...use, process }),
    follow: (process) => records.follow({ ...use, process }),
    told: (process) => records.told({ ...use, process }),
    formerNode: () => records.formerNodeOf(use.server, use.owner),
  }
}

/** For a call that leaves no state: it is told of a loss, but gives its client nothing to lose. */
export function asReader(binding: LostStateTracker): LostStateTracker {
  return { ...binding, follow: (process) => binding.isBroken(process) && binding.follow(process) }
}

/**
 * A receipt confirms that a client has read a lost-state notification. Its key is the same on the receiving and on the
 * executing node, and for all requests of one exchange.
 */
export function receiptKeyOf(call: Call): string {
  return `${call.server} ${callerKeys.process(call.context)} ${clientKeyOf(call)}`
}

export function reportsLostState(outcome: Outcome): boolean {
  if (outcome.kind === 'unknown') return hasReason(outcome.error, 'state-lost')
  if (outcome.kind !== 'result') return false
  const outline = resultOutline(outcome)
  return outline.includes(lostStateMember) && jsonScalarAt(outline, '_meta', lostStateMember) === true
}

const lostStateMember = 'quorate/stateLost'

/** Tells the clients of one caller apart, so that each is told. */
export function clientKeyOf({ client, context, origin }: Pick<Call, 'client' | 'context' | 'origin'>): string {
  if (client !== undefined) return `mcp ${String(jsonScalarAt(client.clientInfo ?? '{}', 'name')).slice(0, 24)}`
  if (origin !== null) return sessionKeyOf(origin.session)
  return context?.workflow ? runPrefix + context.workflow.run.slice(-12) : 'api'
}

/**
 * A workflow run is a client of its own. It begins without state, so only the loss of a process that it has used
 * concerns it.
 */
export function isRunKey(client: string): boolean {
  return client.startsWith(runPrefix)
}

const runPrefix = 'run '

export function sessionKeyOf(session: string): string {
  return session.slice(0, 13)
}

/** What a lost-state notification says about the user's files, or '' if there is nothing to say. */
export function noteOnFiles(server: FixedDefinition, binding: LostStateTracker, connection: McpConnection): string {
  const node = server.link.kind === 'stdio' && sharingOf(server).keepsUserState ? binding.formerNode?.() : undefined
  if (hasUserVolumes(server)) {
    if (connection.volumeContent === 'out-of-reach')
      return "The server's definition has changed, so it may not find your earlier files. They are still in your volume; ask an admin."
    // An import or a restore may have replaced them, so this does not say that they were kept.
    if (connection.volumeContent !== 'empty') return 'The server has the files that are stored in your volume.'
    const earlier =
      node === undefined ? '' : ` Any files that it saved for you without a volume were left on node ${node}.`
    return `Your volume started empty.${earlier}`
  }
  if (node === undefined) return ''
  return `Any files that it saved for you were left on node ${node}; with --user-volumes, an admin can make files follow their user.`
}

/** The lost-state notification. It is `unknown` because no client or node retries that kind by itself. */
export function lostState(server: ConfiguredServer, files: string): Outcome {
  const isSessionLost = reportsLostSessions(server)
  const what = `${lostStatePhrase} when its ${isSessionLost ? 'session ended' : 'process or node stopped'}`
  const message = `server ${server.name} ${what}; this call was not sent, and the next call starts with fresh state`
  if (!isSessionLost) return withLoss(files === '' ? message : `${message}. ${files}`, false)
  const advice = 'if the server keeps nothing in its sessions, remove "lostState" from its entry'
  return withLoss(`${message}; ${advice}`, false, detailsFor('session-lost'))
}

/**
 * Whether anybody would read a note in the result. Not so for a workflow step, an approved call or a policy's check.
 */
export function hasReader({ context, approval }: Call): boolean {
  return context?.workflow === undefined && approval === undefined && !isGuardCall(context)
}

/**
 * Whether a tool with `readOnlyHint` is assumed to need no state. The hint only says that the tool does not change its
 * environment, so it may still remember its calls. A server that is configured with `lostState` therefore ignores the
 * hint. The exception is `notify` for a call without a reader, which would otherwise have to fail.
 */
export function trustsReadOnlyHints({ lostState: policy }: ConfiguredServer, call: Call): boolean {
  return !policy || (policy === 'notify' && !hasReader(call))
}

export function withLostStateNote(
  result: JsonText,
  call: Call,
  server: ConfiguredServer,
  files: string,
): { result: JsonText; isTold: boolean } {
  const event = reportsLostSessions(server) ? 'lost its session' : 'was restarted'
  const text = `Note: server ${call.server} ${event} before this call. The call ran, but what the server remembered from your earlier calls may be gone.`
  return withNote(result, call, { member: lostStateMember, text: `${text} ${files}`.trimEnd() })
}

/** The lost-state notification for a call that was in flight when the process ended. */
export function lostDuring({ message }: OperatingError): Outcome {
  return withLoss(`${message}; the server ${lostStatePhrase}, and the next call starts with fresh state`, true)
}

function withLoss(message: string, wasSent: boolean, more: object = {}): Outcome {
  const details = { ...detailsFor('state-lost'), wasSent, ...more }
  const error = new OperatingError('outcome-unknown', message, { details })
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
