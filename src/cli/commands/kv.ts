/** `quorate kv`: the replicated key-value entries. */
import type { Command } from 'commander'
import { isJson } from '../../std/json-syntax.ts'
import { asJsonText, jsonElements, jsonMember, sliceJson, type JsonText } from '../../std/json-text.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { kvGet, kvPut, kvDelete, kvList } from '../../features/kv/operations.ts'
import { RawJson } from '../../operations/raw-json.ts'
import { fieldText, memberText, objectOf } from '../client.ts'
import { argumentText, onward, revisionOption, talksToNode, withClient } from '../command.ts'
import type { CommandContext, NodeOptions } from '../command.ts'
import { watchKeys, type WatchOptions } from './kv-watch.ts'
import { printJson, printJsonText, printRows, type Column } from '../printers/printers.ts'
import { say } from '../printers/terminal.ts'

type ReadOptions = NodeOptions & { readonly stale?: boolean }
type WriteOptions = NodeOptions & { readonly ifRevision?: string; readonly idempotencyKey?: string }

export function addKv(program: Command, context: CommandContext): void {
  const kv = program.command('kv').description('read, write and watch the key-value store')
  talksToNode(kv.command('get <key>').description('print the value of a key as JSON'))
    .option('--stale', "read this node's local state, which may be out of date")
    .action((key: string, options: ReadOptions) => context.run(() => get(context, key, options)))
  talksToNode(kv.command('put <key> <value>').description('set a key to a JSON value (- reads stdin)'))
    .option('--if-revision <n>', 'write only if the key has this revision (0: only if it does not exist)')
    .option('--idempotency-key <key>', idempotencyHelp)
    .action((key: string, value: string, options: WriteOptions) =>
      context.run(() => put(context, { key, value, options })),
    )
  talksToNode(kv.command('delete <key>').description('delete a key'))
    .option('--if-revision <n>', 'delete only if the key has this revision')
    .option('--idempotency-key <key>', idempotencyHelp)
    .action((key: string, options: WriteOptions) => context.run(() => remove(context, key, options)))
  talksToNode(kv.command('list [prefix]').description('list keys, revisions and values'))
    .option('--stale', "read this node's local state, which may be out of date")
    .action((prefix: string | undefined, options: ReadOptions) =>
      context.run(() => list(context, prefix ?? '', options)),
    )
  talksToNode(kv.command('watch <pattern>').description('print changes to matching keys (* matches any characters)'))
    .option('--from <revision>', 'start at this revision (default: new changes only)')
    .action((pattern: string, options: WatchOptions) => context.run(() => watchKeys(context, pattern, options)))
}

const idempotencyHelp = 'apply the write once across retries with this key (1 to 255 visible ASCII characters)'

function get(context: CommandContext, key: string, options: ReadOptions): ReturnType<typeof withClient> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    const { text } = await client.callWithText(kvGet, { key, consistency: consistencyOf(options) })
    if (options.json === true) printJsonText(terminal, text.trim())
    else terminal.stdout.write(`${memberText(text, 'value')}\n`)
  })
}

async function put(
  context: CommandContext,
  { key, value, options }: { key: string; value: string; options: WriteOptions },
): ReturnType<typeof withClient> {
  const { terminal } = context
  const body = await argumentText(terminal, value)
  if (!isJson(body))
    throw new OperatingError(
      'bad-request',
      `the value is not valid JSON; put strings in double quotes: ${terminal.self} kv put ${key} '${JSON.stringify(body.trim().slice(0, 40))}'`,
    )
  return withClient(context, options, async (client) => {
    const answer = await client.call(
      kvPut,
      { key, value: new RawJson(asJsonText(body)), ifRevision: ifRevisionOf(options) },
      retryOptions(options),
    )
    report(context, options, { answer, text: `stored ${key}`, next: `kv get ${key}` })
  })
}

function remove(context: CommandContext, key: string, options: WriteOptions): ReturnType<typeof withClient> {
  return withClient(context, options, async (client) => {
    const answer = await client.call(kvDelete, { key, ifRevision: ifRevisionOf(options) }, retryOptions(options))
    report(context, options, { answer, text: `deleted ${key}`, next: 'kv list' })
  })
}

function list(context: CommandContext, prefix: string, options: ReadOptions): ReturnType<typeof withClient> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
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
  })
}

/** An entry stays JSON text, so that numbers in its value are not rounded. */
const entryColumns: readonly Column<JsonText>[] = [
  { title: 'KEY', text: (entry) => fieldText(objectOf(JSON.parse(entry)), 'key') },
  { title: 'REVISION', text: (entry) => memberText(entry, 'revision') },
  { title: 'VALUE', text: (entry) => memberText(entry, 'value') },
]

function report(
  { terminal }: CommandContext,
  options: NodeOptions,
  done: { answer: { readonly revision: number }; text: string; next: string },
): void {
  if (options.json === true) printJson(terminal, done.answer)
  else say(terminal, `${done.text} at revision ${done.answer.revision}; next: ${onward(terminal, options, done.next)}`)
}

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
