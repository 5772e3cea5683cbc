/**
 * A site's settings of npm and uv hold wherever a node runs those tools.
 *
 * A launcher does not find them by itself: it gets few of the node's variables, an install runs in another directory,
 * and a sandbox hides the files, which also hold tokens. So before each start the node asks the tool, and passes on
 * everything that is not known to be a secret or to describe the node's own directories. A setting that we have never
 * heard of therefore holds too. One that is kept back is named in a warning.
 *
 * This file serves a launcher outside a sandbox, and `sandbox/launchers.ts` one inside.
 *
 * The _site's settings_ are those that npm and uv have on the node's machine, such as a registry or a proxy. A
 * _launcher_ is a command such as `npx` or `uvx`, which downloads a server and runs it.
 */
import path from 'node:path'
import { describeError, OperatingError } from '../../model/operating-error.ts'
import type { Environment } from '../../net/http-client/proxy-settings.ts'
import type { ChildOptions } from '../child/child-process.ts'
import { launcherHome } from '../child/launcher-home.ts'
import { alsoHiding } from '../child/mask.ts'
import { isWithinAny } from '../sandbox/mount-plan.ts'
import { realPath } from '../sandbox/real-path.ts'
import { findOnPath } from '../sandbox/support.ts'
import { ask, type Site } from './ask.ts'
import { isProxyKey, npmSiteOf, type NpmSite } from './npm.ts'
import { asVariables, npmVariables, only } from './npmrc.ts'
import { hasUrlToken, withoutUrlSecrets } from '../../model/secrets.ts'
import type { Tool } from './tools.ts'
import { configHomeOf, isSourceName, uvSiteOf, type UvSite } from './uv.ts'

export type SiteSettings = NpmSite | UvSite

type Launcher = Pick<ChildOptions, 'server' | 'link' | 'clock'>
type Program = { readonly program: string; readonly searchPath: string }
type Variables = Readonly<Record<string, string>>

/** Rejects if the tool cannot read its settings, because nothing may then be installed without them. */
export async function siteSettingsOf(tool: Tool, launcher: Launcher, env: Environment): Promise<SiteSettings> {
  const { sandbox } = launcher.server
  const writable = sandbox ? sandbox.write.map((each) => realPath(each).path) : []
  const isUntrusted = (file: string): boolean => {
    const real = realPath(file)
    return [real, ...real.symlinks].some((each) => isWithinAny(each.path, writable))
  }
  const site: Site = { env, isUntrusted, isForSandbox: Boolean(sandbox), ask: null }
  const programs = programsOf(tool, launcher, env, isUntrusted)
  const askers: Site['ask'][] = programs.map(
    // RUST_LOG would replace the log that --verbose asks for.
    ({ program, searchPath }) =>
      (args) =>
        ask(program, args, { ...env, PATH: searchPath, RUST_LOG: undefined }, launcher.clock),
  )
  // pnpm, Yarn and Bun work without the node's npm, and so does an npx that the entry brings.
  const isNpm = /(?:^|\/)np[mx]$/.test(launcher.link.command)
  const isAsked = programs.some(({ program }) => path.dirname(program) === launcherFolderOf(launcher, env))
  if (askers.length === 0 || (tool === 'npm' && !(isNpm && isAsked))) askers.push(null)
  const failures: unknown[] = []
  for (const each of askers) {
    try {
      return await (tool === 'npm' ? npmSiteOf : uvSiteOf)({ ...site, ask: each })
    } catch (error) {
      failures.push(error)
    }
  }
  throw new OperatingError(
    'server-failed',
    `the node's ${tool} cannot read its settings: ${describeError(failures[0])}`,
  )
}

/**
 * The programs to ask, best first. The question runs outside any sandbox, so a registered entry that needs one chooses
 * neither the program nor its Node.js.
 */
function programsOf(tool: Tool, launcher: Launcher, env: Environment, isUntrusted: Site['isUntrusted']): Program[] {
  const { server, link } = launcher
  const nodePath = env['PATH'] ?? ''
  const mayChoose = !server.sandbox || link.sandboxBounds === undefined
  const folder = launcherFolderOf(launcher, env)
  const isAllowed = folder !== null && (mayChoose || nodePath.split(':').includes(folder))
  const first = (isAllowed ? findOnPath(tool, folder, '/') : null) ?? findOnPath(tool, nodePath, '/')
  if (first === null || isUntrusted(first)) return []
  const usual = { program: first, searchPath: nodePath }
  if (tool === 'uv') return [usual]
  // The first Node.js in the node's PATH may be too old for npm, and its npm too old to answer. The node's own is not.
  const ownPath = `${path.dirname(process.execPath)}:${nodePath}`
  const others = new Set([first, findOnPath(tool, ownPath, '/') ?? first])
  const runtimeOf = ({ program, searchPath }: Program): string => findOnPath('node', searchPath, '/') ?? program
  const isUsual = (each: Program): boolean => each.program === first && runtimeOf(each) === runtimeOf(usual)
  const alternatives = Array.from(others, (program) => ({ program, searchPath: ownPath })).filter(
    (each) => !isUsual(each),
  )
  return [usual, ...alternatives].filter((each) => !isUntrusted(each.program) && !isUntrusted(runtimeOf(each)))
}

function launcherFolderOf({ link }: Launcher, env: Environment): string | null {
  const file = findOnPath(link.command, link.env['PATH'] ?? env['PATH'] ?? '', path.resolve(link.cwd ?? '.'))
  return file === null ? null : path.dirname(file)
}

export const withheld = (tool: Tool, name: string, why: string): string =>
  `the node's ${tool} setting ${name} does not apply, because ${why}`

export const withheldSecret = (tool: Tool, name: string): string =>
  withheld(tool, name, "it looks like a secret, which a package's code could read")

/** Names each of these settings of npm that has a token in its URL. */
export function withheldUrlTokens(settings: Variables, { urlTokens }: NpmSite): string[] {
  const why =
    "it has a token in its URL, which a package's code could read; set it in the server's entry, with a token of its own"
  return Object.keys(only(settings, (_, value) => hasUrlToken(value, urlTokens))).map((key) =>
    withheld('npm', key, why),
  )
}

/** uv and pip pass over an index that does not know a package, so one without its token would send them to the next. */
export function indexRefusal(name: string): string {
  return (
    `the node's setting ${name} has a token in its URL, which a package's code could read, and without that index the ` +
    "package could come from a public one; replace it in the server's entry, or give the token as the index's password"
  )
}

/**
 * What a launcher outside a sandbox needs beside the files that it reads itself. The server inherits it, so it has no
 * credential.
 */
export function unconfinedNeeds(
  site: SiteSettings,
  { server, link }: Pick<Launcher, 'server' | 'link'>,
  env: Environment,
): { readonly env: Variables; readonly warnings: readonly string[] } {
  // These stand for the node's files, and were not chosen by the entry.
  const standIns: Variables = server.volume?.home ? launcherHome(env) : {}
  const own = only(
    link.env,
    (name, value) => !/^(?:npm_config_userconfig|UV_CONFIG_FILE)$/.test(name) || standIns[name] !== value,
  )
  const needs = site.tool === 'npm' ? npmVariablesOf(site, own, standIns) : uvVariablesOf(site, own, env)
  return { env: { ...needs.env, ...own }, warnings: needs.warnings }
}

function npmVariablesOf(site: NpmSite, entry: Variables, standIns: Variables): ReturnType<typeof unconfinedNeeds> {
  const ofEntry = npmVariables(entry)
  const refersToEntry = (key: string): boolean =>
    Object.keys(entry).some((name) => site.written[key]?.includes(`\${${name}`))
  const isMissing = (key: string): boolean =>
    site.origins.get(key) === 'variable' && !(key in ofEntry) && !refersToEntry(key)
  const settings = Object.entries(only({ ...site.places, ...site.settings }, isMissing)).map(
    ([key, value]) => [key, isProxyKey(key) ? value : withoutUrlSecrets(value, site.urlTokens)] as const,
  )
  return {
    env: {
      ...only(standIns, (name) => name === 'npm_config_userconfig' && !('userconfig' in ofEntry)),
      ...asVariables(Object.fromEntries(settings)),
    },
    warnings: [
      ...withheldUrlTokens(only(site.settings, isMissing), site),
      ...Object.keys(only(site.secrets, isMissing)).map((key) => withheldSecret('npm', key)),
    ],
  }
}

function uvVariablesOf(site: UvSite, entry: Variables, env: Environment): ReturnType<typeof unconfinedNeeds> {
  const variables: Record<string, string> = {
    ...site.places,
    ...only(site.variables, (name) => !yieldsTo(entry, name)),
  }
  for (const [name, value] of Object.entries(variables)) {
    if (isSourceName(name) && !(name in entry) && hasUrlToken(value, site.urlTokens))
      throw new OperatingError('server-failed', indexRefusal(name))
    variables[name] = withoutUrlSecrets(value, site.urlTokens)
  }
  const warnings = site.secretVariables.filter((name) => !(name in entry)).map((name) => withheldSecret('uv', name))
  if (env['XDG_CONFIG_DIRS']) variables['XDG_CONFIG_DIRS'] = env['XDG_CONFIG_DIRS']
  // XDG_CONFIG_HOME would also move the server's own files, so the user's file is named directly if it is the only one.
  const folder = configHomeOf(env)
  const [first, second] = site.files
  const isFound = folder === path.join(entry['HOME'] ?? env['HOME'] ?? '/', '.config')
  if (first !== path.join(folder, 'uv/uv.toml') || isFound || 'UV_CONFIG_FILE' in entry || 'XDG_CONFIG_HOME' in entry)
    return { env: variables, warnings }
  if (second !== undefined && !('HOME' in entry)) return { env: { ...variables, XDG_CONFIG_HOME: folder }, warnings }
  if (second !== undefined)
    warnings.push(
      withheld('uv', `file ${second}`, `a server with its own home reads only ${first}; use a package or a sandbox`),
    )
  return { env: { ...variables, UV_CONFIG_FILE: first }, warnings }
}

/** Whether the entry sets this variable of uv under its other name. */
export function yieldsTo(entry: Environment, name: string): boolean {
  const names = ['UV_DEFAULT_INDEX', 'UV_INDEX_URL']
  return names.includes(name) && names.some((each) => each in entry)
}

/** For the server's log and the node's. */
export function warnOfSettings(
  warnings: readonly string[],
  { log, onStderr }: Pick<ChildOptions, 'log' | 'onStderr'>,
): void {
  for (const text of warnings) {
    log.warn('site-setting-withheld', { text })
    onStderr?.(`quorate: ${text}`)
  }
}

/**
 * Prepares the start of a launcher that is not a package. A command that has `replaced` one may never use its settings,
 * so it gets those that apply, and no warning or refusal for the others.
 */
export async function withSiteSettings<Options extends ChildOptions>(tool: Tool, options: Options): Promise<Options> {
  const replaced = options.link.package?.replaced
  const launcher = { ...options, link: { ...options.link, ...replaced } }
  try {
    const site = await siteSettingsOf(tool, launcher, process.env)
    if (options.server.sandbox) return { ...options, site }
    const { env, warnings } = unconfinedNeeds(site, launcher, process.env)
    if (replaced === undefined) warnOfSettings(warnings, options)
    // The launcher reads the node's files itself, and quotes a registry's URL when it fails.
    return { ...options, mask: alsoHiding(options.mask, site.urlTokens), link: { ...options.link, env } }
  } catch (error) {
    if (replaced !== undefined && error instanceof OperatingError) return options
    throw error
  }
}
