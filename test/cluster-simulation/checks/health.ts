/**
 * The health verdict agrees with what has really happened to the machines. It names every member that is down, and no
 * problem that is over. A node needs some time to notice either, so each check allows for that.
 */
import { adminKey, type Cluster } from '../world/cluster.ts'
import type { Machine } from '../world/machine.ts'

/** A machine that loses power sends nothing. Only a timeout reveals that. */
const noticeMs = 10_000
/** Until the links are open again, and gossip has spread the news. */
const recoveryMs = 20_000
const sampleMs = 200

/** When each machine was last seen running, and when it was last seen stopped, frozen or starting. */
export class MachineRecord {
  readonly #cluster: Cluster
  readonly #upAt = new Map<string, number>()
  readonly #downAt = new Map<string, number>()
  #isStopped = false

  constructor(cluster: Cluster) {
    this.#cluster = cluster
    void this.#watch()
  }

  stop(): void {
    this.#isStopped = true
  }

  /** Whether its process has not run at all in that time. */
  isDownFor(id: string, ms: number): boolean {
    return this.#downAt.has(id) && (this.#upAt.get(id) ?? Infinity) < this.#cluster.time.elapsed - ms
  }

  isUpFor(id: string, ms: number): boolean {
    return this.#upAt.has(id) && (this.#downAt.get(id) ?? -Infinity) < this.#cluster.time.elapsed - ms
  }

  sample(): void {
    const { network, time } = this.#cluster
    for (const id of network.hosts.keys()) {
      const { process, node } = this.#cluster.machine(id)
      const runs = process?.state === 'running'
      if (runs) this.#upAt.set(id, time.elapsed)
      if (!runs || node === null) this.#downAt.set(id, time.elapsed)
    }
  }

  async #watch(): Promise<void> {
    for (; !this.#isStopped; await this.#cluster.time.sleep(sampleMs)) this.sample()
  }
}

export type Truth = {
  readonly cluster: Cluster
  readonly machines: MachineRecord
  /** Whether the machine was joining or leaving, or all were slow, at some point since that time. */
  readonly wasUnsettled?: (id: string, since: number) => boolean
  /** Whether the leader may have handed over since that time. */
  readonly mayHaveElected?: (since: number) => boolean
  /** Whether the machine was told to drain or to stop, at some point since that time. */
  readonly mayBeClosed?: (id: string, since: number) => boolean
}

/** The false statements of one answer to `GET /v1/status`. */
export function falseVerdicts(truth: Truth, { node: observer, verdict, members }): string[] {
  if (verdict === undefined) return []
  const { cluster, machines, wasUnsettled, mayHaveElected, mayBeClosed } = truth
  machines.sample()
  const since = cluster.time.elapsed - recoveryMs
  const ids = cluster.machines.map(({ id }) => id)
  const isCalm = (id: string): boolean =>
    machines.isUpFor(id, recoveryMs) &&
    wasUnsettled?.(id, since) !== true &&
    ids.every((other) => !cluster.network.wasCutSince(id, other, since))
  const critical = verdict.problems.filter(({ severity }) => severity === 'critical')
  const found: string[] = []

  const isWatchful = machines.isUpFor(observer, noticeMs)
  const down = ids.filter((id) => machines.isDownFor(id, noticeMs) && wasUnsettled?.(id, since) !== true)
  for (const id of isWatchful ? down : []) {
    if (verdict.state === 'healthy') found.push(`${id} is down`)
    else if (!critical.some(({ kind, subject }) => kind === 'node' && subject === id)) found.push(`it omits ${id}`)
  }
  const hasOtherVoter = members.some(({ id, raft }) => id !== observer && ['leader', 'voter'].includes(raft))
  if (
    isWatchful &&
    down.length === ids.length - 1 &&
    ids.length > 2 &&
    hasOtherVoter &&
    verdict.state !== 'unavailable'
  )
    found.push('all other nodes are down')

  for (const { kind, subject, message } of critical) {
    const involved = { node: [subject], link: subject.split('/').slice(0, 2), cluster: ids }[kind]
    // Nodes that lack stored data are the business of the alert's own check.
    if (involved === undefined || /stored value/.test(message)) continue
    if (/refuses calls and writes/.test(message) && subject === observer && mayBeClosed?.(observer, since) === true)
      continue
    if (kind === 'cluster' && mayHaveElected?.(since) === true) continue
    // A node learns of others through the rest of the cluster too, for example that a link works again.
    if ([observer, ...(kind === 'link' ? ids : involved)].every(isCalm)) found.push(`"${message}" is over`)
  }
  if ((verdict.state === 'healthy') !== (critical.length === 0)) found.push('its state contradicts its problems')
  return found.map((why) => `${observer} says "${verdict.summary}", but ${why}`)
}

/**
 * Compares a node's verdict with what a client gets from that node: a write, and a correct call of each tool. Use it
 * once things have settled. `hasFault` says whether something is down or full that a client need not notice.
 */
export async function verdictAgainstClient(
  cluster: Cluster,
  machine: Machine,
  { tools = [], hasFault = false }: { tools?: readonly string[]; hasFault?: boolean } = {},
): Promise<string[]> {
  const send = (route: string, body?: unknown) => cluster.send(adminKey, route, body, { machine })
  const { verdict } = (await send('GET /status')).body
  const write = await send(`PUT /kv/probe-${machine.id}`, 1)
  const calls = await Promise.all(tools.map((tool) => send(`POST /tools/${tool}/call`, {})))
  const failedCall = calls.find(({ status }) => status !== 200)
  const isWritten = write.status >= 200 && write.status < 300
  const found = [
    !isWritten && verdict.state !== 'unavailable' && `a write gets ${write.text}`,
    isWritten && verdict.state === 'unavailable' && 'a write succeeds',
    failedCall && verdict.state === 'healthy' && `a call gets ${failedCall.text}`,
    hasFault && verdict.state === 'healthy' && 'something is down or full',
    !hasFault && !failedCall && verdict.state === 'degraded' && 'nothing is wrong',
  ]
  return found.filter(Boolean).map((why) => `${machine.id} says "${verdict.summary}", but ${String(why)}`)
}
