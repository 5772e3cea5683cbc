/**
 * `quorate start`: runs one node in the foreground, and shuts it down in order at the first of these events:
 * - SIGINT, SIGTERM or SIGHUP, which let the work in flight finish unless a second signal arrives;
 * - the end of stdin, if the launcher asked for that;
 * - a fatal error;
 * - the node has left the cluster.
 */
import { Option, type Command } from 'commander'
import { checkStart } from '../../../config/check.ts'
import { addOriginRecord } from '../../../config/origin.ts'
import type { FlagOverride } from '../../../config/override.ts'
import type { Config } from '../../../config/schema.ts'
import type { NodeOptions, RunningNode } from '../../../node/node.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { CommandContext } from '../../command.ts'
import { loadForNode } from '../../config-file.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { recordLeft } from '../../left-record.ts'
import { say, warn, type Terminal } from '../../printers/terminal.ts'
import { missingInitWarning } from '../../../std/os/missing-init.ts'
import type { Reloaded } from '../../../features/cluster/reload/reloader.ts'
import { notifyStarted, serveReloads } from '../../supervisor.ts'
import { warnOfLostAddress } from './lost-address.ts'

/** `startNode` of node/node.ts, or a test double. */
export type StartNode = (config: Config, options: NodeOptions) => Promise<RunningNode>

type StartOptions = Readonly<Record<string, string | boolean | undefined>> & {
  readonly config?: string
  readonly insecure?: boolean
  readonly vote?: boolean
  readonly stopWithStdin?: boolean
  readonly reloadSocket?: string
  readonly service?: boolean
}

/** Flag, argument, configuration key and help text. */
const overrides = [
  ['--node-id', '<id>', 'node.id', 'permanent id of this node'],
  ['--data-dir', '<dir>', 'node.dataDir', 'directory for persistent state'],
  ['--join', '<host:port,...>', 'cluster.join', 'peer addresses of cluster members'],
  ['--bootstrap-expect', '<n>', 'cluster.bootstrapExpect', 'number of nodes needed to bootstrap the cluster'],
  ['--token-file', '<file>', 'cluster.tokenFile', 'file containing a join token'],
  ['--secret-file', '<file>', 'cluster.secretFile', 'file containing the cluster secret'],
  ['--listen-http', '<host:port>', 'listen.http', 'address for MCP clients and the admin API'],
  ['--listen-peer', '<host:port>', 'listen.peer', 'address for other nodes: gossip, calls, joining'],
  ['--listen-raft', '<host:port>', 'listen.raft', 'address for other nodes: consensus'],
  ['--advertise-http', '<host:port>', 'advertise.http', 'HTTP address advertised to others'],
  ['--advertise-peer', '<host:port>', 'advertise.peer', 'peer address advertised to other nodes'],
  ['--advertise-raft', '<host:port>', 'advertise.raft', 'Raft address advertised to other nodes'],
  ['--log-level', '<level>', 'log.level', 'debug, info, warn or error'],
] as const

export function addStart(program: Command, context: CommandContext, startNode: StartNode): void {
  const start = program.command('start').description('run one node in the foreground')
  start.option('--config <file>', 'configuration file (default: cluster.yaml)')
  for (const [flag, argument, key, about] of overrides) start.option(`${flag} ${argument}`, `${about} (${key})`)
  start
    .option('--no-vote', 'do not become a Raft voter, as on a laptop; repeat it at each start (node.voter)')
    .option('--insecure', 'allow a non-loopback listen.http without authentication or TLS')
    .addOption(new Option('--stop-with-stdin', 'stop when stdin closes').hideHelp())
    .addOption(new Option('--reload-socket <file>', 'answer "config reload --socket" at this path').hideHelp())
  const service = new Option('--service', 'install or update the systemd service of /etc/quorate, and start it')
  start
    .addOption(service.conflicts(start.options.map((each) => each.attributeName())))
    .action((options: StartOptions) =>
      context.run(async () =>
        options.service === true
          ? (await import('./start-service.ts')).startAsService(context.terminal)
          : runNode(context, options, startNode).catch((error: unknown) => {
              if (!(error instanceof OperatingError) || error.code !== 'stale-generation') throw error
              say(
                context.terminal,
                error.details?.['isOldCopy'] === true
                  ? 'the data directory is an old copy; the node starts again, to repair it from the leader'
                  : "another process has had this node's id; the node starts again, with a new generation",
              )
              return runNode(context, options, startNode)
            }),
      ),
    )
}

/**
 * Runs a node until it stops. `announce` lets the caller report the start itself: the usual start messages are then
 * left out, and only errors are logged. It runs while the node does, and must not reject.
 */
export async function runNode(
  context: CommandContext,
  options: StartOptions,
  startNode: StartNode,
  announce?: (stopped: AbortSignal) => Promise<void>,
): Promise<ExitCode> {
  const { terminal, version } = context
  const { loaded, configSource, devFolder } = loadForNode(terminal, {
    file: options.config,
    flags: flagsOf(options),
    isJustGenerated: options.stopWithStdin === true,
  })
  const { config, origins } = loaded
  const started = Promise.withResolvers<RunningNode>()
  const reload = (): Promise<Reloaded> => started.promise.then((node) => node.reload())
  // The node logs a failed reload. The sender of a signal cannot be told.
  if (config.node.onSighup === 'reload') terminal.onHangup?.(() => void reload().catch(() => undefined))
  checkStart(config, { insecure: options.insecure === true })
  await warnOfLostAddress(terminal, config)
  if (configSource !== undefined) addOriginRecord(config, configSource.file)
  const noInit = missingInitWarning()
  if (noInit !== null) warn(terminal, noInit)
  const reloads = options.reloadSocket === undefined ? null : await serveReloads(options.reloadSocket, reload)
  const end = new EndOfNode()
  const stopped = new AbortController()
  const ask = (how: 'asked' | 'at-once'): void => {
    stopped.abort()
    end.tell({ kind: how })
  }
  const forget = onStopRequested(terminal, { withStdin: options.stopWithStdin === true, ask })
  // A launcher records the nodes that it starts.
  const recordsItself = devFolder !== undefined && options.stopWithStdin !== true
  const removeRecord = recordsItself ? (await import('../dev/running.ts')).recordProcess(devFolder) : null
  try {
    const node = await startNode(config, {
      version,
      isQuiet: announce !== undefined,
      isNameGiven: origins.has('cluster.name'),
      ...(configSource && { configSource }),
      stopAsked: stopped.signal,
      onFatal: (error) => end.tell({ kind: 'failed', error }),
      onCaughtUp: () => recordLeft(config.node.dataDir, false),
      onLeft() {
        recordLeft(config.node.dataDir, true)
        end.tell({ kind: 'left' })
      },
    })
    started.resolve(node)
    if (announce === undefined) {
      say(terminal, `node ${node.id} serves MCP at ${node.urls.mcp}`)
      say(terminal, `next: ${terminal.self} status --url ${node.urls.http}`)
    } else void announce(stopped.signal)
    void notifyStarted(terminal)
    let how = await end.first
    if (how.kind === 'asked') how = await drain(terminal, { node, end, limitMs: config.node.drainTimeoutMs })
    if (how.kind === 'left') say(terminal, `node ${node.id} has left the cluster`)
    else if (how.kind !== 'failed') say(terminal, `node ${node.id} is stopping`)
    await node.stop()
    if (how.kind === 'failed') throw how.error
    say(terminal, `node ${node.id} has stopped`)
    return exitCodes.done
  } catch (error) {
    const isRemoved = error instanceof OperatingError && error.code === 'removed'
    if (isRemoved) recordLeft(config.node.dataDir, true)
    if (isRemoved && devFolder !== undefined)
      say(
        terminal,
        `to replace this node of a local cluster, delete ${devFolder} and run "${terminal.self} dev --join"`,
      )
    if (!stopped.signal.aborted || !(error instanceof OperatingError) || error.code !== 'stopped') throw error
    say(terminal, error.message)
    return exitCodes.done
  } finally {
    stopped.abort()
    forget()
    removeRecord?.()
    reloads?.close()
  }
}

function flagsOf(options: StartOptions): FlagOverride[] {
  const given = overrides.flatMap(([flag, , key]) => {
    const value = options[camelCase(flag)]
    return typeof value === 'string' ? [{ key, flag, value }] : []
  })
  return options.vote === false ? [...given, { key: 'node.voter', flag: '--no-vote', value: 'false' }] : given
}

/** `--node-id` -> `nodeId`, as commander names it. */
function camelCase(flag: string): string {
  return flag.slice(2).replaceAll(/-([a-z])/g, (_, letter: string) => letter.toUpperCase())
}

/** Lets the work in flight finish, unless an urgent stop arrives. */
async function drain(
  terminal: Terminal,
  { node, end, limitMs }: { readonly node: RunningNode; readonly end: EndOfNode; readonly limitMs: number },
): Promise<End> {
  if (node.isBusy) {
    const limit = `at most ${limitMs / 1000} s`
    say(
      terminal,
      `node ${node.id} is draining: waiting ${limit} for calls in flight; a second signal stops it immediately`,
    )
  }
  return Promise.race([node.drain().then((): End => ({ kind: 'asked' })), end.urgent])
}

type End = { readonly kind: 'asked' | 'at-once' | 'left' } | { readonly kind: 'failed'; readonly error: OperatingError }

/** Why the node must stop: the first reason, and the first reason that skips the drain. */
class EndOfNode {
  readonly #first = Promise.withResolvers<End>()
  readonly #urgent = Promise.withResolvers<End>()

  get first(): Promise<End> {
    return this.#first.promise
  }

  get urgent(): Promise<End> {
    return this.#urgent.promise
  }

  tell(end: End): void {
    this.#first.resolve(end)
    if (end.kind !== 'asked') this.#urgent.resolve(end)
  }
}

function onStopRequested(
  terminal: Terminal,
  { withStdin, ask }: { readonly withStdin: boolean; readonly ask: (how: 'asked' | 'at-once') => void },
): () => void {
  const { interrupted, insisted } = terminal
  const asked = (): void => ask('asked')
  const atOnce = (): void => ask('at-once')
  interrupted.addEventListener('abort', asked, { once: true })
  insisted.addEventListener('abort', atOnce, { once: true })
  if (interrupted.aborted) asked()
  // The launcher has exited or is stopping all its nodes, so there is no point in draining.
  if (withStdin) void endOf(terminal.stdin).then(atOnce)
  return () => {
    interrupted.removeEventListener('abort', asked)
    insisted.removeEventListener('abort', atOnce)
  }
}

/** The input is discarded; only its end matters. */
async function endOf(stdin: Terminal['stdin']): Promise<void> {
  try {
    for await (const _ of stdin);
  } catch {
    // A broken pipe also ends the input.
  }
}
