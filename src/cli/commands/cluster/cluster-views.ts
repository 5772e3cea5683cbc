/** `quorate status`: the cluster as one node sees it. */
import { Option, type Command } from 'commander'
import { clusterStatus } from '../../../features/observability/status/operations.ts'
import { serverList } from '../../../features/servers/management/operations.ts'
import { listOf, objectOf } from '../../client.ts'
import type { CommandContext, NodeOptions } from '../../command.ts'
import { verbsOf, type Invocation } from '../../node-command.ts'
import { printJson } from '../../printers/printers.ts'
import { printStatus } from '../../printers/status-printers.ts'
import { say, writeStyled, type Terminal } from '../../printers/terminal.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import { exitCodeOf, exitCodes, type ExitCode } from '../../exit-codes.ts'

type Row = Readonly<Record<string, unknown>>

type StatusOptions = NodeOptions & {
  readonly watch?: boolean
  readonly check?: boolean
  readonly healthy?: boolean
  readonly tolerates?: string
}

const watchEveryMs = 2000
const clearScreen = '\u001B[H\u001B[2J'

export function addClusterViews(program: Command, context: CommandContext): void {
  const examples = [
    'status',
    'status --watch',
    'status --check # For scripts: fail without a leader',
    'status --healthy # For scripts: fail unless the cluster is healthy',
    'status --tolerates 1 # For scripts: fail unless another machine may restart',
  ]
  verbsOf(program, context)('status', 'show whether the cluster is healthy, and what to do if not', status, ...examples)
    .option('--watch', 'show the status again whenever it changes, until interrupted')
    .addOption(new Option('--check', 'exit with 4 if the node knows no leader').conflicts('watch'))
    .addOption(new Option('--healthy', 'exit with 4 unless the verdict is Healthy').conflicts('watch'))
    .addOption(
      new Option(
        '--tolerates <n>',
        'exit with 4 unless the verdict is Healthy and the cluster survives n more failures',
      ).conflicts('watch'),
    )
}

async function status({ terminal, client, options }: Invocation<StatusOptions>): Promise<ExitCode | void> {
  if (options.watch === true) return watch(terminal, client, options)
  const failures = failureCount(options.tolerates)
  const view = await readStatus(client)
  show(terminal, view, options)
  if (options.check === true && view['leader'] === null) return exitCodes.unavailable
  if (options.healthy !== true && options.tolerates === undefined) return exitCodes.done
  const { state, failureTolerance } = objectOf(view['verdict'])
  return state === 'healthy' && Number(failureTolerance ?? 0) >= failures ? exitCodes.done : exitCodes.unavailable
}

function failureCount(text = '0'): number {
  if (/^\d+$/.test(text)) return Number(text)
  throw new OperatingError('bad-request', `--tolerates takes a number of failures, such as 1, not "${text}"`)
}

/**
 * A drained node reports Unavailable, although other commands still work, because they try the next node that the
 * client knows. So this tries the next node too. If no other node answers, it returns the drained node's status.
 */
async function readStatus(client: ApiClient): Promise<Row> {
  for (const asked = new Set<unknown>(); ; client.passOver()) {
    const view = await readStatusOfNode(client)
    if (!client.hasSeveralUrls || !isClosed(view) || asked.has(view['node'])) return view
    asked.add(view['node'])
  }
}

function isClosed(view: Row): boolean {
  const { draining } = listOf(view, 'members').find(({ id }) => id === view['node']) ?? {}
  return objectOf(view['verdict'])['state'] === 'unavailable' && (draining === 'draining' || draining === 'drained')
}

async function readStatusOfNode(client: ApiClient): Promise<Row> {
  const [body, servers] = await Promise.all([client.call(clusterStatus, {}), client.call(serverList, {})])
  return { ...objectOf(body), servers: listOf(servers, 'servers') }
}

/** Prints the status whenever it changes, ignoring load figures. It keeps trying while the node is down. */
async function watch(terminal: Terminal, client: ApiClient, options: StatusOptions): Promise<void> {
  const { stdout, interrupted } = terminal
  for (let shown = ''; !interrupted.aborted; await pause(watchEveryMs, { signal: interrupted })) {
    const view = await readStatus(client).catch((error: unknown) => {
      const isOutage = error instanceof OperatingError && exitCodeOf[error.code] === exitCodes.unavailable
      if (isOutage || interrupted.aborted) return describeError(error)
      throw error
    })
    const redraws = stdout.isTTY === true && options.json !== true
    const current = JSON.stringify(view, (key, value: unknown) => {
      if (key === 'verdict' && !redraws) return withoutDurations(objectOf(value))
      return key === 'metrics' || key === 'callers' || key === 'downSince' ? undefined : value
    })
    if (current === shown || interrupted.aborted) continue
    shown = current
    if (redraws) writeStyled(stdout, clearScreen)
    if (typeof view === 'string') say(terminal, `${view}; trying again`)
    else show(terminal, view, options)
  }
}

/** The length of an outage grows by itself. A log of changes would repeat the status every few seconds. */
function withoutDurations(verdict: Row): unknown {
  return [verdict['state'], listOf(verdict, 'problems').map(({ kind, subject, advice }) => [kind, subject, advice])]
}

function show(terminal: Terminal, view: Row, { json }: StatusOptions): void {
  if (json === true) printJson(terminal, view)
  else printStatus(terminal, view)
}
