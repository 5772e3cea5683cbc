/**
 * `quorate run approve` and `run resolve`. On a terminal, `resolve --all` asks before it resolves several items.
 */
import { runApprove, runResolve, runShow } from '../../../features/workflows/api/operations.ts'
import type { RunView } from '../../../features/workflows/api/schemas.ts'
import { isAddressedBy } from '../../../features/workflows/base/task-key.ts'
import { bulkResolutionWarning } from '../../../features/workflows/views/bulk-resolution.ts'
import type { NodeOptions } from '../../command.ts'
import type { Invocation } from '../../node-command.ts'
import { warn } from '../../printers/terminal.ts'
import { canAsk, requireConsent } from '../../question.ts'
import { unlessHidden } from '../../client.ts'
import { jsonArgument } from './workflow-inputs.ts'

export type Target = { readonly id: string; readonly step: string | undefined }
export type DecideOptions = NodeOptions & { comment?: string; data?: string }
type ResolveOptions = NodeOptions & {
  outcome: 'succeeded' | 'failed' | 'retry'
  output?: string
  all?: true
  yes?: true
}

export async function approve(
  { terminal, client, options }: Invocation<DecideOptions>,
  target: Target,
): Promise<RunView> {
  const data = options.data === undefined ? undefined : await jsonArgument(terminal, '--data', options.data)
  const approved = await client.call(runApprove, { ...target, comment: options.comment, data })
  for (const warning of approved.warnings ?? []) warn(terminal, warning)
  return approved
}

export async function resolve(invocation: Invocation<ResolveOptions>, target: Target): Promise<RunView> {
  const { terminal, client, options } = invocation
  const { outcome, all, yes } = options
  const output = await jsonArgument(terminal, '--output', options.output ?? 'null')
  const asks = all && !yes && target.step !== undefined
  const unknown = asks ? await tasksToAskAbout(invocation, target) : []
  const shown = bulkResolutionWarning(unknown, outcome)
  if (shown !== null) {
    warn(terminal, shown)
    await requireConsent(terminal, options, 'Resolve them all?')
  }
  const resolved = await client.call(runResolve, { ...target, outcome, output, all })
  for (const warning of resolved.warnings ?? []) if (warning !== shown) warn(terminal, warning)
  return resolved
}

/** The keys of the tasks that the command means. None if there is nobody to ask. */
async function tasksToAskAbout({ terminal, client, options }: Invocation, { id, step }: Target): Promise<string[]> {
  if (options.json === true || !canAsk(terminal)) return []
  const run = await client.call(runShow, { id, values: false }).catch(unlessHidden)
  return Object.values(run?.steps ?? {})
    .flatMap((view) =>
      (view.items ?? [view])
        .flatMap((task) => [task, task.compensation ?? []].flat())
        .filter(({ status }) => status === 'unknown'),
    )
    .map(({ key }) => key)
    .filter((key) => step === undefined || isAddressedBy(step, key))
}
