/**
 * Asks before a change of a workflow loses something. If its webhook loses its secret, every delivery is refused. If
 * its memory is orphaned, for example because a step is renamed, it handles old items again.
 */
import { lostSecretWarning, lostWebhookWarning } from '../../../features/workflows/webhooks/secrets.ts'
import { changePreview } from '../../../features/consequences/operations.ts'
import { unlessHidden } from '../../client.ts'
import type { Invocation } from '../../node-command.ts'
import { warn, type Terminal } from '../../printers/terminal.ts'
import { requireConsent } from '../../question.ts'
import { isOrphanWarning } from '../../../features/workflows/core/memory/orphans.ts'

export const consentOption = [
  '--yes',
  "do not ask if the change ends the secret of the workflow's webhook, or orphans its memory",
] as const

/** `preview` is a dry run of the change. Throws `change-refused`. */
export async function confirmLosses(
  terminal: Terminal,
  workflow: string,
  preview: Promise<{ readonly warnings: readonly string[] }>,
): Promise<void> {
  const { warnings = [] } = (await preview.catch(unlessHidden)) ?? {}
  const ofSecret = warnings.filter(
    (text) => text === lostSecretWarning(workflow) || text === lostWebhookWarning(workflow),
  )
  const losses = [...ofSecret, ...warnings.filter((text) => isOrphanWarning(workflow, text))]
  if (losses.length === 0) return
  for (const warning of losses) warn(terminal, warning)
  await requireConsent(terminal, {}, ofSecret.length > 0 ? 'End the secret?' : 'Change it anyway?')
}

/** Throws `change-refused` if the workflow remembers something, unless the user agrees. */
export async function confirmDeletion({ terminal, client }: Invocation, workflow: string): Promise<void> {
  const forecast = await client.call(changePreview, { workflows: { [workflow]: null } }).catch(unlessHidden)
  const loss = forecast?.consequences.find(({ text }) => isOrphanWarning(workflow, text))
  if (loss === undefined) return
  warn(terminal, loss.text)
  await requireConsent(terminal, {}, 'Delete it?')
}
