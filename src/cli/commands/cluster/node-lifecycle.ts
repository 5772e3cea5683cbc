/** `quorate node drain|leave|remove|replace`. By default, each waits for completion and reports the result. */
import { Option } from 'commander'
import { pause } from '../../../std/pause.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ApiClient } from '../../../api/client/client.ts'
import {
  nodeList,
  nodeDrain,
  nodeUndrain,
  nodeLeave,
  nodeRemove,
  nodeReplace,
  raftStatus,
} from '../../../features/cluster/membership/operations.ts'
import { clusterStatus } from '../../../features/observability/status/operations.ts'
import type { MemberView } from '../../../features/cluster/membership/schemas.ts'
import { fieldText, objectOf } from '../../client.ts'
import { onward, type NodeOptions } from '../../command.ts'
import { selfWithoutKey } from '../../machine-login.ts'
import type { Invocation, Verb } from '../../node-command.ts'
import { oneLine, say, type Terminal } from '../../printers/terminal.ts'
import { announceDrainPlan, printDrainPlan } from '../../printers/drain-plan.ts'
import type { Consent } from '../../question.ts'
import { warnOfDeparture } from './config-cluster.ts'
import { confirmLostData, warnOfFailedMoves } from './drain-warnings.ts'

type LeaveOptions = NodeOptions & Consent & { readonly dryRun?: boolean; readonly force?: boolean }
type DrainOptions = LeaveOptions & { readonly cancel?: boolean; readonly wait?: boolean }

const dryRunHelp = 'only show which servers would move, become unavailable or lose data'
const yesHelp = "do not ask if a server's data would stay behind"
const forceHelp = 'finish at node.drainTimeoutMs, even if a server then has no replica'

export function addNodeLifecycle(verb: Verb): void {
  verb('drain <id>', 'stop sending new work to a node and let its calls finish', drain)
    .option('--dry-run', dryRunHelp)
    .option('--yes', yesHelp)
    .option('--force', forceHelp)
    .addOption(new Option('--cancel', 'cancel the drain and return the node to service').conflicts(['dryRun', 'force']))
    .option('--no-wait', 'do not wait for the drain to finish')
  verb('leave [id]', 'drain a node, remove it and stop it (default: the node at --url)', leave)
    .option('--dry-run', dryRunHelp)
    .option('--yes', yesHelp)
    .option('--force', `${forceHelp}, or stored data has too few copies`)
  verb('remove <id>', 'remove a permanently failed node', remove)
    .option('--dry-run', 'only name the settings that would end with it')
    .option('--force', 'remove the node even if it may be alive, or may hold a needed copy of stored data')
  verb('replace <id>', 'let a node that has lost its disk return under its id', replace).option(
    '--force',
    'replace the node even if it may be alive, or may hold a needed copy of stored data',
  )
}

async function drain({ terminal, client, options, report }: Invocation<DrainOptions>, id: string): Promise<void> {
  if (options.dryRun === true)
    return report(await client.call(nodeDrain, { id, dryRun: true }), (plan) => printDrainPlan(terminal, plan.id, plan))
  const isAwaited = options.wait !== false
  if (options.cancel === true) {
    const body = await client.call(nodeUndrain, { id })
    const how = isAwaited ? await servesAgain(terminal, client, id) : `the drain of ${id} is cancelled`
    return report(body, `${how}; next: ${onward(terminal, options, 'node list')}`)
  }
  const input = { id, force: options.force }
  if (!options.yes) await confirmLostData(terminal, await client.call(nodeDrain, { ...input, dryRun: true }))
  const body = await client.call(nodeDrain, input)
  announceDrainPlan(terminal, body)
  const again = onward(terminal, options, `node drain ${id} --cancel`)
  if (!isAwaited) return report(body, `${id} is draining; to cancel: ${again}`)
  say(terminal, `${id} is draining; waiting for its servers to move and its calls to finish`)
  const progress = new DrainRequest({
    id,
    what: 'drain',
    terminal,
    next: (words) => onward(terminal, options, words),
  })
  await until(terminal, client, (members) => {
    const member = members.find((each) => each.id === id)
    if (member === undefined || member.status === 'left') throw refused(`${id} stopped before the drain finished`)
    progress.check(member)
    return member.draining === 'drained'
  })
  await warnOfFailedMoves(terminal, client, body)
  const text = `${id} is drained and stays drained across restarts; next: stop or upgrade it, or ${again}`
  return report(body, text)
}

/** Returns the message to print. A node that is down serves again when it is started. */
async function servesAgain(terminal: Terminal, client: ApiClient, id: string): Promise<string> {
  let how = `${id} is back in service`
  const askedAtMs = performance.now()
  await until(terminal, client, (members) => {
    const member = countedOf(members, id)
    if (member === undefined) throw refused(`${id} has already left; it is too late to cancel`)
    if (member.status === 'dead' || member.status === 'left') {
      how = `${id} is down and will return to service when restarted`
      return true
    }
    if (member.draining === 'no') return true
    if (performance.now() - askedAtMs > unacknowledgedMsMax)
      throw refused(`${id} is not back in service yet: ${unheard}`)
    return false
  })
  return how
}

/** If the CLI is connected to the leaving node, another node confirms that it has left. */
async function leave(
  { terminal, client, options, report }: Invocation<LeaveOptions>,
  given: string | undefined,
): Promise<void> {
  if (given === undefined && client.hasSeveralUrls)
    throw new OperatingError('bad-request', 'several node URLs are set; name the node that should leave: node leave ID')
  const { node: asked } = await client.call(clusterStatus, {})
  const id = given ?? asked
  const before = (await client.call(nodeList, {})).members
  await warnOfDeparture(terminal, client, { id })
  if (options.dryRun === true)
    return report(await client.call(nodeLeave, { id, dryRun: true }), (plan) => printDrainPlan(terminal, plan.id, plan))
  const input = { id, force: options.force }
  if (!options.yes) await confirmLostData(terminal, await client.call(nodeLeave, { ...input, dryRun: true }))
  const body = await client.call(nodeLeave, input)
  announceDrainPlan(terminal, body)
  say(terminal, `${id} is draining and will leave when its calls finish`)
  const others = before.filter((each) => each.id !== id && each.status === 'alive')
  const witness = asked === id ? witnessOf(client, others) : client
  const progress = new DrainRequest({
    id,
    what: 'leave',
    terminal,
    next: (words) => onward(terminal, witness, words),
  })
  try {
    await until(terminal, witness, (members) => {
      const member = countedOf(members, id)
      if (member !== undefined) progress.check(member)
      return member === undefined
    })
    await warnOfFailedMoves(terminal, witness, body)
    const rest = await restOf(witness)
    const text = `${id} has left and is shutting down; ${rest}; next: ${terminal.self} node list --url ${witness.url}`
    report(body, text)
  } catch (error) {
    // The key of this machine ends with its member, so the others refuse it once the node has left.
    if (!hasMachineKeyEnded(terminal, error) || asked !== id) throw error
    report(body, `${id} has left and is shutting down; this machine's admin key has ended with it`)
  } finally {
    if (witness !== client) await witness.close()
  }
}

function hasMachineKeyEnded({ machineLogin }: Terminal, error: unknown): boolean {
  return machineLogin !== undefined && error instanceof OperatingError && error.code === 'unauthenticated'
}

/** The member, or undefined once it has left Raft. Gossip still lists such a node for a few seconds. */
function countedOf(members: readonly MemberView[], id: string): MemberView | undefined {
  return members.find((each) => each.id === id && each.raft !== 'none')
}

/** A client for another member, which can confirm that the node has left. `client` if none has an address. */
function witnessOf(client: ApiClient, others: readonly MemberView[]): ApiClient {
  const [http] = others.map((each) => fieldText(objectOf(each.addresses), 'http')).filter((each) => each !== '-')
  if (http === undefined) return client
  return client.at(http)
}

async function remove({ terminal, client, options, report }: Invocation<LeaveOptions>, id: string): Promise<void> {
  await warnOfDeparture(terminal, client, { id })
  if (options.dryRun === true) return say(terminal, `${id} was not removed`)
  const body = await client.call(nodeRemove, { id, force: options.force })
  let rest: string
  try {
    await until(terminal, client, (members) => !members.some((each) => each.id === id))
    rest = await restOf(client)
  } catch (error) {
    // The removal has succeeded. If it was that of this machine's node, it has revoked the key.
    if (!hasMachineKeyEnded(terminal, error)) throw error
    return report(body, `removed ${id}; this machine's admin key has ended`)
  }
  // In a cluster from `init`, a token alone would give a node without a certificate.
  const orInit = client.url.startsWith('https:')
    ? `; in a cluster from "init": ${selfWithoutKey(terminal)} init DIR --add-node HOST`
    : ''
  report(body, `removed ${id}; ${rest}; next, to replace it: ${onward(terminal, options, 'token create')}${orInit}`)
}

async function replace({ terminal, client, options, report }: Invocation<LeaveOptions>, id: string): Promise<void> {
  await warnOfDeparture(terminal, client, { id, isReplaced: true })
  const body = await client.call(nodeReplace, { id, force: options.force }, { timeoutMs: 30_000 })
  const token = onward(terminal, options, 'token create')
  const text = `the cluster awaits ${id}; start it with an empty data directory; if it lacks the current cluster secret, add --token-file with a token from: ${token}`
  // A node from `create` or `join` loses its certificate with its data.
  const orLink = client.url.startsWith('https:')
    ? `; in a cluster from "create", get a link instead: ${onward(terminal, options, `token create --replace ${id}`)}`
    : ''
  report(body, text + orLink)
}

/** The remaining members, as a phrase for a message. */
async function restOf(client: ApiClient): Promise<string> {
  const { voters: ids } = await client.call(raftStatus, {})
  return ids.length === 1 ? `${ids.join()} is the only voter now` : `the voters are ${ids.join(', ')} now`
}

/**
 * Follows a drain or leave request. It fails if the node dies, the request is cancelled, the node never sees it, or a
 * server cannot move.
 */
class DrainRequest {
  readonly #options: DrainRequestOptions
  readonly #reported = new Set<string>()
  #stuckSinceMs: number | null = null
  #wasSeen = false
  #acknowledgedAtMs = performance.now()

  constructor(options: DrainRequestOptions) {
    this.#options = options
  }

  check(member: MemberView): void {
    const { id, what, next } = this.#options
    const { status, draining } = member
    if (status === 'dead')
      throw refused(`${id} died before finishing its ${what}; to remove it: ${next(`node remove ${id}`)}`)
    // The queried node may not have applied the request yet.
    if (draining !== 'no') this.#wasSeen = true
    else if (this.#wasSeen) throw refused(`${id} is back in service: its ${what} was cancelled`)
    if (draining !== 'wanted') this.#acknowledgedAtMs = performance.now()
    else if (performance.now() - this.#acknowledgedAtMs > unacknowledgedMsMax) {
      const back = next(`node drain ${id} --cancel`)
      throw refused(`${id} has not received the request to ${what}: ${unheard}; to cancel: ${back}`)
    }
    this.#followServers(member.drainWaitsFor ?? [])
    if (member.leaveWaitsFor !== undefined) this.#report(oneLine(`waiting to ${member.leaveWaitsFor}`))
  }

  #report(line: string): void {
    if (!this.#reported.has(line)) say(this.#options.terminal, line)
    this.#reported.add(line)
  }

  #followServers(holds: NonNullable<MemberView['drainWaitsFor']>): void {
    const { id, what, next } = this.#options
    const lineOf = ({ server, reason }: (typeof holds)[number]): string => oneLine(`server ${server}: ${reason}`)
    for (const line of holds.filter(({ isStuck }) => !isStuck).map(lineOf)) this.#report(line)
    // The other moves end first, so that the error names every server that has failed.
    const isStuck = holds.length > 0 && holds.every((hold) => hold.isStuck)
    this.#stuckSinceMs = isStuck ? (this.#stuckSinceMs ?? performance.now()) : null
    if (this.#stuckSinceMs === null || performance.now() - this.#stuckSinceMs < stuckMsMin) return
    const again = next(`node ${what} ${id}`)
    const ways = `to try again: ${again}; to finish anyway: ${next(`node ${what} ${id} --force`)}; to cancel: ${next(`node drain ${id} --cancel`)}`
    throw refused(`${id} cannot finish its ${what}, and keeps serving: ${holds.map(lineOf).join('; ')}; ${ways}`)
  }
}

type DrainRequestOptions = {
  readonly id: string
  readonly what: 'drain' | 'leave'
  readonly terminal: Terminal
  /** Builds a suggested command from its arguments. */
  readonly next: (words: string) => string
}

/**
 * How long the moves must be stuck before the command fails. They look stuck for a moment between two steps of the
 * planner, or while a peer link is reopened.
 */
const stuckMsMin = 2000
const unacknowledgedMsMax = 10_000
const unheard = 'the request is still pending; run "quorate status" on that node to find the cause, such as a full disk'

function refused(message: string): OperatingError {
  return new OperatingError('change-refused', message)
}

/** Polls the members. A node that does not answer is asked again. */
async function until(
  terminal: Terminal,
  client: ApiClient,
  isDone: (members: readonly MemberView[]) => boolean,
): Promise<void> {
  for (let failures = 0; ;) {
    try {
      if (isDone((await client.call(nodeList, {})).members)) return
      failures = 0
    } catch (error) {
      failures += 1
      const isSilent = error instanceof OperatingError && error.code === 'timeout'
      if (!isSilent || failures === failuresMax) throw error
    }
    await pause(everyMs, { signal: terminal.interrupted })
  }
}

const failuresMax = 10
const everyMs = 200
