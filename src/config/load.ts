/**
 * Loads a configuration: parse, normalize dialects, expand variables, apply overrides (environment, then flags),
 * validate. All problems are reported together, each with its place.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { OperatingError } from '../model/operating-error.ts'
import { checkConfig, hasCredentials, missingSecret } from './check.ts'
import { lostDataAdvice } from './cluster-certificate.ts'
import { normalizeConfig } from './dialects/normalize.ts'
import { skipOwnEntries, type IsOwnUrl } from './dialects/own-entries.ts'
import { formatOf, parseTree, treeOf } from './document/parse.ts'
import { keyText } from './document/tree.ts'
import { checkTlsFiles, readConfigFile, readEnvFiles, readSecretFile } from './files.ts'
import { keptAddresses } from './kept-addresses.ts'
import { joinsByLink } from './origin.ts'
import { overridesFromEnvironment, overridesFromFlags, type FlagOverride, type Override } from './override.ts'
import { omitUnsetVariables } from './pass-through.ts'
import type { Config } from './schema.ts'
import { problemsShownMax, problemText, Source, type Place, type Problem } from './source.ts'
import { validate } from './validate.ts'
import { setAt, valueAt } from './values.ts'
import type { Environment } from './variables.ts'

export type LoadedConfig = {
  readonly config: Config
  /** The origin of each key, by key text. Keys that are absent have their default. */
  readonly origins: ReadonlyMap<string, Place>
  /** The environment variables that each key refers to. */
  readonly variables: ReadonlyMap<string, readonly string[]>
  readonly warnings: readonly string[]
  /** The file in Quorate's own shape, with `${NAME}` unexpanded. */
  readonly written: Readonly<Record<string, unknown>>
}

export type LoadOptions = {
  /** Supplies `${NAME}` references and `QUORATE_*` overrides. */
  readonly env?: Environment
  readonly flags?: readonly FlagOverride[]
  /** False accepts a configuration without a cluster secret or join token. Default: true. */
  readonly needsSecret?: boolean
  /** The file's entries for these URLs are skipped. */
  readonly isOwnUrl?: IsOwnUrl
}

/** With a null `file`, only the environment and flags apply. Throws `bad-config`. */
export function loadConfig(options: LoadOptions & { readonly file: string | null }): LoadedConfig {
  const { file } = options
  return load(readSource(file === null ? null : { file, text: readConfigFile(file) }, options), options)
}

/** Throws `bad-config` if the text cannot be parsed. */
export function readSource(
  from: { readonly file: string; readonly text: string } | null,
  { env = {}, isOwnUrl }: LoadOptions,
): Source {
  if (from === null) return new Source({ kind: 'default' }, { env })
  const { file, text } = from
  const source = new Source({ kind: 'file', file, line: 1 }, { env })
  const isWellFormed = source.read(parseTree(text, formatOf(file)), (root) => {
    normalizeConfig(root, file)
    skipOwnEntries(root, isOwnUrl)
  })
  if (!isWellFormed) throw badConfig(source)
  return source
}

/** Loads an object shaped like the file, without changing it. Throws `bad-config`. */
export function loadConfigObject(value: unknown, options: LoadOptions = {}): LoadedConfig {
  const source = new Source({ kind: 'object' }, { env: options.env ?? {} })
  if (!source.read(treeOf(value), normalizeConfig)) throw badConfig(source)
  return load(source, options)
}

function load(source: Source, options: LoadOptions): LoadedConfig {
  applyOverrides(source, options)
  const config = validate(source)
  if (config === null) throw badConfig(source)
  readSecretFile(config, source)
  if (options.needsSecret !== false && !hasCredentials(config) && !source.problems.has('cluster'))
    if (joinsByLink(config, source.file)) source.reject(['node', 'dataDir'], lostDataAdvice(config))
    else source.reject(['cluster', 'secret'], missingSecret)
  checkConfig(config, source)
  if (options.needsSecret !== false && waitsInVain(config)) source.warn(['node', 'dataDir'], lostDataAdvice(config))
  for (const [name, server] of Object.entries(config.mcpServers))
    omitUnsetVariables(server, valueAt(source.written, ['mcpServers', name]), options.env ?? {})
  readEnvFiles(config, source)
  checkTlsFiles(config, source)
  omitUnresolvedServers(config, source)
  if (source.problems.size > 0) throw badConfig(source)
  const { places, variables, warnings, written } = source
  return { config, origins: places, variables, warnings, written }
}

/** With a secret but without its data, the first node of `quorate create` neither forms a cluster nor knows one. */
function waitsInVain({ cluster, node }: Config): boolean {
  return cluster.bootstrapExpect === null && cluster.join.length === 0 && !existsSync(join(node.dataDir, 'raft'))
}

export function applyOverrides(source: Source, { env = {}, flags = [] }: LoadOptions): void {
  const apply = ({ path, value, place }: Override): void => {
    setAt(source.values, path, value)
    source.places.set(keyText(path), place)
  }
  const { overrides, warnings } = overridesFromEnvironment(env, new Set([...source.variables.values()].flat()))
  source.warnings.push(...warnings)
  for (const override of [...overrides, ...overridesFromFlags(flags)]) apply(override)
  for (const kept of keptAddresses(valueAt(source.values, ['node', 'dataDir']), source.places)) apply(kept)
}

/**
 * A disabled server may lack its variables. It is then omitted, so that nobody can enable it with incomplete values.
 */
function omitUnresolvedServers(config: Config, source: Source): void {
  const servers = { ...config.mcpServers }
  for (const [key, { path, text, isUnresolved }] of source.problems) {
    const [section, name = ''] = path
    if (isUnresolved !== true || section !== 'mcpServers' || servers[name]?.disabled !== true) continue
    source.problems.delete(key)
    source.warn(path, `this disabled server cannot be enabled yet: ${text}`)
    delete config.mcpServers[name]
  }
}

export function badConfig({ problems }: Source): OperatingError {
  const lineOf = ({ place }: Problem): number => (place.kind === 'file' ? place.line : Number.MAX_SAFE_INTEGER)
  const lines = [...problems.values()]
    .sort((a, b) => lineOf(a) - lineOf(b))
    .slice(0, problemsShownMax)
    .map(problemText)
  const heading = problems.size === 1 ? [] : [`the configuration has ${problems.size} problems:`]
  return new OperatingError('bad-config', [...heading, ...lines].join('\n  '), { details: { problems: lines } })
}
