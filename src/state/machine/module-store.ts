import { assert } from '../../std/assert.ts'
import { freezeJson } from './frozen-json.ts'
import { commandLevel } from './module.ts'
import type { ApplyContext, ModuleChange, ReadonlyTables, StateModule, TableSpecs } from './module.ts'
import { IndexedRows, TableStore } from './table-store.ts'
import type { Row, RowWrite } from './table-store.ts'

/** Holds the tables of all state modules and runs their commands atomically. */
export class ModuleStore {
  readonly #modules = new Map<string, Installed>()
  readonly #tables = new Map<string, TableStore>()
  readonly #expiring: readonly TableStore[]
  readonly #changed = new Set<Installed>()
  #wasRestored = false
  /** The writes of the running command. */
  #undo: RowWrite[] | null = null

  /** `observeTable` is called once for each table. Its result is called before each write to that table. */
  constructor(modules: readonly StateModule[], observeTable?: () => (key: string, write: RowWrite) => void) {
    for (const module of modules) {
      assert(!this.#modules.has(module.name), `state module "${module.name}" is registered once`)
      const handlers = new Map(Object.entries(module.commands as Record<string, Handler>))
      const unchanged = Object.fromEntries(Object.keys(module.tables).map((name) => [name, noKeys]))
      const installed: Installed = { module, handlers, tables: {}, stores: [], unchanged }
      this.#modules.set(module.name, installed)
      for (const [name, spec] of Object.entries(module.tables)) {
        const beforeWrite = observeTable?.()
        const store = new TableStore(`${module.name}.${name}`, spec, (write) => {
          beforeWrite?.(write.key, write)
          this.#undo?.push(write)
          this.#changed.add(installed)
        })
        installed.tables[name] = store
        installed.stores.push({ name, store })
        this.#tables.set(store.name, store)
      }
    }
    this.#expiring = [...this.#tables.values()].filter(({ spec }) => 'expiresAt' in spec)
  }

  tables<Module extends StateModule>({ name }: Module): ReadonlyTables<Module['tables']> {
    const installed = this.#modules.get(name)
    assert(installed !== undefined, `state module "${name}" is listed in features/state-modules.ts`)
    return installed.tables as unknown as ReadonlyTables<Module['tables']>
  }

  /** The feature level that the command needs, or undefined if it is unknown. */
  levelOf({ module, name }: ModuleCommand): number | undefined {
    const installed = this.#modules.get(module)
    return installed?.handlers.has(name) === true ? commandLevel(installed.module, name) : undefined
  }

  hasTable(name: string): boolean {
    return this.#tables.has(name)
  }

  /** Returns the command's result. Rethrows what the command throws, after undoing its writes. */
  apply(command: ModuleCommand, { index, time }: Position): unknown {
    const installed = this.#modules.get(command.module)
    const handler = installed?.handlers.get(command.name)
    assert(installed !== undefined && handler !== undefined, 'only known commands are applied')
    const undo: RowWrite[] = []
    this.#undo = undo
    try {
      return freezeJson(handler({ tables: installed.tables, index, time }, JSON.parse(command.input)))
    } catch (error) {
      for (const { store, key, before } of undo.toReversed()) store.write(key, before)
      throw error
    } finally {
      this.#undo = null
    }
  }

  advance(time: number): void {
    for (const store of this.#expiring) store.expire(time)
  }

  applyRestorePolicies({ index, time }: Position, featureLevel: number): void {
    for (const { module, tables } of this.#modules.values()) module.onRestore?.({ tables, index, time }, featureLevel)
  }

  all(): Row[] {
    const rows: Row[] = []
    for (const store of this.#tables.values()) for (const row of store.rows.values()) rows.push(row)
    return rows
  }

  /** Indexes the rows in steps. Nothing changes until `commit`. */
  *restoring(rows: readonly Row[]): Generator<void, { commit: () => void }, void> {
    const next = new Map([...this.#tables].map(([name, { spec }]) => [name, new IndexedRows(spec)]))
    for (const [at, row] of rows.entries()) {
      const data = next.get(row.table)
      assert(data !== undefined, () => `table "${row.table}" is known`)
      data.write(row.key, row)
      if (at % rowsPerStep === 0) yield
    }
    const commit = (): void => {
      for (const [name, data] of next) this.#tables.get(name)?.replace(data)
      this.touchAll()
      this.#wasRestored = true
    }
    return { commit }
  }

  /** Makes the next `takeChanges` report every module. */
  touchAll(): void {
    for (const installed of this.#modules.values()) this.#changed.add(installed)
  }

  /** The changes since the last call. */
  takeChanges(): [module: string, change: ModuleChange][] {
    if (this.#changed.size === 0) return []
    const changes = [...this.#changed].map(({ module, stores, unchanged }): [string, ModuleChange] => {
      const keys = { ...unchanged }
      for (const { name, store } of stores) if (store.hasChanged) keys[name] = store.takeChanged()
      return [module.name, { keys, restored: this.#wasRestored }]
    })
    this.#changed.clear()
    this.#wasRestored = false
    return changes
  }
}

/** A module's command as it is logged. `input` is JSON text. */
export type ModuleCommand = {
  readonly kind: 'module'
  readonly module: string
  readonly name: string
  readonly input: string
}

export type Position = { readonly index: number; readonly time: number }

export function rowId({ table, key }: Pick<Row, 'table' | 'key'>): string {
  return `${table}\n${key}`
}

type Handler = (context: ApplyContext<TableSpecs>, input: unknown) => unknown
type Installed = {
  readonly module: StateModule
  readonly handlers: ReadonlyMap<string, Handler>
  readonly tables: Record<string, TableStore>
  readonly stores: { readonly name: string; readonly store: TableStore }[]
  /** The keys of a change that touches no table. Copying them is cheaper than building them for each commit. */
  readonly unchanged: ModuleChange['keys']
}

const noKeys: ReadonlySet<string> = new Set()
const rowsPerStep = 1024
