/** `quorate workflow`: define, check, plan and start workflows. */
import type { Command } from 'commander'
import type { ApiClient } from '../../api/client/client.ts'
import * as operations from '../../features/workflows/operations.ts'
import { runExecute, workflowDraft } from '../../features/workflows/planning/operations.ts'
import type { PlanView, RunSummary, WorkflowView } from '../../features/workflows/schemas.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { onward, printsJson, talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { exitCodes, type ExitCode } from '../exit-codes.ts'
import { printJson, printRows, timeText } from '../printers/printers.ts'
import { followStarted, startsRun, type StartingOptions } from './run-start.ts'
import { harmless, say, warn, type Terminal } from '../printers/terminal.ts'
import { isFileArgument, readWorkflowFile } from './workflow-file.ts'
import { readInputs, storedInputSchema, typedInputs, type GivenInputs } from './workflow-inputs.ts'
import { printPlan, toMermaid } from '../printers/workflow-plan.ts'

type PlanOptions = NodeOptions & { readonly mermaid?: boolean }
type RunOptions = StartingOptions & { readonly once?: boolean }

export function addWorkflow(program: Command, context: CommandContext): void {
  const { terminal } = context
  const workflow = program.command('workflow').description('define, check, plan and run workflows')
  const command = (usage: string, description: string): Command =>
    talksToNode(workflow.command(usage).description(description))
  const remote = (options: NodeOptions, work: (client: ApiClient) => Promise<void>): void =>
    context.run(() => withClient(context, options, work))

  command('apply <file...>', 'create or replace workflows from YAML or JSON files (- reads stdin)').action(
    (files: string[], options: NodeOptions) =>
      remote(options, async (client) => {
        for (const file of files) {
          const applied = await apply(terminal, client, file)
          if (options.json === true) printJson(terminal, applied)
          else printWorkflows(terminal, [applied])
        }
      }),
  )
  command('list', 'list workflows').action((options: NodeOptions) =>
    remote(options, (client) => list(terminal, client, options)),
  )
  command('show <name>', 'print the definition of a workflow').action((name: string, options: NodeOptions) =>
    remote(options, async (client) => {
      const shown = await client.call(operations.workflowShow, { name })
      if (options.json === true) return printJson(terminal, shown)
      const { printDefinition } = await import('../../features/workflows/definition/print.ts')
      terminal.stdout.write(harmless(terminal.stdout, printDefinition(shown.definition)))
    }),
  )
  command('delete <name>', 'delete a workflow and its schedule; its runs continue').action(
    (name: string, options: NodeOptions) =>
      remote(options, async (client) => {
        const result = await client.call(operations.workflowDelete, { name })
        for (const warning of result.warnings ?? []) warn(terminal, warning)
        if (options.json === true) printJson(terminal, result)
        else say(terminal, `deleted workflow ${name}`)
      }),
  )
  for (const [verb, operation] of Object.entries({
    pause: operations.workflowPause,
    resume: operations.workflowResume,
  }))
    command(`${verb} <name>`, `${verb} the schedule of a workflow`).action((name: string, options: NodeOptions) =>
      remote(options, async (client) => {
        const changed = await client.call(operation, { name })
        if (options.json === true) printJson(terminal, changed)
        else printWorkflows(terminal, [changed])
      }),
    )
  command('plan <name|file>', 'show the stages, critical path and estimated duration; a file needs no node')
    .option('--mermaid', 'print a Mermaid diagram')
    .action((target: string, options: PlanOptions) =>
      remote(options, (client) => plan(terminal, client, target, options)),
    )
  command('draft', 'print a workflow that calls a tool after the tools that it requires')
    .requiredOption('--goal <tool>', 'the tool to reach')
    .action((options: NodeOptions & { goal: string }) =>
      remote(options, async (client) => {
        const drafted = await client.call(workflowDraft, { goal: options.goal })
        if (options.json === true) return printJson(terminal, drafted)
        const { printDefinition } = await import('../../features/workflows/definition/print.ts')
        terminal.stdout.write(harmless(terminal.stdout, printDefinition(drafted.definition)))
        for (const warning of drafted.warnings) warn(terminal, warning)
      }),
    )
  startsRun(command('run <name|file>', 'start a run and show its progress; a file is applied first'))
    .option('--once', 'run the file without storing it')
    .action((target: string, options: RunOptions) => context.run(() => run(context, target, options)))
  command('lint <file...>', 'check workflow files; needs no node').action((files: string[], options: NodeOptions) =>
    context.run(() => lint(terminal, files, options)),
  )
  command('validate <file...>', "check workflow files against the cluster's tools, and store nothing").action(
    (files: string[], options: NodeOptions) => remote(options, (client) => validate(terminal, client, files, options)),
  )
  printsJson(workflow.command('schema').description('print the JSON Schema of workflow files; needs no node')).action(
    () =>
      context.run(async () => {
        printJson(terminal, (await import('../../features/workflows/definition/schema.ts')).definitionJsonSchema())
        return exitCodes.done
      }),
  )
}

async function apply(terminal: Terminal, client: ApiClient, file: string): Promise<WorkflowView> {
  const { text, workflow } = await readWorkflowFile(terminal, file)
  const applied = await client.call(operations.workflowApply, { name: workflow.definition.name, definition: text })
  for (const warning of applied.warnings) warn(terminal, warning)
  const upcoming = applied.schedule?.upcoming ?? []
  if (upcoming.length > 0) say(terminal, `the schedule fires at ${upcoming.map(timeText).join(', ')}, ...`)
  return applied
}

async function list(terminal: Terminal, client: ApiClient, options: NodeOptions): Promise<void> {
  const workflows: WorkflowView[] = []
  let after: string | undefined
  do {
    const page = await client.call(operations.workflowList, { limit: 1000, after })
    workflows.push(...page.workflows)
    after = page.next
  } while (after !== undefined)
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
      text: ({ schedule }) =>
        schedule?.paused ? 'paused' : schedule?.deferred ? 'deferred' : timeText(schedule?.nextAt),
    },
    { title: 'DESCRIPTION', text: (row) => row.description },
  ])
}

async function lint(terminal: Terminal, files: readonly string[], options: NodeOptions): Promise<ExitCode> {
  for (const file of files) {
    const { workflow, findWarnings } = await readWorkflowFile(terminal, file)
    const { definition, steps } = workflow
    const warnings = findWarnings()
    for (const warning of warnings) warn(terminal, `${file}: ${warning}`)
    if (options.json === true) printJson(terminal, { valid: true, definition, warnings })
    else say(terminal, `${file}: workflow ${definition.name} is valid (steps: ${steps.size})`)
  }
  return exitCodes.done
}

async function validate(
  terminal: Terminal,
  client: ApiClient,
  files: readonly string[],
  options: NodeOptions,
): Promise<void> {
  for (const file of files) {
    const { text, workflow } = await readWorkflowFile(terminal, file)
    const { name } = workflow.definition
    const result = await client.call(operations.workflowValidate, { name, definition: text })
    for (const warning of result.warnings) warn(terminal, `${file}: ${warning}`)
    if (options.json === true) printJson(terminal, result)
    const problems = result.problems.map(({ line, path, message }) => `\n  line ${line}: ${path}: ${message}`)
    if (!result.valid) throw new OperatingError('bad-request', `${file}: invalid workflow:${problems.join('')}`)
    if (options.json !== true) say(terminal, `${file}: workflow ${name} is valid (steps: ${workflow.steps.size})`)
  }
}

async function plan(terminal: Terminal, client: ApiClient, target: string, options: PlanOptions): Promise<void> {
  const planned = isFileArgument(target)
    ? await planFile(terminal, target)
    : await client.call(operations.workflowPlan, { name: target })
  if (options.json === true) return printJson(terminal, planned)
  if (options.mermaid === true) terminal.stdout.write(toMermaid(planned))
  else printPlan(terminal, planned)
  for (const warning of planned.warnings) warn(terminal, warning)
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

async function run(context: CommandContext, target: string, options: RunOptions): Promise<ExitCode> {
  const { terminal } = context
  const given = await readInputs(terminal, options)
  let exit: ExitCode = exitCodes.done
  await withClient(context, options, async (client) => {
    const started = await (options.once === true ? startOnce : startStored)(terminal, client, target, {
      ...options,
      given,
    })
    exit = await followStarted(terminal, client, started, options)
  })
  return exit
}
