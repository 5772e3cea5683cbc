/** `quorate workflow`: define, check, plan and start workflows. */
import type { Command } from 'commander'
import type { ApiClient } from '../../api/client/client.ts'
import { stepsOf } from '../../features/workflows/definition/uses.ts'
import * as operations from '../../features/workflows/operations.ts'
import { runExecute, workflowDraft } from '../../features/workflows/planning/operations.ts'
import type { PlanView, RunSummary, WorkflowView } from '../../features/workflows/schemas.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { onward, printsJson, type CommandContext, type NodeOptions } from '../command.ts'
import { exitCodes, type ExitCode } from '../exit-codes.ts'
import { verbsOf, type Invocation } from '../node-command.ts'
import { allPages } from '../pages.ts'
import { printJson, printRows, timeText } from '../printers/printers.ts'
import { followStarted, startsRun, type StartingOptions } from './run-start.ts'
import { harmless, say, warn, type Terminal } from '../printers/terminal.ts'
import { isFileArgument, readWorkflowFile } from './workflow-file.ts'
import { readInputs, storedInputSchema, typedInputs, type GivenInputs } from './workflow-inputs.ts'
import { printPlan, toMermaid } from '../printers/workflow-plan.ts'
import { rotateAdvice } from '../../features/workflows/webhooks/secrets.ts'
import { addWebhook } from './workflow-webhook.ts'

type PlanOptions = NodeOptions & { readonly mermaid?: boolean }
type RunOptions = StartingOptions & { readonly once?: boolean }

export function addWorkflow(program: Command, context: CommandContext): void {
  const workflow = program.command('workflow').description('define, check, plan and run workflows')
  const verb = verbsOf(workflow, context)
  verb('apply <file...>', 'create or replace workflows from YAML or JSON files (- reads stdin)', applyFiles)
  verb('list', 'list workflows', list)
  verb('show <name>', 'print the definition of a workflow', show)
  verb('delete <name>', 'delete a workflow with its schedule and webhook; its runs continue', remove)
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
  startsRun(verb('run <name|file>', 'start a run and show its progress; a file is applied first', run)).option(
    '--once',
    'run the file without storing it',
  )
  verb('lint <file...>', 'check workflow files; needs no node', lint)
  verb('validate <file...>', "check workflow files against the cluster's tools, and store nothing", validate)
  printsJson(workflow.command('schema').description('print the JSON Schema of workflow files; needs no node')).action(
    () =>
      context.run(async () => {
        printJson(
          context.terminal,
          (await import('../../features/workflows/definition/schema.ts')).definitionJsonSchema(),
        )
        return exitCodes.done
      }),
  )
}

async function show({ terminal, client, options }: Invocation, name: string): Promise<void> {
  const shown = await client.call(operations.workflowShow, { name })
  if (options.json === true) return printJson(terminal, shown)
  const { printDefinition } = await import('../../features/workflows/definition/print.ts')
  terminal.stdout.write(harmless(terminal.stdout, printDefinition(shown.definition)))
}

async function remove({ terminal, client, report }: Invocation, name: string): Promise<void> {
  const result = await client.call(operations.workflowDelete, { name })
  for (const warning of result.warnings ?? []) warn(terminal, warning)
  report(result, `deleted workflow ${name}`)
}

async function draft({ terminal, client, options }: Invocation<NodeOptions & { goal: string }>): Promise<void> {
  const drafted = await client.call(workflowDraft, { goal: options.goal })
  if (options.json === true) return printJson(terminal, drafted)
  const { printDefinition } = await import('../../features/workflows/definition/print.ts')
  terminal.stdout.write(harmless(terminal.stdout, printDefinition(drafted.definition)))
  for (const warning of drafted.warnings) warn(terminal, warning)
}

async function applyFiles({ terminal, client, report }: Invocation, files: readonly string[]): Promise<void> {
  for (const file of files)
    report(await apply(terminal, client, file), (applied) => printWorkflows(terminal, [applied]))
}

async function apply(terminal: Terminal, client: ApiClient, file: string): Promise<WorkflowView> {
  const { text, workflow } = await readWorkflowFile(terminal, file)
  const applied = await client.call(operations.workflowApply, { name: workflow.definition.name, definition: text })
  for (const warning of applied.warnings) warn(terminal, warning)
  const upcoming = applied.schedule?.upcoming ?? []
  if (upcoming.length > 0) say(terminal, `the schedule fires at ${upcoming.map(timeText).join(', ')}, ...`)
  if (applied.webhook?.hasSecret === false) say(terminal, `the webhook needs a secret; ${rotateAdvice(applied.name)}`)
  return applied
}

async function list({ terminal, client, options }: Invocation): Promise<void> {
  const { workflows } = await allPages('workflows', (page) => client.call(operations.workflowList, page))
  if (options.json === true) printJson(terminal, { workflows })
  else if (workflows.length > 0) printWorkflows(terminal, workflows)
  else say(terminal, `no workflows; add one with: ${onward(terminal, options, 'workflow apply FILE')}`)
}

function printWorkflows(terminal: Terminal, workflows: readonly WorkflowView[]): void {
  printRows(terminal, workflows, [
    { title: 'WORKFLOW', text: (row) => row.name, max: 64 },
    { title: 'VERSION', text: (row) => String(row.version) },
    { title: 'STEPS', text: (row) => String(row.steps) },
    {
      title: 'NEXT RUN',
      text: ({ schedule, webhook }) =>
        (schedule ?? webhook)?.paused ? 'paused' : schedule?.deferred ? 'deferred' : timeText(schedule?.nextAt),
    },
    { title: 'DESCRIPTION', text: (row) => row.description },
  ])
}

async function lint({ terminal, report }: Invocation, files: readonly string[]): Promise<void> {
  for (const file of files) {
    const { workflow, findWarnings } = await readWorkflowFile(terminal, file)
    const { definition, steps } = workflow
    const warnings = findWarnings()
    for (const warning of warnings) warn(terminal, `${file}: ${warning}`)
    report(
      { valid: true, definition, warnings },
      `${file}: workflow ${definition.name} is valid (steps: ${steps.size})`,
    )
  }
}

async function validate({ terminal, client, options }: Invocation, files: readonly string[]): Promise<void> {
  for (const file of files) {
    const { text, workflow } = await readWorkflowFile(terminal, file)
    const { name } = workflow.definition
    const result = await client.call(operations.workflowValidate, { name, definition: text })
    for (const warning of result.warnings) warn(terminal, `${file}: ${warning}`)
    if (options.json === true) printJson(terminal, result)
    const problems = result.problems.map(({ line, path, message }) => `\n  line ${line}: ${path}: ${message}`)
    if (!result.valid) throw new OperatingError('bad-request', `${file}: invalid workflow:${problems.join('')}`)
    if (options.json !== true)
      say(terminal, `${file}: workflow ${name} is valid (steps: ${stepsOf(workflow.definition).length})`)
  }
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
  const { planOf } = await import('../../features/workflows/views/plan.ts')
  const warnings = [`apply the file and plan it by name to include latencies and the tools' "requires"`]
  return { ...planOf(workflow, { latencyOf: () => null, lastRun: new Map() }), warnings }
}

type StartOptions = RunOptions & { readonly given: GivenInputs }

async function startStored(
  terminal: Terminal,
  client: ApiClient,
  target: string,
  { given, idempotencyKey }: StartOptions,
): Promise<RunSummary> {
  const name = isFileArgument(target) ? (await apply(terminal, client, target)).name : target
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
  const { text, workflow } = await readWorkflowFile(terminal, file)
  const inputs = await typedInputs(given, async () => workflow.definition.inputs)
  const started = await client.call(runExecute, { definition: text, inputs }, { idempotencyKey })
  for (const warning of started.warnings) warn(terminal, warning)
  return started
}

async function run({ terminal, client, options }: Invocation<RunOptions>, target: string): Promise<ExitCode> {
  const given = await readInputs(terminal, options)
  const start = options.once === true ? startOnce : startStored
  return followStarted(terminal, client, await start(terminal, client, target, { ...options, given }), options)
}
