/**
 * Makes the archive that src/cli/commands/install/layout.ts describes. Everything comes from this machine: the build in
 * `dist/`, the checkout's `node_modules`, and the Node.js that runs this code. So no registry is needed, and the archive
 * is for this machine's architecture.
 */
import { execFileSync } from 'node:child_process'
import {
  chmodSync,
  copyFileSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import path from 'node:path'
import { archiveName, archivePaths, type Manifest } from '../../src/cli/commands/install/layout.ts'
import { sha256Hex } from '../../src/std/hash.ts'
import { writeArchiveInventory } from '../build-inventory.ts'
import { launcherText } from './archive/launcher.ts'
import { copyPackage } from './archive/package.ts'
import { copyRuntime, runtimeProblem } from './archive/runtime.ts'
import { repositoryRoot } from './node-process.ts'

export type StageOptions = {
  /** Replaces the version in package.json, so that a test has a release to upgrade to. */
  readonly version?: string
  /** Runs before the manifest is written, so the archive counts as undamaged. */
  readonly change?: (root: string) => void
}

/** With one time for all files, the same input gives the same archive. */
const fileTime = '2000-01-01T00:00:00Z'

/** Writes an unpacked archive into `folder`, and returns its root. */
export function stageArchive(folder: string, options: StageOptions = {}): string {
  const problem = runtimeProblem()
  if (problem !== null) throw new Error(`${problem}; run this with a Linux build of Node.js 26 from nodejs.org`)
  const own = JSON.parse(readFileSync(path.join(repositoryRoot, 'package.json'), 'utf8')) as { version: string }
  const about = { version: options.version ?? own.version, arch: process.arch, node: process.versions.node }
  const root = path.resolve(folder, archiveName(about))
  const at = (file: string): string => path.join(root, file)
  rmSync(root, { recursive: true, force: true })

  copyRuntime(at(archivePaths.runtime))
  copyPackage(repositoryRoot, at(archivePaths.package), about.version)
  for (const file of [archivePaths.launcher, archivePaths.entry]) mkdirSync(path.dirname(at(file)))
  writeFileSync(at(archivePaths.launcher), launcherText(about.arch), { mode: 0o755 })
  symlinkSync(`../${archivePaths.package}/dist/cli/main.js`, at(archivePaths.entry))
  copyFileSync(path.join(repositoryRoot, 'LICENSE'), at('LICENSE'))
  writeArchiveInventory(at(archivePaths.package), root, entriesOf(root))
  options.change?.(root)

  const manifest: Manifest = { ...about, files: describeFiles(root) }
  writeFileSync(at(archivePaths.manifest), `${JSON.stringify(manifest)}\n`)
  chmodSync(at(archivePaths.manifest), 0o644)
  return root
}

/** Writes the tar.gz and its checksum into `folder`, and returns the path of the first. */
export function packArchive(root: string, folder: string): string {
  const name = `${path.basename(root)}.tar.gz`
  const file = path.resolve(folder, name)
  const sameEverywhere = ['--sort=name', '--owner=0', '--group=0', '--numeric-owner', `--mtime=${fileTime}`]
  mkdirSync(folder, { recursive: true })
  try {
    // The manifest comes last, so the launcher can tell whether all files were unpacked.
    const entries = readdirSync(root).filter((entry) => entry !== archivePaths.manifest)
    const members = [...entries.sort(), archivePaths.manifest].map((entry) => `${path.basename(root)}/${entry}`)
    const top = ['--no-recursion', path.basename(root), '--recursion']
    execFileSync('tar', [...sameEverywhere, '-czf', `${file}.part`, '-C', path.dirname(root), ...top, ...members])
    writeFileSync(`${file}.sha256`, `${sha256Hex(readFileSync(`${file}.part`))}  ${name}\n`)
    renameSync(`${file}.part`, file)
  } finally {
    rmSync(`${file}.part`, { force: true })
  }
  return file
}

/** Also gives each file and folder one of two modes, whatever the umask was. */
function describeFiles(root: string): Manifest['files'] {
  const files: Record<string, Manifest['files'][string]> = {}
  chmodSync(root, 0o755)
  for (const name of entriesOf(root)) {
    const file = path.join(root, name)
    const stats = lstatSync(file)
    if (stats.isSymbolicLink()) {
      files[name] = { link: readlinkSync(file) }
      continue
    }
    const mode = (stats.mode & 0o100) === 0 ? 0o644 : 0o755
    chmodSync(file, mode)
    if (stats.isFile()) files[name] = { sha256: sha256Hex(readFileSync(file)), bytes: stats.size, mode }
  }
  return files
}

function entriesOf(root: string): string[] {
  return readdirSync(root, { recursive: true, encoding: 'utf8' }).sort()
}
