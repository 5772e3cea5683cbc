/**
 * What package launchers such as npx and uvx need in a sandbox. The node's settings files hold tokens and stay hidden,
 * so the sandbox gets a copy without credentials, the files that the settings name, and access to the registries.
 */
import { existsSync } from 'node:fs'
import path from 'node:path'
import { stringify as stringifyToml } from 'smol-toml'
import { hostAndPortOf } from '../../model/hosts.ts'
import { readLauncherCommand, sourceHostsOf } from '../../model/server/launcher-command.ts'
import type { SandboxSettings } from '../../model/server/sandbox.ts'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import { isProxyKey, isRegistryKey, type NpmSite } from '../site/npm.ts'
import { npmrcOf, npmVariables, only, parseIni } from '../site/npmrc.ts'
import { hasUrlCredentials, hasUrlToken, urlTokensIn, withoutUrlSecrets } from '../../model/secrets.ts'
import { indexRefusal, withheld, withheldSecret, withheldUrlTokens, type SiteSettings } from '../site/settings.ts'
import { ignoresFiles, isSourceName, isTable, mapTexts, textsIn, type UvSite, type UvTable } from '../site/uv.ts'
import { SandboxRefusal } from './host.ts'
import { installedToolsOf } from './installed-tools.ts'
import { isWithinAny, mountAround, type GeneratedFile, type Mount } from './mount-plan.ts'
import { readHead, realPath } from './real-path.ts'
import { settingFilesOf, type SettingFiles } from './setting-files.ts'

export type LauncherNeeds = {
  /** Defaults for the server's environment. */
  readonly env: Readonly<Record<string, string>>
  /** `host:port` of the registries that the node's settings name, and of those that the entry names. */
  readonly nodeHosts: readonly string[]
  readonly entryHosts: readonly string[]
  /**
   * The proxy that the node's settings name for the registries, as proxy variables. It is for the node, not the server.
   */
  readonly proxy: Environment
  readonly commands: readonly string[]
  readonly files: readonly string[]
  readonly generated: readonly GeneratedFile[]
  /** The paths that the node's settings name, and the settings that do not apply whatever is mounted. */
  readonly needed: SettingFiles['needed']
  readonly warnings: readonly string[]
}

type Entry = { readonly command: string; readonly args: readonly string[]; readonly env: Environment }
type Confinement = Pick<SandboxSettings, 'write' | 'network'>
/** `passed` has the name and the value of each setting that may name a path. */
type ToolNeeds = Omit<LauncherNeeds, 'needed'> & { readonly passed: readonly (readonly [string, string])[] }

const npmrc = '/run/quorate/npmrc'
const nothing: LauncherNeeds = {
  env: {},
  nodeHosts: [],
  entryHosts: [],
  proxy: {},
  commands: [],
  files: [],
  generated: [],
  needed: [],
  warnings: [],
}

/** `site` is undefined unless the command follows the settings of npm or uv. */
export function launcherNeeds(
  entry: Entry,
  site: SiteSettings | undefined,
  env: Environment,
  sandbox: Confinement,
): LauncherNeeds {
  const writable = sandbox.write.map((each) => realPath(each).path)
  if (site === undefined) return path.basename(entry.command) === 'pipx' ? pipNeeds(entry, env, writable) : nothing
  const { passed, ...needs } = site.tool === 'npm' ? npmNeeds(entry, site, sandbox) : uvNeeds(entry, site, env, sandbox)
  const named = settingFilesOf(passed, {
    concealed: [env['HOME'] ?? '/', '/etc', ...site.files],
    writable,
    urlTokens: site.urlTokens,
  })
  const command = readLauncherCommand(entry.command, entry.args)
  // A launcher that could not see a program of the node would fetch a package of that name, which may be anybody's.
  const [tool = null] = installedToolsOf(entry, site, env, null)
  return {
    ...needs,
    env: { ...needs.env, ...tool?.env },
    entryHosts: [...needs.entryHosts, ...(typeof command === 'string' ? [] : sourceHostsOf(command))],
    commands: [...needs.commands, ...named.commands, ...(tool ? [tool.path, `${tool.path}/bin/python`] : [])],
    files: [...needs.files, ...named.files, ...(tool ? [tool.path, ...tool.files] : [])],
    generated: [...needs.generated, ...named.generated],
    needed: named.needed,
    warnings: [
      ...site.ignored.map((file) =>
        withheld(site.tool, `file ${file}`, 'the server can write to it; narrow sandbox.write'),
      ),
      ...needs.warnings,
    ],
  }
}

/** For a command that has replaced a launcher. It may never use the settings, so one that cannot apply is no fault. */
export function optionalNeeds(...request: Parameters<typeof launcherNeeds>): LauncherNeeds {
  try {
    return { ...launcherNeeds(...request), needed: [], warnings: [] }
  } catch (error) {
    if (error instanceof SandboxRefusal) return nothing
    throw error
  }
}

/** Names each of the node's settings that does not apply in a sandbox with these mounts. */
export function settingWarnings(
  { needed, warnings }: LauncherNeeds,
  site: SiteSettings,
  mounts: readonly Mount[],
): string[] {
  const isVisible = (file: string): boolean => /^(?:read|write|text)$/.test(mountAround(file, mounts)?.kind ?? '')
  const why = (file: string): string =>
    `the sandbox hides ${file}; move what it needs out of the node's private files and out of sandbox.denyRead, or name a narrower path`
  const hidden = needed.filter((each) => !isVisible(each.path))
  return [...warnings, ...hidden.map((each) => withheld(site.tool, each.setting, why(each.path)))]
}

/** With a network of its own, the node uses the proxy on the sandbox's behalf. Otherwise the launcher has to. */
function proxyRule(
  tool: SiteSettings['tool'],
  proxies: readonly (readonly [string, unknown])[],
  { network }: Confinement,
): { omitted: string[]; warnings: string[] } {
  if (network !== 'host') return { omitted: proxies.map(([key]) => key), warnings: [] }
  const omitted = proxies.filter(([, url]) => hasUrlCredentials(String(url))).map(([key]) => key)
  const why = "a package's code could read its password; remove sandbox.network: host"
  return { omitted, warnings: omitted.map((key) => withheld(tool, key, why)) }
}

function npmNeeds({ args, env }: Entry, site: NpmSite, sandbox: Confinement): ToolNeeds {
  const fromEntry = npmVariables(env)
  const configured: Record<string, string> = { registry: 'https://registry.npmjs.org/', ...site.settings }
  const proxies = Object.entries(configured).filter(([key]) => isProxyKey(key) || key === 'noproxy')
  const { omitted, warnings } = proxyRule('npm', proxies, sandbox)
  if (sandbox.network !== 'host' && 'local-address' in configured) {
    omitted.push('local-address')
    warnings.push(withheld('npm', 'local-address', 'the sandbox has a network of its own; set sandbox.network: host'))
  }
  const passed = only(configured, (key) => !omitted.includes(key) && !(key in fromEntry))
  const inherited = Object.entries(passed).filter(([key]) => isRegistryKey(key))
  const named = Object.entries(fromEntry).filter(([key]) => isRegistryKey(key))
  const { nodedir, ...others } = passed
  // pnpm, Yarn and Bun do not all read the global file.
  const variables = [
    ...inherited.map(([key, url]) => [key, withoutUrlSecrets(withoutCredentials(url), site.urlTokens)] as const),
    ...Object.entries(only(passed, (key) => key === 'cafile')),
    ['globalconfig', npmrc] as const,
    ['update_notifier', 'false'] as const,
  ]
  const secrets = Object.keys(site.secrets).filter((key) => !(key in fromEntry))
  return {
    env: Object.fromEntries(variables.map(([key, value]) => [`npm_config_${key}`, value])),
    nodeHosts: hostsOf(inherited.map(([, url]) => url)),
    entryHosts: hostsOf([...named.map(([, url]) => url), ...flagValues(args, ['--registry'])]),
    proxy: proxyVariables({
      // npm uses either proxy for both schemes, and prefers this one.
      http: configured['https-proxy'] ?? configured['proxy'],
      bypass: configured['noproxy']?.split(/\s+/),
    }),
    commands: ['git'],
    files: [],
    generated: [{ path: npmrc, text: withoutUrlSecrets(npmrcOf(passed), site.urlTokens), exists: false }],
    passed: Object.entries({ ...others, ...(nodedir && { nodedir: path.join(nodedir, 'include/node') }) }),
    warnings: [...warnings, ...withheldUrlTokens(passed, site), ...secrets.map((key) => withheldSecret('npm', key))],
  }
}

const indexFlags = ['--default-index', '--index-url', '-i', '--index', '--extra-index-url']
const pypi = 'https://pypi.org/simple'

/** The indexes that an entry names, and whether one of them replaces the default index. */
function indexesOf(
  { args, env }: Entry,
  main: readonly string[],
  extra: readonly string[],
): { hosts: string[]; hasMain: boolean } {
  const urlsIn = (names: readonly string[]): string[] => names.flatMap((name) => indexUrls(env[name]))
  return {
    hosts: hostsOf([...urlsIn([...main, ...extra]), ...flagValues(args, indexFlags).flatMap(indexUrls)]),
    hasMain: urlsIn(main).length + flagValues(args, indexFlags.slice(0, 3)).length > 0,
  }
}

function uvNeeds(entry: Entry, site: UvSite, nodeEnv: Environment, sandbox: Confinement): ToolNeeds {
  const mainNames = ['UV_DEFAULT_INDEX', 'UV_INDEX_URL']
  const named = indexesOf(entry, mainNames, ['UV_INDEX', 'UV_EXTRA_INDEX_URL', 'UV_FIND_LINKS'])
  const proxies = Object.entries(site.table).filter(([key]) => /^(?:https?|no)-proxy$/.test(key))
  const { omitted, warnings } = proxyRule('uv', proxies, sandbox)
  const indexes = [site.table['index'] ?? []].flat()
  const isMain = (index: unknown): boolean => isTable(index) && index['default'] === true
  if (named.hasMain) omitted.push('index-url', ...mainNames)
  const kept = named.hasMain && 'index' in site.table ? { index: indexes.filter((each) => !isMain(each)) } : {}
  const entries = Object.entries({ ...site.table, ...kept }).filter(([key]) => !omitted.includes(key))
  const table = mapTexts(Object.fromEntries(entries), (_, text) => withoutUrlSecrets(text, site.urlTokens)) as UvTable
  const pin = pythonPinFor(entry, site)
  const inherited = Object.entries({ ...pin.env, ...site.variables }).filter(
    ([name]) => !omitted.includes(name) && !(name in entry.env),
  )
  refuseIndexTokens([...entries, ...inherited], site.urlTokens)
  const variables = inherited.map(([name, value]) => [name, withoutUrlSecrets(value, site.urlTokens)] as const)
  const texts = Object.entries(table).flatMap(([key, value]) =>
    textsIn(value, key).map(([, text]) => [key, text] as const),
  )
  const passed = [...texts, ...variables]
  const hasMain =
    named.hasMain || indexes.some(isMain) || passed.some(([name]) => ['index-url', ...mainNames].includes(name))
  const sources = passed.filter(([name]) => !/proxy$|insecure/i.test(name)).flatMap(([, value]) => indexUrls(value))
  const data = nodeEnv['XDG_DATA_HOME'] || path.join(nodeEnv['HOME'] ?? '/', '.local/share')
  const pythons = site.variables['UV_PYTHON_INSTALL_DIR'] ?? path.join(data, 'uv/python')
  const hasPythons = realPath(pythons).kind === 'directory'
  const secrets = [...site.secretKeys, ...site.secretVariables.filter((name) => !(name in entry.env))]
  return {
    env: {
      ...Object.fromEntries(variables.filter(([name]) => name !== 'UV_PYTHON_INSTALL_DIR')),
      ...(hasPythons && { UV_PYTHON_INSTALL_DIR: pythons }),
    },
    nodeHosts: hostsOf([...(hasMain ? [] : [pypi]), ...sources]),
    entryHosts: named.hosts,
    proxy: proxyVariables({
      http: site.table['http-proxy'],
      https: site.table['https-proxy'],
      bypass: site.table['no-proxy'],
    }),
    commands: ['uv', 'git', ...pythonsOn(nodeEnv['PATH'] ?? '')],
    files: hasPythons ? [pythons] : [],
    generated: entries.length === 0 ? [] : [{ path: '/etc/uv/uv.toml', text: stringifyToml(table), exists: false }],
    passed,
    warnings: [...warnings, ...pin.warnings, ...secrets.map((name) => withheldSecret('uv', name))],
  }
}

function refuseIndexTokens(settings: readonly (readonly [string, unknown])[], tokens: readonly string[]): void {
  for (const [name, value] of settings.filter(([each]) => isSourceName(each))) {
    // An explicit index serves only the packages that name it, and no other index takes its place.
    const searched = [value].flat().filter((index) => !isTable(index) || index['explicit'] !== true)
    if (textsIn(searched, name).some(([, url]) => hasUrlToken(url, tokens)))
      throw new SandboxRefusal(indexRefusal(name))
  }
}

/** The global pin is in the node's home. Its variable would also outrank a project's own pin, so only tools get it. */
function pythonPinFor({ command, args, env }: Entry, site: UvSite): Pick<LauncherNeeds, 'env' | 'warnings'> {
  const { pinnedPython, variables } = site
  const isReplaced = 'UV_PYTHON' in { ...variables, ...env } || ignoresFiles(env) || args.includes('--no-config')
  if (pinnedPython === null || isReplaced) return nothing
  if (path.basename(command) === 'uvx' || args[0] === 'tool') return { env: { UV_PYTHON: pinnedPython }, warnings: [] }
  if (!args.includes('run') || args.some((arg) => /^--python(?:=|$)/.test(arg))) return nothing
  const why = "the sandbox hides the node's home; set UV_PYTHON in the server's entry"
  return { env: {}, warnings: [withheld('uv', '.python-version', why)] }
}

/** pipx gets only the node's indexes and proxy. */
function pipNeeds(entry: Entry, nodeEnv: Environment, writable: readonly string[]): LauncherNeeds {
  const configHome = nodeEnv['XDG_CONFIG_HOME'] ?? path.join(nodeEnv['HOME'] ?? '/', '.config')
  const files = [path.join(configHome, 'pip/pip.conf'), '/etc/pip.conf']
    .map(realPath)
    .filter((real) => ![real, ...real.symlinks].some((each) => isWithinAny(each.path, writable)))
    .map((real) => parseIni(readHead(real.path)))
  const urlsOf = (variable: string, key: string): string[] =>
    [nodeEnv[variable], ...files.map((settings) => settings[key])].flatMap(indexUrls)
  const [main = pypi] = urlsOf('PIP_INDEX_URL', 'index-url')
  const extra = 'PIP_EXTRA_INDEX_URL' in entry.env ? [] : urlsOf('PIP_EXTRA_INDEX_URL', 'extra-index-url')
  const named = indexesOf(entry, ['PIP_INDEX_URL'], ['PIP_EXTRA_INDEX_URL'])
  const inherited = Object.entries({ 'index-url': named.hasMain ? [] : [main], 'extra-index-url': extra })
  refuseIndexTokens(inherited, urlTokensIn([main, ...extra].join(' '), nodeEnv))
  return {
    ...nothing,
    env: {
      ...(!named.hasMain && { PIP_INDEX_URL: withoutCredentials(main) }),
      ...(extra.length > 0 && { PIP_EXTRA_INDEX_URL: extra.map(withoutCredentials).join(' ') }),
    },
    nodeHosts: hostsOf([...(named.hasMain ? [] : [main]), ...extra]),
    entryHosts: named.hosts,
    proxy: proxyVariables({ http: urlsOf('PIP_PROXY', 'proxy')[0] }),
    commands: ['uv', 'git', ...pythonsOn(nodeEnv['PATH'] ?? '')],
  }
}

/** uv looks through all of them for the version that a package needs. */
function pythonsOn(searchPath: string): string[] {
  const names = ['python', 'python3', ...Array.from({ length: 13 }, (_, index) => `python3.${index + 8}`)]
  const folders = searchPath.split(':').filter((folder) => path.isAbsolute(folder))
  return folders.flatMap((folder) => names.map((name) => path.join(folder, name))).filter((file) => existsSync(file))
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
