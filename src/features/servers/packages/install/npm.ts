/** Installs with npm. It downloads with the registry's credentials and without scripts, and then runs the scripts without them. */
import { existsSync, lstatSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { removeNoFollow } from '../../../../std/no-follow.ts'
import { anyKind, runtimeOf } from '../runtime.ts'
import { urlCredentialsIn, withoutUrlCredentials, type Installed, type Installer } from './installer.ts'
import { npmAccessOf } from './npm-access.ts'
import { failure, type Workspace } from './workspace.ts'

type Locked = {
  readonly name?: string
  readonly version?: string
  readonly bin?: Readonly<Record<string, string>>
  readonly dependencies?: Readonly<Record<string, string>>
}
type Lock = { readonly packages?: Readonly<Record<string, Locked>> }

/** Install scripts that download a browser put it here, so that it travels with the package. */
const downloads = { PUPPETEER_CACHE_DIR: '.cache/puppeteer', PLAYWRIGHT_BROWSERS_PATH: '.cache/ms-playwright' }

export function npmInstaller(workspace: Workspace): Installer {
  const { code, home, settings, tokens, subject } = workspace
  const { specs, options } = subject.command
  const access = npmAccessOf(subject)
  const given = [...specs, ...options, ...Object.values(settings), access.npmrc]
  for (const token of [...access.tokens, ...given.flatMap(urlCredentialsIn)]) tokens.add(token)
  const cache = path.join(home, 'npm-cache')
  const flags = [
    [`--prefix=${code}`, `--cache=${cache}`, '--logs-max=0', '--no-audit', '--no-fund', '--no-update-notifier'],
    ['--global=false', '--package-lock', '--save', '--bin-links', '--install-links', '--install-strategy=hoisted'],
    // Each node installs from its own registry or mirror.
    ['--omit-lockfile-registry-resolved'],
  ].flat()
  const patience = { npm_config_fetch_retries: '1', npm_config_fetch_retry_mintimeout: '1000' }
  const download = (args: readonly string[], signal: AbortSignal): Promise<string> => {
    const env = { ...patience, ...settings, npm_config_ignore_scripts: 'true' }
    return workspace.run(['install', ...options, ...flags, '--ignore-scripts', '--loglevel=http', ...args], env, signal)
  }
  const write = (name: string, text: string): void => writeFileSync(path.join(code, name), text, { mode: 0o600 })
  const lockText = (): string => withoutUrlCredentials(workspace.read('package-lock.json') ?? '{}')

  return {
    async resolve(earlier, signal) {
      const { dependencies } = (JSON.parse(earlier ?? '{}') as Lock).packages?.[''] ?? {}
      write('.npmrc', access.npmrc)
      write('package.json', JSON.stringify({ name: 'server', private: true, dependencies }))
      if (earlier !== null) write('package-lock.json', earlier)
      else await download(['--package-lock-only', '--', ...specs], signal)
      return lockText()
    },

    async install(onStep, signal) {
      await download(['--prefer-offline'], signal)
      const lock = JSON.parse(lockText()) as Lock
      const main = mainOf(lock, subject.command)
      const all = Object.values(lock.packages ?? {})
      const hasAny = (...keys: string[]): boolean => all.some((each) => keys.some((key) => key in each))
      for (const name of ['.npmrc', 'package-lock.json', 'node_modules/.package-lock.json'])
        rmSync(path.join(code, name), { force: true })
      write('package.json', withoutUrlCredentials(workspace.read('package.json') ?? '{}'))
      await removeNoFollow(Buffer.from(cache))
      const hasScripts = hasAny('hasInstallScript')
      if (hasScripts) {
        onStep('building')
        const places = Object.entries(downloads).map(([name, place]) => [name, path.join(code, place)] as const)
        const plain = Object.entries(settings).map(([name, value]) => [name, withoutUrlCredentials(value)] as const)
        const env = { ...localHeaders(), ...Object.fromEntries([...places, ...plain]) }
        await workspace.run(['rebuild', ...options.map(withoutUrlCredentials), ...flags], env, signal)
      }
      const { kind } = await runtimeOf({ python: null }, subject.server)
      const isFilled = ([, place]: [string, string]): boolean => existsSync(path.join(code, place))
      return {
        ...main,
        python: null,
        kind: hasScripts || hasAny('os', 'cpu', 'libc') ? kind : anyKind,
        directories: Object.fromEntries(Object.entries(downloads).filter(isFilled)),
        leaveOut: (file) => file === 'node_modules/.package-lock.json',
      }
    },
  }
}

/** Chooses the program as npx does: the package's only one, or the one with its name. */
function mainOf(
  { packages = {} }: Lock,
  { specs: [spec = ''], program }: Workspace['subject']['command'],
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
function localHeaders(): Record<string, string> {
  const prefix = path.resolve(process.execPath, '../..')
  const isThere = prefix.startsWith('/usr') && lstatSync(`${prefix}/include/node/node.h`, { throwIfNoEntry: false })
  return isThere && process.env['PATH']?.split(':').find((folder) => existsSync(`${folder}/node`)) === `${prefix}/bin`
    ? { npm_config_nodedir: prefix }
    : {}
}
