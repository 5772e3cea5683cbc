/** `quorate run`: inspect and control the runs of workflows. */
import { Option, type Command } from 'commander'
import { runEval } from '../../../features/workflows/service/authoring/operations.ts'
import * as operations from '../../../features/workflows/api/operations.ts'
import type { RunView } from '../../../features/workflows/api/schemas.ts'
import { runStatuses, type RunStatus } from '../../../features/workflows/state/records.ts'
import { argumentText, onward, wholeNumberOption, type CommandContext, type NodeOptions } from '../../command.ts'
import type { ExitCode } from '../../exit-codes.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printJson } from '../../printers/printers.ts'
import { nextCommands } from '../../printers/run-hints.ts'
import { leftUndoneLines, printReport, printRun, printRuns } from '../../printers/run-printers.ts'
import { addRunDownload } from './run-download.ts'
import { fullRunId } from './run-id.ts'
import { retry } from './run-retry.ts'
import { rerun, startsRun } from './run-start.ts'
import { watchRun } from './run-watch.ts'
import { jsonArgument } from './workflow-inputs.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { timeRange, withTimeRange, type RangeOptions } from '../../time-range.ts'
import { approve, resolve, type DecideOptions, type Target } from './run-decisions.ts'

type ListOptions = NodeOptions &
  RangeOptions & {
    readonly key?: string
    readonly attention?: 'approval' | 'failure'
    workflow?: string
    status?: RunStatus
    limit: string
    after?: string
  }
type RunHandler<Options extends NodeOptions> = (
  invocation: Invocation<Options>,
  target: Target,
) => Promise<ExitCode | void>
type Changed = RunView & { notice?: string | undefined }

export function addRun(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('run').description('inspect and control the runs of workflows'), context)
  const about = ({ summary }: { readonly summary: string }): string => summary.toLowerCase()
  /** A command for one run, of whose id the beginning is enough. */
  const onRun = <Options extends NodeOptions>(
    usage: string,
    description: string,
    handler: RunHandler<Options>,
  ): Command =>
    verb(usage, description, async (invocation: Invocation<Options>, given: string, step?: string) =>
      handler(invocation, { id: await fullRunId(invocation.client, given), step }),
    )

  withTimeRange(verb('list', about(operations.runList), list))
    .option('--workflow <name>', 'only runs of this workflow')
    .addOption(new Option('--status <status>', 'only runs with this status').choices(runStatuses))
    .addOption(
      new Option('--attention <reason>', 'only runs that await approval, or failed in the last 24 hours').choices([
        'approval',
        'failure',
      ]),
    )
    .option('--key <key>', 'only runs that were started with this idempotency key')
    .option('--limit <count>', 'the most runs to list', '100')
    .option('--after <id>', 'continue after this run')
  onRun('show <id>', 'show a run and its steps', show)
  addRunDownload(verb)
  verb('step <id> <step>', about(operations.runStep), showStep)
  verb('eval <id> <expression>', `${about(runEval)} (- reads stdin)`, evaluate).option(
    '--step <step>',
    'see what this step sees, such as item and output',
  )
  onRun('watch <id>', 'show the progress of a run until it ends', ({ terminal, client, options }, { id }) =>
    watchRun(terminal, client, id, options),
  )
  onRun('report <id>', about(operations.runReport), async ({ terminal, client, report }, { id }) =>
    report(await client.call(operations.runReport, { id }), (body) => printReport(terminal, body)),
  )
  const { runPause: pause, runResume: resume, runTerminate: terminate } = operations
  for (const [name, operation] of Object.entries({ pause, resume, terminate }))
    onRun(
      `${name} <id>`,
      about(operation),
      changing(({ client }, { id }) => client.call(operation, { id })),
    )
  onRun(
    'cancel <id>',
    about(operations.runCancel),
    changing(({ client }, { id }) => client.call(operations.runCancel, { id })),
  )
  onRun('retry <id>', about(operations.runRetry), retry)
    .option('--latest', 'continue on the latest definition; unchanged finished steps are kept')
    .option('--keep <step>', 'do not run this finished step again; repeatable', (step, steps?: string[]) => [
      ...(steps ?? []),
      step,
    ])
    .option('--dry-run', 'only list the steps that would run again')
    .option('--yes', 'do not ask before repeating a call that may have taken effect')
  startsRun(verb('rerun <id>', 'start a new run with the inputs of an earlier one', rerun))
  onRun('approve <id> [step]', about(operations.runApprove), changing(approve))
    .option('--comment <text>', 'recorded with the decision')
    .option('--data <json>', 'what later steps see as output.data (- reads stdin)')
  onRun('reject <id> [step]', about(operations.runReject), changing(reject)).option(
    '--comment <text>',
    'recorded with the decision',
  )
  onRun('signal <id> [step]', about(operations.runSignal), changing(signal)).option(
    '--data <json>',
    'the output of the step (- reads stdin)',
  )
  onRun('resolve <id> [step]', about(operations.runResolve), changing(resolve))
    .addOption(
      new Option('--outcome <outcome>', 'what became of the call')
        .choices(['succeeded', 'failed', 'retry'])
        .makeOptionMandatory(),
    )
    .option('--output <json>', 'the output that later steps see (- reads stdin)')
    .option('--all', 'resolve every item of the step that has an unknown outcome')
    .option('--yes', 'do not ask before resolving them all')
  verb('delete <id>', about(operations.runDelete), remove)
}

async function list({ terminal, client, options, report }: Invocation<ListOptions>): Promise<void> {
  const { workflow, status, attention, key, after } = options
  const limit = wholeNumberOption('--limit', options.limit, 1)
  const { since, until } = timeRange(terminal, options)
  const range = { since: since?.sent, until: until?.sent }
  report(
    await client.call(operations.runList, { workflow, status, attention, key, ...range, after, limit }),
    ({ runs, next }) => {
      if (runs.length === 0) say(terminal, 'no runs')
      else printRuns(terminal, runs)
      if (runs.length === 0 && workflow !== undefined) {
        const command = onward(terminal, options, `workflow show ${shellWord(workflow)}`)
        say(terminal, `for skipped starts, and the last outcomes even of deleted runs, see: ${command}`)
      }
      if (next !== undefined) say(terminal, `more runs follow; add --after ${next}`)
    },
  )
}

async function show({ terminal, client, options }: Invocation, { id }: Target): Promise<void> {
  const shown = await client.call(operations.runShow, { id })
  if (options.json === true) return printJson(terminal, shown)
  printRun(terminal, shown)
  if (shown.warning !== undefined) warn(terminal, shown.warning)
  for (const line of leftUndoneLines(shown)) say(terminal, line)
  for (const next of await nextCommands(client, shown, terminal.interrupted))
    say(terminal, `to continue: ${onward(terminal, options, next)}`)
}

async function showStep({ terminal, client }: Invocation, given: string, step: string): Promise<void> {
  printJson(terminal, await client.call(operations.runStep, { id: await fullRunId(client, given), step }))
}

async function evaluate(
  { terminal, client, options, report }: Invocation<NodeOptions & { step?: string }>,
  given: string,
  source: string,
): Promise<void> {
  const expression = (await argumentText(terminal, source)).trim()
  const result = await client.call(runEval, { id: await fullRunId(client, given), expression, step: options.step })
  report(result, ({ value }) => printJson(terminal, value))
}

/** Prints the run as the request leaves it. */
function changing<Options extends NodeOptions>(
  request: (invocation: Invocation<Options>, target: Target) => Promise<Changed>,
): RunHandler<Options> {
  return async (invocation, target) =>
    invocation.report(await request(invocation, target), (changed) => printChanged(invocation.terminal, changed))
}

function printChanged(terminal: Terminal, changed: Changed): void {
  printRuns(terminal, [changed])
  for (const line of leftUndoneLines(changed)) say(terminal, line)
  if (changed.notice !== undefined) say(terminal, changed.notice)
}

function reject({ client, options }: Invocation<DecideOptions>, target: Target): Promise<Changed> {
  return client.call(operations.runReject, { ...target, comment: options.comment })
}

async function signal({ terminal, client, options }: Invocation<DecideOptions>, target: Target): Promise<Changed> {
  return client.call(operations.runSignal, { ...target, data: await dataOf(terminal, options) })
}

async function dataOf(terminal: Terminal, { data }: DecideOptions): Promise<unknown> {
  return data === undefined ? undefined : jsonArgument(terminal, '--data', data)
}

async function remove({ client, report }: Invocation, given: string): Promise<void> {
  report(await client.call(operations.runDelete, { id: await fullRunId(client, given) }), `deleted run ${given}`)
}
