/** `quorate alert`: list alerts and test the webhook. */
import { Option, type Command } from 'commander'
import { alertList, alertSchema, alertTest, type Alert } from '../../../features/observability/alerts/operations.ts'
import type { CommandContext, NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printRows, timeText } from '../../printers/printers.ts'
import { say } from '../../printers/terminal.ts'

export function addAlert(program: Command, context: CommandContext): void {
  const alert = program.command('alert').description('list alerts and test the alert webhook')
  const { rule, state } = alertSchema.shape
  const verb = verbsOf(alert, context)
  verb('list', 'list the alerts of the cluster', list)
    .addOption(
      new Option('--state <state>', 'alerts in this state').choices([...state.options, 'all']).default('firing'),
    )
    .addOption(new Option('--rule <rule>', 'alerts of this rule').choices(rule.options))
  verb('test', "send a test notification to the node's webhook", test)
}

type ListOptions = NodeOptions & { readonly state: Alert['state'] | 'all'; readonly rule?: Alert['rule'] }

async function list({ terminal, client, options, report }: Invocation<ListOptions>): Promise<void> {
  const { state, rule } = options
  report(await client.call(alertList, { state, rule }), (body) => {
    if (body.alerts.length === 0) return say(terminal, state === 'all' ? 'no alerts' : `no ${state} alerts`)
    printRows(terminal, body.alerts, [
      { title: 'RULE', text: (row) => row.rule },
      { title: 'SUBJECT', text: (row) => row.subject },
      { title: 'STATE', text: (row) => row.state },
      { title: 'SEVERITY', text: (row) => row.severity },
      { title: 'SINCE', text: (row) => timeText(row.since) },
      { title: 'MESSAGE', text: (row) => row.message, max: 140 },
    ])
  })
}

async function test({ client, report }: Invocation): Promise<void> {
  report(await client.call(alertTest, {}, { waitMs: 0 }), 'the webhook accepted the test notification')
}
