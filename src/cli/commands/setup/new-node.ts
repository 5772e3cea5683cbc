/** What `create` and `join` have in common: their options, and how the new node is started. */
import { readFileSync } from 'node:fs'
import { Option } from 'commander'
import { clusterCertificateFile } from '../../../config/cluster-certificate.ts'
import { nodeReady } from '../../../features/observability/status/operations.ts'
import { rootOf } from '../../../features/security/invitations/certificates.ts'
import { formatAddress, isLoopbackHost, isWildcardHost, parseAddress, type Address } from '../../../model/addresses.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { isFutureCertificateError } from '../../../net/http-client/future-certificate.ts'
import { connectOnce } from '../../../net/peers/connect-once.ts'
import { pause } from '../../../std/pause.ts'
import { clientAt } from '../../client.ts'
import type { CommandContext } from '../../command.ts'
import { exitCodes, type ExitCode } from '../../exit-codes.ts'
import { becomeOwner } from '../../offline/owner.ts'
import { servicePlace } from '../../offline/stopped-node.ts'
import { say, shellWord, warn, type Terminal } from '../../printers/terminal.ts'
import { counted } from '../../../std/text/plural.ts'
import { usualDir, type Place } from './place.ts'
import { checkStillRunning, startService, startServiceCommand } from './service.ts'
import { runNode, type StartNode } from './start.ts'
import { adminSelf } from '../../machine-login.ts'

export type NewNode = {
  readonly id: string
  readonly host: string
  readonly port: number
  /** Where it listens, if its file may have been edited. */
  readonly listen?: Address
  /** The addresses at which it looks for the other members. */
  readonly peers?: readonly string[]
  /** Only a certificate from the cluster's CA is valid on loopback, so this command cannot ask such a node. */
  readonly hasOwnCertificate?: boolean
}

export const dirHelp = `directory for the node's files (default: ${usualDir}; with --service, ${servicePlace.dir})`
/** A node that has not said anything by then gets a line about what it waits for. */
const patienceMs = 10_000
/** After this long without progress, the command checks what the node must be able to reach. */
const stallMs = 30_000
const answerMs = 5000
const pollMs = 200

export function serviceOption(): Option {
  return new Option('--service', 'install and start a systemd service, instead of running in the foreground')
}

export function portOption(): Option {
  return new Option('--port <port>', 'HTTP port; the peer and Raft listeners use the next two (default: 6270)')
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
  return `the cluster is not redundant yet: add ${counted(missing, 'more machine')} to survive the loss of one`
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
  leaveRoot(terminal, place)
  // The arguments may hold a link, which other users could read for as long as the node runs.
  process.title = 'quorate start'
  return runNode(context, { config: place.configFile }, startNode, async (stopped) => {
    if (await announce(terminal, launched, stopped))
      say(terminal, `the node runs until you press Ctrl-C; to start it again: ${startCommand(terminal, place)}`)
  })
}

/** A node that ran as root in another user's folders would follow that user's links, and run that user's servers. */
function leaveRoot(terminal: Terminal, { dir, dataDir, owners }: Place): void {
  if (owners.dataDir === null) return
  const { uid } = owners.dataDir
  if (owners.dir?.uid !== uid)
    return warn(
      terminal,
      `the node runs as root, although the user with id ${uid} can change ${dataDir}; give ${dir} to that user, and start the node as that user`,
    )
  process.env['HOME'] = becomeOwner(owners.dataDir) ?? dir
  say(terminal, `the node runs as the user with id ${uid}, who owns ${dir}`)
}

/** Waits for the node of a service that has started. */
export async function awaitService(terminal: Terminal, launched: Launch): Promise<ExitCode> {
  const since = Date.now()
  if (await announce(terminal, launched, terminal.interrupted, () => checkStillRunning(since))) return exitCodes.done
  say(terminal, `stopped waiting for the node; to go on: ${startServiceCommand}`)
  return exitCodes.failed
}

/**
 * Waits until the node is ready, unless it has its own certificate, and tells the user. Returns false if the wait is
 * interrupted. There is no time limit, because catching up with a large cluster can take long. `onNoAnswer` may end the
 * wait by throwing.
 */
async function announce(
  terminal: Terminal,
  { place, node, sayNext }: Launch,
  stopped: AbortSignal,
  onNoAnswer?: () => Promise<void>,
): Promise<boolean> {
  if (node.hasOwnCertificate === true) {
    say(
      terminal,
      `node ${node.id} has started; "${adminSelf(terminal, place.isService)} status" shows when it is ready`,
    )
    return true
  }
  const quietUntil = performance.now() + patienceMs
  let [shown, last, stalledAt] = ['', '', Infinity]
  let futureCaAdvice: string | undefined
  for (; !stopped.aborted; await pause(pollMs, { signal: stopped })) {
    const reason = await whyNotReady(terminal, place, node).catch(async (error: unknown) => {
      await onNoAnswer?.()
      // This advice quotes the clock, so only its first text is kept, or it would be shown at every attempt.
      if (isFutureCertificateError(error)) return (futureCaAdvice ??= describeError(error))
      // Any other advice of the error is for commands that take --url.
      const cause = error instanceof OperatingError && error.code === 'timeout' ? error.cause : undefined
      return cause === undefined
        ? describeError(error)
        : `no answer at ${localAddressOf(node)}: ${describeError(cause)}`
    })
    if (reason === null) {
      say(terminal, `node ${node.id} is ready, and serves MCP at ${urlOf(node)}/mcp`)
      sayNext()
      return true
    }
    if (reason !== shown && performance.now() > quietUntil)
      warn(terminal, `the node is not ready yet: ${(shown = reason)}`)
    if (reason !== last) [last, stalledAt] = [reason, performance.now() + stallMs]
    if (performance.now() < stalledAt) continue
    stalledAt = Infinity
    await reportObstacles(terminal, place, node)
  }
  return false
}

/**
 * Tests the ports that a stalled node needs. An unreachable member gets a warning, because it may still start. An
 * unreachable service on this machine is an error, because the command would wait forever.
 */
async function reportObstacles(terminal: Terminal, { isService }: Place, node: NewNode): Promise<void> {
  const [own, ...ofPeers] = await Promise.all([localAddressOf(node), ...(node.peers ?? [])].map(failureAt))
  const closed = ofPeers.filter((failure) => failure !== null)
  const ports = `allow ports ${node.port} to ${node.port + 2}`
  if (closed.length > 0)
    warn(
      terminal,
      `this machine cannot reach the members at ${closed.join(', ')}; check that they run, and that the firewalls ${ports} between the machines`,
    )
  if (!own) return
  const text = `the node runs, but this command cannot reach it at ${own}; ${ports} in this machine's firewall, also on loopback`
  if (isService) throw new OperatingError('connection-failed', `${text}, and run: ${startServiceCommand}`)
  warn(terminal, text)
}

async function failureAt(address: string): Promise<string | null> {
  const { host = '', port = 0 } = parseAddress(address) ?? {}
  const result = await connectOnce(host, port, answerMs)
  return 'failure' in result ? `${address} (${result.failure})` : null
}

function localAddressOf(node: NewNode): string {
  const { listen } = node
  const url = listen === undefined || isWildcardHost(listen.host) ? localUrlOf(listen ?? node) : urlOf(listen)
  return url.slice('https://'.length)
}

async function whyNotReady(terminal: Terminal, { dataDir }: Place, node: NewNode): Promise<string | null> {
  // A node that has missed a replacement of the CA changes its certificate while it catches up.
  const ca = rootOf(readFileSync(clusterCertificateFile(dataDir), 'utf8'))
  const client = clientAt(terminal, { urls: [`https://${localAddressOf(node)}`], ca })
  try {
    const { ready, reasons } = await client.call(nodeReady, {}, { acceptsFailingStatus: true, waitMs: answerMs })
    return ready ? null : reasons.join('; ')
  } finally {
    await client.close()
  }
}
