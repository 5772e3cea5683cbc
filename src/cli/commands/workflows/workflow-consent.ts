/** Asks before a change of a workflow ends the secret of its webhook, after which every delivery is refused. */
import { lostSecretWarning, lostWebhookWarning } from '../../../features/workflows/webhooks/secrets.ts'
import { unlessHidden } from '../../client.ts'
import { warn, type Terminal } from '../../printers/terminal.ts'
import { requireConsent } from '../../question.ts'

export const consentOption = [
  '--yes',
  "do not ask if the change ends the secret of the workflow's webhook, or orphans its memory",
] as const

/** `preview` is a dry run of the change. Throws `change-refused`. */
export async function confirmEndOfSecret(
  terminal: Terminal,
  workflow: string,
  preview: Promise<{ readonly warnings: readonly string[] }>,
): Promise<void> {
  const { warnings = [] } = (await preview.catch(unlessHidden)) ?? {}
  const losses = warnings.filter(
    (text) => text === lostSecretWarning(workflow) || text === lostWebhookWarning(workflow),
  )
  if (losses.length === 0) return
  for (const warning of losses) warn(terminal, warning)
  await requireConsent(terminal, {}, 'End the secret?')
}
