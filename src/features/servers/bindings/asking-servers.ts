/**
 * Remembers which shared servers have asked a question, so that every node gives each of their users a process, also
 * after a restart or a move. No call waits for the record: it applies on this node at once, and is replicated in the
 * background. It ends when its server is removed.
 */
import type { AskingServers } from '../../../mcp/upstream/server/answering-processes.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import type { questionsState } from './state.ts'

export type AskingServersOptions = LoopPorts & {
  readonly state: ModuleHandle<typeof questionsState>
  readonly registry: { readonly entries: ReadonlyMap<string, unknown>; onChange(listener: () => void): unknown }
}

export class StoredAskingServers implements AskingServers {
  readonly #options: AskingServersOptions
  /** The servers that have asked on this node, and that the cluster has not recorded yet. */
  readonly #unsent = new Set<string>()
  readonly #replication: ReconcileLoop

  constructor(options: AskingServersOptions) {
    this.#options = options
    this.#replication = new ReconcileLoop(() => this.#replicate(), options)
    options.registry.onChange(() => this.#forgetRemoved())
  }

  has(server: string): boolean {
    return this.#unsent.has(server) || this.#options.state.tables.servers.has(server)
  }

  add(server: string): void {
    if (this.has(server)) return
    this.#options.log.info('upstream-asks-questions', { server })
    this.#unsent.add(server)
    this.#replication.runNow()
  }

  stop(): void {
    this.#replication.stop()
  }

  #forgetRemoved(): void {
    for (const server of this.#unsent) if (!this.#options.registry.entries.has(server)) this.#unsent.delete(server)
    if (this.#removed().length > 0) this.#replication.trigger()
  }

  #removed(): string[] {
    const { state, registry } = this.#options
    return state.tables.servers.keys().filter((server) => !registry.entries.has(server))
  }

  async #replicate(): Promise<void> {
    const { state } = this.#options
    for (const server of this.#unsent) if (await state.propose('add', server)) this.#unsent.delete(server)
    if (this.#removed().length === 0) return
    // This node may be replaying an old removal of a server that has been added again.
    await state.barrier()
    await Promise.all(this.#removed().map((server) => state.propose('forget', server)))
  }
}
