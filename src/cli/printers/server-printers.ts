/** Prints servers. */
import type { View } from '../../operations/operation.ts'
import type { serverHeadroom } from '../../features/servers/placement/operations.ts'
import { type LogLine, type serverMatrix, type ServerView } from '../../features/servers/management/operations.ts'
import { serverState } from '../../model/shown-states.ts'
import { isObject } from '../../std/is-object.ts'
import { fieldText, listOf, objectOf } from '../client.ts'
import { mebibytes } from '../../std/text/bytes.ts'
import { counted } from '../../std/text/plural.ts'
import { printPairs, printRows, timeText, type Column } from './printers.ts'
import { harmless, oneLine, say, warn, type Terminal } from './terminal.ts'
import { describeFailingCalls } from '../../model/server/failing-calls.ts'

type Row = Readonly<Record<string, unknown>>
type Pair = readonly [string, string]

/** Details that do not fit a row go to stderr, so that piped output keeps one line per server. */
export function printServers(terminal: Terminal, servers: readonly Row[]): void {
  // Scripts rely on the columns of piped output.
  const showsLoad = terminal.stdout.isTTY === true && servers.some((server) => 'load' in server)
  const rows = servers.map((server) => withShownState(terminal, server))
  printRows(terminal, rows, showsLoad ? serverColumns.toSpliced(-1, 0, ...loadColumns) : serverColumns)
  for (const server of servers) {
    const crashed = listOf(server, 'replicas').find((replica) => stderrOf(replica).length > 0)
    if (crashed === undefined) continue
    say(terminal, `\nlast stderr of ${fieldText(server, 'name')} on ${fieldText(crashed, 'node')}:`)
    for (const line of stderrOf(crashed)) say(terminal, `  ${line}`)
  }
}

/** A person reads the same word as on the dashboard. A script keeps getting `status`, which has fewer values. */
export function withShownState({ stdout }: Terminal, server: Row): Row {
  return stdout.isTTY === true ? { ...server, status: serverState(server as ServerView) } : server
}

export function printServer(terminal: Terminal, server: Row): void {
  const fields = ['name', 'status', 'health', 'source', 'tools', 'resources', 'prompts']
  printPairs(terminal, [
    ...flatten('problem', typeof server['problem'] === 'string' ? oneLine(server['problem']) : null),
    ...fields.map((field): Pair => [field, fieldText(withShownState(terminal, server), field)]),
    ...failingCallPairs(server),
    ...flatten('version', server['version']),
    ...rolloutPairs(objectOf(server['rollout'])),
    ...listOf(server, 'replicas').flatMap((replica): Pair[] => {
      const text = (field: string): string => fieldText(replica, field)
      const key = `replica.${text('node')}`
      return [
        [key, `${text('status')}, ${text('health')}, breaker ${text('breaker')}`],
        ...flatten(`${key}.phase`, replica['phase']),
        ...flatten(`${key}.reason`, replica['reason']),
        ...flatten(`${key}.placement`, replica['placement']),
        ...stderrOf(replica).map((line): Pair => [`${key}.stderr`, line]),
      ]
    }),
    ...flatten('processes', server['processes']),
    ...flatten('load', server['load']),
    ...flatten('package', server['package']),
    ...installPairs(objectOf(server['install'])),
    ...volumePairs('volume', objectOf(server['volume'])),
    ...volumePairs('userVolumes', objectOf(server['userVolumes'])),
    ...pendingText(server).map((text): Pair => ['pending', text]),
    ...listOf(server, 'ineligible').map((each): Pair => [
      `ineligible.${fieldText(each, 'node')}`,
      fieldText(each, 'reason'),
    ]),
    ...listOf(server, 'refusals').map((each): Pair => ['refused', oneLine(refusalText(each))]),
    ...warningsOf(server).map((text): Pair => ['warning', oneLine(text)]),
    ...notesOf(server).map((text): Pair => ['note', oneLine(text)]),
    ...listOf(server, 'problems').map((each): Pair => [
      `problem.${fieldText(each, 'node')}`,
      oneLine(fieldText(each, 'message')),
    ]),
    ...hiddenText(listOf(server, 'hidden')).map((text): Pair => ['hidden', oneLine(text)]),
    ...flatten('definition', server['definition']),
  ])
}

export function printMatrix(terminal: Terminal, { servers, tools, requires }: View<typeof serverMatrix.output>): void {
  type Tool = (typeof tools)[number]
  const isGrid = terminal.stdout.isTTY === true && servers.length <= gridServersMax
  const columns: Column<Tool>[] = isGrid
    ? servers.map(({ name }) => ({ title: name, text: (tool) => (tool.servers.includes(name) ? 'x' : '.') }))
    : [{ title: 'SERVERS', text: (tool) => tool.servers.join(' '), max: 120 }]
  printRows(terminal, tools, [{ title: 'TOOL', text: ({ name }) => name }, ...columns])
  for (const edge of requires)
    say(terminal, oneLine(`${edge.tool} requires ${edge.requires}${edge.available ? '' : ' (not available)'}`))
}

export function printHeadroom(terminal: Terminal, { nodes }: View<typeof serverHeadroom.output>): void {
  printRows(terminal, nodes, [
    { title: 'IF LOST', text: ({ node }) => node },
    { title: 'REPLICAS', text: ({ replicas }) => String(replicas) },
    { title: 'FITS', text: ({ fits }) => (fits ? 'yes' : 'no') },
    {
      title: 'UNPLACED',
      text: ({ unplaced, keepsMajority }) =>
        [
          ...(keepsMajority ? [] : ['the cluster would lose its majority']),
          ...unplaced.map(({ server, reason }) => `${server}: ${reason}`),
        ].join('; ') || '-',
      max: 120,
    },
  ])
}

export function printLogLine({ stdout }: Terminal, { time, node, text }: LogLine): void {
  stdout.write(`${harmless(stdout, [timeText(time), node, text].join('\t'))}\n`)
}

const gridServersMax = 12

function stderrOf({ stderr }: Row): string[] {
  return Array.isArray(stderr) ? stderr.map(String) : []
}

export function warningsOf({ warnings }: Row): string[] {
  return Array.isArray(warnings) ? warnings.map(String) : []
}

export function notesOf({ notes }: Row): string[] {
  return Array.isArray(notes) ? notes.map(String) : []
}

export function warnOfRefusals(terminal: Terminal, server: Row): void {
  for (const refusal of listOf(server, 'refusals'))
    (refusal['isHarmless'] === true ? say : warn)(terminal, oneLine(refusalText(refusal)))
}

function refusalText(refusal: Row): string {
  const failed = Number(refusal['failedCalls'])
  return fieldText(refusal, 'message') + (failed === 0 ? '' : ` (${counted(failed, 'failed call')})`)
}

function failingCallPairs(server: Row): Pair[] {
  if ((server['callsFailingSince'] ?? null) === null) return []
  const { message, advice } = describeFailingCalls(fieldText(server, 'name'))
  return [['warning', `${message}. ${advice}`]]
}

function rolloutPairs(rollout: Row): Pair[] {
  if ((rollout['status'] ?? 'none') === 'none') return []
  return [
    ['rollout', fieldText(rollout, 'status')],
    ...flatten('rollout.version', rollout['version']),
    ...flatten('rollout.reason', rollout['reason']),
    ...flatten('rollout.unconfirmed', rollout['unconfirmed']),
    ...stderrOf(rollout).map((line): Pair => ['rollout.stderr', line]),
  ]
}

function installPairs({ status, startedAt, output, ...install }: Row): Pair[] {
  return [
    ...flatten('install', status),
    ...flatten('install', { ...install, startedAt: startedAt ? timeText(startedAt) : null }),
    ...stderrOf({ stderr: output }).map((line): Pair => ['install.output', line]),
  ]
}

function volumePairs(key: string, { checkpointAt, ...volume }: Row): Pair[] {
  return flatten(key, { ...volume, checkpointAt: checkpointAt ? timeText(checkpointAt) : null })
}

function pendingText(server: Row): string[] {
  const pending = objectOf(server['pending'])
  return 'reason' in pending ? [`${fieldText(pending, 'count')} pending: ${fieldText(pending, 'reason')}`] : []
}

/** One pair for each value that is set. */
function flatten(key: string, value: unknown): Pair[] {
  if (isObject(value))
    return Object.entries(value).flatMap(([name, member]) => flatten(oneLine(`${key}.${name}`), member))
  const text = typeof value === 'string' ? value : JSON.stringify(value ?? [])
  return text === '' || text === '[]' ? [] : [[key, text]]
}

/** A server without memory has no process, or runs where processes cannot be measured. */
const loadColumns: readonly Column<Row>[] = [
  {
    title: 'CPU',
    text: (row) => (loadOf(row, 'memoryBytes') > 0 ? `${Math.round(loadOf(row, 'cpuCores') * 100)}%` : '-'),
  },
  { title: 'MEMORY', text: (row) => loadText(loadOf(row, 'memoryBytes')) },
  { title: 'DISK', text: (row) => loadText(loadOf(row, 'diskBytes')) },
]

const loadOf = (server: Row, figure: string): number => Number(objectOf(server['load'])[figure] ?? 0)

function loadText(bytes: number): string {
  if (bytes === 0) return '-'
  return bytes < 2 ** 30 ? mebibytes(bytes, Math.ceil) : `${(bytes / 2 ** 30).toFixed(1)} GiB`
}

export const serverColumns: readonly Column<Row>[] = [
  { title: 'SERVER', text: (row) => fieldText(row, 'name') },
  { title: 'STATUS', text: (row) => fieldText(row, 'status') },
  {
    title: 'NODES',
    text: (row) =>
      listOf(row, 'replicas')
        .map((replica) => `${fieldText(replica, 'node')}:${fieldText(replica, 'status')}`)
        .join(' ') || '-',
  },
  { title: 'TOOLS', text: (row) => fieldText(row, 'tools') },
  { title: 'RESOURCES', text: (row) => fieldText(row, 'resources') },
  { title: 'PROMPTS', text: (row) => fieldText(row, 'prompts') },
  {
    title: 'REASON',
    text: (row) =>
      [
        ...listOf(row, 'replicas')
          .filter((replica) => replica['isServing'] !== true || Boolean(replica['reason']))
          .map((replica) => `${fieldText(replica, 'node')}: ${fieldText(replica, 'reason')}`),
        ...pendingText(row),
        ...refusalReasons(row),
        ...(objectOf(row['rollout'])['status'] === 'paused' ? ['its rollout is paused'] : []),
        ...hiddenText(listOf(row, 'hidden')),
      ].join('; ') || '-',
    max: 80,
  },
]

/**
 * What the sandbox has refused, for the REASON column. Many servers work in spite of a refusal, and the list has no
 * column for health, so a prefix says if the server is degraded.
 */
function refusalReasons(server: Row): string[] {
  return listOf(server, 'refusals').map((each, at) => {
    const cause = each['failedCalls'] === 0 ? 'degraded: ' : 'calls fail: '
    const prefix = at === 0 && server['health'] === 'degraded' ? cause : ''
    return prefix + oneLine(fieldText(each, 'message')).replace(/; .*/, '')
  })
}

/** Names that other servers have as well. */
function hiddenText(hidden: readonly Row[]): string[] {
  const [first] = hidden
  if (first === undefined) return []
  return [
    `hidden by the same name: ${hidden.length}, first ${fieldText(first, 'name')} on ${fieldText(first, 'path')}, which shows that of ${fieldText(first, 'shown')}`,
  ]
}
