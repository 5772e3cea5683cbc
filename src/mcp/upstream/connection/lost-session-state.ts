import { isOfTask } from '../../calls/affinity.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { jsonScalarAt } from '../../../std/json-text.ts'
import { errorCodeOf } from '../../protocol/server-messages.ts'
import type { ConnectionOutcome } from './requests.ts'
import type { TaskOwners } from './task-owners.ts'
import { unknownOutcome } from './unanswered.ts'

/**
 * The outcome that tells a session that its server process was lost and replaced. It is `unknown` because that is the
 * only kind that is never retried automatically: the client must learn that the state is gone.
 */
export function lostState(server: string): Outcome {
  const what = "lost this session's state when its process or node stopped"
  return unknownOutcome(server, `${what}; this call was not sent, and the next call starts with fresh state`)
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
export function isUnknownTask(call: Call, outcome: ConnectionOutcome, tasks: TaskOwners | null): boolean {
  if (outcome.kind !== 'error' || !isOfTask(call)) return false
  return errorCodeOf(outcome.error) === noSuchTask && tasks?.isKnown(jsonScalarAt(call.params, 'taskId')) !== true
}

/** JSON-RPC "invalid params", which MCP also uses for an unknown task id. */
const noSuchTask = -32_602
