import type { LoadedConfig } from '../../../config/load.ts'
import type { Config } from '../../../config/schema.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Log } from '../../../std/log/log.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { View } from '../../../operations/operation.ts'
import type { configReload } from './operations.ts'

/** Applies a changed configuration file to a running node: all of it, or nothing. Features say which keys they can apply. */
export class Reloader {
  readonly #options: ReloaderOptions
  readonly #handlers: { readonly keys: readonly string[]; readonly prepare: Prepare }[] = []
  readonly #listeners: ((config: Config) => void)[] = []
  #loaded: LoadedConfig | undefined

  constructor(options: ReloaderOptions) {
    this.#options = options
    this.#loaded = options.source?.loaded
  }

  get file(): string | undefined {
    return this.#options.source?.file
  }

  /** The variables that the current values were made from, for masking. */
  get variables(): LoadedConfig['variables'] {
    return this.#loaded?.variables ?? new Map()
  }

  /** `keys` are sections (`registry`) or their members (`log.level`). `prepare` runs when one of them has changed. */
  handle(keys: readonly string[], prepare: Prepare): void {
    this.#handlers.push({ keys, prepare })
  }

  /** Runs after each successful reload. */
  onReloaded(listener: (config: Config) => void): void {
    this.#listeners.push(listener)
  }

  reload(): Reloaded {
    const { log, publish } = this.#options
    try {
      const result = this.#apply()
      log.info('config-reloaded', result)
      publish('config-reloaded', result)
      return result
    } catch (error) {
      log.error('config-reload-failed', { error })
      publish('config-reload-failed', { code: error instanceof OperatingError ? error.code : 'internal' })
      throw error
    }
  }

  /** For signals and file changes, where the log is the only place to report a failure. */
  reloadUnattended(): void {
    try {
      this.reload()
    } catch {
      // Logged by `reload`.
    }
  }

  #apply(): Reloaded {
    const { source } = this.#options
    if (source === undefined || this.#loaded === undefined)
      throw new OperatingError('conflict', 'this node was started without a configuration file', {
        details: { hasFile: false },
      })
    const before = this.#loaded.config
    const next = source.load()
    const keys = changedKeys(before, next.config)
    const covers = (handled: readonly string[], key: string): boolean =>
      handled.some((each) => key === each || key.startsWith(`${each}.`))
    const fixed = keys.filter((key) => !this.#handlers.some((handler) => covers(handler.keys, key)))
    if (fixed.length > 0) {
      const message = `nothing was reloaded: a change to ${fixed.join(', ')} needs a restart of the node`
      throw new OperatingError('conflict', message, { details: { keys: fixed } })
    }
    const affected = this.#handlers.filter((handler) => keys.some((key) => covers(handler.keys, key)))
    for (const commit of affected.map(({ prepare }) => prepare(next.config))) commit()
    this.#loaded = next
    for (const listener of this.#listeners) listener(next.config)
    const servers = changedMembers(before.mcpServers, next.config.mcpServers)
    const added = servers.filter((name) => !Object.hasOwn(before.mcpServers, name))
    const removed = servers.filter((name) => !Object.hasOwn(next.config.mcpServers, name))
    const changed = servers.filter((name) => !added.includes(name) && !removed.includes(name))
    const settings = keys.filter((key) => !key.startsWith('mcpServers.'))
    return { file: source.file, added, changed, removed, settings, warnings: next.warnings }
  }
}

/** `load` reads the file with the flags and environment that produced `loaded`. */
export type ConfigSource = { readonly file: string; readonly loaded: LoadedConfig; load(): LoadedConfig }

export type ReloaderOptions = {
  readonly source: ConfigSource | undefined
  readonly publish: (event: string, data: Readonly<Record<string, unknown>>) => void
  readonly log: Log
}

/** May throw to refuse the reload. Returns the step that applies the change, which must not throw. */
type Prepare = (config: Config) => () => void
type Reloaded = View<typeof configReload.output>
type Section = Readonly<Record<string, unknown>>

function changedKeys(before: Section, after: Section): string[] {
  return changedMembers(before, after).flatMap((section) => {
    const [a, b] = [before[section], after[section]]
    return isObject(a) && isObject(b) ? changedMembers(a, b).map((name) => `${section}.${name}`) : [section]
  })
}

function changedMembers(before: Section, after: Section): string[] {
  return Object.keys({ ...before, ...after }).filter((name) => !sameValue(before[name], after[name]))
}
