/**
 * `quorate workflow memory`. Between runs, a workflow can remember values, and the keys of the items that it has
 * handled, so that later runs skip those items. This command shows that memory, or changes it.
 */
import { Option } from 'commander'
import { workflowForget, workflowMemory } from '../../../features/workflows/service/memory/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { stringifyExact } from '../../../std/json/exact-json.ts'
import { onward, type NodeOptions } from '../../command.ts'
import type { Invocation, Verb } from '../../node-command.ts'
import { printPairs, printRows, timeText } from '../../printers/printers.ts'
import { say, warn } from '../../printers/terminal.ts'
import { sendWithConsent } from '../../question.ts'
import { counted } from '../../../std/text/plural.ts'

type Options = NodeOptions & { forget?: true; accept?: true; step?: string; key?: string; run?: string; yes?: true }

export function addMemoryVerb(verb: Verb): void {
  verb('memory <name>', 'show or forget what a workflow remembers', (invocation: Invocation<Options>, name: string) =>
    invocation.options.forget || invocation.options.accept ? change(invocation, name) : show(invocation, name),
  )
    .option('--forget', 'drop the chosen keys, or else all keys and values')
    .addOption(new Option('--accept', 'count the chosen failed keys as done').conflicts('forget'))
    .option('--step <step>', 'choose the keys of this step')
    .option('--key <key>', 'choose this key')
    .option('--run <id>', 'choose the keys that a failure of this run has kept')
    .option('--yes', 'do not ask before forgetting everything')
}

async function show({ terminal, client, options, report }: Invocation<Options>, name: string): Promise<void> {
  if ((options.step ?? options.key ?? options.run) !== undefined)
    throw new OperatingError('bad-request', '--step, --key and --run need --forget or --accept')
  report(await client.call(workflowMemory, { name }), ({ values, storedBy, storedAt, keys, steps, failed }) => {
    printPairs(terminal, [
      ...Object.entries(values).map(([each, value]): [string, string] => [`memory.${each}`, stringifyExact(value)]),
      ['stored', storedBy === undefined ? 'no values' : `${timeText(storedAt)} by run ${storedBy}`],
      ['keys', String(keys)],
      ...steps.map((row): [string, string] => [`keys of ${row.step}`, `${row.keys}, of which ${row.failed} failed`]),
    ])
    const [newest] = failed
    if (newest === undefined) return
    terminal.stdout.write('\n')
    printRows(terminal, failed, [
      { title: 'FAILED', text: (row) => timeText(row.at) },
      { title: 'RUN', text: (row) => row.run },
      { title: 'STEP', text: (row) => row.task },
    ])
    const command = onward(terminal, options, `workflow memory ${name} --run ${newest.run}`)
    say(terminal, 'later runs skip these items, because a part of their work may be done')
    if (newest.retry !== undefined)
      say(terminal, `to finish them: ${onward(terminal, options, `run retry ${newest.retry}`)}`)
    say(terminal, `to handle them anew, if a later run still meets them: ${command} --forget`)
    say(terminal, `if you have finished them by hand: ${command} --accept`)
  })
}

async function change({ terminal, client, options, report }: Invocation<Options>, name: string): Promise<void> {
  const { step, key, run, accept } = options
  const isEverything = !accept && (step ?? key ?? run) === undefined
  const { result, unseen } = await sendWithConsent(terminal, options, 'Forget everything?', (confirm) =>
    client.call(workflowForget, { name, step, key, run, accept, confirm }),
  )
  if (result.inUse > 0)
    warn(terminal, `a run is working on ${counted(result.inUse, 'key')}; try again when it has ended`)
  for (const warning of unseen) warn(terminal, warning)
  report(
    result,
    `${accept ? 'accepted' : 'forgot'} ${counted(result.keys, 'key')}${isEverything ? ' and all values' : ''}`,
  )
}
