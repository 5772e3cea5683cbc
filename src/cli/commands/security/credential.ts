/** `quorate credential`. */
import type { Command } from 'commander'
import {
  credentialDelete,
  credentialList,
  credentialSet,
} from '../../../features/security/credentials/named/operations.ts'
import {
  personalCredentialDelete,
  personalCredentialSet,
} from '../../../features/security/credentials/personal/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Result } from '../../../operations/operation.ts'
import { onward, type CommandContext, type NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { allPages } from '../../pages.ts'
import { printRows, timeText } from '../../printers/printers.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { readSecret } from '../../secret-input.ts'

type Options = NodeOptions & { readonly server?: string[]; readonly personal?: true }

export function addCredential(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('credential').description('store the secrets that servers use'), context)
  verb(
    'set <name> [value]',
    'store a credential; without a value, it is read from stdin or a prompt',
    set,
    'credential set licence # Servers refer to it as ${credential:licence}',
    'credential set search-key --personal # Your own value of ${personal:search-key}',
  )
    .option('--personal', 'store your own value, which only your calls use')
    .option(
      '--server <name>',
      'also send the value to this registered server as it is now defined (repeatable)',
      (name: string, earlier: string[] | undefined) => [...(earlier ?? []), name],
    )
  verb('list', 'list credentials, their owners and the servers that use them', list, 'credential list')
  verb('delete <name>', 'delete a credential', remove, 'credential delete licence').option(
    '--personal',
    'delete your own value',
  )
}

async function set(
  { terminal, client, options, report }: Invocation<Options>,
  name: string,
  given = '-',
): Promise<void> {
  const value = given === '-' ? await readSecret(terminal, `value of ${name}: `) : given
  if (value === '') throw new OperatingError('bad-request', 'the value is empty; type it at the prompt or pipe it in')
  const input = { name, value, servers: options.server }
  if (options.personal) {
    const stored = await client.call(personalCredentialSet, { ...input, personal: true })
    return report(stored, () => sayPersonal(terminal, stored))
  }
  report(await client.call(credentialSet, input), (result) => {
    const [first] = result.servers
    if (!result.changed) say(terminal, `credential ${name} already has this value`)
    else if (first === undefined) say(terminal, `set credential ${name}; refer to it as \${credential:${name}}`)
    else {
      const next = onward(terminal, options, `server show ${first}`)
      say(terminal, `set credential ${name}; rolling ${result.servers.join(', ')}; see "${next}"`)
    }
  })
}

function sayPersonal(
  terminal: Terminal,
  { name, servers, withheldFrom }: Result<typeof personalCredentialSet.output>,
): void {
  say(
    terminal,
    `set your credential ${name}; ${servers.length === 0 ? 'no server uses it yet' : `used by ${servers.join(', ')}`}`,
  )
  for (const server of withheldFrom)
    warn(terminal, `server ${server} also asks for it; if you trust that server, repeat this with --server ${server}`)
}

async function list({ terminal, client, options, report }: Invocation<Options>): Promise<void> {
  const { credentials } = await allPages('credentials', (page) => client.call(credentialList, page))
  report({ credentials }, () => {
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

async function remove({ terminal, client, options, report }: Invocation<Options>, name: string): Promise<void> {
  const result = await (options.personal
    ? client.call(personalCredentialDelete, { name, personal: true })
    : client.call(credentialDelete, { name }))
  report(result, () => {
    say(terminal, `deleted credential ${name}`)
    if (result.servers.length > 0 && !options.personal)
      warn(terminal, `${result.servers.join(', ')} cannot be used until it is set again`)
  })
}
