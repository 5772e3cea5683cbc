/**
 * Asks before a change ends a webhook's secret. It cannot be brought back, and every delivery is refused without it.
 */
import { lostSecretWarning, lostWebhookWarning } from '../../features/workflows/webhooks/secrets.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { warn, type Terminal } from '../printers/terminal.ts'
import { askYesOrNo, canAsk } from '../question.ts'

export type Consent = { readonly yes?: boolean }

export const consentOption = ['--yes', "do not ask if the change ends the secret of the workflow's webhook"] as const

/** `preview` is a dry run of the change. Throws `change-refused`. */
export async function confirmEndOfSecret(
  terminal: Terminal,
  workflow: string,
  preview: Promise<{ readonly warnings: readonly string[] }>,
): Promise<void> {
  const { warnings } = await preview.catch((error: unknown) => {
    // A custom role may have the right to the change, but not to its preview.
    if (error instanceof OperatingError && error.code === 'denied') return { warnings: [] }
    throw error
  })
  const warning = warnings.find((text) => text === lostSecretWarning(workflow) || text === lostWebhookWarning(workflow))
  if (warning === undefined) return
  warn(terminal, warning)
  if (await askYesOrNo(terminal, 'End the secret? [y/N] ')) return
  const advice = canAsk(terminal) ? '' : '; there is no terminal to ask on, so add --yes to end the secret'
  throw new OperatingError('change-refused', `workflow ${workflow} was not changed${advice}`)
}
