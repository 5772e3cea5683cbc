/** `quorate kv`: the replicated key-value entries. */
import type { Command } from 'commander'
import { isJson } from '../../../std/json/json-syntax.ts'
import { asJsonText, jsonElements, jsonMember, sliceJson, type JsonText } from '../../../std/json/json-text.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { kvGet, kvPut, kvDelete, kvList } from '../../../features/kv/operations.ts'
import { RawJson } from '../../../operations/raw-json.ts'
import { fieldText, memberText, objectOf } from '../../client.ts'
import { argumentText, onward, revisionOption, type CommandContext, type NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { watchKeys } from './kv-watch.ts'
import { printJsonText, printRows, type Column } from '../../printers/printers.ts'
import { say } from '../../printers/terminal.ts'

type ReadOptions = NodeOptions & { readonly stale?: boolean }
type WriteOptions = NodeOptions & { readonly ifRevision?: string; readonly idempotencyKey?: string }

export function addKv(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('kv').description('read, write and watch the key-value store'), context)
  verb('get <key>', 'print the value of a key as JSON', get).option(
    '--stale',
    "read this node's local state, which may be out of date",
  )
  verb('put <key> <value>', 'set a key to a JSON value (- reads stdin)', put)
    .option('--if-revision <n>', 'write only if the key has this revision (0: only if it does not exist)')
    .option('--idempotency-key <key>', idempotencyHelp)
  verb('delete <key>', 'delete a key', remove)
    .option('--if-revision <n>', 'delete only if the key has this revision')
    .option('--idempotency-key <key>', idempotencyHelp)
  verb('list [prefix]', 'list keys, revisions and values', list).option(
    '--stale',
    "read this node's local state, which may be out of date",
  )
  verb('watch <pattern>', 'print changes to matching keys (* matches any characters)', watchKeys).option(
    '--from <revision>',
    'start at this revision (default: new changes only)',
  )
}

const idempotencyHelp = 'apply the write once across retries with this key (1 to 255 visible ASCII characters)'

async function get({ terminal, client, options }: Invocation<ReadOptions>, key: string): Promise<void> {
  const { text } = await client.callWithText(kvGet, { key, consistency: consistencyOf(options) })
  if (options.json === true) printJsonText(terminal, text.trim())
  else terminal.stdout.write(`${memberText(text, 'value')}\n`)
}

async function put(
  { terminal, client, options, report }: Invocation<WriteOptions>,
  key: string,
  value: string,
): Promise<void> {
  const body = await argumentText(terminal, value)
  if (!isJson(body))
    throw new OperatingError(
      'bad-request',
      `the value is not valid JSON; put strings in double quotes: ${terminal.self} kv put ${key} '${JSON.stringify(body.trim().slice(0, 40))}'`,
    )
  const answer = await client.call(
    kvPut,
    { key, value: new RawJson(asJsonText(body)), ifRevision: ifRevisionOf(options) },
    retryOptions(options),
  )
  report(answer, `stored ${key} at revision ${answer.revision}; next: ${onward(terminal, options, `kv get ${key}`)}`)
}

async function remove({ terminal, client, options, report }: Invocation<WriteOptions>, key: string): Promise<void> {
  const answer = await client.call(kvDelete, { key, ifRevision: ifRevisionOf(options) }, retryOptions(options))
  report(answer, `deleted ${key} at revision ${answer.revision}; next: ${onward(terminal, options, 'kv list')}`)
}

async function list({ terminal, client, options }: Invocation<ReadOptions>, prefix = ''): Promise<void> {
  const texts: string[] = []
  let isEmpty = true
  let after: string | undefined
  do {
    const { body, text } = await client.callWithText(kvList, {
      prefix,
      limit: 1000,
      after,
      consistency: consistencyOf(options),
    })
    const entries = jsonElements(text, jsonMember(text, 'entries')?.start).map((range) => sliceJson(text, range))
    isEmpty &&= entries.length === 0
    if (options.json === true) texts.push(...entries)
    else printRows(terminal, entries, entryColumns)
    after = body.next
  } while (typeof after === 'string')
  if (options.json === true) printJsonText(terminal, `{"entries":[${texts.join(',')}]}`)
  else if (isEmpty) say(terminal, `no keys found; set one with: ${onward(terminal, options, 'kv put KEY JSON')}`)
}

/** An entry stays JSON text, so that numbers in its value are not rounded. */
const entryColumns: readonly Column<JsonText>[] = [
  { title: 'KEY', text: (entry) => fieldText(objectOf(JSON.parse(entry)), 'key') },
  { title: 'REVISION', text: (entry) => memberText(entry, 'revision') },
  { title: 'VALUE', text: (entry) => memberText(entry, 'value') },
]

function retryOptions({ idempotencyKey }: WriteOptions): { idempotencyKey: string | undefined } {
  if (idempotencyKey !== undefined && !/^[\x21-\x7e]{1,255}$/.test(idempotencyKey))
    throw new OperatingError('bad-request', '--idempotency-key must be 1 to 255 visible ASCII characters')
  return { idempotencyKey }
}

function ifRevisionOf({ ifRevision }: WriteOptions): number | undefined {
  return ifRevision === undefined ? undefined : revisionOption('--if-revision', ifRevision, 0)
}

function consistencyOf({ stale }: ReadOptions): 'stale' | undefined {
  return stale === true ? 'stale' : undefined
}
