/**
 * The Node.js or Python that runs a package on this node, and the kind of build that it needs. No launcher is involved.
 */
import { execFile } from 'node:child_process'
import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { homedir } from 'node:os'
import path from 'node:path'
import { promisify } from 'node:util'
import { findOnPath } from '../../../process/sandbox/support.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { readLauncherCommand } from '../../../model/server/launcher-command.ts'
import { readProjectCommand } from '../../../model/server/project-command.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Build, Package } from '../registry/state/packages.ts'

export type Runtime = { readonly kind: string; readonly program: string }

export const anyKind = 'any'

export const buildFor = ({ builds }: Package, kind: string): Build | undefined => builds[anyKind] ?? builds[kind]

/** Throws if the node has none. Without `server`, the node's own PATH decides. */
export function runtimeOf(
  { python, project }: Pick<Package, 'python' | 'project'>,
  server: ConfiguredServer | undefined,
): Promise<Runtime> {
  const link = server?.link.kind === 'stdio' ? server.link : undefined
  // The programs are run outside the sandbox, so an entry that may not run any program must not choose them.
  const isTrusted = link !== undefined && (link.sandboxBounds?.allowsAnyProgram ?? true)
  const searchPath = (isTrusted ? link.env['PATH'] : undefined) ?? process.env['PATH'] ?? ''
  if (python === null) return nodeRuntime(searchPath)
  const read = link && (project ? readProjectCommand(link) : readLauncherCommand(link.command, link.args))
  const asked = (typeof read === 'object' ? read.runtimeOption : null) ?? link?.env['UV_PYTHON'] ?? null
  const named = isTrusted && asked?.startsWith('/') ? [asked, path.join(asked, 'bin/python')] : []
  return pythonRuntime(python, { searchPath, named, isExact: asked !== null, versionFile: project?.versionFile })
}

export const pythonKind = (version: string): string => `${platform()}-python${version}`

async function nodeRuntime(searchPath: string): Promise<Runtime> {
  const program = findOnPath('node', searchPath, '/') ?? process.execPath
  const isOwn = realpathSync(program) === realpathSync(process.execPath)
  const abi = isOwn ? process.versions.modules : await ask(program, ['-p', 'process.versions.modules'])
  if (!/^\d+$/.test(abi)) throw new OperatingError('server-failed', `${program} does not run; repair or remove it`)
  return { kind: `${platform()}-node-abi${abi}`, program }
}

type Search = {
  readonly searchPath: string
  readonly named: readonly string[]
  readonly isExact: boolean
  readonly versionFile: string | undefined
}

/** Prefers the version that the package was resolved for. */
async function pythonRuntime(version: string, { searchPath, named, isExact, versionFile }: Search): Promise<Runtime> {
  const candidates = pythonsNamed([`python${version}`, 'python3', 'python'], searchPath)
  let other: Runtime | undefined
  for (const candidate of [...named.filter((file) => existsSync(file)), ...candidates]) {
    const found = await describe(candidate)
    if (found === null) continue
    if (found.version === version) return { kind: pythonKind(version), program: found.program }
    other ??= { kind: pythonKind(found.version), program: found.program }
  }
  if (other !== undefined && !isExact && versionFile === undefined) return other
  const asker = isExact || versionFile === undefined ? '' : `, which ${versionFile} asks for`
  throw new OperatingError(
    'server-failed',
    `the node has no Python ${version}${asker}; install it, as with "uv python install ${version}"`,
  )
}

/** The versions of Python that this node could run a package with, such as `3.12`. */
export async function pythonVersions(): Promise<string[]> {
  const names = ['python3', 'python', ...Array.from({ length: 13 }, (_, index) => `python3.${index + 8}`)]
  const found = await Promise.all(pythonsNamed(names, process.env['PATH'] ?? '').map(describe))
  const versions = new Set(found.flatMap((each) => each?.version ?? []))
  return [...versions].toSorted((a, b) => a.localeCompare(b, 'en', { numeric: true }))
}

async function describe(python: string): Promise<{ version: string; program: string } | null> {
  const [, version, program] = /^(3\.\d+) (\/.+)$/.exec(await ask(python, ['-I', '-S', '-c', describePython])) ?? []
  return version === undefined || program === undefined ? null : { version, program }
}

/** The programs with these names on the PATH, and among the Pythons that uv has installed. */
function pythonsNamed(names: readonly string[], searchPath: string): string[] {
  const home = process.env['XDG_DATA_HOME'] ?? path.join(homedir(), '.local/share')
  const managed = process.env['UV_PYTHON_INSTALL_DIR'] ?? path.join(home, 'uv/python')
  const installed = existsSync(managed) ? readdirSync(managed).filter((name) => name.startsWith('cpython-')) : []
  const folders = [...searchPath.split(':'), ...installed.map((name) => path.join(managed, name, 'bin'))]
  const absolute = folders.filter((folder) => path.isAbsolute(folder))
  return names.flatMap((name) => absolute.map((folder) => path.join(folder, name))).filter((file) => existsSync(file))
}

/** The real path leaves out the shim of a version manager, and a virtual environment. */
const describePython = `import os, sys; print('%d.%d' % sys.version_info[:2], os.path.realpath(sys.executable))`

const answers = new Map<string, Promise<string>>()

/** Empty if the program fails. It is asked again once its file has changed. */
function ask(program: string, args: readonly string[]): Promise<string> {
  const { ino, mtimeMs } = statSync(program)
  const key = `${program} ${ino} ${mtimeMs}`
  const answer =
    answers.get(key) ??
    promisify(execFile)(program, args, { timeout: 30_000 }).then(
      ({ stdout }) => stdout.trim(),
      () => (answers.delete(key), ''),
    )
  answers.set(key, answer)
  return answer
}

function platform(): string {
  const isMusl = process.platform === 'linux' && existsSync('/etc/alpine-release')
  return `${process.platform}-${process.arch}${isMusl ? '-musl' : ''}`
}
