/**
 * A protected server is one that sees secrets (trust.ts). At an endpoint that several servers share, an operator could
 * take over its callers by offering tools of the same names, and then disabling or outranking it. So the names that it
 * has served stay reserved for it.
 *
 * The names are recorded in the background as they appear in a catalog. Each node then decides by itself, from the
 * replicated state, whether another server (the "claimant") may have a name of the protected one (the "holder"). It may
 * if only trusted principals have written its code.
 */
import type { Catalog, CatalogScope } from '../../../mcp/routing/catalog.ts'
import { namedLists, type NamedList, type ReservedNames } from '../../../mcp/routing/reserved-names.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import type { ServerExposure } from './server-exposure.ts'
import { servedNameKey, servedNameOf, type trustState } from './state.ts'

export type NameRules = Pick<ServerExposure, 'keepsNames' | 'mayTakeNames'>

export type ServedNamesPorts = LoopPorts & {
  readonly state: ModuleHandle<typeof trustState>
  readonly catalog: { current(): Catalog; setReserved(reserved: ReservedNames | undefined): void }
  /** False while no endpoint lists names without a prefix, or while every caller is trusted. */
  readonly isNeeded: () => boolean
  /** Whether this node records the names that the server has in the cluster's catalog. */
  readonly isRecorder: (server: ServerName) => boolean
  readonly loadRules: () => Promise<NameRules>
}

export class ServedNames {
  readonly #ports: ServedNamesPorts
  readonly #loop: ReconcileLoop
  #rules: NameRules | null = null
  /** By `servedNameKey` without a server. */
  #holders = new Map<string, string[]>()
  /** The answers of `mayTakeNames` that the catalog rests on, by claimant and holder. */
  readonly #verdicts = new Map<string, boolean>()
  readonly #keepers = new Map<string, boolean>()
  /** Callers' own catalogs that have not been recorded yet. */
  readonly #overlays = new Set<Catalog>()
  readonly #full = new Set<string>()

  constructor(ports: ServedNamesPorts) {
    this.#ports = ports
    this.#loop = new ReconcileLoop(() => this.#record(), ports)
    ports.state.watch(({ keys }) => keys.servedNames.size > 0 && this.#index())
    this.#index()
  }

  /** The servers for which the name is reserved at the endpoint. */
  holdersOf(path: string, list: NamedList, name: string): readonly string[] {
    return this.#holders.get(servedNameOf(path, list, name)) ?? []
  }

  catalogChanged(delayMs: number): void {
    this.#loop.trigger(delayMs)
  }

  /** A personal server lists its tools only in each caller's own catalog. */
  ownCatalogBuilt(catalog: Catalog): void {
    if (catalog.overlay === undefined || this.#overlays.size >= overlaysMax) return
    if (!this.#ports.isNeeded()) return
    this.#overlays.add(catalog)
    this.#loop.trigger()
  }

  /** A definition, a credential, a policy or a key has changed. */
  trustChanged(): void {
    this.#keepers.clear()
    const isOutdated = [...this.#verdicts].some(([pair, verdict]) => this.#ask(pair) !== verdict)
    if (isOutdated) this.#publish()
  }

  stop(): void {
    this.#loop.stop()
  }

  #index(): void {
    const hadNames = this.#holders.size > 0
    this.#holders = new Map()
    for (const key of this.#ports.state.tables.servedNames.keys()) {
      const at = key.indexOf(' ')
      this.#holders.set(key.slice(at + 1), [...(this.#holders.get(key.slice(at + 1)) ?? []), key.slice(0, at)])
    }
    if (hadNames || this.#holders.size > 0) this.#publish()
    if (this.#holders.size > 0) this.#loop.trigger()
  }

  #publish(): void {
    this.#verdicts.clear()
    const reserved: ReservedNames = (path, list, name, claimant) => {
      const holders = this.holdersOf(path, list, name)
      return holders.includes(claimant) ? undefined : holders.find((holder) => !this.#mayTake(`${claimant} ${holder}`))
    }
    this.#ports.catalog.setReserved(this.#holders.size === 0 ? undefined : reserved)
  }

  #mayTake(pair: string): boolean {
    const verdict = this.#verdicts.get(pair) ?? this.#ask(pair)
    this.#verdicts.set(pair, verdict)
    return verdict
  }

  /** Until the trust rule has loaded, no other server gets a name. */
  #ask(pair: string): boolean {
    const [claimant = '', holder = ''] = pair.split(' ')
    return this.#rules?.mayTakeNames(claimant, holder) === true
  }

  async #record(): Promise<void> {
    const { state, catalog, isNeeded, isRecorder, loadRules, log } = this.#ports
    if (this.#rules === null && (this.#holders.size > 0 || isNeeded())) {
      this.#rules = await loadRules()
      this.trustChanged()
    }
    if (!isNeeded()) return this.#overlays.clear()
    const overlays = [...this.#overlays]
    const names = new Map<string, Set<string>>()
    if ([...catalog.current().servers.keys()].some(isRecorder)) this.#collect(catalog.current(), isRecorder, names)
    for (const own of overlays) {
      const isOwn = (server: ServerName): boolean => own.servers.get(server) !== own.overlay?.shared.servers.get(server)
      this.#collect(own, isOwn, names)
    }
    for (const [server, served] of names) {
      if ((await state.propose('serveNames', { server, names: [...served].slice(0, namesAtOnceMax) })) === 'done')
        continue
      if (!this.#full.has(server)) log.warn('served-names-full', { server })
      this.#full.add(server)
    }
    for (const own of overlays) this.#overlays.delete(own)
  }

  /** Adds the names that are not reserved yet, by server. */
  #collect(catalog: Catalog, isWanted: (server: ServerName) => boolean, names: Map<string, Set<string>>): void {
    const { servedNames } = this.#ports.state.tables
    const groups = [...catalog.groups].map(([group, scope]): [string, CatalogScope] => [`/mcp/group/${group}`, scope])
    const scopes = catalog.all.naming === 'always' ? groups : [['/mcp', catalog.all] as const, ...groups]
    for (const [path, scope] of scopes)
      for (const list of namedLists)
        for (const { server, name, alias } of scope[list].entries) {
          if (!isWanted(server) || !this.#keepsNames(server)) continue
          for (const each of alias === undefined ? [name] : [name, alias]) {
            const served = servedNameOf(path, list, each)
            if (!servedNames.has(servedNameKey(server, served)))
              names.set(server, (names.get(server) ?? new Set<string>()).add(served))
          }
        }
  }

  #keepsNames(server: ServerName): boolean {
    const keeps = this.#keepers.get(server) ?? this.#rules?.keepsNames(server) === true
    this.#keepers.set(server, keeps)
    return keeps
  }
}

const namesAtOnceMax = 2000
/** Callers of one server mostly see the same names, so the catalogs beyond this would add little. */
const overlaysMax = 256
