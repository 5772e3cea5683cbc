import type { Clock } from '../../../std/clock.ts'
import type { Random } from '../../../std/random.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { Offer } from '../../../model/server/offer.ts'
import type { Command } from '../../cluster-state/command.ts'
import type { CommandResult } from '../../../state/machine/result.ts'
import type { Member } from '../../../model/cluster/member.ts'
import type { Replica } from '../../../model/server/replica.ts'
import type { StateReader } from '../../cluster-state/reader.ts'
import type { Log } from '../../../std/log/log.ts'
import { CommandReconciler } from '../../../state/command-reconciler.ts'
import { coalescingMs } from './coalescing.ts'

/** Reconciles the cluster's record of this node (its directory entry and replicas) with the local state. */
export class Publisher {
  readonly #options: PublisherOptions
  readonly #replicas = new Map<ServerName, Replica>()
  readonly #reconciler: CommandReconciler
  /** The servers whose first record the last pass held back. */
  #held = new Set<ServerName>()
  #awaitsRegistration = false

  constructor(options: PublisherOptions) {
    this.#options = options
    this.#reconciler = new CommandReconciler({
      ...options,
      differences: () => this.#differences(),
      batchMax,
      restMs: () => coalescingMs(this.#replicas.size),
    })
  }

  /** Whether this process is registered, or cannot be because disks are full. */
  get isDone(): boolean {
    const { state, member } = this.#options
    const { node, generation } = member
    const isKnown = state.members().some((known) => known.node === node && known.generation === generation)
    return isKnown || this.#reconciler.isDiskFull
  }

  /** Sets the desired record for one of this node's servers. */
  setReplica(replica: Replica): void {
    // Round-trip through UTF-8, as the log does. A split surrogate pair would never equal its stored form.
    const reason = Buffer.from(replica.reason.slice(0, reasonLengthMax)).toString()
    this.#replicas.set(replica.server, { ...replica, reason })
    this.trigger()
  }

  /** Call after a change of the state, or when a leader appears. */
  trigger(): void {
    this.#reconciler.trigger()
  }

  retryRegistration(): void {
    if (this.#awaitsRegistration) this.trigger()
  }

  /**
   * Marks this node as down, waiting at most `timeoutMs` (0 skips it), and stops proposing. Earlier proposals are
   * applied first.
   */
  async stop(timeoutMs: number): Promise<void> {
    this.#reconciler.stop()
    if (timeoutMs === 0) return
    const { member, propose } = this.#options
    const { node, generation } = member
    // Best effort: without a leader, the next one marks this node as down once gossip reports it dead.
    await propose({ kind: 'member-down', node, generation }, timeoutMs).catch(() => undefined)
  }

  #differences(): Command[] {
    const { state, member, servers } = this.#options
    const { node } = member
    const agreed = state.members().find((other) => other.node === node)
    const isRegistered = sameValue(agreed, member)
    this.#awaitsRegistration = !isRegistered && this.#options.mayRegister?.() === false
    if (this.#awaitsRegistration) return []
    // Propose it alone: the records of earlier generations are all visible only once it is applied.
    if (!isRegistered) return [{ kind: 'member-set', member }]
    for (const server of this.#replicas.keys()) if (!servers.has(server)) this.#replicas.delete(server)
    const published = state.replicasByServer()
    const gone = [...published.values()]
      .flatMap((byNode) => byNode.get(node) ?? [])
      .filter(({ server }) => !servers.has(server))
    const held = this.#held
    this.#held = new Set()
    return [
      ...gone.map(({ generation, server }) => ({ kind: 'replica-delete', node, generation, server }) as const),
      ...[...this.#replicas.values()].flatMap((replica) => {
        const before = published.get(replica.server)?.get(node)
        if (before === undefined && !held.has(replica.server) && this.#holdsBack(replica)) return []
        const wanted = this.#remembering(replica, before)
        if (before === undefined || !sameValue(before, wanted))
          return [{ kind: 'replica-set', replica: wanted } as const]
        // Later passes then compare by identity.
        this.#replicas.set(replica.server, before)
        return []
      }),
    ]
  }

  /**
   * Among many servers, a first record waits one pass while its replica starts. Most are ready by then, which saves an
   * entry.
   */
  #holdsBack({ server, status }: Replica): boolean {
    if (status !== 'starting' || coalescingMs(this.#replicas.size) === 0) return false
    this.#held.add(server)
    this.trigger()
    return true
  }

  /**
   * While a replica has no lists of its own (`offer`), the last published tools, prompts and resources stay. They are
   * filtered again, because the server's filters may have changed.
   */
  #remembering(replica: Replica, before: Replica | undefined): Replica {
    if (replica.offer !== null || before === undefined || before.offer === null) return replica
    const remembered = { ...replica, offer: this.#options.servers.allowed(replica.server, before.offer) }
    this.#replicas.set(replica.server, remembered)
    return remembered
  }
}

export type PublisherOptions = {
  readonly member: Member
  /** Nothing is published while it returns false. Call `retryRegistration` when that may have changed. */
  readonly mayRegister?: () => boolean
  readonly state: StateReader
  /** The servers configured here, whether or not they are published yet, and the filter for their listings. */
  readonly servers: { has(server: ServerName): boolean; allowed(server: ServerName, offer: Offer): Offer }
  readonly propose: (command: Command, timeoutMs: number) => Promise<CommandResult>
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

/** How much of a server's failure message is replicated. */
const reasonLengthMax = 500
/** Each batch that is applied makes every node notify its clients, so changes are proposed together. */
const batchMax = 512
