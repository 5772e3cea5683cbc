/** Selects a command's configuration: `--config`, else ./cluster.yaml if it exists, else the environment alone. */
import { existsSync, readdirSync } from 'node:fs'
import path from 'node:path'
import { hasCredentials } from '../config/check.ts'
import { devSourceOf } from '../config/dev-recipe.ts'
import { loadConfig, type LoadedConfig } from '../config/load.ts'
import type { FlagOverride } from '../config/override.ts'
import type { ConfigSource } from '../features/cluster/reload/reloader.ts'
import { OperatingError } from '../model/operating-error.ts'
import { shellWord, warn, type Terminal } from './printers/terminal.ts'

export const usualFile = 'cluster.yaml'

/** Warnings go to stderr. Throws `bad-config`. */
export function loadFor(
  terminal: Terminal,
  options: { file: string | undefined; flags: readonly FlagOverride[]; needsSecret?: boolean },
): LoadedConfig {
  const loaded = loadConfig({ ...options, file: fileOf(options.file), env: terminal.env })
  for (const text of loaded.warnings) warn(terminal, text)
  return loaded
}

/**
 * Also returns the way to load the file again, if there is one. A file that `dev` has generated is first brought up to
 * date with the user's own, and its folder is returned as `devFolder`.
 */
export function loadForNode(
  terminal: Terminal,
  options: { file: string | undefined; flags: readonly FlagOverride[]; isJustGenerated: boolean },
): { loaded: LoadedConfig; configSource?: ConfigSource; devFolder?: string } {
  const { env } = terminal
  const file = fileOf(options.file)
  const dev = file === null ? null : devSourceOf(file, env)
  if (dev?.warning !== undefined) warn(terminal, dev.warning)
  if (!options.isJustGenerated) dev?.regenerate()
  if (file === null) refuseWithoutFile(terminal, options.flags)
  const loaded = loadFor(terminal, options)
  if (file === null) return { loaded }
  const load = (): LoadedConfig => {
    const warnings = dev?.regenerate()
    return { ...loadConfig({ file, env, flags: options.flags }), ...(warnings && { warnings }) }
  }
  return {
    loaded,
    configSource: { file: dev?.baseFile ?? file, loaded, load },
    ...(dev && { devFolder: path.dirname(file) }),
  }
}

/** Without this, a user who is in the wrong folder would be told to make a new secret, and so a new cluster. */
function refuseWithoutFile({ env, self }: Terminal, flags: readonly FlagOverride[]): void {
  if (hasCredentials(loadConfig({ file: null, env, flags, needsSecret: false }).config)) return
  const found = filesNearby().map((file) => `\n  cd ${shellWord(path.dirname(file))} && ${self} start    # ${file}`)
  if (found.length === 0) return
  throw new OperatingError(
    'bad-config',
    `this folder has no ${usualFile}, but there is one nearby; start its node with:${found.join('')}`,
  )
}

const nearbyFilesMax = 7

function filesNearby(): string[] {
  try {
    const files = readdirSync('.').map((name) => path.join(name, usualFile))
    return files.filter((file) => existsSync(file)).slice(0, nearbyFilesMax)
  } catch {
    return []
  }
}

export function fileOf(file: string | undefined): string | null {
  return file ?? (existsSync(usualFile) ? usualFile : null)
}
