/** Suggests what to type next for a run that waits or has failed, such as `run approve` or `run resolve`. */
import type { ApiClient } from '../../api/client/client.ts'
import { runShow } from '../../features/workflows/api/operations.ts'
import type { RunView, TaskView } from '../../features/workflows/api/schemas.ts'
import { shellWord } from './terminal.ts'
import { isStarterGone, maskedValueAdvice } from '../../model/failure-phrases.ts'
import { traitsOf } from '../../features/workflows/base/step-kinds.ts'

const commandsMax = 10
/** Each child costs a request. */
const childrenMax = 32

/** Includes the decisions that unfinished descendants wait for. */
export async function nextCommands(client: ApiClient, run: RunView, signal: AbortSignal): Promise<string[]> {
  const commands = ownCommands(run)
  const unread = openChildren(run)
  for (let count = 0; count < childrenMax && commands.length < commandsMax; count++) {
    const id = unread.shift()
    if (id === undefined) break
    // A child that cannot be read only costs its hint.
    const child = await client.call(runShow, { id, values: false }, { signal }).catch(() => null)
    if (child === null || child.finishedAt !== undefined) continue
    // Resuming the parent resumes its children.
    commands.push(...(run.status === 'paused' ? decisions(child) : ownCommands(child)))
    unread.unshift(...openChildren(child))
  }
  return commands.slice(0, commandsMax)
}

function openChildren({ steps }: RunView): string[] {
  return Object.values(steps)
    .flatMap((step): readonly TaskView[] => step.items ?? [step])
    .map((task) => task.compensation ?? task)
    .flatMap(({ status, childRun }) => (status === 'waiting' ? (childRun ?? []) : []))
}

function decisions({ id, steps }: RunView): string[] {
  return Object.values(steps).flatMap((step) =>
    (step.items ?? [step]).flatMap((task: TaskView) => {
      const { key, status, error } = task.compensation ?? task
      const { isBlock, answeredBy } = traitsOf(step)
      if (status === 'unknown') return [`run resolve ${id} ${shellWord(key)} --outcome succeeded|failed|retry`]
      if (error?.code === 'result-missing' && !isBlock)
        return [`run resolve ${id} ${shellWord(key)} --outcome succeeded`]
      if (task.status !== 'waiting' || answeredBy === null) return []
      const takesData = answeredBy === 'signal' || step.schema
      return [`run ${answeredBy} ${id} ${shellWord(key)}${takesData ? ' --data JSON' : ''}`]
    }),
  )
}

function ownCommands(run: RunView): string[] {
  const commands = decisions(run)
  // Resolving a step ends the pause that it caused. A signal or an approval ends no pause.
  if (run.status === 'paused' && !commands.some((command) => command.startsWith('run resolve ')))
    return [`run resume ${run.id}`, ...commands]
  if (commands.length > 0) return commands
  if (!['failed', 'compensated', 'compensation-failed'].includes(run.status)) return []
  // Only a new run reads the value again, as the error says.
  if (run.status !== 'compensation-failed' && run.error?.message.includes(maskedValueAdvice)) return []
  const errors = errorsToRetry(run)
  if (errors.some(isStarterGone)) return []
  return [`run retry ${run.id}${errors.some(isBadExpression) ? ' --latest' : ''}`]
}

type RunError = { readonly code: string; readonly message: string }

function errorsToRetry({ status, error, steps }: RunView): RunError[] {
  const compensations = Object.values(steps).flatMap((step) => (step.items ?? [step]).map((task) => task.compensation))
  const errors = status === 'compensation-failed' ? compensations.map((task) => task?.error) : [error]
  return errors.flatMap((each) => each ?? [])
}

/** The same definition would fail in the same way. A parent sees only the message of its child's error. */
function isBadExpression({ code, message }: RunError): boolean {
  return code === 'bad-value' || (code.startsWith('child-') && message.includes('cannot evaluate'))
}
