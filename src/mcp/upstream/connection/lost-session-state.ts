import { isOfTask } from '../../calls/affinity.ts'
import type { Call, Outcome } from '../../calls/call.ts'
import { jsonScalarAt } from '../../../std/json-text.ts'
import { errorCodeOf } from '../../protocol/server-messages.ts'
import type { ConnectionOutcome } from './requests.ts'
import type { TaskOwners } from './task-owners.ts'
import { unknownOutcome } from './unanswered.ts'

/**
 * What a session is told when the process that a server had for it is gone, with its node or by itself, and a new one has taken
 * its place. As of unknown outcome, which is the one answer that nothing on the way repeats by itself: whoever knows what the
 * server was to remember has to hear of it.
 */
export function lostMemory(server: string): Outcome {
  const what = "lost this session's state when its process or node stopped"
  return unknownOutcome(server, `${what}; this call was not sent, and the next call starts with fresh state`)
}

export function lostTask(server: string): Outcome {
  return unknownOutcome(server, 'lost the task when its process stopped; the task may have completed')
}

/**
 * Whether its answer may rest on what the server remembers. Lists and completions do not by their nature; levels and subscriptions
 * are said again; and of a task the server is asked, which may have kept it elsewhere.
 */
export function restsOnMemory({ method }: Call): boolean {
  return method === 'tools/call' || method === 'resources/read' || method === 'prompts/get'
}

/** The server does not know the task, and it was not begun on this connection. */
export function isUnknownTask(call: Call, outcome: ConnectionOutcome, tasks: TaskOwners | null): boolean {
  if (outcome.kind !== 'error' || !isOfTask(call)) return false
  return errorCodeOf(outcome.error) === noSuchTask && tasks?.isKnown(jsonScalarAt(call.params, 'taskId')) !== true
}

/** Invalid params: by the protocol also the answer to a task's id that is not known. */
const noSuchTask = -32_602
