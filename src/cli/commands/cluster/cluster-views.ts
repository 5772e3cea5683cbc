/** `quorate status`: the cluster as one node sees it. */
import { Option, type Command } from 'commander'
import { clusterStatus } from '../../../features/observability/status/operations.ts'
import { serverList } from '../../../features/servers/management/operations.ts'
import { fieldText, listOf, objectOf } from '../../client.ts'
import type { CommandContext, NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printJson, printPairs, printRows, type Column } from '../../printers/printers.ts'
import { serverColumns } from '../../printers/server-printers.ts'
import { say, writeStyled, type Terminal } from '../../printers/terminal.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import { exitCodeOf, exitCodes, type ExitCode } from '../../exit-codes.ts'

type Row = Readonly<Record<string, unknown>>

type StatusOptions = NodeOptions & { readonly watch?: boolean; readonly check?: boolean }

const watchEveryMs = 2000
const callersShownMax = 5
const clearScreen = '\u001B[H\u001B[2J'

export function addClusterViews(program: Command, context: CommandContext): void {
  const examples = ['status', 'status --watch', 'status --check # For scripts: fail without a leader']
  verbsOf(program, context)('status', "show the cluster's leader, log, members and servers", status, ...examples)
    .option('--watch', 'show the status again whenever it changes, until interrupted')
    .addOption(new Option('--check', 'exit with 4 if the node knows no leader').conflicts('watch'))
}

async function status({ terminal, client, options }: Invocation<StatusOptions>): Promise<ExitCode | void> {
  if (options.watch === true) return watch(terminal, client, options)
  const view = await readStatus(client)
  printStatus(terminal, view, options)
  return options.check === true && view['leader'] === null ? exitCodes.unavailable : exitCodes.done
}

async function readStatus(client: ApiClient): Promise<Row> {
  const [body, servers] = await Promise.all([client.call(clusterStatus, {}), client.call(serverList, {})])
  return { ...objectOf(body), servers: listOf(servers, 'servers') }
}

/** Outlasts the loss of the node, because that is when people watch. Load figures alone are no change. */
async function watch(terminal: Terminal, client: ApiClient, options: StatusOptions): Promise<void> {
  const { stdout, interrupted } = terminal
  for (let shown = ''; !interrupted.aborted; await pause(watchEveryMs, { signal: interrupted })) {
    const view = await readStatus(client).catch((error: unknown) => {
      const isOutage = error instanceof OperatingError && exitCodeOf[error.code] === exitCodes.unavailable
      if (isOutage || interrupted.aborted) return describeError(error)
      throw error
    })
    const current = JSON.stringify(view, (key, value: unknown) =>
      key === 'metrics' || key === 'callers' ? undefined : value,
    )
    if (current === shown || interrupted.aborted) continue
    shown = current
    if (stdout.isTTY === true && options.json !== true) writeStyled(stdout, clearScreen)
    if (typeof view === 'string') say(terminal, `${view}; trying again`)
    else printStatus(terminal, view, options)
  }
}

function printStatus(terminal: Terminal, view: Row, options: StatusOptions): void {
  if (options.json === true) return printJson(terminal, view)
  printPairs(terminal, [
    ['node', fieldText(view, 'node')],
    ['version', fieldText(view, 'version')],
    ['leader', fieldText(view, 'leader')],
    ['term', fieldText(view, 'term')],
    ['committed', fieldText(view, 'commitIndex')],
    ['applied', fieldText(view, 'appliedIndex')],
    ...sandboxRows(view),
    ...autopilotRows(view),
    ...linkRows(view),
    ...callerRows(view),
    ...troubles(view),
  ])
  const blank = terminal.stdout.isTTY === true ? '\n' : ''
  terminal.stdout.write(blank)
  printRows(terminal, listOf(view, 'members'), marked('member', terminal.stdout.isTTY === true, memberColumns))
  terminal.stdout.write(blank)
  printRows(terminal, listOf(view, 'servers'), marked('server', terminal.stdout.isTTY === true, serverColumns))
  if (view['leader'] === null) say(terminal, `no leader is known: ${whyNoLeader(view)}`)
}

const memberColumns: readonly Column<Row>[] = [
  { title: 'MEMBER', text: (row) => fieldText(row, 'id') },
  { title: 'STATUS', text: (row) => fieldText(row, 'status') },
  { title: 'COUNTS AS', text: (row) => fieldText(row, 'raft') },
  { title: 'HTTP', text: (row) => fieldText(objectOf(row['addresses']), 'http') },
  { title: 'PEER', text: (row) => fieldText(objectOf(row['addresses']), 'peer') },
  { title: 'RAFT', text: (row) => fieldText(objectOf(row['addresses']), 'raft') },
  { title: 'VERSION', text: (row) => fieldText(row, 'version') },
  { title: 'DISAGREES', text: (row) => fieldText(row, 'disagrees'), max: 80 },
]

/** Piped output mixes several kinds of lines, so the first field names the kind. */
function marked(kind: string, isTerminal: boolean, columns: readonly Column<Row>[]): readonly Column<Row>[] {
  return isTerminal ? columns : [{ title: '', text: () => kind }, ...columns]
}

/** A node of an older release reports nothing. */
function sandboxRows(view: Row): (readonly [string, string])[] {
  const sandbox = objectOf(view['sandbox'])
  if (!('supported' in sandbox)) return []
  const limitations: readonly unknown[] = Array.isArray(sandbox['limitations']) ? sandbox['limitations'] : []
  return [
    ['sandbox', sandbox['supported'] === true ? 'supported' : `unsupported: ${fieldText(sandbox, 'reason')}`],
    ...limitations.map((text) => ['limitation', fieldText({ text }, 'text')] as const),
  ]
}

/** The leader's autopilot verdict. Up to 0.2.0, only the leader knows it. */
function autopilotRows(view: Row): (readonly [string, string])[] {
  const { autopilot, leader } = view
  if (autopilot === null && typeof leader === 'string')
    return [['autopilot', `runs on the leader, ${leader}; query it with --url`]]
  if (typeof autopilot !== 'object' || autopilot === null) return []
  const decided = objectOf(autopilot)
  const next = objectOf(decided['next'])
  const holds = Array.isArray(decided['holds']) ? decided['holds'].map(String) : []
  const does =
    'kind' in next ? [`${fieldText(next, 'kind')} ${fieldText(next, 'node')}: ${fieldText(next, 'why')}`] : []
  const target = fieldText(decided, 'voterTarget')
  const wants = `voter target ${target}; ${fieldText(decided, 'failureTolerance')} more may fail`
  return [wants, ...does, ...holds].map((text) => ['autopilot', text] as const)
}

/** A node of an older release reports none. */
function linkRows(view: Row): (readonly [string, string])[] {
  const links = Array.isArray(view['links']) ? listOf(view, 'links') : []
  return links.map((link) => ['link', fieldText(link, 'message')])
}

/** The busiest callers. A node of an older release reports none. */
function callerRows(view: Row): (readonly [string, string])[] {
  const callers = Array.isArray(view['callers']) ? listOf(view, 'callers') : []
  return callers
    .filter((row) => Number(row['requestsPerSecond']) >= 1)
    .slice(0, callersShownMax)
    .map((row) => {
      const refused = row['refusedPerSecond'] === 0 ? '' : `, ${fieldText(row, 'refusedPerSecond')} refused`
      return ['caller', `${fieldText(row, 'caller')}: ${fieldText(row, 'requestsPerSecond')} requests/s${refused}`]
    })
}

/** The node reports what it waits for, unless it can reach other nodes that have no leader either. */
function whyNoLeader({ waitingFor }: Row): string {
  if (typeof waitingFor === 'string') return waitingFor
  return 'a majority of the voters must be running and connected; check their logs'
}

/** Problems with the node itself or with the set of voters. */
function troubles(view: Row): (readonly [string, string])[] {
  const rows: (readonly [string, string])[] = []
  const { quarantine, diskFull } = view
  if (typeof quarantine === 'object' && quarantine !== null)
    rows.push(['quarantine', quarantineText(objectOf(quarantine))])
  if (diskFull === true)
    rows.push(['disk', 'full: this node rejects writes as leader and may fall behind as follower; free disk space'])
  if (Array.isArray(view['warnings'])) rows.push(...view['warnings'].map((text) => ['warning', String(text)] as const))
  for (const alert of Array.isArray(view['alerts']) ? listOf(view, 'alerts') : [])
    rows.push(['alert', `${fieldText(alert, 'rule')} ${fieldText(alert, 'subject')}: ${fieldText(alert, 'message')}`])
  return rows
}

function quarantineText(quarantine: Row): string {
  const why = fieldText(quarantine, 'why')
  if (quarantine['over'] !== true) return `this node does not vote or count towards quorum until it is repaired: ${why}`
  const isVerified = quarantine['verified'] === true
  return `over: repaired${isVerified ? ` and verified up to entry ${fieldText(quarantine, 'lostUpTo')}` : ''}: ${why}`
}
