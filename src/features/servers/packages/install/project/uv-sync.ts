/**
 * Installs an uploaded Python project with the steps of `uv run`: it updates the lock file, syncs an environment, and
 * adds what the command names with `--with`. A `requirements.txt` needs only the last step.
 *
 * `uv lock` runs even if the lock file is up to date. A lock file has the URLs of the developer's index, and `uv sync`
 * would use those instead of the node's mirror. `uv lock` replaces them and keeps the versions. A comparison of two
 * exports then shows whether it had to change a version too.
 */
import { renameSync } from 'node:fs'
import path from 'node:path'
import { urlTokensIn, withoutUrlSecrets } from '../../../../../model/secrets.ts'
import type { UvSite } from '../../../../../process/site/uv.ts'
import { removeNoFollow } from '../../../../../std/os/no-follow.ts'
import { parentOf } from '../../../volumes/core/image.ts'
import { environmentFolder } from '../../environment.ts'
import { pythonKind } from '../../runtime.ts'
import { isReal } from '../../safe-paths.ts'
import type { InstallPorts } from '../install.ts'
import { urlCredentialsIn, type Installer } from '../installer.ts'
import { isOfThisMachine, pythonVersionIn, uvVariablesFor } from '../uv.ts'
import { failure, LauncherFailsToo, type Workspace } from '../workspace.ts'
import { changedRequirements } from './exported-requirements.ts'
import type { ProjectParts } from './project.ts'
import type { PythonProject } from './python-project.ts'

/** What is stored as the package's lock, so that a build for another platform gets the same versions. */
type Versions = {
  readonly locked: { readonly file: string; readonly text: string } | null
  /** The `uv pip freeze` of an environment that has packages from outside the lock file. */
  readonly pins: string | null
}

/** With `UV_NO_EDITABLE`, a copy of the project's code in the package would outlive the next upload. */
const unwantedSwitches = ['UV_FROZEN', 'UV_LOCKED', 'UV_NO_EDITABLE']

type Variables = Readonly<Record<string, string>>

type Machine = Pick<InstallPorts, 'pythonsOfNodes'> & { readonly site: UvSite; readonly interpreter: string | null }

export function uvProjectInstaller(parts: ProjectParts, project: PythonProject, machine: Machine): Installer {
  const install = new UvInstall(parts, project, machine)
  return {
    resolve: (earlier, { signal, onChosen }) => install.run(earlier, signal, onChosen),
    install: () => install.result(),
  }
}

/** The entry's variables that the upload uses in URLs. Also notes the tokens among them. */
function urlCredentialsFor({ subject, tokens }: Workspace, { urlVariables }: PythonProject): Record<string, string> {
  const variables: Record<string, string> = {}
  for (const { name, isToken } of urlVariables) {
    const value = Object.hasOwn(subject.link.env, name) ? subject.link.env[name] : undefined
    if (value === undefined || value.includes('${personal:')) continue
    variables[name] = value
    for (const token of isToken ? [value] : urlCredentialsIn(value)) tokens.add(token)
  }
  return variables
}

class UvInstall {
  readonly #parts: ProjectParts
  readonly #project: PythonProject
  readonly #machine: Machine
  readonly #environment: string
  readonly #variables: Variables
  /** The options that choose the project or the script, and those that choose the Python. */
  readonly #scope: readonly string[]
  readonly #python: readonly string[]
  #note: string | undefined

  constructor(parts: ProjectParts, project: PythonProject, machine: Machine) {
    const { workspace, command } = parts
    const { declaredIn } = project
    this.#parts = parts
    this.#project = project
    this.#machine = machine
    // The environment has a .gitignore, which build backends would obey if it were in the project.
    this.#environment = path.join(workspace.home, 'environment')
    this.#variables = {
      ...urlCredentialsFor(workspace, project),
      ...uvVariablesFor(workspace, machine.site, project.indexNames),
      UV_PROJECT_ENVIRONMENT: this.#environment,
      // Older versions of uv take a variable that is 0 for a given flag, so only those that the node sets are overridden.
      ...Object.fromEntries(unwantedSwitches.filter((name) => name in process.env).map((name) => [name, '0'])),
    }
    const place = declaredIn?.kind === 'project' ? parentOf(declaredIn.file) : (declaredIn?.file ?? '')
    this.#scope =
      declaredIn === null ? ['--no-project'] : [`--${declaredIn.kind}=${path.join(workspace.project, place)}`]
    const asked = machine.interpreter ?? command.runtimeOption
    this.#python = asked === null ? [] : [`--python=${asked}`]
    workspace.directory = path.join(workspace.project, command.directory)
  }

  /** Returns the chosen versions. With `earlier`, it installs those. */
  async run(earlier: string | null, signal: AbortSignal, onChosen: () => void): Promise<string> {
    const { workspace, command } = this.#parts
    const { declaredIn } = this.#project
    const stored = earlier === null ? null : (JSON.parse(earlier) as Versions)
    if (stored === null) await this.#requireSameProject(signal)
    let locked: Versions['locked'] = null
    try {
      if (declaredIn !== null) locked = await this.#lock(stored?.locked ?? null, signal)
      await this.#createEnvironment(signal)
    } catch (error) {
      const lacksPython = workspace.output.some((line) =>
        /No (?:interpreter|download) found|build-standalone/.test(line),
      )
      throw lacksPython && !signal.aborted ? await this.#missingPython() : error
    }
    onChosen()
    if (declaredIn !== null) {
      const target = declaredIn.kind === 'script' ? ['--active'] : command.selection
      const python = `--python=${this.#environment}`
      await this.#uvFrozen('sync', [...this.#scope, ...target, python, ...command.options], signal, {
        VIRTUAL_ENV: this.#environment,
      })
    }
    const pins = await this.#addRequirements(stored?.pins ?? null, signal)
    return this.#withoutTokens(JSON.stringify({ locked, pins } satisfies Versions))
  }

  async result(): ReturnType<Installer['install']> {
    const { workspace, command, files, adopt } = this.#parts
    const { declaredIn, pin, requirementFiles, lockFiles } = this.#project
    const python = pythonVersionIn(workspace.read('pyvenv.cfg', this.#environment))
    if (python === '' || !isReal(this.#environment)) throw failure('uv has not made an environment')
    const leaveOut = adopt()
    const place = path.join(workspace.code, environmentFolder)
    await removeNoFollow(Buffer.from(place))
    renameSync(this.#environment, place)
    const isPinned = pin !== null && /^(?:cpython[-@])?3\.\d+/.test(pin.version)
    const source = lockFiles.find((file) => files.kindOf(file) === 'file') ?? declaredIn?.file ?? requirementFiles[0]
    return {
      name: workspace.subject.server.name,
      version: '(dependencies)',
      program: 'python',
      own: null,
      python,
      kind: pythonKind(python),
      directories: {},
      builtAt: workspace.project,
      leaveOut: (file) =>
        file.startsWith(`${environmentFolder}/`)
          ? isOfThisMachine(file.slice(environmentFolder.length + 1))
          : leaveOut(file),
      project: {
        source: source ?? 'the command',
        ...(isPinned && { versionFile: pin.file }),
        // Without a project, `uv run` uses the node's Python with its packages.
        ...(declaredIn === null && command.form === 'uv run' && { seesSystemPackages: true }),
        ...(this.#note !== undefined && { note: this.#note }),
      },
    }
  }

  async #requireSameProject(signal: AbortSignal): Promise<void> {
    const { olderChoice } = this.#project
    if (olderChoice === null || !/^uv 0\.(?:\d|1[01])\./.test(await this.#uv(['--version'], signal))) return
    throw failure(
      `this node's uv runs the script with ${olderChoice}, and uv from 0.12 with the project in the script's folder; name one with --project after "uv run"`,
    )
  }

  /** Brings the lock file up to date for this node's index, and returns it. */
  async #lock(stored: Versions['locked'], signal: AbortSignal): Promise<Versions['locked']> {
    const { workspace, command } = this.#parts
    if (stored !== null) await workspace.write(stored.file, stored.text)
    const given = this.#readLock()
    if (given === null && command.staleLock !== 'resolve') throw this.#missingLock()
    const before = given === null ? null : await this.#export(signal).catch(() => '')
    const update = async (): Promise<string[]> => {
      await this.#uv(['lock', ...this.#scope, ...this.#python, ...command.options], signal)
      return before === null ? [] : changedRequirements(before, await this.#export(signal))
    }
    if (given !== null && command.staleLock === 'use') {
      const isSame = await update().then(
        (changed) => changed.length === 0,
        () => false,
      )
      if (!isSame) await workspace.write(given.file, given.text)
      return this.#readLock()
    }
    const changed = await update()
    if (given === null || changed.length === 0) return this.#readLock()
    const names = changed.slice(0, 5).join(', ') + (changed.length > 5 ? ` and ${changed.length - 5} more` : '')
    if (stored !== null)
      throw failure(`this node's index or Python needs other versions than the stored ones of ${names}`)
    const stale = `${given.file} does not match the project or the node's index (${names})`
    if (command.staleLock === 'refuse') throw failure(`${stale}; run "uv lock", and upload again`)
    this.#note = `${stale}, so the install has resolved and stored other versions; run "uv lock", and upload again`
    return this.#readLock()
  }

  #missingLock(): Error {
    const { declaredIn, lockFiles } = this.#project
    const [file = 'uv.lock'] = lockFiles
    const flag = this.#parts.command.staleLock === 'use' ? '--frozen' : '--locked'
    const create = declaredIn?.kind === 'script' ? `uv lock --script ${declaredIn.file}` : 'uv lock'
    return new LauncherFailsToo(
      `uv run ${flag} needs ${file}, which the upload lacks; create it with "${create}", or if Git ignores it, add: --include ${file}`,
    )
  }

  #readLock(): Versions['locked'] {
    const { workspace } = this.#parts
    for (const file of this.#project.lockFiles) {
      const text = workspace.read(file, workspace.project)
      if (text !== null) return { file, text }
    }
    return null
  }

  #export(signal: AbortSignal): Promise<string> {
    const selection = this.#project.declaredIn?.kind === 'project' ? this.#parts.command.selection : []
    return this.#uvFrozen('export', ['--no-header', ...this.#scope, ...selection, ...this.#python], signal)
  }

  async #createEnvironment(signal: AbortSignal): Promise<void> {
    const isScript = this.#project.declaredIn?.kind === 'script'
    // `uv venv` does not read a script's metadata.
    const python =
      isScript && this.#python.length === 0
        ? [`--python=${(await this.#uv(['python', 'find', ...this.#scope], signal)).trim()}`]
        : this.#python
    await this.#uv(
      ['venv', '--relocatable', ...(isScript ? ['--no-project'] : this.#scope), ...python, this.#environment],
      signal,
    )
  }

  /** Returns the versions of everything in the environment, or null if there was nothing to add. */
  async #addRequirements(earlier: string | null, signal: AbortSignal): Promise<string | null> {
    const { workspace, command } = this.#parts
    const lists = this.#project.requirementFiles.map((file) => `--requirement=${path.join(workspace.project, file)}`)
    if (lists.length + command.specs.length === 0) return null
    const python = `--python=${this.#environment}`
    // The node's default index replaces that of a file, and may have somebody else's package of the same name. An extra
    // index is searched first.
    const indexes = this.#project.indexUrls.map((url) => `--extra-index-url ${url}\n`).join('')
    if (indexes !== '') {
      await workspace.write('indexes.txt', indexes, workspace.home)
      lists.push(`--requirement=${workspace.home}/indexes.txt`)
    }
    if (earlier !== null) {
      await workspace.write('pins.txt', earlier, workspace.home)
      lists.push(`--constraint=${workspace.home}/pins.txt`)
    }
    await this.#uv(['pip', 'install', python, ...command.options, ...lists, '--', ...command.specs], signal)
    const frozen = await this.#uv(['pip', 'freeze', '--no-config', python], signal)
    // The upload itself fixes the versions of its local packages.
    return frozen.replaceAll(/^(?:-e |.* @ file:).*\n/gm, '')
  }

  async #missingPython(): Promise<Error> {
    const { workspace, command } = this.#parts
    const { pin, declaredIn } = this.#project
    const named = command.runtimeOption ?? workspace.settings['UV_PYTHON']
    const [asker, wanted] =
      named !== undefined
        ? ['the entry', `Python ${named}`]
        : pin !== null
          ? [pin.file, `Python ${pin.version}`]
          : [`requires-python in ${declaredIn?.file ?? 'the upload'}`, 'a Python']
    const nodes = (await this.#machine.pythonsOfNodes()).map(
      ({ node, versions }) => `${node} has ${versions.join(', ') || 'none'}`,
    )
    const others = nodes.length === 0 ? '' : ` (${nodes.join('; ')})`
    // The sandbox has refused only the download of a Python, which would not reach the other nodes anyway.
    workspace.refusedHosts.clear()
    return failure(
      `${asker} asks for ${wanted}, which this node lacks${others}; change that, or install it on the nodes`,
    )
  }

  /** A lock file has the URL of each index, which may contain a token. */
  #withoutTokens(text: string): string {
    const { workspace, command } = this.#parts
    const { link, server } = workspace.subject
    const urls = [...Object.values(workspace.settings), ...command.options].join(' ')
    const credentials = Object.values(server.secrets ?? {}).filter((value) => value.length >= 8 && urls.includes(value))
    return withoutUrlSecrets(text, [
      ...workspace.tokens,
      ...this.#machine.site.urlTokens,
      ...urlTokensIn(urls, link.env),
      ...credentials,
    ])
  }

  /** uv refuses `--frozen` beside `--no-sources`, as a flag or a variable. The lock file already reflects that option. */
  #uvFrozen(verb: string, args: readonly string[], signal: AbortSignal, more: Variables = {}): Promise<string> {
    const { workspace } = this.#parts
    const { UV_NO_SOURCES: _, ...variables } = this.#variables
    const ofNode = 'UV_NO_SOURCES' in process.env && { UV_NO_SOURCES: '0' }
    const words = [verb, '--frozen', ...args.filter((arg) => arg !== '--no-sources')]
    return workspace.run(workspace.installer, words, { ...variables, ...ofNode, ...more }, signal)
  }

  #uv(args: readonly string[], signal: AbortSignal): Promise<string> {
    const { workspace } = this.#parts
    return workspace.run(workspace.installer, args, this.#variables, signal)
  }
}
