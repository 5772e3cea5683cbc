/** `quorate apply` and `quorate export`. */
import path from 'node:path'
import type { Command } from 'commander'
import { serverShow } from '../../../features/servers/management/operations.ts'
import { managedOwner } from '../../../model/cluster/managed.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isGuessWarning } from '../../../model/secrets.ts'
import type { Plan } from '../../apply/plan.ts'
import type { CommandContext, NodeOptions } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { warnOfMachineTriggers } from '../../machine-login.ts'
import { invocationOf, verbsOf, type Invocation } from '../../node-command.ts'
import { printApplyPlan } from '../../printers/apply-plan.ts'
import { printJson } from '../../printers/printers.ts'
import { harmless, say, warn, type Output, type Terminal } from '../../printers/terminal.ts'
import { followRollout } from '../servers/server-rollout.ts'
import { awaitStart, type ServerInvocation } from '../servers/server.ts'
import { withUploadedDocument } from '../servers/server-document.ts'
import type { Declaration } from '../../apply/declarations.ts'
import type { Client } from '../../apply/requests.ts'

type Options = NodeOptions &
  Readonly<Partial<Record<'dryRun' | 'check' | 'strict' | 'prune' | 'yes' | 'takeOver', boolean> & { owner: string }>>

export function addApply(program: Command, context: CommandContext): void {
  const verb = verbsOf(program, context)
  const about = 'make servers, groups, workflows and settings match files or directories (- reads stdin)'
  const examples = ['apply cluster/ --check # Exit with 1 if the cluster differs', 'apply cluster/ --prune --yes']
  verb('apply <file...>', about, applyFiles, ...examples)
    .option('--dry-run', 'show the changes, and make none')
    .option('--check', 'like --dry-run, and exit with 1 if there are changes')
    .option(
      '--strict',
      'with --check or --dry-run, also exit with 1 on warnings; with --check, also on objects that no files declare',
    )
    .option('--prune', 'also remove what apply has created from these files and they no longer declare')
    .option(
      '--yes',
      "do not ask before pruning, if files stay behind, or if an API's new tools escape a deny list, a role or a policy",
    )
    .option('--owner <name>', "name of this set of files (default: the first argument's base name)")
    .option(
      '--take-over',
      'treat objects that another owner or a person has created as created by this owner, and run broken schedules and webhooks as you',
    )
  verb(
    'export',
    'print the stored servers, groups, workflows and settings as apply takes them, without secrets',
    printExport,
    'export',
    'export --owner cluster',
  ).option('--owner <name>', 'only what this set of files manages')
}

async function applyFiles(invocation: Invocation<Options>, files: readonly string[]): Promise<ExitCode> {
  const { check = false, strict = false, dryRun = false } = invocation.options
  if (strict && !check && !dryRun)
    throw new OperatingError('bad-request', '--strict applies to a plan; add --check or --dry-run')
  const { changes, unmanaged, kept, warnings } = await apply(invocation, files)
  // Masking a value that may be a secret is safe, and often right, so the file need not change.
  const hasWarnings = strict && warnings.some((warning) => !isGuessWarning(warning))
  const hasUndeclared = strict && check && unmanaged.length + kept.length > 0
  if (hasWarnings || hasUndeclared)
    say(
      invocation.terminal,
      `--strict fails because of ${hasUndeclared ? 'objects that no files declare' : 'the warnings'}`,
    )
  return (check && changes.length > 0) || hasWarnings || hasUndeclared ? exitCodes.failed : exitCodes.done
}

async function apply(
  invocation: Invocation<Options>,
  given: readonly string[],
): Promise<Plan & { readonly warnings: readonly string[] }> {
  const { terminal, client, options } = invocation
  const { prune = false, takeOver = false } = options
  const owner = options.owner ?? (given[0] === '-' ? 'stdin' : path.basename(path.resolve(given[0] ?? '')))
  if (!managedOwner.pattern.test(owner)) throw new OperatingError('bad-request', `--owner ${managedOwner.rule}`)
  if (prune && given[0] === '-' && options.owner === undefined)
    throw new OperatingError('bad-request', 'stdin has no name that tells its objects from others; add --owner')
  const onlyCompares = options.dryRun === true || options.check === true
  const { confirmPlan, Execution, Findings, makePlan, readDeclarations, readFiles, repositoryOf, withFolders } =
    await import('../../apply/index.ts')

  const findings = new Findings()
  const declared = readDeclarations(await readFiles(terminal, given), terminal.env, findings)
  let plan: Plan
  try {
    findings.throwIfAny()
    const repository = given[0] === '-' ? null : await repositoryOf(given[0] ?? '', terminal.env)
    const isOwnerGiven = options.owner !== undefined
    const completed = await withDocuments(client, declared, (text) => findings.warn(text))
    const intent = { owner, isOwnerGiven, repository, prune, takeOver, onlyCompares }
    // The plan that follows the uploads has the warnings.
    const check = (pending: Plan['declared']): Promise<Plan> => makePlan(client, pending, intent, new Findings())
    const uploaded = await withFolders({ terminal, client, onlyCompares, check }, completed, findings)
    plan = await makePlan(client, uploaded, intent, findings)
  } finally {
    for (const warning of findings.warnings) warn(terminal, warning)
  }
  // With --json, people still need the plan before the question and the wait.
  if (!options.json || !onlyCompares)
    printApplyPlan(options.json ? withStdout(terminal, terminal.stderr) : terminal, plan)
  const { source, changes, consequences, schedules, kept, unmanaged } = plan
  const { warnings } = findings
  let isApplied = false
  try {
    if (onlyCompares) return { ...plan, warnings }
    await confirmPlan(terminal, options, plan)
    await new Execution(plan, {
      client,
      follow: (name, rolloutId, added) =>
        follow(invocation, name, rolloutId, { newEntry: added?.value, onFallback: (text) => findings.warn(text) }),
      say: (text) => say(terminal, text),
      warn(text) {
        if (!findings.warnings.includes(text)) warn(terminal, text)
        findings.warn(text)
      },
    }).run()
    isApplied = true
    warnOfMachineTriggers(terminal, appliedWithTriggers(plan))
    return { ...plan, warnings }
  } finally {
    const left = kept.map(({ kind, name, prunable }) => ({ kind, name, prunable }))
    if (options.json)
      printJson(terminal, {
        owner,
        source,
        applied: isApplied,
        changes,
        consequences,
        schedules,
        kept: left,
        unmanaged,
        warnings,
      })
  }
}

/** Waits as `server add` and `server update` do. Their tables are left out, because stdout has the plan. */
async function follow(
  { terminal, client, options }: Invocation<Options>,
  name: string,
  started: number | null,
  addition: Pick<ServerInvocation, 'newEntry' | 'onFallback'>,
): Promise<void> {
  const quiet = withStdout(terminal, { write: () => true })
  const invocation = { ...invocationOf(quiet, { ...options, json: false, wait: true }, () => client), name, target: [] }
  const server = await client.call(serverShow, { name })
  const { rollout } = server
  const rolloutId = started ?? (rollout.status === 'running' || rollout.status === 'paused' ? rollout.id : null)
  if (rolloutId === null) return awaitStart({ ...invocation, ...addition }, 'stored', { ...server, warnings: [] })
  say(terminal, `rolling out version ${rollout.version} of server ${name}`)
  await followRollout(invocation, { rolloutId, version: server.version })
}

/** Spreading would call the terminal's getters. */
function withStdout(terminal: Terminal, stdout: Output): Terminal {
  return Object.create(terminal, { stdout: { value: stdout } }) as Terminal
}

async function printExport({ terminal, client, options, report }: Invocation<Options>): Promise<void> {
  const { exportDocuments, printDefinition } = await import('../../apply/index.ts')
  const { documents, notes } = await exportDocuments(client, options.owner)
  report(documents, () =>
    terminal.stdout.write(harmless(terminal.stdout, documents.map(printDefinition).join('---\n'))),
  )
  for (const note of notes) say(terminal, note)
  if (documents.length === 0) say(terminal, 'there is nothing to export')
}

/** A plan needs the operations of each OpenAPI file. Its path starts at the file that declares the server. */
async function withDocuments(
  client: Client,
  declared: readonly Declaration[],
  report: (warning: string) => void,
): Promise<Declaration[]> {
  const completed: Declaration[] = []
  for (const declaration of declared) {
    const { kind, value, place, locate } = declaration
    try {
      const source = { folder: path.dirname(place), warn: (text: string) => report(locate(text)) }
      const entry = kind === 'server' ? await withUploadedDocument(client, value, source) : value
      completed.push({ ...declaration, value: entry })
    } catch (error) {
      throw error instanceof OperatingError ? new OperatingError(error.code, locate(error.message)) : error
    }
  }
  return completed
}

function appliedWithTriggers({ declared, steps }: Plan): string[] {
  const written = steps.flatMap((step) =>
    step.kind === 'workflow' && ['add', 'change'].includes(step.action) ? [step.name] : [],
  )
  return declared
    .filter(
      ({ kind, name, value }) =>
        kind === 'workflow' && written.includes(name) && (value['schedule'] ?? value['webhook']),
    )
    .map(({ name }) => name)
}
