/** `quorate person`: everyone who uses the cluster, by key or through the issuer. */
import type { Command } from 'commander'
import type { ApiClient } from '../../../api/client/client.ts'
import { personList, personReadmit, personRemove, personShow } from '../../../features/security/people/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Result } from '../../../operations/operation.ts'
import type { CommandContext, NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { allPages } from '../../pages.ts'
import { printPairs, printRows, timeText } from '../../printers/printers.ts'
import { say, warn, warnOfUnreachable, type Terminal } from '../../printers/terminal.ts'
import { requireConsent } from '../../question.ts'
import { sayHoldings, warnOfUnconfirmed } from './key.ts'
import { transfer } from './user-files.ts'

type ListOptions = NodeOptions & { readonly search?: string }
type RemoveOptions = NodeOptions & { readonly yes?: boolean; readonly force?: boolean }
type Shown = Result<typeof personShow.output>

export function addPerson(program: Command, context: CommandContext): void {
  const person = program.command('person').description('list, remove and readmit the people who use the cluster')
  const verb = verbsOf(person, context)
  verb('list', 'list keys and users, with their roles and last use', list).option(
    '--search <text>',
    'only those whose id or name contains this',
  )
  verb('show <id>', 'show a person and what they hold, by id or name', show)
  verb('remove <id>', 'remove a person, and end everything that acts for them', remove)
    .option('--yes', 'do not ask for confirmation')
    .option('--force', 'remove them even if no other admin is known, or a newer key has their name')
  verb('readmit <id>', 'let a removed user of the issuer in again, with nothing', readmit)
  verb('transfer [old] [new]', "give a person's files to a successor, without overwriting any", transfer)
    .option('--issuer <old-url>', 'give each user the files that the same subject had at this earlier issuer')
    .option('--yes', 'do not ask for confirmation')
}

async function list({ terminal, client, options, report }: Invocation<ListOptions>): Promise<void> {
  const { search } = options
  const { people, unreachable } = await allPages('people', (page) => client.call(personList, { search, ...page }))
  warnOfUnreachable(terminal, unreachable)
  report({ people, unreachable }, () => {
    if (people.length === 0)
      return say(terminal, 'nobody is listed; a user of the issuer appears with their first request')
    printRows(terminal, people, [
      { title: 'ID', text: ({ id }) => id, max: 200 },
      { title: 'NAME', text: ({ name }) => name ?? '-' },
      { title: 'ROLES', text: ({ roles }) => roles.join(',') || '-' },
      { title: 'STATUS', text: ({ status }) => status },
      { title: 'LAST USE', text: ({ lastUsedAt }) => timeText(lastUsedAt) },
    ])
  })
}

async function show({ terminal, client, report }: Invocation, id: string): Promise<void> {
  const shown = await client.call(personShow, { id })
  warnOfUnreachable(terminal, shown.unreachable)
  report(shown, () => {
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
  })
}

async function remove({ terminal, client, options, report }: Invocation<RemoveOptions>, given: string): Promise<void> {
  const { yes, force } = options
  const id = yes ? given : await confirm(terminal, client, given, options)
  report(await client.call(personRemove, { id, force }), (result) => {
    say(terminal, `removed ${label(result)}`)
    if (yes) sayPlan(terminal, result, 'ended')
    else sayRunsToUndo(terminal, result)
    for (const warning of result.warnings) warn(terminal, warning)
    warnOfUnconfirmed(terminal, result.unconfirmed, 'person')
  })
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
      `removing ${label(shown)} ${shown.source === 'key' && shown.status === 'active' ? 'revokes the key, and ' : ''}ends`,
    )
  await requireConsent(terminal, options, 'Remove them?')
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

async function readmit({ terminal, client, report }: Invocation, id: string): Promise<void> {
  report(await client.call(personReadmit, { id }), (result) => {
    say(terminal, `the tokens of ${result.id} are accepted`)
    for (const node of result.unconfirmed)
      warn(terminal, `node ${node} did not confirm; it may refuse them until it reaches the leader again`)
  })
}

function undoText({ id, workflow, steps }: Shown['removal']['runsToUndo'][number]): string {
  return `run ${id} of ${workflow}: ${steps.join(', ')}`
}

function label({ id, name }: Pick<Shown, 'id' | 'name'>): string {
  return name === null || id.startsWith('key:') ? id : `${id} (${name})`
}
