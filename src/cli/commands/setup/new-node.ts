/** What `create` and `join` have in common: where the node's files go, and how it is started. */
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { Option } from 'commander'
import { clusterCertificateFile } from '../../../config/cluster-certificate.ts'
import { nodeReady } from '../../../features/observability/status/operations.ts'
import { rootOf } from '../../../features/security/invitations/certificates.ts'
import { formatAddress, isLoopbackHost, isWildcardHost, type Address } from '../../../model/addresses.ts'
import { describeError } from '../../../model/operating-error.ts'
import { pause } from '../../../std/pause.ts'
import { clientAt } from '../../client.ts'
import type { CommandContext } from '../../command.ts'
import { usualFile } from '../../config-file.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { checkWritable, warnWithoutSandbox } from './machine-checks.ts'
import { checkService, checkStillRunning, servicePlace, startService, startServiceCommand } from './service.ts'
import { badUsage } from './setup-options.ts'
import { runNode, type StartNode } from './start.ts'

export type Place = {
  readonly dir: string
  readonly configFile: string
  readonly dataDir: string
  readonly isService: boolean
}

export type NewNode = {
  readonly id: string
  readonly host: string
  readonly port: number
  /** Where it listens, if its file may have been edited. */
  readonly listen?: Address
}

export const usualDir = 'quorate-node'
export const dirHelp = `directory for the node's files (default: ${usualDir}; with --service, ${servicePlace.dir})`
/** A node that has not said anything by then gets a line about what it waits for. */
const patienceMs = 10_000
const pollMs = 200

export function serviceOption(): Option {
  return new Option('--service', 'install and start a systemd service, instead of running in the foreground')
}

export function portOption(): Option {
  return new Option('--port <port>', 'HTTP port; the peer and Raft listeners use the next two (default: 6270)')
}

/** Also checks that this machine can run a node there. */
export function placeOf(terminal: Terminal, given: string | undefined, isService: boolean): Place {
  if (isService && given !== undefined && path.resolve(given) !== servicePlace.dir)
    throw badUsage(`a service keeps its files in ${servicePlace.dir} and ${servicePlace.dataDir}; omit the directory`)
  if (isService) checkService()
  const dir = isService ? servicePlace.dir : path.resolve(given ?? (isInNodeDir() ? '.' : usualDir))
  if (dir.includes('${')) throw badUsage('the path of the directory must not contain "${"; choose another')
  const dataDir = isService ? servicePlace.dataDir : path.join(dir, 'data')
  for (const each of [dir, dataDir]) checkWritable(each)
  warnWithoutSandbox(terminal)
  return { dir, configFile: path.join(dir, usualFile), dataDir, isService }
}

/** `quorate start` is run in a node's directory. There, `create` and `join` must not make a second node inside it. */
function isInNodeDir(): boolean {
  const hasFile = existsSync(usualFile)
  return hasFile && (path.basename(process.cwd()) === usualDir || existsSync(clusterCertificateFile('data')))
}

/** Only its owner can read the file, and a crash leaves either the old one or the new one. */
export function writePrivateFile(file: string, text: string): void {
  mkdirSync(path.dirname(file), { recursive: true, mode: 0o700 })
  writeFileSync(`${file}.new`, text, { mode: 0o600, flush: true })
  renameSync(`${file}.new`, file)
}

export function urlOf({ host, port }: Pick<NewNode, 'host' | 'port'>): string {
  return `https://${formatAddress({ host, port })}`
}

/** A machine behind NAT may not reach its own public address. */
export function localUrlOf({ host, port }: Pick<NewNode, 'host' | 'port'>): string {
  return urlOf({ host: isLoopbackHost(host) ? host : '127.0.0.1', port })
}

export function startCommand({ self }: Terminal, { isService, configFile }: Place): string {
  return isService ? startServiceCommand : `${self} start --config ${shellWord(configFile)}`
}

/** `voters` counts the running members that may vote. */
export function redundancyText(voters: number): string {
  if (voters >= 3)
    return 'the cluster has enough machines to survive the loss of one, once they vote; that takes a few seconds'
  const missing = 3 - voters
  return `the cluster is not redundant yet: add ${missing} more ${missing === 1 ? 'machine' : 'machines'} to survive the loss of one`
}

type Launch = { readonly place: Place; readonly node: NewNode; readonly sayNext: () => void }

/** Starts the node, and calls `sayNext` when it is ready. In the foreground, it resolves when the node has stopped. */
export async function launch(context: CommandContext, startNode: StartNode, launched: Launch): Promise<ExitCode> {
  const { terminal } = context
  const { place } = launched
  if (place.isService) {
    await startService(terminal)
    return awaitService(terminal, launched)
  }
  // The arguments may hold a link, which other users could read for as long as the node runs.
  process.title = 'quorate start'
  return runNode(context, { config: place.configFile }, startNode, async (stopped) => {
    if (await announce(terminal, launched, stopped))
      say(terminal, `the node runs until you press Ctrl-C; to start it again: ${startCommand(terminal, place)}`)
  })
}

/** Waits for the node of a service that has started. */
export async function awaitService(terminal: Terminal, launched: Launch): Promise<ExitCode> {
  const since = Date.now()
  if (await announce(terminal, launched, terminal.interrupted, () => checkStillRunning(since))) return exitCodes.done
  say(terminal, `stopped waiting for the node; to go on: ${startServiceCommand}`)
  return exitCodes.failed
}

/**
 * False if the wait is interrupted. Catching up with a large cluster has no time limit. `onNoAnswer` may end the wait by
 * throwing.
 */
async function announce(
  terminal: Terminal,
  { place, node, sayNext }: Launch,
  stopped: AbortSignal,
  onNoAnswer?: () => Promise<void>,
): Promise<boolean> {
  const quietUntil = performance.now() + patienceMs
  for (let shown = ''; !stopped.aborted; await pause(pollMs, { signal: stopped })) {
    const reason = await whyNotReady(terminal, place, node).catch(async (error: unknown) => {
      await onNoAnswer?.()
      return describeError(error)
    })
    if (reason === null) {
      say(terminal, `node ${node.id} is ready, and serves MCP at ${urlOf(node)}/mcp`)
      sayNext()
      return true
    }
    if (reason !== shown && performance.now() > quietUntil)
      warn(terminal, `the node is not ready yet: ${(shown = reason)}`)
  }
  return false
}

async function whyNotReady(terminal: Terminal, { dataDir }: Place, node: NewNode): Promise<string | null> {
  const { listen } = node
  const url = listen === undefined || isWildcardHost(listen.host) ? localUrlOf(listen ?? node) : urlOf(listen)
  // A node that has missed a replacement of the CA changes its certificate while it catches up.
  const ca = rootOf(readFileSync(clusterCertificateFile(dataDir), 'utf8'))
  const client = clientAt(terminal, { urls: [url], ca })
  try {
    const { ready, reasons } = await client.call(nodeReady, {}, { acceptsFailingStatus: true })
    return ready ? null : reasons.join('; ')
  } finally {
    await client.close()
  }
}
