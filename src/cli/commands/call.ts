/** `quorate call`: list, show and watch the recent calls of all nodes. */
import { Option, type Command } from 'commander'
import type { ApiClient } from '../../api/client/client.ts'
import { callFilter, callList, callShow, callWatch } from '../../features/observability/calls/operations.ts'
import type { CallFilter, CallView } from '../../features/observability/calls/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { talksToNode, wholeNumberOption, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { withExamples } from '../help/examples.ts'
import {
  nameColumn,
  printJson,
  printJsonText,
  printPairs,
  printRows,
  timeText,
  type Column,
} from '../printers/printers.ts'
import { oneLine, say, warn, type Terminal } from '../printers/terminal.ts'

type WatchOptions = NodeOptions & CallFilter
type ListOptions = WatchOptions & { readonly since?: string; readonly until?: string; readonly limit: string }

export function addCall(program: Command, context: CommandContext): void {
  const { terminal } = context
  const run = (options: NodeOptions, work: (client: ApiClient) => Promise<void>): void =>
    context.run(() => withClient(context, options, work))
  const call = program.command('call').description('find recent calls and why they failed')
  withExamples(
    filtered(call.command('list').description('list the recent calls of all nodes, newest first'))
      .option('--since <time>', 'an ISO 8601 time, or an age such as 30m')
      .option('--until <time>', 'an ISO 8601 time, or an age such as 30m')
      .option('--limit <n>', 'maximum number of calls', '50')
      .action((options: ListOptions) => run(options, (client) => list(terminal, client, options))),
    'call list --outcome failed',
    'call list --server files --since 15m',
  )
  withExamples(
    talksToNode(
      call.command('show <id>').description('show a call by its id or trace id, with its error and attempts'),
    ).action((id: string, options: NodeOptions) => run(options, (client) => show(terminal, client, id, options))),
    'call show n1.1.42',
  )
  withExamples(
    filtered(call.command('watch').description('print calls as they end, until interrupted')).action(
      (options: WatchOptions) => run(options, (client) => watch(terminal, client, options)),
    ),
    'call watch --outcome failed',
  )
}

function filtered(command: Command): Command {
  const outcomes = callFilter.shape.outcome.unwrap().options
  return talksToNode(command)
    .option('--server <name>', 'server that was called; accepts *')
    .option('--tool <name>', 'tool, with or without its server prefix; accepts *')
    .addOption(new Option('--outcome <outcome>', '"failed" is all but ok and cancelled').choices(outcomes))
    .option('--principal <id>', 'who called, such as key:ci or a name; accepts *')
    .option('--node <id>', 'node that received the call')
    .option('--run <id>', 'workflow run that made the call')
    .option('--trace-id <id>', 'trace id')
}

const restrictedText = '(needs the "operate" permission)'
const errorOf = ({ error, code, isRestricted }: CallView): string =>
  error ?? (code === null ? '-' : isRestricted ? `${code} ${restrictedText}` : code)

const columns: readonly Column<CallView>[] = [
  { title: 'TIME', text: ({ time }) => timeText(time) },
  { title: 'ID', text: ({ id }) => id, max: 100 },
  { title: 'PRINCIPAL', text: ({ principal }) => principal ?? '-' },
  { title: 'TARGET', text: ({ target, server, method }) => target ?? `${server} ${method}` },
  { title: 'REPLICA', text: ({ replica, answeredBy }) => (replica ?? '-') + (answeredBy ? ` (${answeredBy})` : '') },
  { title: 'OUTCOME', text: ({ outcome }) => outcome },
  { title: 'MS', text: ({ durationMs }) => String(Math.round(durationMs)) },
  { title: 'ERROR', text: errorOf, max: 100 },
]

const gapTexts = {
  unreachable: 'did not answer or runs an older release, so its calls are not shown',
  disabled: 'records no calls; set calls.enabled: true',
  overflow: 'ends calls faster than they are read, so some are not shown; add a filter',
}

async function list(terminal: Terminal, client: ApiClient, options: ListOptions): Promise<void> {
  const { url: _, json, since: from, until: to, limit: limitText, ...filter } = options
  const limit = wholeNumberOption('--limit', limitText, 1)
  const calls: CallView[] = []
  const [unreachable, disabled] = [new Set<string>(), new Set<string>()]
  let names: Readonly<Record<string, string>> | undefined
  let next: string | undefined
  do {
    const page = await client.call(callList, {
      ...filter,
      from,
      to,
      limit: Math.min(1000, limit - calls.length),
      after: next,
    })
    calls.push(...page.calls)
    names = page.names ? { ...names, ...page.names } : names
    for (const node of page.unreachable) unreachable.add(node)
    for (const node of page.disabled) disabled.add(node)
    next = page.next
  } while (next !== undefined && calls.length < limit)
  for (const node of unreachable) warn(terminal, `node ${node} ${gapTexts.unreachable}`)
  for (const node of disabled) warn(terminal, `node ${node} ${gapTexts.disabled}`)
  if (json === true)
    return printJson(terminal, { calls, names, unreachable: [...unreachable], disabled: [...disabled], next })
  if (calls.length === 0) return say(terminal, 'no recent calls match')
  printRows(terminal, calls, [...columns, ...nameColumn(names)])
  if (next !== undefined) say(terminal, 'more calls match; raise --limit to see them')
}

async function show(terminal: Terminal, client: ApiClient, id: string, { json }: NodeOptions): Promise<void> {
  const call = await client.call(callShow, { id })
  if (json === true) return printJson(terminal, call)
  const attempts = call.attempts.map(({ replica, server, outcome, code, error }, index): [string, string] => [
    `attempt ${index + 1}`,
    `${server === undefined ? '' : `${server} on `}${replica}: ${[outcome, error ?? code].filter((part) => part !== null).join(': ')}`,
  ])
  const pairs: [string, string | null | undefined][] = [
    ['id', call.id],
    ['time', timeText(call.time)],
    ['principal', call.principal],
    ['name', call.names?.[call.principal ?? '']],
    ['node', call.node],
    ['server', call.server],
    ['answered by', call.answeredBy],
    ['method', call.method],
    ['target', call.target],
    ['outcome', call.outcome],
    ['code', call.code],
    ['error', call.isRestricted && call.code !== null ? restrictedText : call.error],
    ['duration', `${call.durationMs} ms`],
    ['trace', call.traceId],
    ['run', call.run],
    ['step', call.step],
    ...attempts,
    ['arguments', call.arguments?.text],
    ['result', call.result?.text],
  ]
  printPairs(
    terminal,
    pairs.filter((pair): pair is [string, string] => typeof pair[1] === 'string'),
  )
}

async function watch(terminal: Terminal, client: ApiClient, options: WatchOptions): Promise<void> {
  const { url: _, json, ...filter } = options
  for await (const { event, data } of client.stream(callWatch, { ...filter, follow: true })) {
    if (event === 'open') say(terminal, 'watching calls')
    if (event === 'gap') {
      const { node, reason } = JSON.parse(data) as { node: string; reason: keyof typeof gapTexts }
      warn(terminal, `node ${node} ${gapTexts[reason]}`)
    }
    if (event !== 'call') continue
    const call = JSON.parse(data) as CallView
    if (json === true) printJsonText(terminal, data)
    else terminal.stdout.write(`${columns.map(({ text }) => oneLine(text(call))).join('\t')}\n`)
  }
  throw new OperatingError('timeout', `${client.url} ended the stream; try another node`)
}
