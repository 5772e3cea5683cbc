/**
 * A change of an HTTP API can give it new tools that a deny list, a role or a policy no longer covers. The node reports
 * these as `liftedRules`, and this file asks the user before such a change.
 */
import { OperatingError } from '../../../model/operating-error.ts'
import { warn } from '../../printers/terminal.ts'
import { askYesOrNo, canAsk } from '../../question.ts'
import type { ServerInvocation } from './server.ts'

export const consentOption = [
  '--yes',
  "do not ask if --stateless turns a volume off, or an API's new tools escape a deny list, a role or a policy",
] as const

/** `preview` is a dry run of the change. Throws `change-refused`. */
export async function confirmLiftedRules(
  { terminal, options, name }: ServerInvocation,
  preview: () => Promise<{ readonly liftedRules?: readonly string[] | undefined }>,
): Promise<void> {
  if (options.yes === true || options.dryRun === true) return
  const { liftedRules = [] } = await preview()
  if (liftedRules.length === 0) return
  for (const warning of liftedRules) warn(terminal, warning)
  if (await askYesOrNo(terminal, 'Change it anyway? [y/N] ')) return
  const advice = canAsk(terminal) ? '' : '; there is no terminal to ask on, so add --yes to change it anyway'
  throw new OperatingError('change-refused', `server ${name} was not changed${advice}`)
}
