/** `quorate call`: list, show and watch the recent calls of all nodes. */
import { Option, type Command } from 'commander'
import {
  callFilter,
  callList,
  callShow,
  callWatch,
  type CallFilter,
  type CallView,
} from '../../../features/observability/calls/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { wholeNumberOption, type CommandContext, type NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { allPages } from '../../pages.ts'
import { nameColumn, printJsonText, printPairs, printRows, timeText, type Column } from '../../printers/printers.ts'
import { oneLine, say, warn } from '../../printers/terminal.ts'
import { timeRange, withTimeRange, type RangeOptions } from '../../time-range.ts'
import { describeCancelled, describeGaps } from '../../../features/observability/calls/gaps.ts'
import { routeText } from '../../../model/call-route.ts'

type WatchOptions = NodeOptions & CallFilter
type ListOptions = WatchOptions & RangeOptions & { readonly limit: string }

export function addCall(program: Command, context: CommandContext): void {
  const verb = verbsOf(program.command('call').description('find recent calls and why they failed'), context)
  const examples = ['call list --outcome failed', 'call list --server files --since 15m']
  withTimeRange(filtered(verb('list', 'list the recent calls of all nodes, newest first', list, ...examples))).option(
    '--limit <n>',
    'maximum number of calls',
    '50',
  )
  verb('show <id>', 'show a call by its id or trace id, with its error, attempts and route', show, 'call show n1.1.42')
  filtered(verb('watch', 'print calls as they end, until interrupted', watch, 'call watch --outcome failed'))
}

function filtered(command: Command): Command {
  const outcomes = callFilter.shape.outcome.unwrap().options
  return command
    .option('--server <name>', 'server that was called; accepts *')
    .option('--tool <name>', 'tool, with or without its server prefix; accepts *')
    .addOption(new Option('--outcome <outcome>', '"failed" is all but ok and cancelled').choices(outcomes))
    .option('--principal <id>', 'who called, such as key:ci or a name; accepts *')
    .option('--node <id>', 'node that received the call')
    .option('--run <id>', 'workflow run that made the call')
    .option('--trace-id <id>', 'trace id')
}

const restrictedText = '(needs the "operate" permission)'
const errorOf = ({ outcome, error, code, isRestricted }: CallView): string =>
  error ?? (code === null ? '-' : isRestricted && outcome !== 'ok' ? `${code} ${restrictedText}` : code)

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

const receivedBy: Column<CallView> = { title: 'RECEIVED BY', text: ({ node }) => node }

const gapTexts = {
  unreachable: 'did not answer, so its calls are not shown',
  disabled: 'records no calls; set calls.enabled: true',
  overflow: 'ends calls faster than they are read, so some are not shown; add a filter',
}

async function list({ terminal, client, options, report }: Invocation<ListOptions>): Promise<void> {
  const { url: _, json: __, since, until, limit: limitText, ...filter } = options
  const range = timeRange(terminal, { since, until })
  const limit = wholeNumberOption('--limit', limitText, 1)
  const listing = await allPages(
    'calls',
    (page) => client.call(callList, { ...filter, from: range.since?.sent, to: range.until?.sent, ...page }),
    limit,
  )
  const { calls, names, unreachable, disabled, cancelled, next } = listing
  // Several pages may report one gap.
  const gaps = [...new Map(listing.gaps.map((gap) => [JSON.stringify(gap), gap])).values()]
  for (const node of unreachable) warn(terminal, `node ${node} ${gapTexts.unreachable}`)
  for (const node of disabled) warn(terminal, `node ${node} ${gapTexts.disabled}`)
  const periods = gaps.filter(({ reason }) => reason !== 'unreachable' && reason !== 'disabled')
  for (const text of describeGaps(periods, timeText)) warn(terminal, `the list may be incomplete ${text}`)
  report({ calls, names, unreachable, disabled, gaps, cancelled, next }, () => {
    if (calls.length === 0) say(terminal, 'no recent calls match')
    else printRows(terminal, calls, listColumns(terminal, calls, names))
    if (next !== undefined) say(terminal, 'more calls match; raise --limit to see them')
    if (cancelled) say(terminal, `not listed: ${describeCancelled(cancelled)}; see --outcome cancelled`)
  })
}

/** Scripts read the columns of a pipe by position, so there each one keeps its place, and new ones go last. */
function listColumns(
  { stdout }: Invocation['terminal'],
  calls: readonly CallView[],
  names: Parameters<typeof nameColumn>[0],
): Column<CallView>[] {
  const named: Column<CallView>[] = nameColumn(names)
  const client: Column<CallView> = { title: 'CLIENT', text: (call) => call.client ?? '-', max: 30 }
  if (stdout.isTTY !== true) return [...columns, named[0] ?? { title: 'NAME', text: () => '-' }, client, receivedBy]
  const route = columns.flatMap((column) => (column.title === 'REPLICA' ? [receivedBy, column] : [column]))
  return [...route, ...named, ...(calls.some((call) => call.client !== undefined) ? [client] : [])]
}

async function show({ terminal, client, report }: Invocation, id: string): Promise<void> {
  report(await client.call(callShow, { id }), (call) => {
    const attempts = call.attempts.map(({ replica, server, outcome, code, error }, index): [string, string] => [
      `attempt ${index + 1}`,
      `${server === undefined ? '' : `${server} on `}${replica}: ${[outcome, error ?? code].filter((part) => part !== null).join(': ')}`,
    ])
    const routes = call.attempts.map((attempt, index): [string, string] => [
      `route ${index + 1}`,
      routeText(call.node, attempt),
    ])
    const pairs: [string, string | null | undefined][] = [
      ['id', call.id],
      ['time', timeText(call.time)],
      ['principal', call.principal],
      ['name', call.names?.[call.principal ?? '']],
      ['client', call.client],
      ['node', call.node],
      ['replica', call.replica],
      ['server', call.server],
      ['answered by', call.answeredBy],
      ['method', call.method],
      ['target', call.target],
      ['outcome', call.outcome],
      ['code', call.code],
      ['error', call.isRestricted && call.outcome !== 'ok' && call.code !== null ? restrictedText : call.error],
      ['duration', `${call.durationMs} ms`],
      ['trace', call.traceId],
      ['run', call.run],
      ['step', call.step],
      ...attempts,
      ...routes,
      ['arguments', call.arguments?.text],
      ['result', call.result?.text],
    ]
    printPairs(
      terminal,
      pairs.filter((pair): pair is [string, string] => typeof pair[1] === 'string'),
    )
  })
}

async function watch({ terminal, client, options }: Invocation<WatchOptions>): Promise<void> {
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
    else terminal.stdout.write(`${[...columns, receivedBy].map(({ text }) => oneLine(text(call))).join('\t')}\n`)
  }
  throw new OperatingError('timeout', `${client.url} ended the stream; try another node`)
}
