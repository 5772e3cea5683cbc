/** An older archive is easily run by mistake, because the folders of earlier upgrades are still there. */
import { warn, type Terminal } from '../../printers/terminal.ts'
import { canAsk, requireConsent } from '../../question.ts'

type Change = { readonly from: string | null; readonly to: string }

/** Only the numbers count, or 1.0.0 would seem older than 1.0.0-rc.1. */
export function isDowngrade({ from, to }: Change): boolean {
  const numbersOf = (version: string): string => version.replace(/[-+].*/, '')
  return from !== null && numbersOf(to).localeCompare(numbersOf(from), 'en', { numeric: true }) < 0
}

/** A script only gets the warning, because it may be going back on purpose. */
export async function confirmDowngrade(terminal: Terminal, change: Change, hasConsent: boolean): Promise<void> {
  if (!isDowngrade(change)) return
  warn(terminal, `this archive is older than the installed release, so it downgrades ${change.from} to ${change.to}`)
  if (canAsk(terminal)) await requireConsent(terminal, { yes: hasConsent }, 'Downgrade?')
}
