/**
 * What launchers such as npx and uvx keep under `$HOME`. When a volume becomes a server's home, their settings and
 * downloads stay where they were: they are large, they belong to one machine, and the settings may hold the node's
 * tokens.
 */
import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import type { Environment } from '../../net/http-client/proxy-settings.ts'

const downloads = {
  npm_config_cache: '.npm',
  COREPACK_HOME: '.cache/node/corepack',
  BUN_INSTALL_CACHE_DIR: '.bun/install/cache',
  UV_CACHE_DIR: '.cache/uv',
  UV_PYTHON_INSTALL_DIR: '.local/share/uv/python',
  UV_TOOL_DIR: '.local/share/uv/tools',
  PIP_CACHE_DIR: '.cache/pip',
  PIPX_HOME: '.local/share/pipx',
}

/** Named only if they exist, because some programs refuse a missing file. */
const settings = {
  npm_config_userconfig: '.npmrc',
  UV_CONFIG_FILE: '.config/uv/uv.toml',
  PIP_CONFIG_FILE: '.config/pip/pip.conf',
  PYTHONUSERBASE: '.local',
  DOCKER_CONFIG: '.docker',
}

/** The variables that point launchers at the home in `env`. */
export function launcherHome({ HOME: home = homedir() }: Environment): Record<string, string> {
  const found = Object.entries(settings).filter(([, file]) => existsSync(path.join(home, file)))
  return Object.fromEntries(
    [...Object.entries(downloads), ...found].map(([name, file]) => [name, path.join(home, file)]),
  )
}

/** `file` is relative to a home. */
export const isLauncherFile = (file: string): boolean => Object.values(downloads).includes(file)
