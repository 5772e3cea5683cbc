import type { LoadedConfig } from '../../../config/load.ts'
import type { Config } from '../../../config/schema.ts'
import { setAt, valueAt } from '../../../config/values.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Log } from '../../../std/log/log.ts'
import { completions } from '../../../config/server-schema.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { View } from '../../../operations/operation.ts'
import type { configReload } from './operations.ts'

/**
 * Applies a changed configuration file to a running node. Features say which keys they can apply, and those take effect
 * together or not at all. Any other key keeps its running value until the node restarts.
 *
 * A reload succeeds only if the whole file is in force afterwards. Otherwise it throws, and `problem` describes the
 * difference until a later reload removes it. A changed server may also fail later, while its old process keeps
 * serving.
 */
export class Reloader {
  readonly #options: ReloaderOptions
  readonly #handlers: Handler[] = []
  readonly #listeners: ((config: Config) => void)[] = []
  readonly #problemListeners: (() => void)[] = []
  #running: Running | undefined
  #problem: string | null = null
  #failedServers: readonly string[] = []

  constructor(options: ReloaderOptions) {
    this.#options = options
    this.#running = options.source?.loaded
  }

  /** The configuration that is in force. Undefined without a file. */
  get running(): Running | undefined {
    return this.#running
  }

  get file(): string | undefined {
    return this.#options.source?.file
  }

  /** The variables that the current values were made from, for masking. */
  get variables(): LoadedConfig['variables'] {
    return this.#running?.variables ?? new Map()
  }

  /** What the last reload left unapplied. It quotes no value, because viewers and webhooks receive it. */
  get problem(): string | null {
    const failed = this.#failedServers
    if (failed.length === 0) return this.#problem
    const servers = `the new definition of ${abridged(failed.map(serverKey))} has failed; for the reason, run: quorate server show ${failed[0]}`
    return this.#problem === null ? servers : `${this.#problem}; also, ${servers}`
  }

  /** Compares a server's entry in the file with the one in force, and applies nothing. */
  compareEntry(server: string): EntryComparison {
    const { source } = this.#options
    if (source === undefined) return 'same'
    try {
      return isSameSetting(source.load().config.mcpServers[server], this.#running?.config.mcpServers[server])
        ? 'same'
        : 'changed'
    } catch (error) {
      if (error instanceof OperatingError) return 'unreadable'
      throw error
    }
  }

  /** The file's servers whose replacement has failed. */
  setFailedServers(names: readonly string[]): void {
    this.#failedServers = names
    for (const listener of this.#problemListeners) listener()
  }

  /**
   * `keys` are sections (`registry`) or their members (`log.level`). `prepare` runs when one of them has changed. A
   * change that `canApply` rejects needs a restart.
   */
  handle(keys: readonly string[], prepare: Prepare, canApply: Handler['canApply'] = () => true): void {
    this.#handlers.push({ keys, prepare, canApply })
  }

  /** Runs after each reload that was applied, in whole or in part. */
  onReloaded(listener: (config: Config) => void): void {
    this.#listeners.push(listener)
  }

  onProblemChanged(listener: () => void): void {
    this.#problemListeners.push(listener)
  }

  reload(): Reloaded {
    const { source, log, publish } = this.#options
    try {
      const { result, deferred } = this.#apply()
      const applied = [...result.settings, ...[...result.added, ...result.changed, ...result.removed].map(serverKey)]
      if (deferred.length === 0 || applied.length > 0) {
        log.info('config-reloaded', result)
        publish('config-reloaded', result)
      }
      if (deferred.length > 0) throw new RestartNeeded(deferred, applied)
      this.#setProblem(null)
      return result
    } catch (error) {
      log.error('config-reload-failed', { error })
      publish('config-reload-failed', { code: error instanceof OperatingError ? error.code : 'internal' })
      if (source !== undefined) this.#setProblem(error instanceof RestartNeeded ? error.problem : this.#refusal())
      throw error
    }
  }

  /** For file changes, which have no caller to report a failure to. */
  reloadUnattended(): void {
    try {
      this.reload()
    } catch {
      // Logged and recorded by `reload`.
    }
  }

  #apply(): { result: Reloaded; deferred: string[] } {
    const { source } = this.#options
    if (source === undefined || this.#running === undefined)
      throw new OperatingError('conflict', 'this node was started without a configuration file', {
        details: { hasFile: false },
      })
    const before = this.#running.config
    const next = source.load()
    const changes = changedKeys(before, next.config)
    const handlers = this.#handlers.filter(({ canApply }) => canApply(next.config))
    const deferred = changes.filter((key) => !handlers.some((handler) => covers(handler.keys, key)))
    if (deferred.some((key) => prerequisites.includes(key))) throw new RestartNeeded(deferred, null)
    const keys = changes.filter((key) => !deferred.includes(key))
    const config = withValuesOf(before, deferred, next.config)
    const affected = handlers.filter((handler) => keys.some((key) => covers(handler.keys, key)))
    for (const commit of affected.map(({ prepare }) => prepare(config))) commit()
    const retained = [...this.#running.variables].filter(([key]) => covers(deferred, key))
    this.#running = { config, written: next.written, variables: new Map([...next.variables, ...retained]) }
    for (const listener of this.#listeners) listener(config)
    const servers = changedMembers(before.mcpServers, config.mcpServers)
    const added = servers.filter((name) => !Object.hasOwn(before.mcpServers, name))
    const removed = servers.filter((name) => !Object.hasOwn(config.mcpServers, name))
    const changed = servers.filter((name) => !added.includes(name) && !removed.includes(name))
    const settings = keys.filter((key) => !key.startsWith('mcpServers.'))
    return { result: { file: source.file, added, changed, removed, settings, warnings: next.warnings }, deferred }
  }

  #refusal(): string {
    return `its last reload was refused, so it runs its previous configuration; for the reason, run: quorate config reload --node ${this.#options.node}`
  }

  #setProblem(problem: string | null): void {
    if (problem === this.#problem) return
    this.#problem = problem
    for (const listener of this.#problemListeners) listener()
  }
}

/** `load` reads the file with the flags and environment that produced `loaded`. */
export type ConfigSource = { readonly file: string; readonly loaded: LoadedConfig; load(): LoadedConfig }

export type EntryComparison = 'same' | 'changed' | 'unreadable'

export type ReloaderOptions = {
  readonly node: string
  readonly source: ConfigSource | undefined
  readonly publish: (event: string, data: Readonly<Record<string, unknown>>) => void
  readonly log: Log
}

/** May throw to refuse the reload. Returns the step that applies the change, which must not throw. */
type Prepare = (config: Config) => () => void
type Handler = {
  readonly keys: readonly string[]
  readonly prepare: Prepare
  readonly canApply: (config: Config) => boolean
}
type Running = Pick<LoadedConfig, 'config' | 'written' | 'variables'>
export type Reloaded = View<typeof configReload.output>
type Section = Readonly<Record<string, unknown>>

/**
 * Keys that the rest of the file relies on for its protection, so that nothing else may be applied before them. Roles
 * and policies match the tool names of `mcp.naming`, and a new sandbox must not see `node.privatePaths`.
 */
const prerequisites = ['mcp.naming', 'node.privatePaths']

const keysShownMax = 10

/** `applied` is null if the other changes wait for the restart too. */
class RestartNeeded extends OperatingError {
  readonly problem: string

  constructor(keys: readonly string[], applied: readonly string[] | null) {
    const needed = `a change to ${abridged(keys)} needs a restart of the node`
    const problem = applied === null ? `${needed}, and all other changes wait for it` : needed
    const done = applied?.length ? `reloaded ${abridged(applied)}, but` : 'nothing was reloaded:'
    super('conflict', `${done} ${problem}`, { details: { keys, applied: applied ?? [] } })
    this.problem = problem
  }
}

function abridged(keys: readonly string[]): string {
  const more = keys.length > keysShownMax ? ` and ${keys.length - keysShownMax} more` : ''
  return keys.slice(0, keysShownMax).join(', ') + more
}

function serverKey(name: string): string {
  return `mcpServers.${name}`
}

function covers(prefixes: readonly string[], key: string): boolean {
  return prefixes.some((each) => key === each || key.startsWith(`${each}.`) || key.startsWith(`${each}[`))
}

/** A copy of `next` in which `keys` have the values of `before`. */
function withValuesOf(before: Config, keys: readonly string[], next: Config): Config {
  const config = { ...next }
  for (const key of keys) {
    const [section = '', ...member] = key.split('.')
    const value = valueAt(before, [section, ...member])
    const members = valueAt(config, [section])
    setAt(config, [section], member.length > 0 && isObject(members) ? { ...members, [member.join('.')]: value } : value)
  }
  return config
}

function changedKeys(before: Section, after: Section): string[] {
  return Object.keys({ ...before, ...after }).flatMap((section) => {
    const a = before[section]
    const b = after[section]
    if (isObject(a) && isObject(b)) return changedMembers(a, b).map((name) => `${section}.${name}`)
    return sameValue(a, b) ? [] : [section]
  })
}

function changedMembers(before: Section, after: Section): string[] {
  return Object.keys({ ...before, ...after }).filter((name) => !isSameSetting(before[name], after[name]))
}

/** `sandbox: false` and `isolation: auto` equal the defaults, but writing them completes a server's entry. */
function isSameSetting(a: unknown, b: unknown): boolean {
  const completionsIn = (value: unknown): unknown => (isObject(value) ? Reflect.get(value, completions) : undefined)
  return sameValue(a, b) && sameValue(completionsIn(a), completionsIn(b))
}
