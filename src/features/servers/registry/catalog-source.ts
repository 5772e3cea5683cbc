import { buildCatalog, CatalogBuilder } from '../../../mcp/routing/catalog.ts'
import type { AbsentServer, Catalog } from '../../../mcp/routing/catalog.ts'
import type { ReservedNames } from '../../../mcp/routing/reserved-names.ts'
import type { GroupDefinition } from '../../../model/server/group.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { Naming } from '../../../model/server/naming.ts'
import type { Replica } from '../../../model/server/replica.ts'
import type { StateReader } from '../../cluster-state/reader.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import type { Log } from '../../../std/log/log.ts'
import { coalescingMs } from './coalescing.ts'

/**
 * Supplies the catalog, which has the tools, prompts and resources of all servers. Changed servers are taken in when
 * the catalog is next read, so it is never behind the state. Listeners may compare whole lists, so in a large cluster
 * they are called at intervals that grow with its size. Collisions and unusable entries are logged once.
 */
export class CatalogSource {
  readonly #state: StateReader
  readonly #log: Log
  readonly #clock: Clock
  readonly #listeners = new Set<() => void>()
  readonly #builder: CatalogBuilder
  readonly #changedServers: () => readonly ServerName[]
  #local: readonly Replica[] = []
  #groups: ReadonlyMap<string, GroupDefinition> = new Map()
  #adminsOnly: ReadonlySet<ServerName> = new Set()
  #cooldown: Timer | null = null
  #isNotificationDue = false
  #reportTimer: Timer | null = null
  #version = -1
  #defined: () => Iterable<Defined> = () => []
  #catalog: Catalog = buildCatalog([])
  #reported: ReadonlySet<string> = new Set()

  constructor(state: StateReader, { naming, log, clock }: Readonly<{ naming: Naming; log: Log; clock: Clock }>) {
    this.#clock = clock
    this.#state = state
    this.#log = log
    this.#builder = new CatalogBuilder(naming)
    this.#changedServers = state.followReplicas()
  }

  current(): Catalog {
    if (this.#version !== this.#state.catalogVersion) {
      this.#version = this.#state.catalogVersion
      for (const server of this.#changedServers()) this.#update(server)
      const catalog = this.#builder.snapshot()
      const findAbsent: Catalog['findAbsent'] = (matches) => this.#findAbsent(catalog, matches)
      // A spread would merge the combined endpoints now.
      this.#catalog = Object.assign(
        catalog,
        { findAbsent },
        this.#adminsOnly.size > 0 && { adminsOnly: this.#adminsOnly },
      )
    }
    return this.#catalog
  }

  /** Lists servers on this node alone, beside the replicated ones. */
  setLocal(replicas: readonly Replica[]): void {
    const affected = [...this.#local, ...replicas]
    this.#local = replicas
    for (const { server } of affected) this.#update(server)
    this.#version = -1
    this.changed()
  }

  setGroups(groups: ReadonlyMap<string, GroupDefinition>): void {
    if (groups.size + this.#groups.size === 0) return
    this.#groups = groups
    this.#builder.setGroups(groups)
    this.#version = -1
    this.changed()
  }

  setReserved(reserved: ReservedNames | undefined): void {
    this.#builder.setReserved(reserved)
    this.#version = -1
    this.changed()
  }

  setAdminsOnly(servers: ReadonlySet<ServerName>): void {
    if (servers.symmetricDifference(this.#adminsOnly).size === 0) return
    this.#adminsOnly = new Set(servers)
    this.#version = -1
    this.changed()
  }

  /** The groups that have a definition. */
  get definitions(): ReadonlyMap<string, GroupDefinition> {
    return this.#groups
  }

  /** Lets errors name the servers that have no replica. */
  setDefined(defined: () => Iterable<Defined>): void {
    this.#defined = defined
  }

  onChanged(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  changed(): void {
    this.#isNotificationDue = this.#cooldown !== null
    if (this.#isNotificationDue) return
    const startedAt = this.#clock.monotonic()
    const leastMs = coalescingMs(this.#state.replicasByServer().size)
    // Finding the collisions merges all lists, which a cluster without clients has no other reason to do.
    if (leastMs === 0) this.#report()
    else this.#reportTimer ??= this.#clock.after(cooldownFactor * leastMs, () => this.#report())
    for (const listener of this.#listeners) listener()
    if (leastMs === 0) return
    // On a busy machine a fixed interval would leave no time between the passes.
    const tookMs = this.#clock.monotonic() - startedAt
    this.#cooldown?.cancel()
    this.#cooldown = this.#clock.after(Math.max(leastMs, cooldownFactor * Math.min(tookMs, leastMs)), () => {
      this.#cooldown = null
      if (this.#isNotificationDue) this.changed()
    })
  }

  stop(): void {
    this.#cooldown?.cancel()
    this.#reportTimer?.cancel()
  }

  #update(server: ServerName): void {
    const published = this.#state.replicasByServer().get(server)?.values() ?? []
    this.#builder.set(server, [...published, ...this.#local.filter((each) => each.server === server)])
  }

  #findAbsent({ servers }: Catalog, matches: (server: string) => boolean): AbsentServer | undefined {
    for (const { name, disabled } of this.#defined())
      if (!servers.has(name) && matches(name)) return { server: name, status: disabled ? 'disabled' : 'pending' }
    return undefined
  }

  #report(): void {
    this.#reportTimer?.cancel()
    this.#reportTimer = null
    const { collisions, faults } = this.current()
    const reported = new Set<string>()
    const report = (event: string, fields: Readonly<Record<string, unknown>>): void => {
      const key = JSON.stringify([event, fields])
      if (!this.#reported.has(key) && !reported.has(key)) this.#log.warn(event, fields)
      reported.add(key)
    }
    for (const collision of collisions.slice(0, reportsMax)) report('catalog-collision', collision)
    for (const fault of faults.slice(0, reportsMax)) report('catalog-fault', fault)
    this.#reported = reported
  }
}

type Defined = { readonly name: ServerName; readonly disabled: boolean }

/** The pause after a notification, as a multiple of the time that it took. */
const cooldownFactor = 10
/** Limit on the logged collisions, and on the logged faults, of one catalog. */
const reportsMax = 50
