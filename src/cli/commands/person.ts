/** `quorate person`: everyone who uses the cluster, by key or through the issuer. */
import type { Command } from 'commander'
import type { ApiClient } from '../../api/client/client.ts'
import { personList, personReadmit, personRemove, personShow } from '../../features/security/people/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Result } from '../../operations/operation.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { printJson, printPairs, printRows, timeText } from '../printers/printers.ts'
import { say, warn, type Terminal } from '../printers/terminal.ts'
import { askYesOrNo, canAsk } from '../question.ts'
import { sayHoldings, warnOfUnconfirmed } from './key.ts'

type ListOptions = NodeOptions & { readonly search?: string }
type RemoveOptions = NodeOptions & { readonly yes?: boolean; readonly force?: boolean }
type Shown = Result<typeof personShow.output>

export function addPerson(program: Command, context: CommandContext): void {
  const { terminal } = context
  const person = program.command('person').description('list, remove and readmit the people who use the cluster')
  const run = (options: NodeOptions, work: (client: ApiClient) => Promise<void>): ReturnType<CommandContext['run']> =>
    context.run(() => withClient(context, options, work))
  talksToNode(person.command('list').description('list keys and users, with their roles and last use'))
    .option('--search <text>', 'only those whose id or name contains this')
    .action((options: ListOptions) => run(options, (client) => list(terminal, client, options)))
  talksToNode(person.command('show <id>').description('show a person and what they hold, by id or name')).action(
    (id: string, options: NodeOptions) => run(options, (client) => show(terminal, client, id, options)),
  )
  talksToNode(person.command('remove <id>').description('remove a person, and end everything that acts for them'))
    .option('--yes', 'do not ask for confirmation')
    .option('--force', 'remove them even if no other admin is known')
    .action((id: string, options: RemoveOptions) => run(options, (client) => remove(terminal, client, id, options)))
  talksToNode(
    person.command('readmit <id>').description('let a removed user of the issuer in again, with nothing'),
  ).action((id: string, options: NodeOptions) => run(options, (client) => readmit(terminal, client, id, options)))
}

async function list(terminal: Terminal, client: ApiClient, { search, json }: ListOptions): Promise<void> {
  let page = await client.call(personList, { search, limit: 1000 })
  const people = [...page.people]
  while (page.next !== undefined) {
    page = await client.call(personList, { search, limit: 1000, after: page.next })
    people.push(...page.people)
  }
  warnOfUnreachable(terminal, page.unreachable)
  if (json === true) return printJson(terminal, { people, unreachable: page.unreachable })
  if (people.length === 0)
    return say(terminal, 'nobody is listed; a user of the issuer appears with their first request')
  printRows(terminal, people, [
    { title: 'ID', text: ({ id }) => id, max: 200 },
    { title: 'NAME', text: ({ name }) => name ?? '-' },
    { title: 'ROLES', text: ({ roles }) => roles.join(',') || '-' },
    { title: 'STATUS', text: ({ status }) => status },
    { title: 'LAST USE', text: ({ lastUsedAt }) => timeText(lastUsedAt) },
  ])
}

async function show(terminal: Terminal, client: ApiClient, id: string, { json }: NodeOptions): Promise<void> {
  const shown = await client.call(personShow, { id })
  warnOfUnreachable(terminal, shown.unreachable)
  if (json === true) return printJson(terminal, shown)
  const { removedAt, removedBy, removal } = shown
  printPairs(terminal, [
    ['id', shown.id],
    ['name', shown.name ?? '-'],
    ['source', shown.source],
    ['status', removedAt === null ? shown.status : `removed at ${timeText(removedAt)} by ${removedBy ?? '-'}`],
    ['roles', shown.roles.join(', ') || '-'],
    ['last use', timeText(shown.lastUsedAt)],
    ...shown.holdings.map(({ text }) => ['holds', text] as const),
    ...(removedAt === null ? [] : removal.runsToUndo).map((run) => ['to undo', undoText(run)] as const),
  ])
}

async function remove(terminal: Terminal, client: ApiClient, given: string, options: RemoveOptions): Promise<void> {
  const { yes, force, json } = options
  const id = yes ? given : await confirm(terminal, client, given, options)
  const result = await client.call(personRemove, { id, force })
  if (json === true) return printJson(terminal, result)
  say(terminal, `removed ${label(result)}`)
  if (yes) sayPlan(terminal, result, 'ended')
  else sayRunsToUndo(terminal, result)
  for (const warning of result.warnings) warn(terminal, warning)
  warnOfUnconfirmed(terminal, result.unconfirmed, 'person')
}

/** Returns the id that was shown, so that a name cannot pass to someone else meanwhile. */
async function confirm(terminal: Terminal, client: ApiClient, given: string, options: RemoveOptions): Promise<string> {
  const shown = await client.call(personShow, { id: given }).catch((error: unknown) => {
    // A user may be removed before their first request.
    if (error instanceof OperatingError && error.code === 'not-found' && /^(?:jwt|custom):./.test(given)) return null
    throw error
  })
  // The node refuses the last admin, and says why.
  if (shown?.isLastAdmin && !options.force) return shown.id
  if (shown === null) say(terminal, `no request of ${given} is known`)
  else
    sayPlan(
      terminal,
      shown.removal,
      `removing ${label(shown)} ${shown.source === 'key' ? 'revokes the key, and ' : ''}ends`,
    )
  if (options.json === true || !canAsk(terminal))
    throw new OperatingError('cancelled', 'nothing was changed; to confirm without a terminal, add --yes')
  if ((await askYesOrNo(terminal, 'Remove them? [y/N] ')) !== true)
    throw new OperatingError('cancelled', 'not confirmed; nothing was changed')
  return shown?.id ?? given
}

function sayPlan(terminal: Terminal, plan: Shown['removal'], heading: string): void {
  sayHoldings(terminal, heading, plan.ends)
  sayHoldings(terminal, 'paused until someone applies the workflow again', plan.pauses)
  sayHoldings(terminal, 'these stay, so check them', plan.stays)
  sayHoldings(terminal, 'only the audit log shows whether they made these', plan.unattributed)
  sayRunsToUndo(terminal, plan)
}

function sayRunsToUndo(terminal: Terminal, { runsToUndo }: Shown['removal']): void {
  const lines = runsToUndo.map((run) => ({ kind: 'runs' as const, text: undoText(run) }))
  sayHoldings(
    terminal,
    'these steps need their rights, so undo them by hand, and then use "quorate run resolve"',
    lines,
  )
}

async function readmit(terminal: Terminal, client: ApiClient, id: string, { json }: NodeOptions): Promise<void> {
  const result = await client.call(personReadmit, { id })
  if (json === true) return printJson(terminal, result)
  say(terminal, `the tokens of ${result.id} are accepted`)
  for (const node of result.unconfirmed)
    warn(terminal, `node ${node} did not confirm; it may refuse them until it reaches the leader again`)
}

function undoText({ id, workflow, steps }: Shown['removal']['runsToUndo'][number]): string {
  return `run ${id} of ${workflow}: ${steps.join(', ')}`
}

function label({ id, name }: Pick<Shown, 'id' | 'name'>): string {
  return name === null || id.startsWith('key:') ? id : `${id} (${name})`
}

function warnOfUnreachable(terminal: Terminal, nodes: readonly string[]): void {
  for (const node of nodes) warn(terminal, `node ${node} did not answer, so its latest requests may be missing`)
}
