/**
 * `quorate run retry`. It first makes a dry run, and needs consent if the retry would repeat a call that may have taken
 * effect. On a terminal, it also asks about the other warnings.
 */
import { runRetry } from '../../../features/workflows/api/operations.ts'
import type { NodeOptions } from '../../command.ts'
import type { Invocation } from '../../node-command.ts'
import { leftUndoneLines, printRuns } from '../../printers/run-printers.ts'
import { say, warn } from '../../printers/terminal.ts'
import { canAsk, requireConsent } from '../../question.ts'

type RetryOptions = NodeOptions & { latest?: true; keep?: string[]; dryRun?: true; yes?: true }

export async function retry(
  { terminal, client, options, report }: Invocation<RetryOptions>,
  { id }: { readonly id: string },
): Promise<void> {
  const { latest, keep, dryRun, yes } = options
  const input = { id, version: latest && ('latest' as const), keep }
  const preview = dryRun || yes ? undefined : await client.call(runRetry, { ...input, dryRun: true })
  const { warnings: shown = [], repeats = [] } = preview ?? {}
  for (const warning of shown) warn(terminal, warning)
  if (repeats.length > 0 || (shown.length > 0 && canAsk(terminal)))
    await requireConsent(terminal, options, 'Retry anyway?')

  const retried = await client.call(runRetry, { ...input, dryRun })
  for (const warning of retried.warnings ?? []) if (!shown.includes(warning)) warn(terminal, warning)
  report(retried, () => {
    printRuns(terminal, [retried])
    for (const line of leftUndoneLines(retried)) say(terminal, line)
    say(terminal, `${dryRun ? 'would run' : 'running'} again: ${retried.rerun.join(', ') || 'no step'}`)
  })
}
