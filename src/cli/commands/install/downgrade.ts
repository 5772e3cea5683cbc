/** An older archive is easily run by mistake, because the folders of earlier upgrades are still there. */
import { OperatingError } from '../../../model/operating-error.ts'
import { warn, type Terminal } from '../../printers/terminal.ts'
import { askYesOrNo, canAsk } from '../../question.ts'

type Change = { readonly from: string | null; readonly to: string }

export function isDowngrade({ from, to }: Change): boolean {
  return from !== null && to.localeCompare(from, 'en', { numeric: true }) < 0
}

/** A script only gets the warning, because it may be going back on purpose. */
export async function confirmDowngrade(terminal: Terminal, change: Change, hasConsent: boolean): Promise<void> {
  if (!isDowngrade(change)) return
  warn(terminal, `this archive is older than the installed release, so it downgrades ${change.from} to ${change.to}`)
  if (hasConsent || !canAsk(terminal)) return
  if ((await askYesOrNo(terminal, 'Downgrade? [y/N] ')) !== true)
    throw new OperatingError('cancelled', `not confirmed; this machine keeps ${change.from}`)
}
