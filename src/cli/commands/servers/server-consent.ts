/**
 * Asks before a change of a server loses something. The new version may not find the files of the present one. And the
 * new tools of an HTTP API may escape a deny list, a role or a policy, which the node reports as `liftedRules`.
 */
import { leavesFilesBehind } from '../../../model/server/volume.ts'
import { warn } from '../../printers/terminal.ts'
import { requireConsent } from '../../question.ts'
import type { ServerInvocation } from './server.ts'

export const consentOption = [
  '--yes',
  "do not ask if the change leaves files behind, or an API's new tools escape a deny list, a role or a policy",
] as const

type Preview = { readonly warnings: readonly string[]; readonly liftedRules?: readonly string[] | undefined }

/** `preview` is a dry run of the change. Throws `change-refused`. */
export async function confirmLosses(
  { terminal, options }: ServerInvocation,
  preview: () => Promise<Preview>,
): Promise<void> {
  if (options.yes === true || options.dryRun === true) return
  const { warnings, liftedRules = [] } = await preview()
  const losses = [...warnings.filter(leavesFilesBehind), ...liftedRules]
  if (losses.length === 0) return
  for (const warning of losses) warn(terminal, warning)
  await requireConsent(terminal, options, 'Change it anyway?')
}
