/**
 * Prints `quorate status`. A person gets the verdict first, and none of Raft's details. A script gets lines whose first
 * field names their kind.
 */
import { verdictRules } from '../../model/cluster/verdict-rules.ts'
import { fieldText, listOf, objectOf } from '../client.ts'
import { autopilotPairs, memberStateText } from './member-printers.ts'
import { printPairs, printRows, timeText, type Column } from './printers.ts'
import { serverColumns, withShownState } from './server-printers.ts'
import { oneLine, painterFor, say, writeStyled, type Terminal } from './terminal.ts'

type Row = Readonly<Record<string, unknown>>
type Pair = readonly [string, string]

const callersShownMax = 5

export function printStatus(terminal: Terminal, view: Row): void {
  const isTerminal = terminal.stdout.isTTY === true
  if (isTerminal) printForPerson(terminal, view)
  else printForScript(terminal, view)
  if (view['leader'] === null && !isTerminal) say(terminal, `no leader is known: ${whyNoLeader(view)}`)
}

function printForPerson(terminal: Terminal, view: Row): void {
  printVerdict(terminal, objectOf(view['verdict']))
  const alerts = listOf(view, 'alerts').filter(({ rule }) => !verdictRules.has(String(rule)))
  printPairs(terminal, [
    ...fieldPairs(view, ['node', 'version', 'leader']),
    ...sandboxRows(view),
    ...callerRows(view),
    ...troubles({ ...view, alerts }),
  ])
  terminal.stdout.write('\n')
  printRows(terminal, listOf(view, 'members'), shownMemberColumns)
  const servers = listOf(view, 'servers').map((server) => withShownState(terminal, server))
  terminal.stdout.write('\n')
  printRows(terminal, servers, serverColumns)
}

function printVerdict(terminal: Terminal, verdict: Row): void {
  const { stdout } = terminal
  const paint = painterFor(terminal, stdout)
  const colour = verdict['state'] === 'healthy' ? 'green' : verdict['state'] === 'degraded' ? 'yellow' : 'red'
  const summary = oneLine(fieldText(verdict, 'summary')).replace(/^\w+/, (state) => paint(colour, state))
  const problems = listOf(verdict, 'problems').map(
    (problem) => `- ${oneLine(fieldText(problem, 'message'))}\n  ${oneLine(fieldText(problem, 'advice'))}\n`,
  )
  writeStyled(stdout, `${paint('bold', summary)}\n\n${problems.join('')}${problems.length > 0 ? '\n' : ''}`)
}

/** New kinds of lines follow the released ones, which keep their places. */
function printForScript(terminal: Terminal, view: Row): void {
  printPairs(terminal, [
    ...fieldPairs(view, ['node', 'version', 'leader', 'term']),
    ['committed', fieldText(view, 'commitIndex')],
    ['applied', fieldText(view, 'appliedIndex')],
    ...sandboxRows(view),
    ...autopilotPairs(view['autopilot']),
    ...linkRows(view),
    ...callerRows(view),
    ...troubles(view),
  ])
  printRows(terminal, listOf(view, 'members'), marked('member', memberColumns))
  printRows(terminal, listOf(view, 'servers'), marked('server', serverColumns))
  const verdict = objectOf(view['verdict'])
  printRows(terminal, [verdict], marked('verdict', [column('state'), column('summary')]))
  printRows(terminal, listOf(verdict, 'problems'), marked('problem', problemColumns))
}

const fieldPairs = (view: Row, names: readonly string[]): Pair[] => names.map((name) => [name, fieldText(view, name)])

const column = (field: string, title = ''): Column<Row> => ({ title, text: (row) => fieldText(row, field) })

const addressColumn = (port: string): Column<Row> => ({
  title: port.toUpperCase(),
  text: (row) => fieldText(objectOf(row['addresses']), port),
})

const shownMemberColumns: readonly Column<Row>[] = [
  column('id', 'MEMBER'),
  { title: 'STATUS', text: memberStateText },
  column('raft', 'ROLE'),
  addressColumn('http'),
  column('version', 'VERSION'),
]

const memberColumns: readonly Column<Row>[] = [
  ...['id', 'status', 'raft'].map((field) => column(field)),
  ...['http', 'peer', 'raft'].map(addressColumn),
  column('version'),
  column('disagrees'),
]

const problemColumns: readonly Column<Row>[] = [
  ...['severity', 'kind', 'subject'].map((field) => column(field)),
  { title: '', text: ({ since }) => timeText(since) },
  column('message'),
  column('advice'),
]

function marked(kind: string, columns: readonly Column<Row>[]): readonly Column<Row>[] {
  return [{ title: '', text: () => kind }, ...columns]
}

function sandboxRows(view: Row): Pair[] {
  const sandbox = objectOf(view['sandbox'])
  if (!('supported' in sandbox)) return []
  const limitations: readonly unknown[] = Array.isArray(sandbox['limitations']) ? sandbox['limitations'] : []
  return [
    ['sandbox', sandbox['supported'] === true ? 'supported' : `unsupported: ${fieldText(sandbox, 'reason')}`],
    ...limitations.map((text) => ['limitation', fieldText({ text }, 'text')] as const),
  ]
}

function linkRows(view: Row): Pair[] {
  return listOf(view, 'links').map((link) => ['link', fieldText(link, 'message')])
}

/** The busiest callers. */
function callerRows(view: Row): Pair[] {
  return listOf(view, 'callers')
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
function troubles(view: Row): Pair[] {
  const rows: Pair[] = []
  const { quarantine, diskFull } = view
  if (typeof quarantine === 'object' && quarantine !== null)
    rows.push(['quarantine', quarantineText(objectOf(quarantine))])
  if (diskFull === true)
    rows.push(['disk', 'full: this node rejects writes as leader and may fall behind as follower; free disk space'])
  // The further lines of a warning are keys to paste.
  for (const text of Array.isArray(view['warnings']) ? view['warnings'] : [])
    for (const [at, line] of String(text).split('\n').entries()) rows.push([at === 0 ? 'warning' : '', line])
  for (const alert of listOf(view, 'alerts'))
    rows.push(['alert', `${fieldText(alert, 'rule')} ${fieldText(alert, 'subject')}: ${fieldText(alert, 'message')}`])
  return rows
}

function quarantineText(quarantine: Row): string {
  const why = fieldText(quarantine, 'why')
  if (quarantine['over'] !== true) return `this node does not vote or count towards quorum until it is repaired: ${why}`
  const isVerified = quarantine['verified'] === true
  return `over: repaired${isVerified ? ` and verified up to entry ${fieldText(quarantine, 'lostUpTo')}` : ''}: ${why}`
}
