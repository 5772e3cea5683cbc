/**
 * Puts the installed dependencies of an upload into a copy, and rewrites the command to use them.
 *
 * The package is laid over the upload, so a `node_modules` is where the developer had it. A Python environment is in
 * `code/.quorate-env`. Neither belongs to the upload's own files, so both stay in the copy when those move to a volume.
 *
 * Installed files may name the project's directory, as an editable install does. If the project is in a volume, they
 * name the link `.quorate-env/project` instead. Users' layers share those files, and each layer has its own link.
 */
import fs from 'node:fs'
import path from 'node:path'
import type { ChildOptions } from '../../../process/child/child-process.ts'
import { findOnPath } from '../../../process/sandbox/support.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { readProjectCommand, type CommandLine, type ProjectCommand } from '../../../model/server/project-command.ts'
import { removeNoFollow } from '../../../std/os/no-follow.ts'
import type { Build } from '../registry/state/packages.ts'
import type { PackageTree, TreeEntry } from './core/tree.ts'
import { originFile, placeCopy, type Placement } from './origin.ts'
import type { Runtime } from './runtime.ts'
import { entriesOf, isReal, kindOf, makeDirectory } from './safe-paths.ts'

type Link = ChildOptions['link']
type Entries = Pick<PackageTree, 'entries'>

export const environmentFolder = '.quorate-env'
const projectLink = `${environmentFolder}/project`

/** Whether a path is in a directory that only an installer fills. */
export const isInstalledPath = (file: string): boolean =>
  /(?:^|\/)node_modules(?:\/|$)/.test(file) || file.split('/')[0] === environmentFolder

/**
 * Moves an unpacked package into the unpacked upload `code`. The package wins, and its directories of dependencies
 * replace the upload's whole. Returns what `code` then has, without the Python environment.
 */
export async function layOver(
  { directory: code, tree: upload }: { readonly directory: string; readonly tree: Entries },
  { directory: from, tree: added }: { readonly directory: string; readonly tree: Entries },
): Promise<Entries> {
  const entries = new Map<string, TreeEntry>(upload.entries)
  const merge = async (folder: string): Promise<void> => {
    for (const entry of entriesOf(path.join(from, folder))) {
      const file = folder + entry.name
      const before = entries.get(file)
      if (entry.isDirectory() && before?.kind === 'directory' && !isInstalledPath(file)) {
        await merge(`${file}/`)
        continue
      }
      if (before?.kind === 'directory')
        for (const name of entries.keys()) if (name.startsWith(`${file}/`)) entries.delete(name)
      if (before !== undefined) await removeNoFollow(Buffer.from(path.join(code, file)))
      fs.renameSync(path.join(from, file), path.join(code, file))
    }
  }
  await merge('')
  await removeNoFollow(Buffer.from(from))
  const isOwn = ([file]: [string, TreeEntry]): boolean =>
    file !== originFile && file.split('/')[0] !== environmentFolder
  return { entries: new Map([...entries, ...added.entries].filter(isOwn)) }
}

/** Adapts the files that name the project's directory. The new copy in `staged` is about to become `code`. */
export function placeDependencies(staged: string, code: string, isInVolume: boolean): Placement {
  const root = isInVolume ? path.join(code, projectLink) : code
  const { links: _links, ...placement } = placeCopy(staged, root, false)
  fs.rmSync(path.join(staged, originFile), { force: true, recursive: true })
  // With relative paths, an editable install still works after the node's data directory has been moved.
  for (const { name } of entriesOf(path.join(staged, environmentFolder, 'lib'))) {
    const site = `${environmentFolder}/lib/${name}/site-packages`
    const relative = path.relative(path.join(code, site), root)
    for (const entry of isReal(path.join(staged, site)) ? entriesOf(path.join(staged, site)) : []) {
      if (!entry.isFile() || !entry.name.endsWith('.pth')) continue
      const file = path.join(staged, site, entry.name)
      const lines = fs.readFileSync(file, 'utf8').split('\n')
      const moved = lines.map((line) => (line.startsWith(root) ? relative + line.slice(root.length) : line))
      fs.writeFileSync(file, moved.join('\n'))
    }
  }
  return placement
}

/** Runs `move`, which takes the own files of the new copy in `staged` out of `code`, and keeps the environment there. */
export function keepingEnvironment(staged: string, move: () => void): void {
  const [place, aside] = [`${staged}/code/${environmentFolder}`, `${staged}/environment`]
  if (kindOf(place) !== 'directory') return move()
  fs.renameSync(place, aside)
  move()
  fs.renameSync(aside, place)
}

/** Lets the installed files of a copy or layer find the project in the volume, at `root`. */
export async function pointAtProject(copy: string, root: string): Promise<void> {
  const link = `${copy}/code/${projectLink}`
  await makeDirectory(path.dirname(link))
  if (fs.lstatSync(link, { throwIfNoEntry: false })?.isSymbolicLink() && fs.readlinkSync(link) === root) return
  await removeNoFollow(Buffer.from(link))
  fs.symlinkSync(root, link)
}

type Places = { readonly code: string; readonly root: string }

/**
 * The command that runs with the installed dependencies, in place of `uv run`. The paths in `link` already lead to the
 * uploaded files in `root`, and `written` is the command before that.
 */
export function linkWithDependencies(
  link: Link,
  written: CommandLine,
  { code, root, build, runtime }: Places & { readonly build: Build; readonly runtime: Runtime },
): Link {
  const command = readProjectCommand(written)
  if (typeof command === 'string') throw new OperatingError('bad-request', `package.install: ${command}`)
  const searchPath = link.env['PATH'] ?? process.env['PATH'] ?? ''
  if (command.installer === 'npm') {
    const directories = Object.entries(build.directories).map(
      ([name, place]) => [name, path.join(root, place)] as const,
    )
    const lacksNode = findOnPath('node', searchPath, '/') === null
    const fallback = lacksNode && { PATH: `${searchPath}:${path.dirname(runtime.program)}` }
    return { ...link, env: { ...Object.fromEntries(directories), ...link.env, ...fallback } }
  }
  const environment = path.join(code, environmentFolder)
  const cwd = path.join(root, command.directory)
  const [program = '', ...args] = pythonWords(command, link.args, environment, cwd)
  const uv = command.form === 'uv run' ? findOnPath(link.command, searchPath, cwd) : null
  const env = {
    ...link.env,
    ...(uv !== null && { UV: uv }),
    VIRTUAL_ENV: environment,
    PATH: `${environment}/bin:${searchPath}`,
  }
  return { ...link, command: program, args, cwd, env }
}

/** Chooses the program as `uv run` does. */
function pythonWords(command: ProjectCommand, words: readonly string[], environment: string, cwd: string): string[] {
  const python = `${environment}/bin/python`
  if (command.form === 'python') return [python, ...words]
  const [program = '', ...args] = words.slice(-1 - command.args.length)
  if (command.isModule) return [python, '-m', program, ...args]
  if (command.script !== null) return [python, program, ...args]
  const installed = `${environment}/bin/${program}`
  if (!program.includes('/') && kindOf(installed) !== null) return [installed, ...args]
  const isRunByPython = /\.py[czw]$/.test(program) || fs.existsSync(path.resolve(cwd, program, '__main__.py'))
  return isRunByPython ? [python, program, ...args] : [program, ...args]
}

/** What to do if a process of an upload fails because a module is missing. Undefined if no install would help. */
export function installAdviceFor(written: CommandLine, root: string, isInstalled: boolean): string | undefined {
  const command = readProjectCommand(written)
  if (typeof command === 'string') return undefined
  const has = (name: string): boolean => {
    const names = (command.project ?? command.directory).split('/')
    return ['', ...names].some((_, depth) => fs.existsSync(path.join(root, ...names.slice(0, depth), name)))
  }
  if (command.form === 'uv run')
    return command.requirementFiles.length === 0 && has('requirements.txt') && !has('pyproject.toml')
      ? 'uv run does not read requirements.txt unless you add: --with-requirements requirements.txt'
      : undefined
  const file = command.form === 'python' ? 'requirements.txt' : 'package-lock.json'
  return !isInstalled && has(file) ? `to install what ${file} lists, update the server with --install` : undefined
}
