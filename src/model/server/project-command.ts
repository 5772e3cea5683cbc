/**
 * Reads the command of an upload whose dependencies the cluster installs (`package.install`). The command says which
 * tool installs them, and what runs afterwards. This file is part of the dashboard.
 */
import { isSecretName } from '../secrets.ts'
import { roles, splitRequirements, type LauncherCommand } from './launcher-command.ts'
import { packageReference } from './package.ts'

/** `specs` are the packages of `uv run --with`. Paths are relative to the top of the upload, which is the empty path. */
export type ProjectCommand = LauncherCommand & {
  readonly form: 'uv run' | 'python' | 'node'
  /** The working directory. */
  readonly directory: string
  /** Where the search for the project's files begins. It goes upward. Null after `uv run --no-project`. */
  readonly project: string | null
  /** Whether `project` is the folder of the script. Before version 0.12, uv searches from the working directory. */
  readonly followsScript: boolean
  /** The script that `uv run` runs. It may declare its own dependencies. */
  readonly script: string | null
  /** Whether `program` is the name of a Python module. */
  readonly isModule: boolean
  /** The options of `uv run` that choose extras, groups and members of a workspace. */
  readonly selection: readonly string[]
  /** What happens if the lock file is out of date: it is resolved again, used as it is, or refused. */
  readonly staleLock: 'resolve' | 'use' | 'refuse'
  /** The files of `uv run --with-requirements`. */
  readonly requirementFiles: readonly string[]
}

type Entry = Readonly<Record<string, unknown>>

export type CommandLine = { readonly command: string; readonly args: readonly string[]; readonly cwd: string | null }

/** Returns the end of a sentence if the cluster cannot install for this command. It quotes no value. */
export function readProjectCommand({ command, args, cwd }: CommandLine): ProjectCommand | string {
  const directory = pathInUpload('', cwd ?? '.')
  if (directory === null) return 'needs a cwd inside the upload'
  const plain = { ...nothingChosen, directory, project: directory, program: command, args }
  if (isUvRun(command, args)) return readUvRun(args, directory)
  const [isPython, version] = /^(?:\/.*\/)?python(?:3|(3\.\d+))?$/.exec(command) ?? []
  if (isPython !== undefined) {
    const runtimeOption = command.startsWith('/') ? command : (version ?? null)
    const project = folderOfScript(directory, args, /\.py$/)
    return { ...plain, form: 'python', installer: 'uv', project, runtimeOption }
  }
  if (command === 'node')
    return { ...plain, form: 'node', installer: 'npm', project: folderOfScript(directory, args, /\.[cm]?[jt]s$/) }
  if (command === 'npm' && args.some((arg) => arg === 'start' || arg === 'run'))
    return { ...plain, form: 'node', installer: 'npm' }
  return 'needs "uv run", "python", "node", "npm start" or "npm run" as the command'
}

const nothingChosen = {
  specs: [],
  options: [],
  runtimeOption: null,
  followsScript: false,
  script: null,
  isModule: false,
  selection: [],
  staleLock: 'resolve',
  requirementFiles: [],
} as const

export function isUvRun(command: string, args: readonly string[]): boolean {
  const at = args.indexOf('run')
  return /(?:^|\/)uv$/.test(command) && at >= 0 && args[at - 1] !== 'tool'
}

/** The path that a word names from the directory `base`. Null if it leaves the upload, or depends on a variable. */
export function pathInUpload(base: string, word: string): string | null {
  const isFromTop = word.startsWith(packageReference)
  const relative = isFromTop ? `.${word.slice(packageReference.length)}` : word
  if (/^[/~]|\$\{|:\/\//.test(relative)) return null
  const names: string[] = []
  for (const name of `${isFromTop ? '' : base}/${relative}`.split('/')) {
    if (name === '' || name === '.') continue
    if (name !== '..') names.push(name)
    else if (names.pop() === undefined) return null
  }
  return names.join('/')
}

function folderOfScript(directory: string, args: readonly string[], suffix: RegExp): string {
  const script = args.find((arg) => !arg.startsWith('-') && suffix.test(arg))
  const folder = script === undefined ? null : pathInUpload(directory, `${script}/..`)
  // A script below node_modules belongs to a dependency, and not to the project.
  return folder?.replace(/(?:^|\/)node_modules(?:\/.*)?$/, '') ?? directory
}

const uvRunRoles = {
  ...roles('drop', '-q -qq --quiet -v --verbose --no-progress --isolated --exact --no-env-file --compile-bytecode'),
  ...roles('drop', '-n --no-cache --refresh --reinstall --no-python-downloads'),
  ...roles('drop=', '--cache-dir --color --link-mode'),
  ...roles('options', '--no-index --native-tls --system-certs --no-build --no-sources'),
  ...roles('options=', '--index --default-index --index-url --extra-index-url --find-links --index-strategy'),
  ...roles('options=', '--prerelease --resolution --exclude-newer --allow-insecure-host --keyring-provider'),
  ...roles('selection', '--all-extras --no-dev --no-default-groups --all-groups --all-packages'),
  ...roles('selection=', '--extra --no-extra --group --no-group --only-group --package'),
  ...roles('own', '--frozen --locked --no-project --script --module'),
  ...roles('own=', '--with --with-requirements --python --directory --project'),
}

const longNames: Readonly<Record<string, string>> = {
  '-i': '--index-url',
  '-f': '--find-links',
  '-w': '--with',
  '-p': '--python',
  '-s': '--script',
  '-m': '--module',
}

type Option = { readonly name: string; readonly role: string; readonly value: string | undefined }

/** Splits the words of `uv [OPTIONS] run [OPTIONS] PROGRAM ARGS`. */
function splitUvRun(given: readonly string[]): { options: Option[]; rest: string[] } | string {
  const rest = [...given]
  const options: Option[] = []
  let isAfterRun = false
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    if (!word.startsWith('-') || word === '--') {
      if (isAfterRun) return { options, rest: word === '--' ? rest : [word, ...rest] }
      if (word !== 'run') break
      isAfterRun = true
      continue
    }
    const [, written = word, attached] = /^([^=]+)=(.*)$/s.exec(word) ?? []
    const name = longNames[written] ?? written
    const role = uvRunRoles[name]
    if (role === undefined) return `cannot be combined with the option ${name.slice(0, 40)} of uv run`
    const value = attached ?? (role.endsWith('=') ? rest.shift() : undefined)
    options.push({ name, role: role.replace('=', ''), value })
  }
  return { options, rest: [] }
}

function readUvRun(given: readonly string[], cwd: string): ProjectCommand | string {
  const words = splitUvRun(given)
  if (typeof words === 'string') return words
  const [program, ...args] = words.rest
  if (program === undefined) return 'needs a script or a program after uv run'
  const has = (name: string): boolean => words.options.some((option) => option.name === name)
  const valuesOf = (name: string): string[] =>
    words.options.flatMap((option) => (option.name === name ? (option.value ?? []) : []))
  const wordsOf = (role: string): string[] =>
    words.options
      .filter((option) => option.role === role)
      .map(({ name, value }) => (value === undefined ? name : `${name}=${value}`))

  const outside = 'needs the paths after uv run to be inside the upload'
  const directory = pathInUpload(cwd, valuesOf('--directory').at(-1) ?? '.')
  if (directory === null) return outside
  const isModule = has('--module')
  const isScript = !isModule && (has('--script') || /\.py$/i.test(program))
  const script = isScript ? pathInUpload(directory, program) : null
  const project = pathInUpload(directory, valuesOf('--project').at(-1) ?? (isScript ? `${program}/..` : '.'))
  const files = valuesOf('--with-requirements').map((file) => pathInUpload(directory, file))
  if (project === null || files.includes(null) || (isScript && script === null) || program.includes('://'))
    return outside

  const specs = valuesOf('--with').flatMap(splitRequirements)
  const options = wordsOf('options')
  if ([...specs, ...options].some(differsByProcess)) return notForEverybody('the options of uv run')
  return {
    form: 'uv run',
    installer: 'uv',
    specs,
    options,
    program,
    args,
    runtimeOption: valuesOf('--python').at(-1) ?? null,
    directory,
    project: has('--no-project') ? null : project,
    followsScript: isScript && !has('--project'),
    script,
    isModule,
    selection: wordsOf('selection'),
    staleLock: has('--frozen') ? 'use' : has('--locked') ? 'refuse' : 'resolve',
    requirementFiles: files.filter((file) => file !== null),
  }
}

const differsByProcess = (text: string): boolean => /\$\{(?:personal:|QUORATE_)/.test(text)

const notForEverybody = (what: string): string =>
  `runs once for all processes, so ${what} cannot refer to a personal credential or a QUORATE_ variable`

/** These change where `uv run` installs, or whether it does. */
const unsupportedVariable =
  /^UV_(?:OFFLINE|NO_SYNC|FROZEN|LOCKED|ENV_FILE|CONFIG_FILE|NO_CONFIG|NO_EDITABLE|NO_PROJECT|PROJECT\w*|WORKING_DIR\w*)$/

/** Why the cluster cannot install for an entry, as the end of a sentence. Null if it can. */
export function installObstacleOf(entry: CommandLine & { readonly env: object }): string | null {
  const read = readProjectCommand(entry)
  if (typeof read === 'string') return read
  for (const [name, value] of read.installer === 'uv' ? Object.entries(entry.env) : []) {
    if (unsupportedVariable.test(name)) return `cannot be combined with the variable ${name}`
    // Otherwise a private package would be looked up in the public index.
    if (read.form === 'python' && /^PIP_(?:EXTRA_)?INDEX_URL$/.test(name))
      return `installs with uv, which ignores ${name}; name it ${name.replace('PIP', 'UV')}`
    if (name.startsWith('UV_') && name !== 'UV_CACHE_DIR' && differsByProcess(String(value)))
      return notForEverybody(name.slice(0, 60))
  }
  return null
}

/** Whether a new upload gets `install: true`. For a `uv run` that does not, the result says why. */
export function installDefaultOf(entry: Entry): boolean | string {
  const { command, args, cwd, env } = entry
  if (typeof command !== 'string' || !Array.isArray(args)) return false
  const line = { command, args: args.map(String), cwd: typeof cwd === 'string' ? cwd : null, env: env ?? {} }
  return isUvRun(command, line.args) && (installObstacleOf(line) ?? riskOfInstall(line) ?? true)
}

/** Whether `install: true` was the default for the stored command, and is not for the one that replaces it. */
export function losesInstallDefault(stored: Entry, next: Entry): boolean {
  return installDefaultOf(stored) === true && installDefaultOf(next) !== true
}

/** Why an install may be possible, but give the server less than `uv run` does. Null if there is no such sign. */
function riskOfInstall(entry: CommandLine & { readonly env: object }): string | null {
  const read = readProjectCommand(entry)
  if (typeof read === 'string') return read
  if (/\.sh$|(?:^|\/)(?:ba)?sh$/.test(read.program ?? ''))
    return 'is not the default for a shell, which may run uv itself'
  const env = new Map<string, unknown>(Object.entries(entry.env))
  if (env.has('NETRC')) return 'is not the default with NETRC, because the install does not get that file'
  const python = read.runtimeOption ?? env.get('UV_PYTHON')
  const namesEnvironment = env.has('VIRTUAL_ENV') || (typeof python === 'string' && python.includes('/'))
  return namesEnvironment ? 'is not the default if the entry names a Python that may have its own packages' : null
}

/** Whether the build of an uploaded project gets this variable of the entry: a compiler's settings, or a version. */
export function isBuildSetting(name: string): boolean {
  return buildSettings.test(name) && !isSecretName(name)
}

const buildSettings =
  /^(?:CC|CXX|(?:C|CXX|CPP|LD|RUST)FLAGS|PKG_CONFIG_PATH|(?:CMAKE|SKBUILD|SETUPTOOLS_SCM|PDM_BUILD|POETRY_DYNAMIC_VERSIONING)_\w+)$/
