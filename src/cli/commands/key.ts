/** `quorate key` and `quorate whoami`. */
import type { Command } from 'commander'
import { authWhoami, keyCreate, keyList, keyRevoke } from '../../features/security/access/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { parseDuration } from '../../std/duration.ts'
import type { ExitCode } from '../exit-codes.ts'
import { printJson, printPairs, printRows, timeText } from '../printers/printers.ts'
import { say, warn } from '../printers/terminal.ts'

type CreateOptions = NodeOptions & { readonly role: string[]; readonly expires?: string }

export function addKey(program: Command, context: CommandContext): void {
  const key = program.command('key').description('create, list and revoke API keys')
  talksToNode(key.command('create <name>').description('create an API key (shown only once)'))
    .requiredOption(
      '--role <role>',
      'admin, operator, viewer, client or a custom role; repeat it or separate with commas',
      (text: string, earlier: string[] | undefined) => [
        ...(earlier ?? []),
        ...text.split(',').map((role) => role.trim()),
      ],
    )
    .option('--expires <duration>', 'key lifetime, such as 12h or 90d (default: unlimited)')
    .action((name: string, options: CreateOptions) => context.run(() => create(context, name, options)))
  talksToNode(key.command('list').description('list API keys')).action((options: NodeOptions) =>
    context.run(() => list(context, options)),
  )
  talksToNode(key.command('revoke <name>').description('revoke an API key on all nodes')).action(
    (name: string, options: NodeOptions) => context.run(() => revoke(context, name, options)),
  )
  talksToNode(program.command('whoami').description('show the identity and rights of your key or login')).action(
    (options: NodeOptions) => context.run(() => whoami(context, options)),
  )
}

function create(context: CommandContext, name: string, options: CreateOptions): Promise<ExitCode> {
  const { terminal } = context
  const expiresInMs = options.expires === undefined ? undefined : parseDuration(options.expires)
  if (expiresInMs === null)
    throw new OperatingError(
      'bad-request',
      `--expires must be a duration such as 12h or 90d, got ${JSON.stringify(options.expires)}`,
    )
  return withClient(context, options, async (client) => {
    const created = await client.call(keyCreate, { name, roles: options.role, expiresInMs })
    if (options.json === true) return printJson(terminal, created)
    terminal.stdout.write(`${created.key}\n`)
    say(terminal, `created key ${name} (expires: ${expiryText(created)}); store it now, because it is not shown again`)
  })
}

function list(context: CommandContext, options: NodeOptions): Promise<ExitCode> {
  return withClient(context, options, async (client) => {
    let page = await client.call(keyList, { limit: 1000 })
    const keys = [...page.keys]
    while (page.next !== undefined) {
      page = await client.call(keyList, { limit: 1000, after: page.next })
      keys.push(...page.keys)
    }
    if (options.json === true) return printJson(context.terminal, { keys })
    printRows(context.terminal, keys, [
      { title: 'NAME', text: ({ name }) => name },
      { title: 'ROLES', text: ({ roles }) => roles.join(',') || '-' },
      { title: 'STATUS', text: ({ status }) => status },
      { title: 'SOURCE', text: ({ source }) => source },
      { title: 'EXPIRES', text: expiryText },
      { title: 'CREATED BY', text: ({ createdBy }) => createdBy ?? '-' },
    ])
    if (keys.length === 0) say(context.terminal, 'there are no API keys; add the first one to auth.apiKeys')
  })
}

function revoke(context: CommandContext, name: string, options: NodeOptions): Promise<ExitCode> {
  return withClient(context, options, async (client) => {
    const result = await client.call(keyRevoke, { name })
    if (options.json === true) return printJson(context.terminal, result)
    say(context.terminal, `revoked key ${name}`)
    for (const node of result.unconfirmed)
      warn(context.terminal, `node ${node} did not confirm; it may accept the key until it reaches the leader again`)
  })
}

function whoami(context: CommandContext, options: NodeOptions): Promise<ExitCode> {
  return withClient(context, options, async (client) => {
    const self = await client.call(authWhoami, {})
    if (options.json === true) return printJson(context.terminal, self)
    const { principal, rateLimit } = self
    // An older node sends neither.
    const { groups, claims } = { groups: [], claims: {}, ...(self as Partial<typeof self>) }
    const held = { groups: groups.join(', '), claims: Object.keys(claims).length > 0 ? JSON.stringify(claims) : '' }
    const lists = ['roles', 'tools', 'resources', 'prompts', 'operations'] as const
    printPairs(context.terminal, [
      ['principal', principal ?? 'anonymous (authentication is off)'],
      ...lists.map((name) => [name, self[name].join(', ') || '-'] as const),
      ...Object.entries(held).filter(([, text]) => text !== ''),
      ['rate limit', rateLimit === null ? '-' : `${rateLimit.requests} requests per ${rateLimit.perMs} ms`],
    ])
  })
}

function expiryText({ expiresAt }: { readonly expiresAt: number | null }): string {
  return expiresAt === null ? 'never' : timeText(expiresAt)
}
