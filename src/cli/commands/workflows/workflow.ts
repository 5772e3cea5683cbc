/** `quorate workflow`: define, check, plan and start workflows. */
import type { Command } from 'commander'
import type { ApiClient } from '../../../api/client/client.ts'
import * as operations from '../../../features/workflows/api/operations.ts'
import { runExecute, workflowDraft } from '../../../features/workflows/service/planning/operations.ts'
import type { PlanView, RunSummary, WorkflowView } from '../../../features/workflows/api/schemas.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { onward, printsJson, type CommandContext, type NodeOptions } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { warnOfMachineTriggers } from '../../machine-login.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { allPages } from '../../pages.ts'
import { printJson, printRows, timeText, type Column } from '../../printers/printers.ts'
import { followStarted, startsRun, type StartingOptions } from './run-start.ts'
import { harmless, say, warn, type Terminal } from '../../printers/terminal.ts'
import {
  isFileArgument,
  parseWorkflowFile,
  readDefinitionText,
  readWorkflowFile,
  type WorkflowFile,
} from './workflow-file.ts'
import { readInputs, storedInputSchema, typedInputs, type GivenInputs } from './workflow-inputs.ts'
import { printPlan, toMermaid } from '../../printers/workflow-plan.ts'
import { rotateAdvice } from '../../../features/workflows/webhooks/secrets.ts'
import { addWebhook } from './workflow-webhook.ts'
import { storedOnlyKeysIn } from '../../../features/workflows/service/planning/core/restrictions.ts'
import type { CheckInvocation } from './workflow-check.ts'
import { sendWithConsent, type Consent } from '../../question.ts'
import { confirmEndOfSecret, consentOption } from './workflow-consent.ts'
import { addHistoryVerbs } from './workflow-history.ts'
import type { TestInvocation } from './workflow-test.ts'
import { addMemoryVerb } from './workflow-memory.ts'
import { scheduleLine, recordLines } from '../../printers/workflow-record.ts'

type PlanOptions = NodeOptions & { readonly mermaid?: boolean }
type RunOptions = StartingOptions & Consent & { readonly once?: boolean }

export function addWorkflow(program: Command, context: CommandContext): void {
  const workflow = program.command('workflow').description('define, check, plan and run workflows')
  const verb = verbsOf(workflow, context)
  verb('apply <file...>', 'create or replace workflows from YAML or JSON files (- reads stdin)', applyFiles).option(
    ...consentOption,
  )
  verb('list', 'list workflows', list)
  verb('show <name>', 'print the definition of a workflow, and its record on stderr', show)
  verb('delete <name>', 'delete a workflow with its schedule and webhook; its runs continue', remove).option(
    '--yes',
    'do not ask if the workflow remembers items or values',
  )
  const { workflowPause: pause, workflowResume: resume } = operations
  for (const [action, operation] of Object.entries({ pause, resume }))
    verb(
      `${action} <name>`,
      `${action} the schedule and the webhook of a workflow`,
      async ({ terminal, client, report }, name: string) =>
        report(await client.call(operation, { name }), (changed) => printWorkflows(terminal, [changed])),
    )
  addWebhook(verb)
  verb('plan <name|file>', 'show the stages, critical path and estimated duration; a file needs no node', plan).option(
    '--mermaid',
    'print a Mermaid diagram',
  )
  verb('draft', 'print a workflow that calls a tool after the tools that it requires', draft).requiredOption(
    '--goal <tool>',
    'the tool to reach',
  )
  startsRun(verb('run <name|file>', 'start a run and show its progress; a file is applied first', run))
    .option('--once', 'run the file without storing it, and ignore its triggers')
    .option(...consentOption)
  addHistoryVerbs(verb)
  addMemoryVerb(verb)
  for (const [check, description] of [
    ['lint', 'check the workflows in files or folders; needs no node'],
    ['validate', "check the workflows in files or folders against the cluster's tools, and store nothing"],
  ] as const)
    verb(`${check} <file...>`, description, async (invocation: CheckInvocation, paths: string[]) =>
      (await import('./workflow-check.ts'))[check](invocation, paths),
    ).option('--strict', 'fail on warnings too')
  verb(
    'test [file...]',
    'run the workflow tests in files or folders; needs no node and calls no tool',
    async (invocation: TestInvocation, paths: string[]) => (await import('./workflow-test.ts')).test(invocation, paths),
  ).option('--record <run>', "print a finished run as a test; the file is then the workflow's")
  printsJson(workflow.command('schema').description('print the JSON Schema of workflow files; needs no node')).action(
    () =>
      context.run(async () => {
        printJson(
          context.terminal,
          (await import('../../../features/workflows/definition/schema.ts')).definitionJsonSchema(),
        )
        return exitCodes.done
      }),
  )
}

async function show({ terminal, client, options }: Invocation, name: string): Promise<void> {
  const shown = await client.call(operations.workflowShow, { name })
  if (options.json === true) return printJson(terminal, shown)
  const { printDefinition } = await import('../../../features/workflows/definition/print.ts')
  terminal.stdout.write(harmless(terminal.stdout, printDefinition(shown.definition)))
  if (shown.schedule) say(terminal, scheduleLine(shown.schedule))
  if (shown.record !== undefined) for (const line of recordLines(shown.record)) say(terminal, line)
  if (shown.record?.warning !== undefined) warn(terminal, shown.record.warning)
}

async function remove(invocation: Invocation<NodeOptions & Consent>, name: string): Promise<void> {
  const { terminal, client, options, report } = invocation
  const { result, unseen } = await sendWithConsent(terminal, options, 'Delete it?', (confirm) =>
    client.call(operations.workflowDelete, { name, confirm }),
  )
  for (const warning of unseen) warn(terminal, warning)
  report(result, `deleted workflow ${name}`)
}

async function draft({ terminal, client, options }: Invocation<NodeOptions & { goal: string }>): Promise<void> {
  const drafted = await client.call(workflowDraft, { goal: options.goal })
  if (options.json === true) return printJson(terminal, drafted)
  const { printDefinition } = await import('../../../features/workflows/definition/print.ts')
  terminal.stdout.write(harmless(terminal.stdout, printDefinition(drafted.definition)))
  for (const warning of drafted.warnings) warn(terminal, warning)
}

async function applyFiles(
  { terminal, client, options, report }: Invocation<NodeOptions & Consent>,
  files: readonly string[],
): Promise<void> {
  const { documentsIn, isWorkflowTest } = await import('../../apply/documents.ts')
  let skipped = 0
  for (const file of files) {
    const text = await readDefinitionText(terminal, file)
    const documents = documentsIn({ file, text })
    if (documents.length > 0 && documents.every(isWorkflowTest)) skipped += 1
    else
      report(
        await apply(
          terminal,
          client,
          await parseWorkflowFile(file, text),
          options,
          files.length > 1 ? `${file}: ` : '',
        ),
        (applied) => printWorkflows(terminal, [applied]),
      )
  }
  if (skipped === files.length)
    throw new OperatingError('bad-request', 'the files hold only tests; run them with "quorate workflow test"')
}

async function apply(
  terminal: Terminal,
  client: ApiClient,
  { text, workflow }: WorkflowFile,
  { yes }: Consent,
  warningPrefix = '',
): Promise<WorkflowView> {
  const { name } = workflow.definition
  const input = { name, definition: text }
  if (!yes) await confirmEndOfSecret(terminal, name, client.call(operations.workflowValidate, input))
  const { result: applied, unseen } = await sendWithConsent(terminal, { yes }, 'Change it anyway?', (confirm) =>
    client.call(operations.workflowApply, { ...input, confirm }),
  )
  for (const warning of unseen) warn(terminal, warningPrefix + warning)
  const upcoming = applied.schedule?.upcoming ?? []
  if (applied.schedule?.paused === true)
    say(terminal, `the schedule stays paused; to resume it: ${terminal.self} workflow resume ${name}`)
  else if (upcoming.length > 0) say(terminal, `the schedule fires at ${upcoming.map(timeText).join(', ')}, ...`)
  if (applied.schedule || applied.webhook) warnOfMachineTriggers(terminal, [name])
  if (applied.webhook?.hasSecret === false)
    say(terminal, `the webhook needs a secret; ${rotateAdvice(applied.name, applied.webhook.verify)}`)
  return applied
}

/** Someone who may not read workflows gets those that they may start. */
async function list(invocation: Invocation): Promise<void> {
  const { terminal, client, report } = invocation
  try {
    await listDefinitions(invocation)
  } catch (error) {
    if (!(error instanceof OperatingError) || error.code !== 'denied') throw error
    const { workflows } = await allPages('workflows', (page) => client.call(operations.workflowStartable, page)).catch(
      () => Promise.reject(error),
    )
    report({ workflows }, () => {
      if (workflows.length === 0) return say(terminal, 'there is no workflow that you may start')
      printRows(terminal, workflows, [
        { title: 'WORKFLOW', text: (row) => row.name, max: 64 },
        { title: 'DESCRIPTION', text: (row) => row.description },
      ])
    })
  }
}

async function listDefinitions({ terminal, client, options }: Invocation): Promise<void> {
  const { workflows } = await allPages('workflows', (page) => client.call(operations.workflowList, page))
  if (options.json === true) printJson(terminal, { workflows })
  else if (workflows.length > 0) printWorkflows(terminal, workflows)
  else say(terminal, `no workflows; add one with: ${onward(terminal, options, 'workflow apply FILE')}`)
}

function printWorkflows(terminal: Terminal, workflows: readonly WorkflowView[]): void {
  const isTable = terminal.stdout.isTTY === true
  const ofRecord: Column<WorkflowView>[] = [
    { title: 'LAST SUCCESS', text: ({ record }) => timeText(record?.lastSuccess?.at) },
    { title: 'LAST FAILURE', text: ({ record }) => timeText(record?.lastFailure?.at) },
  ]
  function nextRunText({ schedule, webhook }: WorkflowView): string {
    if ((schedule ?? webhook)?.paused) return 'paused'
    if (schedule?.deferred) return 'deferred'
    return isTable && schedule?.blockedBy ? 'after the current run' : timeText(schedule?.nextAt)
  }
  printRows(terminal, workflows, [
    { title: 'WORKFLOW', text: (row) => row.name, max: 64 },
    { title: 'VERSION', text: (row) => String(row.version) },
    { title: 'STEPS', text: (row) => String(row.steps) },
    { title: 'NEXT RUN', text: nextRunText },
    // The columns of a pipe keep their places.
    ...(isTable && workflows.some(({ record }) => record) ? ofRecord : []),
    { title: 'DESCRIPTION', text: (row) => row.description },
  ])
  for (const { message } of workflows.flatMap(({ record }) => record?.problems ?? [])) say(terminal, message)
}

async function plan({ terminal, client, options, report }: Invocation<PlanOptions>, target: string): Promise<void> {
  const planned = isFileArgument(target)
    ? await planFile(terminal, target)
    : await client.call(operations.workflowPlan, { name: target })
  report(planned, () => {
    if (options.mermaid === true) terminal.stdout.write(toMermaid(planned))
    else printPlan(terminal, planned)
    for (const warning of planned.warnings) warn(terminal, warning)
  })
}

async function planFile(terminal: Terminal, file: string): Promise<PlanView> {
  const { workflow } = await readWorkflowFile(terminal, file)
  const { planOf } = await import('../../../features/workflows/views/plan.ts')
  const warnings = [`apply the file and plan it by name to include latencies and the tools' "requires"`]
  return { ...planOf(workflow, { latencyOf: () => null, lastRun: new Map() }), warnings }
}

type StartOptions = RunOptions & { readonly given: GivenInputs }

async function startStored(
  terminal: Terminal,
  client: ApiClient,
  target: string,
  { given, idempotencyKey, yes = false }: StartOptions,
): Promise<RunSummary> {
  const applied = isFileArgument(target)
    ? await apply(terminal, client, await readWorkflowFile(terminal, target), { yes })
    : undefined
  const name = applied?.name ?? target
  if (applied !== undefined && applied.version > 1)
    say(terminal, `the file is stored as version ${applied.version} of ${name}; --once runs a draft without storing it`)
  const inputs = await typedInputs(given, () => storedInputSchema(client, name))
  return client.call(operations.workflowRun, { name, inputs }, { idempotencyKey })
}

async function startOnce(
  terminal: Terminal,
  client: ApiClient,
  file: string,
  { given, idempotencyKey }: StartOptions,
): Promise<RunSummary> {
  if (!isFileArgument(file))
    throw new OperatingError(
      'bad-request',
      `--once needs a file, such as ./${file}.yaml; omit it to run a stored workflow`,
    )
  const { text, workflow, findWarnings } = await readWorkflowFile(terminal, file)
  const inputs = await typedInputs(given, async () => workflow.definition.inputs)
  // The node refuses these keys, because an agent that sends a schedule does not mean a single run.
  const ignored = storedOnlyKeysIn(workflow.definition)
  const rest = Object.fromEntries(Object.entries(workflow.definition).filter(([key]) => !ignored.includes(key)))
  if (ignored.length > 0) say(terminal, `--once ignores what only a stored workflow has: ${ignored.join(', ')}`)
  if (workflow.memory !== null)
    say(terminal, "--once neither reads nor changes the workflow's memory, so every key is new")
  const started = await client.call(
    runExecute,
    { definition: ignored.length === 0 ? text : rest, inputs },
    { idempotencyKey },
  )
  // Without the text, the node knows neither lines nor how a number was written.
  const ofText = ignored.length === 0 ? [] : findWarnings()
  const ofNode = started.warnings.filter((warning) => !ofText.some((known) => known.endsWith(warning)))
  for (const warning of [...ofText, ...ofNode]) warn(terminal, warning)
  return started
}

async function run({ terminal, client, options }: Invocation<RunOptions>, target: string): Promise<ExitCode> {
  const given = await readInputs(terminal, options)
  const start = options.once === true ? startOnce : startStored
  return followStarted(terminal, client, await start(terminal, client, target, { ...options, given }), options)
}
