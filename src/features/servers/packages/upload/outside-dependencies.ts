/**
 * Finds the local dependencies of a project that lie outside its upload, such as `common = { path = "../common" }`. No
 * node has them, so neither an install nor `uv run` itself could work.
 *
 * A finding refuses the upload. So it lists only what the installer certainly reads.
 */
import path from 'node:path'
import { parse as parseToml } from 'smol-toml'
import type { ProjectCommand } from '../../../../model/server/project-command.ts'
import { textsIn } from '../../../../process/site/uv.ts'
import { isObject } from '../../../../std/is-object.ts'
import { scriptHeaderOf } from '../install/project/python-project.ts'

/** Both paths are relative to the top of the upload. `place` begins with `..`. */
export type OutsideDependency = { readonly file: string; readonly place: string }

/** Null if there is no such file. The path may begin with `..`, for what an outside dependency needs in turn. */
type Read = (file: string) => string | null
type Table = Readonly<Record<string, unknown>>

/** How far above the upload the root of a workspace is sought. */
const workspaceLevelsMax = 4

export function outsideDependencies(read: Read, command: ProjectCommand): OutsideDependency[] {
  const search = new Search(read, command)
  const { form, directory, project, script } = command
  const nearest = (name: string, start: string): string | undefined =>
    upward(start).find((folder) => read(path.posix.join(folder, name)) !== null)
  if (form === 'node') {
    const root = nearest('package-lock.json', project ?? directory)
    if (root !== undefined) search.addNpmLock(path.posix.join(root, 'package-lock.json'))
  } else if (form === 'python') {
    const root = nearest('requirements.txt', project ?? directory)
    if (root !== undefined) search.addRequirements(path.posix.join(root, 'requirements.txt'))
  } else {
    const header = script === null ? null : scriptHeaderOf(read(script) ?? '')
    const root =
      project === null ? undefined : (nearest('pyproject.toml', project) ?? nearest('pyproject.toml', directory))
    if (script !== null && header !== null) search.addManifest(script, parsed(parseToml, header), true)
    else if (root !== undefined) search.addProject(root, true)
    for (const file of command.requirementFiles) search.addRequirements(file)
    for (const spec of command.specs) search.addRequirement('the command', spec)
  }
  return search.found
}

class Search {
  readonly found: OutsideDependency[] = []
  readonly #read: Read
  readonly #command: ProjectCommand
  readonly #seen = new Set<string>()

  constructor(read: Read, command: ProjectCommand) {
    this.#read = read
    this.#command = command
  }

  /** The groups and extras of a project count only if it is the root, because uv locks all of those. */
  addProject(folder: string, isRoot = false): void {
    const file = path.posix.join(folder, 'pyproject.toml')
    if (this.#isNew(file)) this.addManifest(file, parsed(parseToml, this.#read(file)), isRoot)
  }

  addManifest(file: string, manifest: Table, isRoot: boolean): void {
    const { options, staleLock } = this.#command
    const uv = tableAt(manifest, 'tool', 'uv')
    if (options.includes('--no-sources') || uv['no-sources'] !== undefined || uv['managed'] === false) return
    const project = tableAt(manifest, 'project')
    // With --frozen, uv locks nothing, and reads only what it installs.
    const isFrozen = staleLock === 'use'
    const optional = [project['optional-dependencies'], manifest['dependency-groups'], uv['dev-dependencies']]
    const lists = [manifest['dependencies'], project['dependencies'], isRoot && !isFrozen ? optional : []]
    const requirements = textsIn(lists, '').flatMap(([, text]) => (isFrozen && text.includes(';') ? [] : text))
    const required = new Set(requirements.map(packageName))
    const folder = path.posix.dirname(file)
    for (const [name, sources] of Object.entries(tableAt(uv, 'sources')))
      for (const source of required.has(packageName(name)) ? [sources].flat().filter(isObject) : []) {
        if (isFrozen && ['marker', 'extra', 'group'].some((key) => key in source)) continue
        if (source['workspace'] === true) this.#addWorkspace(file, folder)
        const place = this.#add(file, folder, source['path'])
        if (place !== null) this.addProject(place)
      }
  }

  addRequirements(file: string): void {
    if (!this.#isNew(file)) return
    for (const line of (this.#read(file) ?? '').split(/[\r\n]+/)) {
      const text = line.replace(/(?:^|\s)#.*/, '').trim()
      const [, nested] = /^(?:-[rc]|--requirement|--constraint)[=\s]*(\S+)$/.exec(text) ?? []
      const place = this.#add(file, path.posix.dirname(file), nested)
      if (place !== null) this.addRequirements(place)
      else this.addRequirement(file, text.replace(/^(?:-e|--editable)[=\s]*/, ''))
    }
  }

  /** A path in a requirement begins at the working directory. One with a marker may not apply on the nodes. */
  addRequirement(file: string, text: string): void {
    const [, word] = /^(?:[\w.-]+\s*@\s*)?(?:file:)?(\.[^;[]*)(?:\[.*\])?$/.exec(text) ?? []
    const place = this.#add(file, this.#command.directory, word)
    if (place !== null) this.addProject(place)
  }

  addNpmLock(file: string): void {
    const folder = path.posix.dirname(file)
    for (const [place, locked] of Object.entries(tableAt(parsed(JSON.parse, this.#read(file)), 'packages'))) {
      // npm 10 keeps a removed local package in the lock file, as `extraneous`.
      if (!isObject(locked) || locked['dev'] === true || locked['extraneous'] === true) continue
      if (!place.split('/').includes('node_modules')) this.#add(file, folder, place)
      this.#add(file, folder, /^file:(.*)/.exec(String(locked['resolved']))?.[1])
    }
  }

  #addWorkspace(file: string, folder: string): void {
    const above = Array.from({ length: workspaceLevelsMax }, (_, levels) => `..${'/..'.repeat(levels)}`)
    const root = [...upward(folder), ...above].find((each) => {
      const manifest = parsed(parseToml, this.#read(path.posix.join(each, 'pyproject.toml')))
      return 'workspace' in tableAt(manifest, 'tool', 'uv')
    })
    this.#add(file, '', root)
  }

  /** Returns the path from the top of the upload, or null if the word is no relative path. */
  #add(file: string, base: string, word: unknown): string | null {
    if (typeof word !== 'string' || /^[/~]|[:$]/.test(word)) return null
    const place = path.posix.join(base, word).replace(/\/$/, '')
    if (levelsAbove(place) > 0 && !this.found.some((each) => each.place === place)) this.found.push({ file, place })
    return place
  }

  #isNew(file: string): boolean {
    return !this.#seen.has(file) && Boolean(this.#seen.add(file))
  }
}

/** How many folders above the upload a normalized path begins. */
export const levelsAbove = (place: string): number => place.split('/').filter((name) => name === '..').length

/** The folder and those above it, up to the top of the upload. */
function upward(folder: string): string[] {
  const names = folder.split('/').filter((name) => name !== '' && name !== '.')
  return [...names.map((_, index) => names.slice(0, names.length - index).join('/')), '']
}

const packageName = (requirement: string): string =>
  (/^[\w.-]*/.exec(requirement.trim())?.[0] ?? '').toLowerCase().replaceAll(/[-_.]+/g, '-')

/** The installer reports a file that it cannot parse. */
function parsed(parse: (text: string) => unknown, text: string | null): Table {
  try {
    const value = parse(text ?? '')
    return isObject(value) ? value : {}
  } catch {
    return {}
  }
}

const tableAt = (table: Table, ...keys: string[]): Table =>
  keys.reduce<Table>((at, key) => (isObject(at[key]) ? at[key] : {}), table)
