import type { ReadonlyBudget } from '../../std/budget.ts'

/**
 * How a feature declares replicated state: tables of immutable JSON records, and the commands that change them.
 *
 * A command runs on every node and must depend only on its context and its input. It reports expected failures in its
 * result, as codes. If it throws, its writes are rolled back and the proposer gets an `internal` error.
 * Module, table and command names are stored on disk. Changing what a released command does needs a new feature level.
 */
export type StateModule<Specs extends TableSpecs = TableSpecs, Commands = unknown> = {
  readonly name: string
  /** The feature level that the cluster needs before any command of this module is proposed. */
  readonly level: number
  readonly tables: Specs
  readonly commands: Commands
  /** Commands that were added after the module's release, with the feature level that each needs. */
  readonly commandLevels?: { readonly [Name in keyof NoInfer<Commands>]?: number }
  /**
   * Edits the tables when `snapshot restore` or `raft recover` forms a new cluster. By default all records are kept.
   */
  onRestore?(context: ApplyContext<Specs>, featureLevel: number): void
}

export function defineModule<
  Specs extends TableSpecs,
  Commands extends Record<string, (context: ApplyContext<Specs>, input: never) => unknown>,
>(module: StateModule<Specs, Commands>): StateModule<Specs, Commands> {
  return module
}

/** The feature level that the cluster needs before the command is proposed. */
export function commandLevel(module: StateModule, name: string): number {
  const levels: Readonly<Record<string, number | undefined>> = module.commandLevels ?? {}
  return levels[name] ?? module.level
}

export function table<Value>(spec: TableSpec<Value> = {}): TableSpec<Value> {
  return spec
}

export type TableSpec<Value> = {
  /** The record is deleted before the first later entry whose log time has reached this time (ms). Null: never. */
  expiresAt?(value: Value): number | null
  /** Whom the record is charged to in the table's `usage`. */
  holderOf?(key: string, value: Value): string
}

export type TableSpecs = Readonly<Record<string, TableSpec<unknown>>>

export type ApplyContext<Specs extends TableSpecs> = {
  readonly tables: Tables<Specs>
  /** Raft index of the entry: unique and increasing, also across a restore. */
  readonly index: number
  /** Log time in ms. It never decreases. */
  readonly time: number
}

/** Keys are ordered by UTF-16 code unit, as by `<`. A scan costs O(log n) plus the size of its result. */
export type ReadonlyTable<Value> = {
  readonly size: number
  /**
   * Empty unless the table has `holderOf`. It is an estimate that may change with a release, so no command may read it.
   */
  readonly usage: Usage
  get(key: string): Value | undefined
  has(key: string): boolean
  keys(range?: KeyRange): string[]
  values(range?: KeyRange): Value[]
  entries(range?: KeyRange): [string, Value][]
}

export type Usage = { readonly records: ReadonlyBudget; readonly bytes: ReadonlyBudget }

export type Table<Value> = ReadonlyTable<Value> & {
  /** Freezes the value deeply and drops its undefined properties. */
  set(key: string, value: Value): void
  delete(key: string): boolean
  clear(range?: KeyRange): void
}

export type KeyRange = {
  readonly prefix?: string | undefined
  /** Starts after this key, in the direction of the scan. */
  readonly after?: string | undefined
  readonly limit?: number | undefined
  readonly reverse?: boolean | undefined
}

type ValueOf<Spec> = Spec extends TableSpec<infer Value> ? Value : never
export type Tables<Specs> = { readonly [Name in keyof Specs]: Table<ValueOf<Specs[Name]>> }
export type ReadonlyTables<Specs> = { readonly [Name in keyof Specs]: ReadonlyTable<ValueOf<Specs[Name]>> }

export type CommandName<Module extends StateModule> = keyof Module['commands'] & string
export type InputOf<Handler> = Handler extends (context: never, input: infer Input) => unknown ? Input : never
export type ResultOf<Handler> = Handler extends (context: never, input: never) => infer Result ? Result : never

export type ModuleChange<Specs = TableSpecs> = {
  /** Keys that were set, deleted or expired. After a snapshot was loaded: every key from before and after it. */
  readonly keys: { readonly [Name in keyof Specs]: ReadonlySet<string> }
  /** The tables were replaced by a snapshot. */
  readonly restored: boolean
}
