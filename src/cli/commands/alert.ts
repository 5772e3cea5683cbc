/** `quorate alert`: list alerts and test the webhook. */
import { Option, type Command } from 'commander'
import { alertList, alertSchema, alertTest, type Alert } from '../../features/observability/alerts/operations.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import type { ExitCode } from '../exit-codes.ts'
import { printJson, printRows, timeText } from '../printers/printers.ts'
import { say } from '../printers/terminal.ts'

export function addAlert(program: Command, context: CommandContext): void {
  const alert = program.command('alert').description('list alerts and test the alert webhook')
  const { rule, state } = alertSchema.shape
  talksToNode(alert.command('list').description('list the alerts of the cluster'))
    .addOption(
      new Option('--state <state>', 'alerts in this state').choices([...state.options, 'all']).default('firing'),
    )
    .addOption(new Option('--rule <rule>', 'alerts of this rule').choices(rule.options))
    .action((options: ListOptions) => context.run(() => list(context, options)))
  talksToNode(alert.command('test').description("send a test notification to the node's webhook")).action(
    (options: NodeOptions) => context.run(() => test(context, options)),
  )
}

type ListOptions = NodeOptions & { readonly state: Alert['state'] | 'all'; readonly rule?: Alert['rule'] }

function list(context: CommandContext, options: ListOptions): Promise<ExitCode> {
  const { terminal } = context
  const { state, rule } = options
  return withClient(context, options, async (client) => {
    const body = await client.call(alertList, { state, rule })
    if (options.json === true) return printJson(terminal, body)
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

function test(context: CommandContext, options: NodeOptions): Promise<ExitCode> {
  return withClient(context, options, async (client) => {
    const body = await client.call(alertTest, {}, { waitMs: 0 })
    if (options.json === true) printJson(context.terminal, body)
    else say(context.terminal, 'the webhook accepted the test notification')
  })
}
