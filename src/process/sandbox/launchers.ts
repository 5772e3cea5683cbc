/**
 * What package launchers such as npx and uvx need in a sandbox. Their settings files hold tokens and stay hidden, so the
 * node reads the registry URLs and the policies from them, and passes those on without credentials.
 */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { hostAndPortOf } from '../../model/hosts.ts'
import { readLauncherCommand, sourceHostsOf } from '../../model/launcher-command.ts'
import { isObject } from '../../std/is-object.ts'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import { installedToolsOf } from './installed-tools.ts'
import { isWithinAny, type GeneratedFile } from './mount-plan.ts'
import { readHead, realPath } from './real-path.ts'
import { expanded, nodePrefixOf, npmPolicyIn, npmrcOf, npmSettingsOf, npmVariables, parseIni } from './site-settings.ts'
import { uvPolicyIn, uvPolicyVariables, uvSettingsOf, type Site } from './site-settings.ts'

export type LauncherNeeds = {
  /** Defaults for the server's environment. */
  readonly env: Readonly<Record<string, string>>
  /** `host:port` of the registries that the node's settings name, and of those that the entry names. */
  readonly nodeHosts: readonly string[]
  readonly entryHosts: readonly string[]
  /** The proxy that the node's settings name for the registries, as proxy variables. It is for the node, not the server. */
  readonly proxy: Environment
  readonly commands: readonly string[]
  readonly files: readonly string[]
  readonly generated: readonly GeneratedFile[]
}

type Entry = { readonly command: string; readonly args: readonly string[]; readonly env: Environment }

const npmrc = '/run/quorate/npmrc'

/** `program` is where the command was found. Settings files under `writable` are ignored: the server may have written them. */
export function launcherNeeds(
  entry: Entry,
  program: string | null,
  env: Environment,
  writable: readonly string[],
): LauncherNeeds {
  const untrusted = writable.map((each) => realPath(each).path)
  const read = (file: string): string => {
    const real = realPath(file)
    return [real, ...real.symlinks].some((each) => isWithinAny(each.path, untrusted)) ? '' : readHead(real.path)
  }
  const name = path.basename(entry.command)
  const isNpm = /^(?:npx|npm|pnpx|pnpm|yarn|bunx)$/.test(name)
  if (!isNpm && !/^(?:uvx|uv|pipx)$/.test(name))
    return { env: {}, nodeHosts: [], entryHosts: [], proxy: {}, commands: [], files: [], generated: [] }
  const needs = isNpm ? npmNeeds(entry, program, { env, read }) : pythonNeeds(entry, { env, read })
  const command = readLauncherCommand(entry.command, entry.args)
  if (typeof command === 'string') return needs
  // A launcher that could not see a program of the node would fetch a package of that name, which may be anybody's.
  const [tool = null] = installedToolsOf(entry, { env, read }, null)
  return {
    ...needs,
    env: { ...needs.env, ...tool?.env },
    entryHosts: [...needs.entryHosts, ...sourceHostsOf(command)],
    commands: [...needs.commands, ...(tool ? [tool.path, `${tool.path}/bin/python`] : [])],
    files: [...needs.files, ...(tool ? [tool.path, ...tool.files] : [])],
  }
}

function npmNeeds({ args, env }: Entry, program: string | null, site: Site): LauncherNeeds {
  const fromEntry = npmVariables(env)
  const written = npmSettingsOf(site, nodePrefixOf(program, site.env))
  const configured: Record<string, string> = { registry: 'https://registry.npmjs.org/', ...expanded(written, site.env) }
  const policy = npmrcOf(npmPolicyIn(configured))
  const flagged = flagValues(args, ['--registry'])
  const isRegistry = (key: string): boolean => /^(?:@.+:)?registry$/.test(key)
  const inherited = Object.entries(configured).filter(([key]) => isRegistry(key) && !(key in fromEntry))
  const named = Object.entries(fromEntry).filter(([key]) => isRegistry(key))
  const { cafile, nodedir } = configured
  const settings = [
    ...inherited.map(([key, url]) => [key, withoutCredentials(url)] as const),
    ...(cafile === undefined || 'cafile' in fromEntry ? [] : [['cafile', cafile] as const]),
    ...(policy === '' ? [] : [['globalconfig', npmrc] as const]),
    ['update_notifier', 'false'] as const,
  ]
  return {
    env: Object.fromEntries(settings.map(([key, value]) => [`npm_config_${key}`, value])),
    nodeHosts: hostsOf(inherited.map(([, url]) => url)),
    entryHosts: hostsOf([...named.map(([, url]) => url), ...flagged]),
    proxy: proxyVariables({
      // npm uses either proxy for both schemes, and prefers this one.
      http: configured['https-proxy'] ?? configured['proxy'],
      bypass: configured['noproxy'],
    }),
    commands: ['git'],
    files: [cafile ?? [], nodedir === undefined ? [] : path.join(nodedir, 'include/node')].flat(),
    generated: policy === '' ? [] : [{ path: npmrc, text: policy, exists: false }],
  }
}

const defaultIndexVariables = ['UV_DEFAULT_INDEX', 'UV_INDEX_URL', 'PIP_INDEX_URL']
const extraIndexVariables = ['UV_INDEX', 'UV_EXTRA_INDEX_URL', 'PIP_EXTRA_INDEX_URL']
const indexFlags = ['--default-index', '--index-url', '-i', '--index', '--extra-index-url']
const pypi = 'https://pypi.org/simple'

function pythonNeeds({ command, args, env }: Entry, { env: nodeEnv, read }: Site): LauncherNeeds {
  const isPip = path.basename(command) === 'pipx'
  const urlsIn = (source: Environment, names: readonly string[]): string[] =>
    names.filter((name) => name.startsWith(isPip ? 'PIP' : 'UV')).flatMap((name) => indexUrls(source[name]))
  const home = nodeEnv['HOME'] ?? '/'
  const configHome = nodeEnv['XDG_CONFIG_HOME'] ?? path.join(home, '.config')
  const uvFiles = isPip ? [] : uvSettingsOf({ env: nodeEnv, read })
  const policy = uvPolicyIn(uvFiles).trim()
  const fromFiles = isPip
    ? [path.join(configHome, 'pip/pip.conf'), '/etc/pip.conf'].map(read).map(pipIndexes)
    : uvFiles.map(uvIndexes)
  const [main = pypi] = [...urlsIn(nodeEnv, defaultIndexVariables), ...fromFiles.flatMap((each) => each.main)]
  const extra = [...urlsIn(nodeEnv, extraIndexVariables), ...fromFiles.flatMap((each) => each.extra)]
  const named = urlsIn(env, [...defaultIndexVariables, ...extraIndexVariables])
  const flagged = flagValues(args, indexFlags).flatMap(indexUrls)
  const isMainNamed = urlsIn(env, defaultIndexVariables).length + flagValues(args, indexFlags.slice(0, 3)).length > 0
  const pythons = nodeEnv['UV_PYTHON_INSTALL_DIR'] ?? path.join(home, '.local/share/uv/python')
  const hasPythons = !isPip && realPath(pythons).kind === 'directory'
  return {
    env: {
      ...(!isPip && uvPolicyVariables(nodeEnv)),
      ...(!isMainNamed &&
        (isPip || main !== pypi) && { [isPip ? 'PIP_INDEX_URL' : 'UV_DEFAULT_INDEX']: withoutCredentials(main) }),
      ...(extra.length > 0 && {
        [isPip ? 'PIP_EXTRA_INDEX_URL' : 'UV_INDEX']: extra.map(withoutCredentials).join(' '),
      }),
      ...(hasPythons && { UV_PYTHON_INSTALL_DIR: pythons }),
    },
    nodeHosts: hostsOf([...(isMainNamed ? [] : [main]), ...extra]),
    entryHosts: hostsOf([...named, ...flagged]),
    proxy: Object.assign(
      {},
      ...fromFiles.map((each) => each.proxy).toReversed(),
      isPip && proxyVariables({ http: nodeEnv['PIP_PROXY'] }),
    ) as Environment,
    commands: ['uv', 'git', ...pythonsOn(nodeEnv['PATH'] ?? '')],
    files: hasPythons ? [pythons] : [],
    generated: policy === '' ? [] : [{ path: '/etc/uv/uv.toml', text: policy, exists: false }],
  }
}

/** uv looks through all of them for the version that a package needs. */
function pythonsOn(searchPath: string): string[] {
  const names = ['python', 'python3', ...Array.from({ length: 13 }, (_, index) => `python3.${index + 8}`)]
  const folders = searchPath.split(':').filter((folder) => path.isAbsolute(folder))
  return folders.flatMap((folder) => names.map((name) => path.join(folder, name))).filter((file) => existsSync(file))
}

type Indexes = { readonly main: readonly string[]; readonly extra: readonly string[]; readonly proxy: Environment }

function uvIndexes(settings: Readonly<Record<string, unknown>>): Indexes {
  const tables = [settings['index']].flat().filter(isObject)
  const urls = (isDefault: boolean): unknown[] =>
    tables.filter((each) => (each['default'] === true) === isDefault && !each['explicit']).map((each) => each['url'])
  return {
    main: [...urls(true), settings['index-url']].flatMap(indexUrls),
    extra: [...urls(false), settings['extra-index-url']].flat().flatMap(indexUrls),
    proxy: proxyVariables({
      http: settings['http-proxy'],
      https: settings['https-proxy'],
      bypass: settings['no-proxy'],
    }),
  }
}

function pipIndexes(text: string): Indexes {
  const settings = parseIni(text)
  return {
    main: indexUrls(settings['index-url']),
    extra: indexUrls(settings['extra-index-url']),
    proxy: proxyVariables({ http: settings['proxy'] }),
  }
}

function proxyVariables(settings: { http: unknown; https?: unknown; bypass?: unknown }): Environment {
  const [http] = indexUrls(settings.http)
  const [https = http] = indexUrls(settings.https)
  if (https === undefined) return {}
  const bypass = [settings.bypass].flat().filter((each) => typeof each === 'string')
  return {
    ...(http && { http_proxy: http }),
    https_proxy: https,
    ...(bypass.length > 0 && { no_proxy: bypass.join(',') }),
  }
}

/** A list separated by spaces, in which uv also accepts `name=URL`. */
function indexUrls(value: unknown): string[] {
  return typeof value === 'string' ? (value.match(/https?:\/\/\S+/g) ?? []) : []
}

function flagValues(args: readonly string[], flags: readonly string[]): string[] {
  return args.flatMap((arg, index) => {
    const flag = flags.find((each) => arg === each || arg.startsWith(`${each}=`))
    const value = flag === undefined ? '' : arg === flag ? (args[index + 1] ?? '') : arg.slice(flag.length + 1)
    return /https?:\/\//.test(value) ? [value] : []
  })
}

function hostsOf(urls: readonly string[]): string[] {
  return urls
    .filter((url) => URL.canParse(url))
    .map(hostAndPortOf)
    .flatMap(({ name, port }) => [`${name}:${port}`, ...(name === 'pypi.org' ? ['files.pythonhosted.org:443'] : [])])
}

function withoutCredentials(url: string): string {
  return url.replace(/\/\/[^/]*@/, '//')
}
