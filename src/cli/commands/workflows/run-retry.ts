/**
 * `quorate run retry`. The node asks for consent if the retry would repeat a call that may have taken effect. On a
 * terminal, the command also asks about the other warnings.
 */
import { runRetry } from '../../../features/workflows/api/operations.ts'
import type { NodeOptions } from '../../command.ts'
import type { Invocation } from '../../node-command.ts'
import { leftUndoneLines, printRuns } from '../../printers/run-printers.ts'
import { say, warn } from '../../printers/terminal.ts'
import { canAsk, requireConsent, sendWithConsent } from '../../question.ts'

type RetryOptions = NodeOptions & { latest?: true; keep?: string[]; dryRun?: true; yes?: true }

const question = 'Retry anyway?'

export async function retry(
  { terminal, client, options, report }: Invocation<RetryOptions>,
  { id }: { readonly id: string },
): Promise<void> {
  const { latest, keep, dryRun, yes } = options
  const input = { id, version: latest && ('latest' as const), keep }
  const preview =
    dryRun || yes || !canAsk(terminal) ? undefined : await client.call(runRetry, { ...input, dryRun: true })
  // If there are repeats, the node's refusal has all warnings.
  const shown = preview?.repeats?.length ? [] : (preview?.warnings ?? [])
  for (const warning of shown) warn(terminal, warning)
  if (shown.length > 0) await requireConsent(terminal, options, question)

  const { result: retried, unseen } = await sendWithConsent(terminal, options, question, (confirm) =>
    client.call(runRetry, { ...input, dryRun, confirm }),
  )
  for (const warning of unseen) if (!shown.includes(warning)) warn(terminal, warning)
  report(retried, () => {
    printRuns(terminal, [retried])
    for (const line of leftUndoneLines(retried)) say(terminal, line)
    say(terminal, `${dryRun ? 'would run' : 'running'} again: ${retried.rerun.join(', ') || 'no step'}`)
  })
}
