/** `quorate status`: the cluster as one node sees it. */
import type { Command } from 'commander'
import { clusterStatus } from '../../features/observability/status/operations.ts'
import { serverList } from '../../features/servers/registry/operations.ts'
import { fieldText, listOf, objectOf } from '../client.ts'
import { talksToNode, withClient, type CommandContext, type NodeOptions } from '../command.ts'
import { printJson, printPairs, printRows, type Column } from '../printers/printers.ts'
import { serverColumns } from '../printers/server-printers.ts'
import { say } from '../printers/terminal.ts'

type Row = Readonly<Record<string, unknown>>

export function addClusterViews(program: Command, context: CommandContext): void {
  talksToNode(program.command('status').description("show the cluster's leader, log, members and servers")).action(
    (options: NodeOptions) => context.run(() => status(context, options)),
  )
}

function status(context: CommandContext, options: NodeOptions): ReturnType<typeof withClient> {
  const { terminal } = context
  return withClient(context, options, async (client) => {
    const [body, serversBody] = await Promise.all([client.call(clusterStatus, {}), client.call(serverList, {})])
    const view = objectOf(body)
    const rows = listOf(serversBody, 'servers')
    if (options.json === true) return printJson(terminal, { ...view, servers: rows })
    printPairs(terminal, [
      ['node', fieldText(view, 'node')],
      ['version', fieldText(view, 'version')],
      ['leader', fieldText(view, 'leader')],
      ['term', fieldText(view, 'term')],
      ['committed', fieldText(view, 'commitIndex')],
      ['applied', fieldText(view, 'appliedIndex')],
      ...sandboxRows(view),
      ...autopilotRows(view),
      ...troubles(view),
    ])
    const blank = terminal.stdout.isTTY === true ? '\n' : ''
    terminal.stdout.write(blank)
    printRows(terminal, listOf(body, 'members'), marked('member', terminal.stdout.isTTY === true, memberColumns))
    terminal.stdout.write(blank)
    printRows(terminal, rows, marked('server', terminal.stdout.isTTY === true, serverColumns))
    if (view['leader'] === null) say(terminal, `no leader is known: ${whyNoLeader(view)}`)
  })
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
  return [['sandbox', sandbox['supported'] === true ? 'supported' : `unsupported: ${fieldText(sandbox, 'reason')}`]]
}

/** The leader's autopilot verdict. A follower's status only names the node to ask. */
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
