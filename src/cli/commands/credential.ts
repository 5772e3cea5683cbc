/** `quorate credential`. */
import type { Command } from 'commander'
import {
  credentialDelete,
  credentialList,
  credentialSet,
} from '../../features/security/credentials/named/operations.ts'
import {
  personalCredentialDelete,
  personalCredentialSet,
} from '../../features/security/credentials/personal/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Result } from '../../operations/operation.ts'
import { onward, talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import type { ExitCode } from '../exit-codes.ts'
import { withExamples } from '../help/examples.ts'
import { printJson, printRows, timeText } from '../printers/printers.ts'
import { say, warn } from '../printers/terminal.ts'
import { readSecret } from '../secret-input.ts'

type Options = NodeOptions & { readonly server?: string[]; readonly personal?: true }

export function addCredential(program: Command, context: CommandContext): void {
  const credential = program.command('credential').description('store the secrets that servers use')
  const verb = (syntax: string, description: string, ...examples: string[]): Command =>
    withExamples(talksToNode(credential.command(syntax).description(description)), ...examples)
  verb(
    'set <name> [value]',
    'store a credential; without a value, it is read from stdin or a prompt',
    'credential set licence # Servers refer to it as ${credential:licence}',
    'credential set search-key --personal # Your own value of ${personal:search-key}',
  )
    .option('--personal', 'store your own value, which only your calls use')
    .option(
      '--server <name>',
      'also send the value to this registered server as it is now defined (repeatable)',
      (name: string, earlier: string[] | undefined) => [...(earlier ?? []), name],
    )
    .action((name: string, value: string | undefined, options: Options) =>
      context.run(() => set(context, name, value, options)),
    )
  verb('list', 'list credentials, their owners and the servers that use them', 'credential list').action(
    (options: Options) => context.run(() => list(context, options)),
  )
  verb('delete <name>', 'delete a credential', 'credential delete licence')
    .option('--personal', 'delete your own value')
    .action((name: string, options: Options) => context.run(() => remove(context, name, options)))
}

async function set(context: CommandContext, name: string, given = '-', options: Options): Promise<ExitCode> {
  const { terminal } = context
  const value = given === '-' ? await readSecret(terminal, `value of ${name}: `) : given
  if (value === '') throw new OperatingError('bad-request', 'the value is empty; type it at the prompt or pipe it in')
  return withClient(context, options, async (client) => {
    const input = { name, value, servers: options.server }
    if (options.personal)
      return reportPersonal(context, await client.call(personalCredentialSet, { ...input, personal: true }), options)
    const result = await client.call(credentialSet, input)
    if (options.json === true) return printJson(terminal, result)
    const [first] = result.servers
    if (!result.changed) say(terminal, `credential ${name} already has this value`)
    else if (first === undefined) say(terminal, `set credential ${name}; refer to it as \${credential:${name}}`)
    else {
      const next = onward(terminal, options, `server show ${first}`)
      say(terminal, `set credential ${name}; rolling ${result.servers.join(', ')}; see "${next}"`)
    }
  })
}

function reportPersonal(
  { terminal }: CommandContext,
  result: Result<typeof personalCredentialSet.output>,
  options: Options,
): void {
  const { name, servers, withheldFrom } = result
  if (options.json === true) return printJson(terminal, result)
  say(
    terminal,
    `set your credential ${name}; ${servers.length === 0 ? 'no server uses it yet' : `used by ${servers.join(', ')}`}`,
  )
  for (const server of withheldFrom)
    warn(terminal, `server ${server} also asks for it; if you trust that server, repeat this with --server ${server}`)
}

function list(context: CommandContext, options: Options): Promise<ExitCode> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    let page = await client.call(credentialList, { limit: 1000 })
    const credentials = [...page.credentials]
    while (page.next !== undefined) {
      page = await client.call(credentialList, { limit: 1000, after: page.next })
      credentials.push(...page.credentials)
    }
    if (options.json === true) return printJson(terminal, { credentials })
    printRows(terminal, credentials, [
      { title: 'NAME', text: ({ name }) => name },
      { title: 'KIND', text: ({ personal }) => (personal ? 'personal' : 'shared') },
      { title: 'STATUS', text: ({ status }) => status },
      { title: 'OWNER', text: ({ owner }) => owner ?? '-' },
      { title: 'SET', text: ({ setAt }) => timeText(setAt) },
      { title: 'SERVERS', text: ({ servers }) => servers.join(',') || '-' },
    ])
    if (credentials.length === 0)
      say(terminal, `there are no credentials; add one with "${onward(terminal, options, 'credential set NAME')}"`)
  })
}

function remove(context: CommandContext, name: string, options: Options): Promise<ExitCode> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    const result = await (options.personal
      ? client.call(personalCredentialDelete, { name, personal: true })
      : client.call(credentialDelete, { name }))
    if (options.json === true) return printJson(terminal, result)
    say(terminal, `deleted credential ${name}`)
    if (result.servers.length > 0 && !options.personal)
      warn(terminal, `${result.servers.join(', ')} cannot be used until it is set again`)
  })
}
