import type { Clock } from '../../../std/clock.ts'
import type { Random } from '../../../std/random.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { Offer } from '../../../model/offer.ts'
import type { Command } from '../../cluster-state/command.ts'
import type { CommandResult } from '../../../state/machine/result.ts'
import type { Member } from '../../../model/member.ts'
import type { Replica } from '../../../model/replica.ts'
import type { StateReader } from '../../cluster-state/reader.ts'
import type { Log } from '../../../std/log/log.ts'
import { CommandReconciler } from '../../../state/command-reconciler.ts'
import { coalescingMs } from './coalescing.ts'

/** Brings what the cluster knows of this node (its directory entry, its replicas) to what is true here. */
export class Publisher {
  readonly #options: PublisherOptions
  readonly #replicas = new Map<ServerName, Replica>()
  readonly #reconciler: CommandReconciler

  constructor(options: PublisherOptions) {
    this.#options = options
    this.#reconciler = new CommandReconciler({
      ...options,
      differences: () => this.#differences(),
      batchMax,
      restMs: () => coalescingMs(this.#replicas.size),
    })
  }

  /** The cluster knows this process, or can not be told of it while disks are full. */
  get isDone(): boolean {
    const { state, member } = this.#options
    const { node, generation } = member
    const isKnown = state.members().some((known) => known.node === node && known.generation === generation)
    return isKnown || this.#reconciler.isDiskFull
  }

  /** What is to be known of one server of this node from now on. */
  setReplica(replica: Replica): void {
    // Through UTF-8, as the log keeps it: half a character would come back as another text, and differ for ever.
    const reason = Buffer.from(replica.reason.slice(0, reasonLengthMax)).toString()
    this.#replicas.set(replica.server, { ...replica, reason })
    this.trigger()
  }

  /** After a change of the state, or when a leader appears. */
  trigger(): void {
    this.#reconciler.trigger()
  }

  /**
   * Says that this node is down, for as long as `timeoutMs` at most (0: not at all), and proposes nothing afterwards. What was
   * proposed before comes into the state before this does.
   */
  async stop(timeoutMs: number): Promise<void> {
    this.#reconciler.stop()
    if (timeoutMs === 0) return
    const { member, propose } = this.#options
    const { node, generation } = member
    // Best effort: without a leader the next one says so, once gossip has missed this node.
    await propose({ kind: 'member-down', node, generation }, timeoutMs).catch(() => undefined)
  }

  #differences(): Command[] {
    const { state, member, servers } = this.#options
    const { node } = member
    const agreed = state.members().find((other) => other.node === node)
    // Alone: only when it is in the state is all there that earlier generations published.
    if (!sameValue(agreed, member)) return [{ kind: 'member-set', member }]
    for (const server of this.#replicas.keys()) if (!servers.has(server)) this.#replicas.delete(server)
    const own = state.replicas().filter((replica) => replica.node === node)
    const published = new Map(own.map((replica) => [replica.server, replica]))
    const gone = own.filter(({ server }) => !servers.has(server))
    return [
      ...gone.map(({ generation, server }) => ({ kind: 'replica-delete', node, generation, server }) as const),
      ...[...this.#replicas.values()].flatMap((replica) => {
        const before = published.get(replica.server)
        const wanted = this.#remembering(replica, before)
        if (before === undefined || !sameValue(before, wanted))
          return [{ kind: 'replica-set', replica: wanted } as const]
        // Later passes then compare by identity.
        this.#replicas.set(replica.server, before)
        return []
      }),
    ]
  }

  /** The last published listings stand until the server is ready again. Its filters may have changed since. */
  #remembering(replica: Replica, before: Replica | undefined): Replica {
    if (replica.offer !== null || before === undefined || before.offer === null) return replica
    const remembered = { ...replica, offer: this.#options.servers.allowed(replica.server, before.offer) }
    this.#replicas.set(replica.server, remembered)
    return remembered
  }
}

export type PublisherOptions = {
  readonly member: Member
  readonly state: StateReader
  /** Those that are configured here, whether or not anything was said of them yet, and what clients may see of an offer. */
  readonly servers: { has(server: ServerName): boolean; allowed(server: ServerName, offer: Offer): Offer }
  readonly propose: (command: Command, timeoutMs: number) => Promise<CommandResult>
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

/** Of what servers say when they fail, so much is replicated. */
const reasonLengthMax = 500
/** Each batch that is applied makes every node rebuild its catalog, so changes are proposed together. */
const batchMax = 512
