/** Runs and lists servers outside a cluster. */
import { buildCatalog, type Catalog } from '../../mcp/routing/catalog.ts'
import type { ConfiguredServer } from '../../model/server/configured-server.ts'
import type { NodeId, ServerName } from '../../model/ids.ts'
import type { Naming } from '../../model/server/naming.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Replica } from '../../model/server/replica.ts'
import type { LocalReplicas } from '../../replica/local-replicas.ts'
import type { ReplicaStatus } from '../../replica/model.ts'
import type { ReplicaOptions } from '../../replica/replica.ts'
import { standalone, type ReplicaSpec } from '../../replica/spec.ts'

export const localNode = 'local' as NodeId

export type ServerSetOptions = {
  readonly replicas: (onStatus: ReplicaOptions['onStatus']) => LocalReplicas
  readonly naming?: Naming | undefined
  readonly onChange: () => void
}

/**
 * Servers that no cluster knows of: those of a proxy, of `connectServers`, or of one session. They are run and listed
 * by the same code as on a node. But their status records, which a node would publish to the cluster, stay in this
 * object.
 */
export class ServerSet {
  readonly replicas: LocalReplicas
  readonly #options: ServerSetOptions
  readonly #servers = new Map<ServerName, { server: ConfiguredServer; started: PromiseWithResolvers<string | null> }>()
  readonly #records = new Map<ServerName, Replica>()
  #catalog: Catalog | undefined
  #isStopped = false

  constructor(options: ServerSetOptions) {
    this.#options = options
    this.replicas = options.replicas((name, status) => this.#record(name, status))
  }

  get catalog(): Catalog {
    return (this.#catalog ??= buildCatalog(this.records, this.#options.naming))
  }

  get records(): Replica[] {
    return [...this.#records.values()]
  }

  /** Rejects if the first attempt fails. The replica keeps trying until the set is stopped. */
  async start(server: ConfiguredServer, links?: ReplicaSpec['links']): Promise<void> {
    const started = Promise.withResolvers<string | null>()
    this.#servers.set(server.name, { server, started })
    const spec = { ...standalone(server), links }
    this.replicas.of(server.name).command({ kind: 'run', spec, gate: null, idleMs: null })
    const problem = await started.promise
    if (problem !== null) throw new OperatingError('server-failed', problem)
  }

  stop(): Promise<void> {
    this.#isStopped = true
    for (const [name, { started }] of this.#servers) started.resolve(`server ${name} was stopped while it started`)
    return this.replicas.stop()
  }

  #record(name: ServerName, status: ReplicaStatus): void {
    const known = this.#servers.get(name)
    if (known === undefined || this.#isStopped) return
    const { priority, whenUnavailable, groups, link } = known.server
    const transport = link.kind === 'http' ? 'http' : 'stdio'
    const record = {
      node: localNode,
      generation: 0,
      server: name,
      transport,
      priority,
      whenUnavailable,
      groups,
    } as const
    this.#records.set(name, { ...record, ...status })
    this.#catalog = undefined
    this.#options.onChange()
    if (status.status !== 'starting') known.started.resolve(status.status === 'ready' ? null : status.reason)
  }
}
