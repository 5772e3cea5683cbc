/** Selects a command's configuration: `--config`, else ./cluster.yaml if it exists, else the environment alone. */
import { existsSync } from 'node:fs'
import { loadConfig, type LoadedConfig } from '../config/load.ts'
import type { FlagOverride } from '../config/override.ts'
import { warn, type Terminal } from './printers/terminal.ts'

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

export function fileOf(file: string | undefined): string | null {
  return file ?? (existsSync(usualFile) ? usualFile : null)
}
