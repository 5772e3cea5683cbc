/**
 * `quorate key` and `quorate whoami`.
 *
 * A key's "holdings" are what it has in the cluster, such as stored credentials, servers and schedules. Some outlast
 * the key, and a new key of the same name can take them over. A "fresh" key takes over nothing.
 */
import { Option, type Command } from 'commander'
import type { ApiClient } from '../../../api/client/client.ts'
import {
  authWhoami,
  keyCreate,
  keyHoldings,
  keyList,
  keyRevoke,
  keyUpdate,
} from '../../../features/security/access/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Result } from '../../../operations/operation.ts'
import { unlessHidden } from '../../client.ts'
import { urlsOf } from '../../cluster-address.ts'
import { durationOption, urlOption, type CommandContext, type NodeOptions } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { allPages } from '../../pages.ts'
import { printPairs, printRows, timeText } from '../../printers/printers.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { askYesOrNo, canAsk, requireConsent } from '../../question.ts'
import { SavedLogins } from '../../saved-logins.ts'
import type { RotateOptions } from './key-rotate.ts'

export type NewKeyOptions = NodeOptions & { readonly fresh?: boolean; readonly takeOver?: boolean }
type CreateOptions = NewKeyOptions & { readonly role: string[]; readonly expires?: string }
type UpdateOptions = NodeOptions & { readonly role: string[]; readonly force?: boolean }
type RevokeOptions = NodeOptions & { readonly force?: boolean; readonly yes?: boolean }
type Holdings = Result<typeof keyHoldings.output>

export function addKey(program: Command, context: CommandContext): void {
  const key = program.command('key').description('create, list, update, rotate and revoke API keys')
  const verb = verbsOf(key, context)
  withTakeOver(verb('create <name>', 'create an API key (shown only once)', create))
    .addOption(roleOption().makeOptionMandatory())
    .option('--expires <duration>', 'key lifetime, such as 12h or 90d (default: unlimited)')
  verb('list', 'list API keys', list)
  verb('update <name>', "replace an API key's roles, and keep everything else", update)
    .addOption(roleOption().makeOptionMandatory())
    .option('--force', 'change it even if no admin key remains')
  verb('rotate [name]', 'give an API key a new secret (default: your own key)', rotate)
    .option('--overlap <duration>', 'how long the old secret still works, such as 1h (default: it ends at once)')
    .option('--end-grants', 'the key has leaked: end what it has left pending, and list what stays')
  verb('revoke <name>', 'revoke an API key on all nodes, and delete its accounts and sandbox homes', revoke)
    .option('--yes', 'do not ask for confirmation')
    .option('--force', 'revoke it even if it is the last admin key; it asks only before deleting volumes')
  key
    .command('print')
    .description('print the key that "connect" or "login" has saved')
    .addOption(urlOption())
    .action((options: NodeOptions) => context.run(async () => printSaved(context.terminal, options)))
  verbsOf(program, context)('whoami', 'show the identity and rights of your key or login', whoami)
}

async function rotate(invocation: Invocation<RotateOptions>, name?: string): Promise<void> {
  return (await import('./key-rotate.ts')).rotate(invocation, name)
}

export function roleOption(): Option {
  const about = 'admin, operator, viewer, client or a custom role; repeat it or separate with commas'
  return new Option('--role <role,...>', about).argParser((text, earlier: string[] | undefined) => [
    ...(earlier ?? []),
    ...text.split(',').map((role) => role.trim()),
  ])
}

export function withTakeOver(command: Command): Command {
  return command
    .addOption(new Option('--fresh', 'take over nothing from earlier keys of this name').conflicts('takeOver'))
    .option('--take-over', 'take over their stored credentials, servers, schedules and runs')
}

/** Whether the new key should be fresh, by a flag or the user's answer. Undefined leaves the choice to the node. */
export async function wantsFresh(
  terminal: Terminal,
  client: ApiClient,
  name: string,
  options: NewKeyOptions,
): Promise<boolean | undefined> {
  if (options.fresh || options.takeOver) return options.fresh === true
  const held = options.json !== true && canAsk(terminal) ? await holdingsOf(client, name) : null
  if (held === null || held.isActive || held.leaves.length === 0) return undefined
  sayHoldings(terminal, `an earlier key ${name} has left`, held.leaves)
  return (await askYesOrNo(terminal, 'Is this the same person, who should take these over? [y/N] ')) !== true
}

export function sayHoldings(terminal: Terminal, heading: string, holdings: Holdings['leaves'] = []): void {
  if (holdings.length > 0) say(terminal, [`${heading}:`, ...holdings.map(({ text }) => `  ${text}`)].join('\n'))
}

/** Null if the caller's role is too narrow to tell. */
async function holdingsOf(client: ApiClient, name: string): Promise<Holdings | null> {
  return (await client.call(keyHoldings, { name }).catch(unlessHidden)) ?? null
}

async function create({ terminal, client, options, report }: Invocation<CreateOptions>, name: string): Promise<void> {
  const expiresInMs = durationOption('--expires', options.expires)
  const fresh = await wantsFresh(terminal, client, name, options)
  report(await client.call(keyCreate, { name, roles: options.role, expiresInMs, fresh }), (created) => {
    terminal.stdout.write(`${created.key}\n`)
    say(terminal, `created key ${name} (expires: ${expiryText(created)}); store it now, because it is not shown again`)
    if (created.principal !== `key:${name}`)
      say(terminal, `it takes over nothing, and its principal is ${created.principal}`)
    sayHoldings(terminal, 'it takes over from an earlier key', created.takesOver)
    if (fresh === undefined)
      sayHoldings(terminal, 'only a key with --take-over gets what an earlier one has left', created.declines)
    for (const warning of created.warnings ?? []) warn(terminal, warning)
  })
}

function printSaved(terminal: Terminal, options: NodeOptions): ExitCode {
  const store = SavedLogins.require(terminal.env)
  const urls = urlsOf(terminal, options.url)
  const saved = store.secretsFor({ urls: urls.filter((url) => store.find(url)?.isKey).slice(0, 1), isPrinted: true })
  if (saved === undefined)
    throw new OperatingError('not-configured', `no key is saved for ${urls.join(', ')}; run "${terminal.self} login"`)
  terminal.stdout.write(`${saved.token}\n`)
  return exitCodes.done
}

async function list({ terminal, client, report }: Invocation): Promise<void> {
  const { keys } = await allPages('keys', (page) => client.call(keyList, page))
  report({ keys }, () => {
    printRows(terminal, keys, [
      { title: 'NAME', text: ({ name }) => name },
      { title: 'ROLES', text: ({ roles }) => roles.join(',') || '-' },
      { title: 'STATUS', text: ({ status }) => status },
      { title: 'SOURCE', text: ({ source }) => source },
      { title: 'EXPIRES', text: expiryText },
      { title: 'CREATED BY', text: ({ createdBy }) => createdBy ?? '-' },
    ])
    if (keys.length === 0) say(terminal, 'there are no API keys; add the first one to auth.apiKeys')
  })
}

async function update({ terminal, client, options, report }: Invocation<UpdateOptions>, name: string): Promise<void> {
  report(await client.call(keyUpdate, { name, roles: options.role, force: options.force }), (updated) => {
    say(terminal, `the roles of key ${name} are now ${updated.roles.join(', ')}`)
    for (const warning of updated.warnings ?? []) warn(terminal, warning)
    warnOfUnconfirmed(terminal, updated.unconfirmed, 'old roles')
  })
}

async function revoke({ terminal, client, options, report }: Invocation<RevokeOptions>, name: string): Promise<void> {
  const { force, yes } = options
  const held = yes ? null : await holdingsOf(client, name)
  if (held !== null && needsConsent(held, terminal, options)) {
    sayHoldings(terminal, `revoking key ${name} deletes`, held.deletes)
    sayHoldings(terminal, 'it leaves behind', [...held.leaves, ...(held.made ?? [])])
    sayHoldings(terminal, 'only the audit log shows whether it made these', held.unattributed)
    if (held.isActive) say(terminal, `to replace only its secret, use "${terminal.self} key rotate" instead`)
    await requireConsent(terminal, options, 'Revoke it?')
  }
  report(await client.call(keyRevoke, { name, force }), (result) => {
    say(terminal, `revoked key ${name}`)
    sayHoldings(terminal, 'deleted with it', result.deleted)
    for (const warning of result.warnings ?? []) warn(terminal, warning)
    warnOfUnconfirmed(terminal, result.unconfirmed, 'key')
  })
}

/** A script must be able to stop a leaked key at once, so only a person at a terminal is asked. */
function needsConsent(
  { isLastAdmin, isActive, deletes }: Holdings,
  terminal: Terminal,
  { force, json }: RevokeOptions,
): boolean {
  // The node refuses the last admin key, and says why.
  if (isLastAdmin && !force) return false
  return !force && !json && canAsk(terminal) && (isActive || deletes.length > 0)
}

export function warnOfUnconfirmed(terminal: Terminal, nodes: readonly string[], what: string): void {
  for (const node of nodes)
    warn(terminal, `node ${node} did not confirm; it may accept the ${what} until it reaches the leader again`)
}

async function whoami({ terminal, client, report }: Invocation): Promise<void> {
  report(await client.call(authWhoami, {}), (self) => {
    const { principal, rateLimit, groups, claims } = self
    const held = { groups: groups.join(', '), claims: Object.keys(claims).length > 0 ? JSON.stringify(claims) : '' }
    const lists = ['roles', 'tools', 'resources', 'prompts', 'operations'] as const
    printPairs(terminal, [
      ['principal', principal ?? 'anonymous (authentication is off)'],
      ...Object.values(self.names ?? {}).map((name) => ['name', name] as const),
      ...lists.map((name) => [name, self[name].join(', ') || '-'] as const),
      ...Object.entries(held).filter(([, text]) => text !== ''),
      ['rate limit', rateLimit === null ? '-' : `${rateLimit.requests} requests per ${rateLimit.perMs} ms`],
    ])
  })
}

function expiryText({ expiresAt }: { readonly expiresAt: number | null }): string {
  return expiresAt === null ? 'never' : timeText(expiresAt)
}
