/** `quorate token`: create, list and revoke join tokens. */
import { open, rm, type FileHandle } from 'node:fs/promises'
import type { Command } from 'commander'
import { joinTokenLifetimeMaxMs, joinTokenLifetimeMinMs } from '../../../model/cluster/join-token-limits.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import { nodeList, tokenList, tokenCreate, tokenRevoke } from '../../../features/cluster/membership/operations.ts'
import { fieldText, objectOf } from '../../client.ts'
import { onward, wholeNumberOption, type CommandContext, type NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printJson, printRows, timeText, type Column } from '../../printers/printers.ts'
import { say, shellWord, type Terminal } from '../../printers/terminal.ts'
import { joinAdvice } from './join-advice.ts'
import { parseDuration } from '../../../std/text/duration.ts'
import { selfWithoutKey } from '../../machine-login.ts'
import { warnOfMachineWork } from '../cluster/machine-work.ts'

type Row = Readonly<Record<string, unknown>>
type CreateOptions = NodeOptions & {
  readonly expires?: string
  readonly uses?: string
  readonly note?: string
  readonly out?: string
  readonly replace?: string
}

export function addToken(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('token').description('create, list and revoke join tokens'), context)
  verb('create', 'create a join token (shown only once)', create)
    .option('--expires <duration>', 'token lifetime, such as 90s, 30m, 12h or 7d (default: 1h)')
    .option('--uses <n>', 'number of nodes that can join with the token (default: 1)')
    .option('--note <text>', 'note to store with the token')
    .option('--replace <id>', 'let the new machine take the place of this dead member, as "node replace" does')
    .option('--out <file>', 'write the token to a new file (mode 0600) instead of stdout')
  verb('list', 'list join tokens and the nodes that used them', list)
  verb('revoke <id>', 'revoke a join token', revoke)
}

async function create({ terminal, client, options }: Invocation<CreateOptions>): Promise<void> {
  const { expires, uses, note, out, replace } = options
  const input = {
    expiresInMs: expires === undefined ? undefined : durationOption('--expires', expires),
    uses: uses === undefined ? undefined : wholeNumberOption('--uses', uses, 1),
    note,
    replace,
  }
  const { members } = await client.call(nodeList, {})
  if (replace !== undefined) await warnOfMachineWork(terminal, client, replace)
  const make = async (): Promise<Made> => madeOf(client, await client.call(tokenCreate, input))
  const made = out === undefined ? await make() : await intoFile(out, make)
  print(terminal, made, options)
  const { answer } = made
  const nodes = answer['usesMax'] === 1 ? 'one new node' : `${fieldText(answer, 'usesMax')} new nodes`
  say(terminal, `token ${fieldText(answer, 'id')} admits ${nodes} until ${timeText(answer['expiresAt'])}`)
  if (typeof answer['link'] === 'string') return sayLink(terminal, answer['link'], replace)
  if (client.url.startsWith('https:'))
    say(
      terminal,
      `a token brings no certificate and no settings, so a node with only a token serves no clients and runs no servers; to add an equal node, run this where the directory from "init" is: ${selfWithoutKey(terminal)} init DIR --add-node HOST`,
    )
  const [lead, ...rest] = await joinAdvice(selfWithoutKey(terminal), members, out ?? 'join.token')
  const kept = out === undefined ? 'it is not shown again: keep it in a file' : `it is in ${out}, a file`
  say(terminal, `${kept} that only its owner can read; ${lead}`)
  for (const line of rest) say(terminal, line)
}

function sayLink(terminal: Terminal, link: string, replaced: string | undefined): void {
  say(terminal, `run this on the new machine:\n  sudo quorate join ${shellWord(link)} --service`)
  say(
    terminal,
    'without sudo and --service, the node runs in the foreground; the link gives the whole cluster, so keep it secret',
  )
  if (replaced !== undefined)
    say(terminal, `keep the old ${replaced} off; if it starts, run there: sudo systemctl disable --now quorate`)
}

type Made = { readonly token: string; readonly answer: Row }

function madeOf(client: ApiClient, body: unknown): Made {
  const answer = objectOf(body)
  const { token } = answer
  if (typeof token === 'string') return { token, answer }
  throw new OperatingError('internal', `${client.url} did not return a token: is it a Quorate node?`)
}

/** Opens the file first, so that no token is created that cannot be saved. */
async function intoFile(file: string, make: () => Promise<Made>): Promise<Made> {
  const handle = await openNew(file)
  try {
    const made = await make()
    await handle.writeFile(`${made.token}\n`)
    await handle.sync()
    return made
  } catch (error) {
    await rm(file, { force: true })
    throw error
  } finally {
    await handle.close()
  }
}

async function openNew(file: string): Promise<FileHandle> {
  try {
    return await open(file, 'wx', 0o600)
  } catch (cause) {
    const isThere = cause instanceof Error && 'code' in cause && cause.code === 'EEXIST'
    const why = isThere ? 'already exists; choose another file' : 'cannot be created'
    throw new OperatingError('bad-request', `--out: ${file} ${why}`, isThere ? {} : { cause })
  }
}

function print(terminal: Terminal, { token, answer }: Made, { out, json }: CreateOptions): void {
  if (json === true)
    printJson(terminal, out === undefined ? answer : { ...answer, token: undefined, link: undefined, file: out })
  else if (out === undefined) terminal.stdout.write(`${token}\n`)
}

async function list({ terminal, client, options, report }: Invocation): Promise<void> {
  report(await client.call(tokenList, {}), (body) => {
    const tokens = body.tokens
    printRows(terminal, tokens, columns)
    if (tokens.length === 0)
      say(terminal, `there are no join tokens; create one with: ${onward(terminal, options, 'token create')}`)
  })
}

const columns: readonly Column<Row>[] = [
  { title: 'ID', text: (row) => fieldText(row, 'id') },
  { title: 'STATUS', text: (row) => fieldText(row, 'status') },
  { title: 'USES', text: (row) => `${fieldText(row, 'uses')}/${fieldText(row, 'usesMax')}` },
  { title: 'CREATED', text: (row) => timeText(row['createdAt']) },
  { title: 'EXPIRES', text: (row) => timeText(row['expiresAt']) },
  { title: 'USED BY', text: (row) => (Array.isArray(row['usedBy']) && row['usedBy'].map(String).join(' ')) || '-' },
  { title: 'NOTE', text: (row) => fieldText(row, 'note') },
]

async function revoke({ terminal, client, options, report }: Invocation, id: string): Promise<void> {
  const body = await client.call(tokenRevoke, { id })
  report(
    body,
    `token ${id} is revoked; nodes that used it remain members; see: ${onward(terminal, options, 'token list')}`,
  )
}

function durationOption(name: string, text: string): number {
  const ms = parseDuration(text)
  if (ms !== null && ms >= joinTokenLifetimeMinMs && ms <= joinTokenLifetimeMaxMs) return ms
  const longest = `${joinTokenLifetimeMaxMs / 86_400_000}d`
  throw new OperatingError(
    'bad-request',
    `${name} must be a duration from 1s to ${longest} with the unit s, m, h or d (such as 30m), got ${JSON.stringify(text)}`,
  )
}
