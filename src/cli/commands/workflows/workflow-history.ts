/** `quorate workflow history` and `rollback`. */
import { workflowHistory, workflowRollback } from '../../../features/workflows/service/authoring/operations.ts'
import { rotateAdvice } from '../../../features/workflows/webhooks/secrets.ts'
import { wholeNumberOption, type NodeOptions } from '../../command.ts'
import type { Invocation, Verb } from '../../node-command.ts'
import { printRows, timeText } from '../../printers/printers.ts'
import { harmless, say, warn } from '../../printers/terminal.ts'
import { sendWithConsent, type Consent } from '../../question.ts'
import { confirmEndOfSecret, consentOption } from './workflow-consent.ts'

export function addHistoryVerbs(verb: Verb): void {
  verb('history <name> [version]', 'list the last ten versions of a workflow, or print one', history)
  verb('rollback <name> [version]', 'apply an earlier version again (default: the previous one)', rollback)
    .option('--dry-run', 'show the warnings, and change nothing')
    .option(...consentOption)
}

function versionOf(text: string | undefined): number | undefined {
  return text === undefined ? undefined : wholeNumberOption('the version', text, 1)
}

async function history({ terminal, client, report }: Invocation, name: string, version?: string): Promise<void> {
  report(await client.call(workflowHistory, { name, version: versionOf(version) }), ({ versions, yaml }) => {
    if (yaml !== undefined) return void terminal.stdout.write(harmless(terminal.stdout, yaml))
    printRows(terminal, versions, [
      { title: 'VERSION', text: (row) => String(row.version) },
      { title: 'STATUS', text: (row) => (row.current ? 'current' : 'replaced') },
      { title: 'AT', text: (row) => timeText(row.at) },
      { title: 'BY', text: (row) => row.by ?? '-' },
      { title: 'CHANGED', text: (row) => row.changed.join(', ') || '-', max: 80 },
    ])
  })
}

async function rollback(
  { terminal, client, options: { dryRun, yes }, report }: Invocation<NodeOptions & Consent & { dryRun?: true }>,
  name: string,
  wanted?: string,
): Promise<void> {
  const input = { name, version: versionOf(wanted) }
  if (!dryRun && !yes)
    await confirmEndOfSecret(terminal, name, client.call(workflowRollback, { ...input, dryRun: true }))
  const { result: applied, unseen } = await sendWithConsent(terminal, { yes }, 'Change it anyway?', (confirm) =>
    client.call(workflowRollback, { ...input, dryRun, confirm }),
  )
  const { restored, version, schedule } = applied
  for (const warning of unseen) warn(terminal, warning)
  if (dryRun) return report(applied, `dry run: workflow ${name} would return to version ${restored}`)
  report(
    applied,
    `workflow ${name} has the definition of version ${restored}${version === restored ? '' : ` as version ${version}`}`,
  )
  if (schedule?.runsAs !== undefined) say(terminal, `its schedule runs as ${schedule.runsAs}`)
  if (applied.webhook?.hasSecret === false)
    say(terminal, `the webhook needs a secret; ${rotateAdvice(name, applied.webhook.verify)}`)
}
