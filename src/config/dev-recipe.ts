/**
 * What `quorate dev` was asked to run. Each node keeps this recipe beside its generated file, and generates that file
 * again before a reload. So a reload reads the user's own file, also on a node that was started again by hand.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { parseAddress } from '../model/addresses.ts'
import { hostAndPortOf, namesLoopback } from '../model/hosts.ts'
import { packageRoot } from '../std/package-root.ts'
import { exampleSecret } from './check.ts'
import { isLauncherVariable } from './dev-files.ts'
import { deriveDevNodes, devAdminKey, portStep, withClientDefaults, type DevNode } from './dev.ts'
import type { IsOwnUrl } from './dialects/own-entries.ts'
import { loadConfig, type LoadedConfig } from './load.ts'
import type { Environment } from './variables.ts'

export type DevRecipe = {
  /** The user's file. Default: the example in the package. */
  readonly baseFile: string | undefined
  readonly count: number
  readonly dataDir: string
  /** Overrides the file's value. */
  readonly allowCommands: true | 'sandboxed' | undefined
  readonly allowPaths: readonly string[]
}

/** A recipe as a node keeps it. */
type KeptRecipe = DevRecipe & {
  readonly node: string
  /** The launcher's working directory, where the relative paths of the recipe and of the user's file start. */
  readonly cwd: string
  /** The variables that the node does not inherit from the launcher. */
  readonly variables: Environment
}

const exampleFile = path.join(packageRoot, 'cluster.example.yaml')

/** Reads the user's file. `singles` are the servers that get one replica. Throws `bad-config`. */
export function loadDevBase(recipe: DevRecipe, env: Environment): { base: LoadedConfig; singles: string[] } {
  const isOwnUrl: IsOwnUrl = (url, root) => {
    const listen = env['QUORATE_LISTEN_HTTP'] ?? root.child('listen')?.value('http') ?? '127.0.0.1:6270'
    const first = typeof listen === 'string' ? parseAddress(listen) : undefined
    if (first === undefined) return false
    const ports = Array.from({ length: recipe.count }, (_, index) => first.port + portStep * index)
    const { name } = hostAndPortOf(url.href)
    const isSameHost = name === first.host || (name === 'localhost' && namesLoopback(first.host))
    return isSameHost && ports.includes(Number(url.port))
  }
  const file = recipe.baseFile ?? shortPath(exampleFile)
  return withClientDefaults(withBundledServers(loadConfig({ file, env, needsSecret: false, isOwnUrl })))
}

/** Writes the configuration and the recipe of each node. */
export function writeDevNodes(recipe: DevRecipe, base: LoadedConfig, env: Environment): DevNode[] {
  const variables = Object.fromEntries(Object.entries(env).filter(([name]) => isLauncherVariable(name)))
  // The nodes have a generated secret, so the user's need not be copied.
  variables['QUORATE_CLUSTER_SECRET'] &&= exampleSecret
  const nodes = derive(recipe, base)
  for (const { id, configFile } of nodes) {
    const kept: KeptRecipe = { ...recipe, node: id, cwd: process.cwd(), variables }
    writeFileSync(recipeFileOf(configFile), JSON.stringify(kept), { mode: 0o600 })
  }
  return nodes
}

export type DevSource = {
  readonly baseFile: string | undefined
  /** Says why the node cannot follow the user's file, if so. */
  readonly warning?: string
  /** Generates the node's file again, and returns the warnings about the user's. Throws `bad-config`. */
  regenerate(): readonly string[]
}

/** Null unless `dev` has generated this configuration file. */
export function devSourceOf(configFile: string, env: Environment): DevSource | null {
  const file = recipeFileOf(configFile)
  if (!existsSync(file)) return null
  const recipe = JSON.parse(readFileSync(file, 'utf8')) as KeptRecipe
  if (recipe.cwd !== process.cwd()) {
    const warning = `"quorate dev" ran in another directory, so ${configFile} is not generated again, and its relative paths differ; start the node in ${recipe.cwd}`
    return { baseFile: undefined, warning, regenerate: () => [warning] }
  }
  return {
    baseFile: recipe.baseFile,
    regenerate() {
      const { base } = loadDevBase(recipe, { ...env, ...recipe.variables })
      derive(recipe, base, recipe.node)
      return base.warnings
    },
  }
}

function recipeFileOf(configFile: string): string {
  return `${configFile}.dev-recipe`
}

function derive(recipe: DevRecipe, base: LoadedConfig, only?: string): DevNode[] {
  // Paths would mean nothing without commands.
  const needsCommands = recipe.allowPaths.length > 0 && base.config.registry.allowCommands === false
  const allowCommands = recipe.allowCommands ?? (needsCommands ? 'sandboxed' : undefined)
  return deriveDevNodes({ ...recipe, base, allowCommands, adminKey: devAdminKey(recipe.dataDir, false), only })
}

/** The example names its servers relative to the package, but `dev` may run it, or a copy of it, anywhere. */
function withBundledServers(loaded: LoadedConfig): LoadedConfig {
  const located = (_: string, value: unknown): unknown => {
    const isBundled = typeof value === 'string' && /^dist\/demo\/(?:files|guard|sql)\.js$/.test(value)
    return isBundled && !existsSync(value) ? shortPath(path.join(packageRoot, value)) : value
  }
  return { ...loaded, written: JSON.parse(JSON.stringify(loaded.written), located) as LoadedConfig['written'] }
}

function shortPath(file: string): string {
  const short = path.relative(process.cwd(), file)
  return short.startsWith('..') ? file : short
}
