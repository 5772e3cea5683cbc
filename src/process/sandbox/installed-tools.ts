/**
 * Finds the program that npx or uvx would run from the node's own disk, instead of a registry's package of the same
 * name.
 */
import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { readLauncherCommand, type LauncherCommand } from '../../model/server/launcher-command.ts'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import type { SiteSettings } from '../site/settings.ts'
import { readHead, realPath } from './real-path.ts'

export type InstalledTool = {
  readonly name: string
  /** The program, or the directory of its package. */
  readonly path: string
  /** What else it needs in order to run. */
  readonly files: readonly string[]
  /** The variable with which the launcher finds it from another home. */
  readonly env: Readonly<Record<string, string>>
}

type Entry = { readonly command: string; readonly args: readonly string[] }

/** npx also looks in and above its working directory. `cwd` is null if it could not see that. */
export function installedToolsOf(
  entry: Entry,
  site: SiteSettings,
  env: Environment,
  cwd: string | null,
): InstalledTool[] {
  const command = readLauncherCommand(entry.command, entry.args)
  if (typeof command === 'string') return []
  if (site.tool === 'npm') return [...npmTools(command, realPath(site.prefix).path, cwd)]
  const isIsolated = entry.args.slice(0, entry.args.length - command.args.length).some(asksForNewEnvironment)
  const tool = isIsolated ? null : uvTool(command, env)
  return tool === null ? [] : [tool]
}

const asksForNewEnvironment = (word: string): boolean => word === '--isolated' || word.endsWith('@latest')

function* npmTools({ specs, program }: LauncherCommand, prefix: string, cwd: string | null): Generator<InstalledTool> {
  const above = (folder: string): string[] => (folder === '/' ? [folder] : [folder, ...above(path.dirname(folder))])
  const local = (cwd === null ? [] : above(cwd)).map((folder) => path.join(folder, 'node_modules'))
  // With --package, npx does not look among the global packages.
  const trees = [...local, ...(program === null ? [path.join(prefix, 'lib/node_modules')] : [])]
  const bins = program === null ? [...local.map((tree) => `${tree}/.bin`), path.join(prefix, 'bin')] : []
  for (const spec of specs) {
    // A tag always means the registry's package.
    const [, name, range] = /^((?:@[\w.-]+\/)?\w[\w.-]*)(?:@(v?[\d^~<>=*].*))?$/.exec(spec) ?? []
    if (name === undefined) continue
    const mayFit = (folder: string): boolean => {
      const version = /"version"\s*:\s*"([^"]*)"/.exec(readHead(`${folder}/package.json`))?.[1]
      return version !== undefined && (!/^v?\d+\.\d+\.\d+\S*$/.test(range ?? '') || range?.replace('v', '') === version)
    }
    const found =
      bins.map((folder) => path.join(folder, name)).find((file) => name === spec && existsSync(file)) ??
      trees.map((tree) => path.join(tree, name)).find(mayFit)
    if (found !== undefined)
      yield {
        name,
        path: found,
        files: ['bin', 'lib/node_modules'].map((each) => path.join(prefix, each)),
        env: { npm_config_prefix: prefix },
      }
  }
}

/**
 * The archive that npm has unpacked the tool from. npm records that in a project, but not for a link or a global
 * package.
 */
export function npmArchiveOf({ name, path: found }: InstalledTool): { version: string; integrity: string } | null {
  const tree = realPath(found.slice(0, -name.length).replace(/\/(?:\.bin\/)?$/, '')).path
  // A program of this name may belong to another package.
  if (!`${realPath(found).path}/`.startsWith(`${tree}/${name}/`)) return null
  try {
    const { packages } = JSON.parse(readFileSync(`${tree}/.package-lock.json`, 'utf8')) as NpmRecords
    const { version, integrity } = packages[`node_modules/${name}`] ?? {}
    return version && integrity && /^\d[\w.+-]*$/.test(version) ? { version, integrity } : null
  } catch {
    return null
  }
}

type NpmRecords = { readonly packages: Record<string, { readonly version?: string; readonly integrity?: string }> }

function uvTool({ specs: [spec = ''] }: LauncherCommand, env: Environment): InstalledTool | null {
  const [, written, exact] = /^(\w[\w.-]*)(?:\[.*\])?\s*(?:==\s*([\w.!+]+)$|$|[<>~!=])/.exec(spec) ?? []
  if (written === undefined) return null
  const name = written.toLowerCase().replaceAll(/[-_.]+/g, '-')
  const data = env['XDG_DATA_HOME'] ?? path.join(env['HOME'] ?? '/', '.local/share')
  const folder = path.join(env['UV_TOOL_DIR'] ?? path.join(data, 'uv/tools'), name)
  if (!existsSync(`${folder}/uv-receipt.toml`)) return null
  const record = `${name.replaceAll('-', '_')}-${exact}.dist-info`
  const python = /^version(?:_info)? *= *(\d+\.\d+)/m.exec(readHead(`${folder}/pyvenv.cfg`))?.[1]
  const fits = exact === undefined || existsSync(`${folder}/lib/python${python}/site-packages/${record}`)
  // uvx passes over a tool that was installed with other settings. It must then fail, unless the tool came from an
  // index too.
  const isOwn = /\b(?:path|directory|editable|git|url) = /.test(
    readHead(`${folder}/uv-receipt.toml`).split('entrypoints')[0] ?? '',
  )
  const variables = { UV_TOOL_DIR: path.dirname(folder), ...(isOwn && { UV_OFFLINE: '1' }) }
  return fits ? { name, path: folder, files: [], env: variables } : null
}
