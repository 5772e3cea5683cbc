/**
 * `quorate dev`: a local cluster with one process per node. All nodes stop when this process ends. If a node dies after
 * startup, the others keep running, so that users can try a failover.
 */
import { connect } from 'node:net'
import path from 'node:path'
import type { Command } from 'commander'
import { devAdminKeyName } from '../../../config/dev-files.ts'
import { probeSandbox } from '../../../process/sandbox/support.ts'
import { devAdminKey, type DevNode } from '../../../config/dev.ts'
import { loadDevBase, writeDevNodes, type DevRecipe } from '../../../config/dev-recipe.ts'
import { valueAt } from '../../../config/values.ts'
import { realClock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { nodeReady } from '../../../features/observability/status/operations.ts'
import { toolList } from '../../../features/clients/tools/operations.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import { makeClient } from '../../client.ts'
import { wholeNumberOption, type CommandContext } from '../../command.ts'
import { allowedPaths, allowPathOption } from '../servers/allow-path.ts'
import { startDevNode, type DevProcess } from './dev-process.ts'
import { reportServers, type DevCluster } from './dev-servers.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { hasAuthentication } from '../../../config/sections/auth.ts'

type DevOptions = {
  readonly nodes: string
  readonly config?: string
  readonly dataDir: string
  readonly allowCommands?: boolean
  readonly allowPath?: readonly string[]
  readonly auth?: boolean
}

const readyWithinMs = 60_000
/** Slower servers are reported in the background. */
const serversWithinMs = 5000
const nodesMax = 7

export function addDev(program: Command, context: CommandContext): void {
  program
    .command('dev')
    .description('run a local development cluster')
    .option('--nodes <n>', 'number of nodes: 1, 3, 5 or 7', '3')
    .option('--config <file>', 'Quorate or MCP client configuration file (default: the example)')
    .option('--data-dir <dir>', 'directory for node data, configurations and logs', 'data')
    .addOption(allowPathOption())
    .option('--allow-commands', 'let "server add" register any command, also without a sandbox')
    .option('--auth', 'require API keys from now on, and write an admin key to the data directory')
    .action((options: DevOptions) => context.run(() => runCluster(context, options)))
}

async function runCluster(context: CommandContext, options: DevOptions): Promise<ExitCode> {
  const { terminal } = context
  const count = wholeNumberOption('--nodes', options.nodes, 1)
  if (count > nodesMax) throw new OperatingError('bad-request', `--nodes must be at most ${nodesMax}`)
  const recipe: DevRecipe = {
    baseFile: options.config,
    count,
    dataDir: options.dataDir,
    allowCommands: allowedCommands(options),
    allowPaths: allowedPaths(options.allowPath),
  }
  const { base, singles } = loadDevBase(recipe, terminal.env)
  for (const warning of base.warnings) warn(terminal, warning)
  const generatedKey = devAdminKey(options.dataDir, options.auth === true)
  const nodes = writeDevNodes(recipe, base, terminal.env)
  for (const node of nodes) await refuseTaken(node)
  say(terminal, `starting ${count} ${count === 1 ? 'node' : 'nodes'}, data in ${options.dataDir}`)
  if (count > 1 && singles.length > 0)
    say(terminal, `each stdio server gets one replica (${singles.join(', ')}); for more, set its placement.replicas`)
  const processes = nodes.map((node) => startDevNode(node, terminal.env))
  const stopping = new AbortController()
  const signal = AbortSignal.any([terminal.interrupted, stopping.signal])
  // The launcher trusts the certificate that it gave to its nodes, whoever issued it.
  const launcher = { ...terminal, env: { ...terminal.env, QUORATE_CA_FILE: base.config.tls.certFile ?? '' } }
  const adminKey =
    generatedKey ?? base.config.auth.apiKeys.find(({ key, roles }) => key !== null && roles.includes('admin'))?.key
  const env = { ...launcher.env, ...(adminKey && { QUORATE_API_KEY: adminKey }) }
  const client = makeClient({ ...launcher, env, interrupted: signal }, nodes.map((node) => node.httpUrl).join(','))
  try {
    const failed = await firstFailure(launcher, processes)
    if (terminal.interrupted.aborted) return exitCodes.done
    if (failed !== null) {
      say(terminal, `error: ${failed.text}; last lines of ${failed.process.logFile}:`)
      say(terminal, failed.process.lastLogLines())
      return exitCodes.failed
    }
    await introduce(
      { terminal, processes, config: base.config, client, signal },
      generatedKey === undefined ? null : path.join(options.dataDir, devAdminKeyName),
    )
    return await untilEnd(terminal, processes)
  } finally {
    stopping.abort()
    await Promise.all([client.close(), ...processes.map((process) => process.stop())])
    say(terminal, 'all nodes have stopped')
  }
}

/** The example cluster accepts commands where it can confine them. A user's own file decides for itself. */
function allowedCommands({ allowCommands, config }: DevOptions): DevRecipe['allowCommands'] {
  if (allowCommands === true) return true
  return config === undefined && probeSandbox().problem === null ? 'sandboxed' : undefined
}

/** Another cluster on the same address would answer for a node of ours that could not start. */
async function refuseTaken(node: DevNode): Promise<void> {
  const { hostname, port } = new URL(node.httpUrl)
  const socket = connect({ host: hostname.replaceAll(/[[\]]/g, ''), port: Number(port || 80) })
  const isTaken = await new Promise<boolean>((resolve) => {
    socket.once('connect', () => resolve(true))
    socket.once('error', () => resolve(false))
  })
  socket.destroy()
  if (isTaken)
    throw new OperatingError(
      'listen-failed',
      `address already in use: ${node.httpUrl}; stop the other process, or set QUORATE_LISTEN_HTTP, QUORATE_LISTEN_PEER and QUORATE_LISTEN_RAFT`,
    )
}

/** Null when every node is ready, or a stop was asked for. */
async function firstFailure(
  terminal: Terminal,
  processes: readonly DevProcess[],
): Promise<{ process: DevProcess; text: string } | null> {
  const deadline = realClock.monotonic() + readyWithinMs
  for (;;) {
    if (terminal.interrupted.aborted) return null
    const ended = processes.find((process) => process.ending !== null)
    if (ended !== undefined) return { process: ended, text: `node ${ended.node.id} ${ended.ending}` }
    const ready = await Promise.all(processes.map((process) => isReady(terminal, process)))
    const slow = processes[ready.indexOf(false)]
    if (slow === undefined) return null
    if (realClock.monotonic() > deadline)
      return { process: slow, text: `node ${slow.node.id} is not ready after ${readyWithinMs / 1000} s` }
    await pause(100, { signal: terminal.interrupted })
  }
}

async function isReady(terminal: Terminal, process: DevProcess): Promise<boolean> {
  const client = makeClient(terminal, process.node.httpUrl)
  try {
    await client.call(nodeReady, {})
    return true
  } catch {
    return false
  } finally {
    await client.close()
  }
}

async function introduce(cluster: DevCluster, adminKeyFile: string | null): Promise<void> {
  const { terminal, processes, client, signal } = cluster
  const { stdout, self } = terminal
  for (const { node, pid, logFile } of processes)
    stdout.write(`node ${node.id} is ready at ${node.httpUrl}  process ${pid}  log ${logFile}\n`)
  const [first, second] = processes
  if (first === undefined) return
  const url = first.node.httpUrl === 'http://127.0.0.1:6270' ? '' : ` --url ${first.node.httpUrl}`
  stdout.write(`Dashboard: ${first.node.httpUrl}/\n`)
  stdout.write(`MCP URL for a client: ${first.node.httpUrl}/mcp\n`)
  const isSettled = await Promise.race([
    reportServers(cluster).then(() => true),
    pause(serversWithinMs, { signal }).then(() => false),
  ])
  if (signal.aborted) return
  if (!isSettled) say(terminal, `some servers are still starting; check them with: ${self} server list${url}`)
  if (adminKeyFile !== null)
    say(terminal, `authentication is on; for commands, run: export QUORATE_API_KEY="$(cat ${shellWord(adminKeyFile)})"`)
  else if (hasAuthentication(cluster.config.auth))
    say(terminal, 'authentication is on; set QUORATE_API_KEY for commands')
  const tool = await toolToTry(client)
  stdout.write(`try: ${self} tool ${tool === null ? 'list' : `call ${shellWord(tool)}`}${url}\n`)
  if (second !== undefined)
    say(
      terminal,
      `to try a failover, kill a node and call again with --url ${second.node.httpUrl}; Ctrl-C stops the cluster`,
    )
  else say(terminal, 'Ctrl-C stops the node')
}

/** A tool without required arguments, preferably a read-only one. Management tools are never suggested. */
async function toolToTry(client: ApiClient): Promise<string | null> {
  const { tools } = await client.call(toolList, {}).catch(() => ({ tools: [] }))
  const simple = tools.filter(
    ({ server, definition }) =>
      server !== 'quorate' &&
      valueAt(definition, ['inputSchema', 'required', 0]) === undefined &&
      valueAt(definition, ['annotations', 'destructiveHint']) !== true,
  )
  return (
    (simple.find(({ definition }) => valueAt(definition, ['annotations', 'readOnlyHint']) === true) ?? simple[0])
      ?.name ?? null
  )
}

/** Resolves on an interrupt, or when the last node has exited. */
async function untilEnd(terminal: Terminal, processes: readonly DevProcess[]): Promise<ExitCode> {
  const stopAsked = new Promise<'stop'>((resolve) => {
    if (terminal.interrupted.aborted) resolve('stop')
    terminal.interrupted.addEventListener('abort', () => resolve('stop'), { once: true })
  })
  const allEnded = Promise.all(
    processes.map(async (process) => {
      await process.ended
      if (terminal.interrupted.aborted) return
      say(
        terminal,
        `node ${process.node.id} ${process.ending}; start it again with: ${terminal.self} start --config ${shellWord(process.node.configFile)}`,
      )
    }),
  )
  if ((await Promise.race([stopAsked, allEnded])) === 'stop') return exitCodes.done
  say(terminal, 'error: all nodes have exited')
  return exitCodes.failed
}
