/** Reads an `npx` or `uvx` command line: what it installs, from where, and what it then runs. */
import { hostAndPortOf } from '../hosts.ts'
import { isRegistryToken, isSecretName } from '../secrets.ts'

export type LauncherCommand = {
  readonly installer: 'npm' | 'uv'
  /** What to install, as the installer takes it. The first one is the server's own package. */
  readonly specs: readonly string[]
  /** The options that the installer needs too, each as one word. */
  readonly options: readonly string[]
  /** Null: the program that the first package provides. */
  readonly program: string | null
  readonly args: readonly string[]
  /** The value of uvx's `--python`, or of npx's `--node-options`. */
  readonly runtimeOption: string | null
}

/** Returns a sentence if the command cannot become a package. It quotes no value, which may be a secret. */
export function readLauncherCommand(command: string, args: readonly string[]): LauncherCommand | string {
  const name = command.slice(command.lastIndexOf('/') + 1)
  if (name === 'npx') return readNpx(args)
  if (name === 'uvx') return readUvx(args)
  if (name === 'uv' && args[0] === 'tool' && args[1] === 'run') return readUvx(args.slice(2))
  return noLauncher
}

const noLauncher = 'needs npx or uvx as the command, or an upload'

/** Whether resolving the command again could not give another version of a package that it names. */
export function hasExactVersions({ installer, specs }: LauncherCommand): boolean {
  const exact = installer === 'npm' ? /.@v?\d+\.\d+\.\d+(?:[-+][\w.+-]+)?$/ : /^[^,;]+==[\w.!+-]+$/
  return specs.every((spec) => exact.test(spec))
}

/** `HOST:PORT` of the repositories, archives and file lists that the command installs from. */
export function sourceHostsOf({ installer, specs, options }: LauncherCommand): string[] {
  const shorthands =
    installer === 'npm' ? specs.map((spec) => spec.replace(/^(?=\w[\w.-]*\/[\w.-]+(?:#|$))/, 'github:')) : []
  const hosted = shorthands.flatMap((spec) => /(?:^|@)(github|gitlab|bitbucket):/.exec(spec)?.[1] ?? [])
  const lists = options.filter((option) => /^--(?:find-links|constraints|overrides)=/.test(option))
  const urls = [
    ...[...specs, ...lists].flatMap((text) => /https?:\/\/\S+/.exec(text) ?? []),
    ...hosted.map((name) => `https://${name}.${name === 'bitbucket' ? 'org' : 'com'}`),
  ]
  const hosts = urls.filter((url) => URL.canParse(url)).map(hostAndPortOf)
  return hosts.flatMap(({ name, port }) =>
    name.includes('*')
      ? []
      : [name, ...(name === 'github.com' ? githubDownloads : [])].map((each) => `${each}:${port}`),
  )
}

/** GitHub serves archives and the files of releases from these. */
const githubDownloads = ['codeload.github.com', 'objects.githubusercontent.com', 'release-assets.githubusercontent.com']

/** What an option does: it is dropped, passed to the installer, or has a role. `=` marks one that takes a value. */
type Roles = Readonly<Record<string, string>>

export const roles = (role: string, names: string): Roles =>
  Object.fromEntries(names.split(' ').map((name) => [name, role]))

const npxRoles: Roles = {
  ...roles('drop', '-y --yes -q --quiet -s --silent --verbose --prefer-online --prefer-offline --ignore-existing'),
  ...roles('drop', '--no-update-notifier --no-fund --no-audit --no-progress'),
  ...roles('drop=', '--loglevel --cache'),
  ...roles('pass', '--ignore-scripts --legacy-peer-deps --force --strict-ssl --no-strict-ssl --engine-strict'),
  ...roles('pass=', '--registry --userconfig --cafile --before --tag --omit --include --proxy --https-proxy'),
  ...roles('spec=', '-p --package'),
  ...roles('runtime=', '--node-options'),
  ...roles('refuse', '-c --call --no --no-install --offline -w --workspace --workspaces --prefix -g --global'),
}

const uvxRoles: Roles = {
  ...roles('drop', '-q -qq --quiet -v --verbose --isolated --refresh -n --no-cache -U --upgrade --reinstall'),
  ...roles('drop', '--no-progress --no-env-file --compile-bytecode --no-python-downloads'),
  ...roles('drop=', '--refresh-package --reinstall-package -P --upgrade-package --cache-dir --color --link-mode'),
  ...roles('pass', '--no-index --native-tls --system-certs --no-config --no-build --no-sources --pre'),
  ...roles('pass=', '--index --default-index -i --index-url --extra-index-url -f --find-links --index-strategy'),
  ...roles('pass=', '--prerelease --resolution --exclude-newer --allow-insecure-host --keyring-provider'),
  ...roles('pass=', '-c --constraints --overrides --config-file --torch-backend'),
  ...roles('spec=', '--from'),
  ...roles('with=', '-w --with'),
  ...roles('runtime=', '-p --python'),
}

export type Launcher = 'npx' | 'uvx'

/** Options that only a plain command can have. The tables above refuse them, without saying which take a value. */
const plainRoles: Record<Launcher, Roles> = {
  npx: roles('plain=', '-c --call -w --workspace --prefix'),
  uvx: {
    ...roles('plain', '--managed-python --no-managed-python --offline --no-binary --no-build-isolation --lfs'),
    ...roles('plain=', '--env-file --directory --project --python-preference --python-platform'),
    ...roles('plain=', '--with-requirements --with-editable -b --build-constraints -C --config-setting'),
    ...roles('plain=', '--no-binary-package --no-build-package --exclude-newer-package --fork-strategy'),
  },
}

/** What follows an option: nothing, the package to install, or another value. Null for an unknown option. */
export function launcherOptionOf(launcher: Launcher, name: string): 'flag' | 'package' | 'value' | null {
  const role = roleOf(name, { ...(launcher === 'npx' ? npxRoles : uvxRoles), ...plainRoles[launcher] })
  if (role === undefined) return null
  return role === 'spec=' ? 'package' : role.endsWith('=') ? 'value' : 'flag'
}

function roleOf(name: string, known: Roles): string | undefined {
  if (Object.hasOwn(known, name)) return known[name]
  return /^--@.+:registry$/.test(name) ? 'pass=' : undefined
}

const longNames: Roles = { '-i': '--index-url', '-f': '--find-links', '-c': '--constraints' }

type Words = Record<'spec' | 'with' | 'pass' | 'runtime' | 'drop', string[]> & { first: string; rest: string[] }

/** `other`: the role of an unknown option that has its value in the same word. */
function readWords(launcher: string, args: readonly string[], known: Roles, other: string): Words | string {
  const words: Words = { spec: [], with: [], pass: [], runtime: [], drop: [], first: '', rest: [...args] }
  for (let word = words.rest.shift(); word !== undefined; word = words.rest.shift()) {
    if (word === '--' || !word.startsWith('-')) {
      words.first = word === '--' ? (words.rest.shift() ?? '') : word
      break
    }
    const [, name = word, given] = /^([^=]+)=(.*)$/s.exec(word) ?? []
    const role = roleOf(name, known) ?? (given === undefined ? 'refuse' : other)
    if (role === 'refuse') return `cannot be combined with the option ${name.slice(0, 40)} of ${launcher}`
    const value = given ?? (role.endsWith('=') ? words.rest.shift() : undefined)
    const list = words[role.replace('=', '') as 'pass']
    if (list !== words.pass) list.push(value ?? '')
    else list.push(value === undefined ? name : `${longNames[name] ?? name}=${value}`)
  }
  const specs = [...words.spec, ...words.with, ...(words.spec.length === 0 ? [words.first] : [])]
  if (words.first === '' || specs.some((spec) => /^(?:-|$)|[\r\n]/.test(spec)))
    return `needs the name of a package after ${launcher}`
  if (specs.some((spec) => /^(?:file:)?[.~]/.test(spec)))
    return 'cannot install a relative path; upload the directory, or give an absolute path'
  if ([...specs, ...words.pass, words.first].some((each) => /\$\{(?:personal:|QUORATE_VOLUME)/.test(each)))
    return 'is installed once for everybody, so its name and registry cannot refer to a personal credential or the volume'
  return words
}

function readNpx(given: readonly string[]): LauncherCommand | string {
  const words = readWords('npx', given, npxRoles, 'pass=')
  if (typeof words === 'string') return words
  const { spec, pass: options, first, rest: args } = words
  const common = { installer: 'npm', options, args, runtimeOption: words.runtime.at(-1) ?? null } as const
  return spec.length > 0 ? { ...common, specs: spec, program: first } : { ...common, specs: [first], program: null }
}

function readUvx(given: readonly string[]): LauncherCommand | string {
  const words = readWords('uvx', given, uvxRoles, 'refuse')
  if (typeof words === 'string') return words
  const { spec, pass: options, first, rest: args } = words
  const [from] = spec.slice(-1)
  const name = /^[A-Za-z0-9][\w.-]*(?=$|[\s[@=<>!~;])/.exec(first)?.[0] ?? null
  const [isInterpreter, major, minor] = /^c?python(?:@?(3)(?:\.?(\d+(?:\.\d+)?))?)?$/i.exec(from ?? first) ?? []
  if (/^(?:pypy|graalpy)(?:@?\d[\d.]*)?$/i.test(from ?? first)) return 'runs only with CPython'
  const specs = [...(isInterpreter ? [] : [from ?? first]), ...words.with.flatMap(splitRequirements)].map(requirementOf)
  if (specs.length === 0) return 'needs the name of a package after uvx'
  const program = from !== undefined ? first : isInterpreter ? 'python' : name
  const runtimeOption = words.runtime.at(-1) ?? (minor === undefined ? null : `${major}.${minor}`)
  return { installer: 'uv', specs, options, program, args, runtimeOption }
}

/** `--with a,b` names two packages, but `a>=1,<2` and `a[x,y]` name one. */
export function splitRequirements(text: string): string[] {
  return text.split(/,(?=\s*[A-Za-z])(?![^[]*\])/).map((each) => each.trim())
}

/** uvx also takes `name@1.2` and `name@latest`. */
function requirementOf(spec: string): string {
  const [, name, version] = /^([\w.-]+(?:\[[^\]]*\])?)@(latest|v?\d[\w.!+-]*)$/.exec(spec) ?? []
  return name === undefined ? spec : version === 'latest' ? name : `${name}==${version}`
}

/**
 * The variables of an entry that its install gets: settings of the installer, of the network, and of well-known install
 * scripts.
 */
export function isInstallSetting(name: string): boolean {
  return installSettings.test(name) && !isSecretName(name) && !isRegistryToken(name)
}

const installSettings =
  /^(?:(?:npm_config|UV)_.+|PATH|(?:https?|all|no)_proxy|NODE_EXTRA_CA_CERTS|SSL_CERT_(?:FILE|DIR)|\w+_(?:MIRROR|BINARY_HOST|BINARY_SITE|DOWNLOAD_HOST|DOWNLOAD_BASE_URL|SKIP_\w*DOWNLOAD))$/i

/** Whether `server add` writes `package: true`. For a launcher that it leaves as it is, the result says why. */
export function packageDefaultOf(entry: Readonly<Record<string, unknown>>): boolean | string {
  const { command, args = [], cwd = null } = entry
  if (typeof command !== 'string' || !Array.isArray(args)) return false
  const read = readLauncherCommand(command, args.map(String))
  if (typeof read === 'string') return read !== noLauncher && `a package ${read}`
  if (cwd !== null) return 'its cwd may hold the program that the launcher runs'
  return !read.specs.some((spec) => /^(?:file:|\/)/.test(spec)) || "its code is on the node's own disk"
}
