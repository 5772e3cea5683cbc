/**
 * What the shims of mise and asdf need in a sandbox. They find their tools and the chosen versions through `HOME`,
 * which the sandbox replaces. Their settings may also hold secrets, so the node passes on only the versions.
 */
import { homedir } from 'node:os'
import path from 'node:path'
import { parse as parseToml, stringify as stringifyToml } from 'smol-toml'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import { isObject } from '../../std/is-object.ts'
import type { GeneratedFile } from './mount-plan.ts'
import { interpretersOf } from './programs.ts'
import { readHead, realPath } from './real-path.ts'
import { findOnPath } from './support.ts'

export type ManagerNeeds = {
  readonly env: Environment
  readonly commands: readonly string[]
  readonly generated: readonly GeneratedFile[]
}

type Versions = Record<string, string[]>

const miseSettings = '/run/quorate/mise.toml'

/** `program` is where the command was found in `searchPath`, and `env` is the node's. */
export function versionManagerNeeds(program: string, searchPath: string, cwd: string, env: Environment): ManagerNeeds {
  const interpreters = interpretersOf(program).flatMap((name) => findOnPath(name, searchPath, cwd) ?? [])
  const shim = [program, ...interpreters].find((file) => path.basename(path.dirname(file)) === 'shims')
  const none = { env: {}, commands: [], generated: [] }
  if (shim === undefined) return none
  const data = path.resolve(shim, '../..')
  const home = env['HOME'] ?? homedir()
  if (path.basename(realPath(shim).path) === 'mise') {
    const settings = env['MISE_CONFIG_DIR'] ?? path.join(env['XDG_CONFIG_HOME'] ?? path.join(home, '.config'), 'mise')
    const global = env['MISE_GLOBAL_CONFIG_FILE'] ?? path.join(settings, 'config.toml')
    const local = projectFiles(cwd, ['.tool-versions', 'mise.toml', '.mise.toml'])
    const tools = versionsIn(['/etc/mise/config.toml', path.join(home, '.tool-versions'), global, ...local])
    return {
      env: {
        MISE_DATA_DIR: data,
        MISE_GLOBAL_CONFIG_FILE: miseSettings,
        MISE_OFFLINE: '1',
        // The node's record of trusted files is hidden, and the sandbox confines whatever they run.
        MISE_TRUSTED_CONFIG_PATHS: '/',
      },
      commands: [],
      generated: [{ path: miseSettings, text: stringifyToml({ tools }), exists: false }],
    }
  }
  if (!/^# asdf-plugin:/m.test(readHead(shim, 1024))) return none
  const tools = versionsIn([path.join(home, '.tool-versions'), ...projectFiles(cwd, ['.tool-versions'])])
  const variables = Object.entries(tools).map(([tool, versions]) => {
    const name = `ASDF_${tool.toUpperCase().replaceAll(/\W/g, '_')}_VERSION`
    return [name, env[name] ?? versions.join(' ')] as const
  })
  return { env: { ASDF_DATA_DIR: data, ...Object.fromEntries(variables) }, commands: ['asdf'], generated: [] }
}

/** From the root down. Links are left out, because a server may have pointed one at a secret. */
function projectFiles(directory: string, names: readonly string[]): string[] {
  const files = names.map((name) => path.join(directory, name)).filter((file) => realPath(file).path === file)
  return directory === '/' ? files : [...projectFiles(path.dirname(directory), names), ...files]
}

/** Later files win. */
function versionsIn(files: readonly string[]): Versions {
  const entries = files.flatMap((file) => (file.endsWith('.toml') ? tomlTools : listedTools)(readHead(file)))
  return Object.fromEntries(entries.filter(([, versions]) => versions.length > 0))
}

function listedTools(text: string): [string, string[]][] {
  return text.split('\n').map((line) => {
    const [tool = '', ...versions] = line.replace(/#.*/, '').trim().split(/\s+/)
    return [tool, versions]
  })
}

function tomlTools(text: string): [string, string[]][] {
  let tools: unknown
  try {
    tools = parseToml(text)['tools']
  } catch {
    return []
  }
  return Object.entries(isObject(tools) ? tools : {}).map(([tool, value]) => {
    const versions = [value].flat().map((each) => (isObject(each) ? each['version'] : each))
    return [tool, versions.filter((each) => typeof each === 'string')]
  })
}
