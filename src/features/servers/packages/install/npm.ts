/**
 * Installs by running the entry's own npx command, with a script shell that runs everything but the server itself. The
 * package is the directory that npx has filled.
 *
 * That run has no credentials, because install scripts could read them. npm therefore prepares it, with a shell that
 * runs nothing at all. It writes the lock file, which tells whether anything has changed and gives every build the same
 * versions. If the install has credentials, it also fills the cache.
 */
import { createHash } from 'node:crypto'
import { existsSync, lstatSync, mkdirSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import type { LauncherCommand } from '../../../../model/server/launcher-command.ts'
import { npmArchiveOf } from '../../../../process/sandbox/installed-tools.ts'
import type { NpmSite } from '../../../../process/site/npm.ts'
import { asVariables, npmrcOf, only, type NpmSettings } from '../../../../process/site/npmrc.ts'
import { withoutUrlCredentials } from '../../../../model/secrets.ts'
import { removeNoFollow } from '../../../../std/os/no-follow.ts'
import { anyKind, runtimeOf } from '../runtime.ts'
import { urlCredentialsIn, type Installed, type Installer } from './installer.ts'
import { npmAccessOf, removeCredentialsFromCache, type NpmAccess } from './npm-access.ts'
import { failure, type Workspace } from './workspace.ts'

export type Locked = {
  readonly name?: string
  readonly version?: string
  readonly resolved?: string
  readonly hasInstallScript?: boolean
  readonly dev?: boolean
  readonly extraneous?: boolean
  readonly bin?: Readonly<Record<string, string>>
  readonly dependencies?: Readonly<Record<string, string>>
}
type Lock = { readonly packages?: Readonly<Record<string, Locked>> }
type Variables = Readonly<Record<string, string>>

/** Install scripts that download a browser put it here, so that it travels with the package. */
export const downloads = { PUPPETEER_CACHE_DIR: '.cache/puppeteer', PLAYWRIGHT_BROWSERS_PATH: '.cache/ms-playwright' }

/** Takes the place of the server's arguments, so that the script shell knows the command that it must not run. */
const serverMark = 'quorate-install-only'
const scriptShell = `#!/bin/sh
case "$2" in *${serverMark}*) exit ;; esac
[ -n "$QUORATE_SHELL" ] || exit 0
exec "$QUORATE_SHELL" "$@"
`

type Prepared = { readonly access: NpmAccess; readonly common: Variables; readonly withoutScripts: Variables }

/** The settings and variables of every run of npm. Also notes their credentials. `own` is an upload's `.npmrc`. */
export function prepareNpm(workspace: Workspace, site: NpmSite, own: NpmSettings = {}): Prepared {
  const { settings, tokens, subject } = workspace
  const { command } = subject
  const access = npmAccessOf(subject, site, own)
  for (const warning of access.warnings) workspace.warnings.add(warning)
  const given = [...command.specs, ...command.options, ...Object.values({ ...access.settings, ...settings })]
  for (const token of given.flatMap(urlCredentialsIn)) tokens.add(token)
  for (const [key, token] of Object.entries(access.credentials)) if (!key.endsWith('username')) tokens.add(token)
  // A registry that is down should fail the install soon, unless the site has chosen otherwise.
  const retries = only({ 'fetch-retries': '1', 'fetch-retry-mintimeout': '1000' }, (key) => !(key in site.settings))
  const common = { ...asVariables(retries), ...access.variables, ...settings }
  // npm 10 prepares a git repository even so, and the repository's own .npmrc could name any program as git.
  const withoutScripts = { ...common, npm_config_ignore_scripts: 'true', npm_config_git: 'git' }
  return { access, common, withoutScripts }
}

/** Learns from npm's log whose install scripts it has run. */
export class ScriptRuns {
  readonly #places = new Set<string>()

  get count(): number {
    return this.#places.size
  }

  note(line: string): void {
    const place = /^npm info run \S+ \w+ (\S*node_modules\/\S+)/.exec(line)?.[1]
    if (place !== undefined) this.#places.add(place)
  }

  /** The names of some packages in `root` whose scripts have not run. */
  skipped(locked: readonly (readonly [string, Locked])[], root: string): string[] {
    const names = locked
      .filter(([place, each]) => each.hasInstallScript && place.includes('node_modules/'))
      .filter(([place]) => existsSync(path.join(root, place)) && !this.#places.has(place))
      .map(([place, { name }]) => name ?? place.replace(/.*node_modules\//, ''))
    return [...new Set(names)].slice(0, 20)
  }
}

export const isPlatformSpecific = (locked: Locked): boolean => ['os', 'cpu', 'libc'].some((key) => key in locked)

export function npmInstaller(workspace: Workspace, site: NpmSite): Installer {
  const { code, home, project, cache, tokens, subject } = workspace
  const { command } = subject
  const { access, common, withoutScripts } = prepareNpm(workspace, site)
  const shell = path.join(home, 'script-shell')
  const flags = [
    [`--cache=${workspace.cacheAsSeen}`, `--script-shell=${shell}`, '--loglevel=info', '--logs-max=0'],
    ['--no-audit', '--no-fund', '--no-update-notifier', '--global=false', '--package-lock', '--bin-links'],
    // Each node installs from its own registry or mirror, and none has the directory that a path names.
    ['--omit-lockfile-registry-resolved', '--install-links', '--install-strategy=hoisted'],
  ].flat()
  const write = (folder: string, name: string, text: string): void =>
    writeFileSync(path.join(folder, name), text, { mode: 0o600 })
  let lock = ''
  let specs = command.specs
  let hasLocalCopy = false

  function withLock(folder: string): void {
    mkdirSync(folder, { recursive: true })
    write(folder, 'package.json', manifestOf(lock))
    write(folder, 'package-lock.json', lock)
  }

  /** Not npx, which before npm 11 would run a repository's `prepare` script with the usual shell. */
  function npm(verb: string, args: readonly string[], more: Variables, signal: AbortSignal): Promise<string> {
    // Only npx takes this setting from a flag or a variable. It does not change what is resolved.
    const isTaken = (text: string): boolean => !/^(?:--|npm_config_)allow[-_]scripts\b/i.test(text)
    const env = Object.fromEntries(Object.entries({ ...withoutScripts, ...more }).filter(([name]) => isTaken(name)))
    const options = [...command.options.filter(isTaken), ...flags, '--ignore-scripts', '--no-strict-allow-scripts']
    return workspace.run(workspace.installer, [verb, ...options, ...args], env, signal)
  }

  /**
   * Leaves all that the install needs on disk, and no credential. Returns the variables with which git finds its part.
   */
  async function download(signal: AbortSignal): Promise<Variables> {
    const mirrors = await mirrorRepositories(workspace, withoutScripts, signal)
    withLock(project)
    await npm('install', ['--prefer-offline'], mirrors, signal)
    await removeNoFollow(Buffer.from(path.join(project, 'node_modules')))
    removeCredentialsFromCache(cache)
    write(project, '.npmrc', withoutUrlCredentials(npmrcOf(access.settings)) + npmrcOf(access.proxies))
    return mirrors
  }

  function writeProject(): void {
    writeFileSync(shell, scriptShell, { mode: 0o700 })
    write(project, '.npmrc', npmrcOf({ ...access.settings, ...access.proxies, ...access.credentials }))
    write(project, 'package.json', manifestOf('{}'))
  }

  return {
    async isFromRegistry(tool, signal) {
      const archive = npmArchiveOf(tool)
      if (archive === null) return false
      hasLocalCopy = true
      writeProject()
      const args = ['--no-json', '--', `${tool.name}@${archive.version}`, 'dist.integrity']
      const published = await npm('view', args, {}, signal).catch(() => '')
      signal.throwIfAborted()
      return published.trim() === archive.integrity
    },

    async resolve(earlier, { signal }) {
      writeProject()
      const lookUp = (): Promise<string> =>
        npm('install', ['--package-lock-only', '--save', '--', ...specs], {}, signal)
      if (earlier === null) await lookUp()
      lock = earlier ?? withoutUrlCredentials(workspace.read('package-lock.json', project) ?? '{}')
      // For a bare name, npx would run a program that it finds above the node's data directory.
      if (earlier !== null || hasLocalCopy) specs = pinned(command.specs, JSON.parse(lock) as Lock)
      // npx looks up its packages even with a lock file. Without credentials, it must find their metadata in the cache.
      if (earlier !== null && tokens.size > 0) {
        withLock(project)
        await lookUp()
      }
      return lock
    },

    async install(onStep, signal) {
      const locked = JSON.parse(lock) as Lock
      const main = mainOf(locked, command)
      const all = Object.entries(locked.packages ?? {})
      const mirrors = tokens.size > 0 ? await download(signal) : {}
      rmSync(path.join(project, 'package-lock.json'), { force: true })
      write(project, 'package.json', manifestOf('{}'))
      const hasScripts = all.some(([, each]) => each.hasInstallScript || /^(?:git|file:)/.test(each.resolved ?? ''))
      if (hasScripts) onStep('building')
      const plain = specs.map(withoutUrlCredentials)
      const folder = npxFolderOf(plain)
      const seen = path.join(workspace.cacheAsSeen, folder)
      withLock(path.join(cache, folder))
      const env = Object.fromEntries([
        ...Object.entries(downloads).map(([name, place]) => [name, path.join(seen, place)] as const),
        ...Object.entries(common).map(([name, value]) => [name, withoutUrlCredentials(value)] as const),
      ])
      const named = command.program === null ? plain : [...plain.map((spec) => `--package=${spec}`), command.program]
      const args = [
        ...command.options.map(withoutUrlCredentials),
        ...flags,
        '--yes',
        '--foreground-scripts',
        '--prefer-offline',
        ...named,
        serverMark,
      ]
      const runs = new ScriptRuns()
      const variables = {
        ...(!('nodedir' in site.settings) && localHeaders()),
        ...env,
        ...mirrors,
        QUORATE_SHELL: access.scriptShell,
      }
      await workspace.run(subject.link.command, args, variables, signal, (line) => runs.note(line))
      workspace.adopt(path.join(cache, folder))
      if (workspace.read(`${main.own}/package.json`) === null)
        throw failure(`npx has not installed ${main.name} in its cache, so it would run other code than the package's`)
      const skipped = runs.skipped(all, code)
      const { kind } = await runtimeOf({ python: null }, subject.server)
      const isBuilt = hasScripts || runs.count > 0
      const isSpecific = isBuilt || all.some(([, each]) => isPlatformSpecific(each))
      const isFilled = ([, place]: [string, string]): boolean => existsSync(path.join(code, place))
      return {
        ...main,
        python: null,
        kind: isSpecific ? kind : anyKind,
        directories: Object.fromEntries(Object.entries(downloads).filter(isFilled)),
        leaveOut: (file) => /^(?:package-lock\.json|concurrency\.lock|node_modules\/\.package-lock\.json)$/.test(file),
        ...(isBuilt && { builtAt: seen }),
        ...(skipped.length > 0 && { notice: skippedNotice(skipped) }),
      }
    },
  }
}

const skippedNotice = (names: readonly string[]): string =>
  `npm did not run the install scripts of ${names.join(', ')}; if the server needs them, put --allow-scripts=${names.join(',')} after npx, and check that ignore-scripts is off`

function manifestOf(lock: string): string {
  const { dependencies } = (JSON.parse(lock) as Lock).packages?.[''] ?? {}
  return JSON.stringify({ name: 'server', private: true, dependencies })
}

/** npx names its directory after the packages that it was asked for. */
function npxFolderOf(specs: readonly string[]): string {
  const isDirectory = (place: string): boolean => path.isAbsolute(place) && !/\.(?:tgz|tar\.gz|tar)$/i.test(place)
  const names = specs.map((spec) => {
    const place = spec.replace(/^file:/, '')
    return isDirectory(place) ? path.resolve(place) : spec
  })
  const text = names.toSorted((a, b) => a.localeCompare(b, 'en')).join('\n')
  return `_npx/${createHash('sha512').update(text).digest('hex').slice(0, 16)}`
}

/** npx would move a tag, a range or a branch to what it means today. */
function pinned(specs: readonly string[], { packages = {} }: Lock): string[] {
  const direct = Object.entries(packages['']?.dependencies ?? {})
  const repositoryOf = (text: string): string => withoutUrlCredentials(text).replace(/(?:\.git)?(?:#.*)?$/, '')
  return specs.map((spec) => {
    const [folder] =
      direct.find(([name]) => spec === name || spec.startsWith(`${name}@`)) ??
      direct.find(([, saved]) => repositoryOf(spec).endsWith(repositoryOf(saved).replace(/^\w+:(?!\/)/, ''))) ??
      (direct.length === 1 ? direct[0] : undefined) ??
      []
    const { name, version, resolved } = packages[`node_modules/${folder}`] ?? {}
    if (resolved?.startsWith('git')) return spec.replace(/(?:#.*)?$/, resolved.slice(resolved.lastIndexOf('#')))
    if (version === undefined || resolved !== undefined) return spec
    return `${folder}@${name === undefined ? '' : `npm:${name}@`}${version}`
  })
}

/** npm does not cache a repository, so one whose URL has a password is cloned while that may be used. */
async function mirrorRepositories(workspace: Workspace, env: Variables, signal: AbortSignal): Promise<Variables> {
  const urls = workspace.subject.command.specs.flatMap((spec) => /git\+(https?:\/\/[^/]+@[^#]+)/.exec(spec)?.[1] ?? [])
  const variables: Record<string, string> = {}
  for (const [index, url] of urls.entries()) {
    const mirror = path.join(workspace.home, `mirror-${index}`)
    const plain = withoutUrlCredentials(url).replace(/\.git$/, '')
    await workspace.run('git', ['clone', '--quiet', '--mirror', url, `${mirror}.git`], env, signal)
    await workspace.run('git', ['-C', `${mirror}.git`, 'remote', 'set-url', 'origin', plain], env, signal)
    variables['GIT_CONFIG_COUNT'] = String(index + 1)
    variables[`GIT_CONFIG_KEY_${index}`] = `url.file://${mirror}.insteadOf`
    variables[`GIT_CONFIG_VALUE_${index}`] = plain
  }
  return variables
}

/** Chooses the program as npx does: the package's only one, or the one with its name. */
function mainOf(
  { packages = {} }: Lock,
  { specs: [spec = ''], program }: LauncherCommand,
): Pick<Installed, 'name' | 'version' | 'program' | 'own'> {
  const direct = Object.keys(packages['']?.dependencies ?? {})
  const lockedAs = (name: string): Locked => packages[`node_modules/${name}`] ?? {}
  const folder =
    direct.find((name) => program !== null && Object.hasOwn(lockedAs(name).bin ?? {}, program)) ??
    direct.find((name) => spec === name || spec.startsWith(`${name}@`)) ??
    direct[0] ??
    ''
  const { name = folder, version = '', bin = {} } = lockedAs(folder)
  const names = Object.keys(bin)
  const chosen =
    program ?? (new Set(Object.values(bin)).size === 1 ? names[0] : names.find((each) => each === path.basename(name)))
  if (chosen === undefined)
    throw failure(
      names.length === 0
        ? `${name} ${version} has no program to run`
        : `${name} has several programs (${names.join(', ')}); choose one with "npx -y -p ${name} PROGRAM"`,
    )
  const isInstalled = Object.entries(packages).some(
    ([place, each]) => place.lastIndexOf('node_modules/') === 0 && Object.hasOwn(each.bin ?? {}, chosen),
  )
  return { name, version, program: isInstalled ? `node_modules/.bin/${chosen}` : chosen, own: `node_modules/${folder}` }
}

/** With the headers of the system's Node.js, a native module compiles without a download. */
export function localHeaders(): Record<string, string> {
  const prefix = path.resolve(process.execPath, '../..')
  const isThere = prefix.startsWith('/usr') && lstatSync(`${prefix}/include/node/node.h`, { throwIfNoEntry: false })
  return isThere && process.env['PATH']?.split(':').find((folder) => existsSync(`${folder}/node`)) === `${prefix}/bin`
    ? { npm_config_nodedir: prefix }
    : {}
}
