/**
 * Finds where an upload declares its Python dependencies, and which of its files the install reads. A new upload with
 * the same inputs keeps the installed dependencies, so a missing input would pair new code with old dependencies.
 * Therefore only known, simple forms get a short list, and every other project depends on the whole upload.
 */
import path from 'node:path'
import { parse as parseToml } from 'smol-toml'
import { pathInUpload, type ProjectCommand } from '../../../../../model/server/project-command.ts'
import { isTable, textsIn, type UvTable } from '../../../../../process/site/uv.ts'
import { parentOf, quotedPath } from '../../../volumes/core/image.ts'
import { failure } from '../workspace.ts'
import { wholeUpload, type Inputs, type UploadFiles } from './upload-files.ts'

export type PythonProject = Inputs & {
  /** The `pyproject.toml` or the script whose dependencies uv locks, if there is one. */
  readonly declaredIn: { readonly kind: 'project' | 'script'; readonly file: string } | null
  /** The other `pyproject.toml` that uv before 0.12 would take. */
  readonly olderChoice: string | null
  /** Where its lock file may be, the nearest place first. */
  readonly lockFiles: readonly string[]
  readonly requirementFiles: readonly string[]
  /** The `.python-version` that applies, and what it asks for. */
  readonly pin: { readonly file: string; readonly version: string } | null
  /** The names of the indexes that the upload defines. */
  readonly indexNames: readonly string[]
  /** The `--index-url` of its requirement files, unless that is PyPI. */
  readonly indexUrls: readonly string[]
  /** The variables that it uses in the credentials of a URL, or as the URL of an index. */
  readonly urlVariables: readonly UrlVariable[]
}

/** The last variable before the `@` is the token, and an earlier one is the user's name. */
type UrlVariable = { readonly name: string; readonly isToken: boolean }

/** `settings` are the entry's variables that the install gets. */
export function pythonProjectOf(
  files: UploadFiles,
  command: ProjectCommand,
  settings: Readonly<Record<string, string>>,
): PythonProject {
  const { directory, project, script } = command
  // If a script belongs to no project, uv takes that of the working directory.
  const isLoneScript = script !== null && files.upward(project ?? directory, 'pyproject.toml').length === 0
  const start = project === null || isLoneScript ? directory : project
  const inputs = new PythonInputs(files)
  const header = script === null ? null : scriptHeaderOf(files.read(script) ?? '')
  const manifests = files.upward(start, 'pyproject.toml')
  const [manifest] = manifests
  let declaredIn: PythonProject['declaredIn'] = null
  let lockFiles: string[] = []
  if (script !== null && header !== null) {
    declaredIn = { kind: 'script', file: script }
    lockFiles = [`${script}.lock`]
    inputs.addScript(script, header)
  } else if (command.form === 'uv run' && project !== null && manifest !== undefined && isManaged(files, manifest)) {
    declaredIn = { kind: 'project', file: manifest }
    lockFiles = manifests.map((file) => path.posix.join(parentOf(file), 'uv.lock'))
    for (const file of manifests) inputs.addProject(parentOf(file))
  }
  const requirementFiles = command.form === 'python' ? [requirementsOf(files, start)] : command.requirementFiles
  for (const file of requirementFiles) inputs.addRequirements(file, directory)
  for (const spec of command.specs) inputs.addRequirement(spec, directory)
  const values = [...command.options.map((option) => option.replace(/^[^=]*=?/, '')), ...Object.values(settings)]
  for (const word of values.flatMap((value) => value.split(/[\s,]+/))) inputs.addIfPath(word, directory)

  const folders = [start, directory, ...(script === null ? [] : [parentOf(script)])]
  const near = (name: string): string[] => folders.flatMap((folder) => files.upward(folder, name))
  for (const file of [...near('uv.toml'), ...near('pyproject.toml')]) inputs.addSettings(file)
  const versionFiles = [...near('.python-version'), ...near('.python-versions')]
  const [versionFile] = versionFiles
  const version = versionFile && /^[^#\s]\S{0,39}/m.exec(files.read(versionFile) ?? '')?.[0]
  const [ofDirectory = manifest] = command.followsScript ? files.upward(directory, 'pyproject.toml') : []
  return {
    declaredIn,
    olderChoice: header === null && project !== null && ofDirectory !== manifest ? (ofDirectory ?? null) : null,
    lockFiles,
    requirementFiles,
    pin: versionFile !== undefined && version !== undefined ? { file: versionFile, version } : null,
    indexNames: inputs.indexNames,
    indexUrls: inputs.indexUrls,
    urlVariables: inputs.urlVariables,
    paths: [...inputs.paths, ...lockFiles, ...versionFiles],
    facts: [JSON.stringify([declaredIn, requirementFiles]), ...inputs.facts],
  }
}

function requirementsOf(files: UploadFiles, directory: string): string {
  const [file] = files.upward(directory, 'requirements.txt')
  if (file !== undefined) return file
  throw failure('the upload has no requirements.txt; add one, or run a project with a pyproject.toml by "uv run"')
}

function urlVariablesIn(line: string): UrlVariable[] {
  const [, url] = /^(?:-[if]|--(?:extra-)?index-url|--find-links)[=\s]+\$\{(\w+)\}/.exec(line) ?? []
  if (url !== undefined) return [{ name: url, isToken: false }]
  const [, credentials = ''] = /:\/\/([^/\s@]*)@/.exec(line) ?? []
  const names = Array.from(credentials.matchAll(/\$\{(\w+)\}/g), ([, name = '']) => name)
  return names.map((name) => ({ name, isToken: name === names.at(-1) }))
}

/** The TOML in a script's inline metadata (PEP 723). */
export function scriptHeaderOf(script: string): string | null {
  const [, block] = /^# \/\/\/ script\n((?:#(?: .*)?\n)*)# \/\/\/$/m.exec(script.replaceAll('\r\n', '\n')) ?? []
  return block?.replaceAll(/^# ?/gm, '') ?? null
}

/** A `pyproject.toml` may hold only the settings of other tools. `uv run` then installs nothing. */
function isManaged(files: UploadFiles, file: string): boolean {
  const manifest = tableOf(file, files.read(file))
  const uv = tableAt(manifest, 'tool', 'uv')
  return uv['managed'] !== false && ('project' in manifest || 'dependency-groups' in manifest || 'workspace' in uv)
}

class PythonInputs {
  readonly paths = new Set<string>()
  readonly facts: string[] = []
  readonly indexNames: string[] = []
  readonly indexUrls: string[] = []
  readonly urlVariables: UrlVariable[] = []
  readonly #files: UploadFiles
  readonly #projects = new Set<string>()
  readonly #requirementFiles = new Set<string>()

  constructor(files: UploadFiles) {
    this.#files = files
  }

  addScript(file: string, header: string): void {
    this.facts.push(header)
    const table = tableOf(file, header)
    this.#addUvTable(tableAt(table, 'tool', 'uv'), parentOf(file))
    this.#addDependencyUrls(table['dependencies'])
  }

  /** A project that is installed as editable, so that its code is read when the server runs. */
  addProject(directory: string): void {
    if (this.#projects.has(directory)) return
    this.#projects.add(directory)
    const file = path.posix.join(directory, 'pyproject.toml')
    const manifest = tableOf(file, this.#files.read(file))
    const prefix = directory === '' ? '' : `${directory}/`
    const below = this.#files.paths.filter((each) => each.startsWith(prefix)).map((each) => each.slice(prefix.length))
    const uv = tableAt(manifest, 'tool', 'uv')
    this.paths.add(file)
    this.#addUvTable(uv, directory)
    const { dependencies, 'optional-dependencies': extras, dynamic } = tableAt(manifest, 'project')
    this.#addDependencyUrls([dependencies, extras, manifest['dependency-groups']])
    if ('workspace' in uv)
      for (const member of below.filter((each) => each.endsWith('/pyproject.toml')))
        this.#addPossibleMember(prefix + member)
    const hasSetupFile = below.some((each) => /^(?:setup\.(?:py|cfg)|pdm_build\.py|hatch\.toml)$/.test(each))
    if (hasSetupFile || textsIn(dynamic, '').length > 0 || !hasSimpleBuild(manifest)) this.paths.add(wholeUpload)
    else if ('build-system' in manifest || uv['package'] === true) this.facts.push(layoutOf(manifest, below))
  }

  /** The settings of uv apply even where its project is not installed. */
  addSettings(file: string): void {
    const table = tableOf(file, this.#files.read(file))
    this.paths.add(file)
    this.#addUvTable(file.endsWith('uv.toml') ? table : tableAt(table, 'tool', 'uv'), parentOf(file))
  }

  addRequirements(file: string, cwd: string): void {
    if (this.#requirementFiles.has(file)) return
    this.#requirementFiles.add(file)
    this.paths.add(file)
    const lines = (this.#files.read(file) ?? '').replaceAll(/\\\r?\n/g, '').split(/[\r\n]+/)
    for (const line of lines.map((each) => each.replace(/(?:^|\s)#.*/, '').trim())) {
      const [, option, value = ''] = /^(--[\w-]+|-\w)[=\s]*["']?(.*?)["']?$/.exec(line) ?? []
      const nested = pathInUpload(parentOf(file), value)
      this.urlVariables.push(...urlVariablesIn(line))
      if (option === undefined) this.addRequirement(line, cwd)
      else if (/^(?:-[rc]|--requirement|--constraint)$/.test(option) && nested !== null)
        this.addRequirements(nested, cwd)
      else if (/^(?:-e|--editable)$/.test(option)) this.#addEditable(value.replace(/\[.*/, ''), cwd)
      else if (/^(?:-i|--index-url)$/.test(option) && /^\$\{|^https?:\/\/(?!pypi\.(?:python\.)?org\/)/.test(value))
        this.indexUrls.push(value)
      else for (const base of [cwd, parentOf(file)]) this.addIfPath(value, base)
    }
  }

  /** A bare name is a package of the index, even if the upload has a folder of that name. */
  addRequirement(text: string, cwd: string): void {
    const location = text.replace(/^[\w.-]+\s*(?:\[.*?\])?\s*@\s*/, '').replace(/\s*(?:[;[]|--hash).*/, '')
    if (/^\.|\/|^file:|\.(?:whl|zip|tar\.gz)$/.test(location)) this.addIfPath(location, cwd)
  }

  addIfPath(word: string, base: string): void {
    if (/^file:|PROJECT_ROOT/.test(word)) this.paths.add(wholeUpload)
    const file = word === '' ? null : pathInUpload(base, word)
    if (file === null || this.#files.kindOf(file) === null) return
    this.paths.add(file)
    // A local project may depend on further ones.
    if (this.#files.kindOf(path.posix.join(file, 'pyproject.toml')) !== null) this.addProject(file)
    else if (this.#files.kindOf(path.posix.join(file, 'setup.py')) !== null) this.paths.add(wholeUpload)
  }

  /** A file that is not TOML may be a template. If it does belong to a member, uv reports that. */
  #addPossibleMember(manifest: string): void {
    this.paths.add(manifest)
    if (isToml(this.#files.read(manifest))) this.addProject(parentOf(manifest))
  }

  #addEditable(word: string, base: string): void {
    const directory = pathInUpload(base, word)
    if (directory === null || word.startsWith('file:')) this.paths.add(wholeUpload)
    else this.addProject(directory)
  }

  #addDependencyUrls(requirements: unknown): void {
    for (const [, text] of textsIn(requirements, '')) this.urlVariables.push(...urlVariablesIn(text))
    if (textsIn(requirements, '').some(([, text]) => /@\s*(?!(?:git\+|https?:))\S/.test(text.replace(/:\/\/.*/, ':'))))
      this.paths.add(wholeUpload)
  }

  #addUvTable(uv: UvTable, directory: string): void {
    for (const source of Object.values(tableAt(uv, 'sources')).flat().filter(isTable)) {
      const { path: place, editable, workspace } = source
      // A member of a workspace is editable unless it says otherwise.
      if (workspace !== undefined && editable === false) this.paths.add(wholeUpload)
      if (typeof place !== 'string') continue
      if (editable === true) this.#addEditable(place, directory)
      else this.addIfPath(place, directory)
    }
    for (const [key, value] of Object.entries(uv).filter(([name]) => name !== 'sources'))
      for (const [inner, text] of textsIn(value, key)) {
        if (key === 'index' && inner === 'name') this.indexNames.push(text)
        else if (/(?:url|find-links)$/.test(inner)) this.addIfPath(text, directory)
        else if (key.endsWith('dependencies')) this.#addDependencyUrls(text)
      }
  }
}

/** For each build backend whose editable install only points at the code: the settings with which it does more. */
const simpleBackends = new Map<unknown, { readonly tool: string; readonly buildsWith: RegExp }>([
  ['uv_build', { tool: 'uv', buildsWith: /"data":/ }],
  ['hatchling.build', { tool: 'hatch', buildsWith: /"(?:hooks|force-include|shared-\w+|dev-mode-exact)":/ }],
  ['flit_core.buildapi', { tool: 'flit', buildsWith: /"external-data":/ }],
  ['pdm.backend', { tool: 'pdm', buildsWith: /"(?:custom-hook|run-setuptools|wheel-data|editable-backend)":/ }],
  ['poetry.core.masonry.api', { tool: 'poetry', buildsWith: /"(?:build|path|reference)":/ }],
  ['setuptools.build_meta', { tool: 'setuptools', buildsWith: /"(?:ext-modules|cmdclass|\w+-files)":/ }],
])

/** Any other requirement of the build is a plugin, which may read any file. */
const backendRequirement =
  /^(?:uv[-_]build|hatchling|flit[-_]core|pdm-backend|poetry[-_]core|setuptools|wheel)(?![\w.-])/i

const backendOf = (manifest: UvTable): unknown =>
  tableAt(manifest, 'build-system')['build-backend'] ?? 'setuptools.build_meta'

function hasSimpleBuild(manifest: UvTable): boolean {
  const system = tableAt(manifest, 'build-system')
  const backend = simpleBackends.get(backendOf(manifest))
  if (backend === undefined || 'backend-path' in system) return false
  const hasPlugin = textsIn(system['requires'], '').some(([, text]) => !backendRequirement.test(text))
  return !hasPlugin && !backend.buildsWith.test(JSON.stringify(tableAt(manifest, 'tool', backend.tool)))
}

/**
 * The names from which a backend concludes where a project's code is. Outside `src`, setuptools lists each module and
 * package by name.
 */
function layoutOf(manifest: UvTable, paths: readonly string[]): string {
  const listsModules = backendOf(manifest) === 'setuptools.build_meta' && !paths.includes('src')
  const names = paths.flatMap((file) => {
    if (file === 'src' || /^(?:src\/)?[^/]+\/__init__\.py$/.test(file)) return file
    return listsModules && file.endsWith('.py') ? (file.split('/')[0] ?? '') : []
  })
  return JSON.stringify([...new Set(names)])
}

function tableOf(file: string, text: string | null): UvTable {
  try {
    return parseToml(text ?? '', { integersAsBigInt: false })
  } catch (error) {
    // The parser's message quotes the file.
    const { line } = error as { line?: number }
    const place = file.endsWith('.toml') ? quotedPath(file) : `the metadata in ${quotedPath(file)}`
    throw failure(`${place} is not valid TOML; see its line ${line}`)
  }
}

function isToml(text: string | null): boolean {
  try {
    parseToml(text ?? '', { integersAsBigInt: false })
    return true
  } catch {
    return false
  }
}

function tableAt(table: UvTable, ...keys: string[]): UvTable {
  return keys.reduce<UvTable>((at, key) => (isTable(at[key]) ? at[key] : {}), table)
}
