/**
 * Where the files of an archive and of an installation are.
 *
 * An archive holds everything that Quorate needs, so it runs wherever it is unpacked:
 *
 *     bin/quorate       the launcher, a shell script; it appends node/bin to PATH
 *     libexec/quorate   a link to the CLI's main.js, whose name makes hints say "quorate"
 *     node/             Node.js, npm, and the libatomic that Node.js needs
 *     package/          the npm package, with its dependencies
 *     manifest.json     the version, the architecture, and a checksum of every other file
 *
 * An installation is a folder with one copy of an archive for each version, and a link to the current launcher. A node
 * loads code on first use, so an upgrade adds a folder and never changes the files of a running node.
 */
import { existsSync, readFileSync, realpathSync } from 'node:fs'
import path from 'node:path'
import { z } from 'zod'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { packageRoot } from '../../../std/package-root.ts'

/** Relative to an archive's root. */
export const archivePaths = {
  launcher: 'bin/quorate',
  entry: 'libexec/quorate',
  runtime: 'node',
  node: 'node/bin/node',
  package: 'package',
  shippedUnit: 'package/examples/deploy/systemd/quorate.service',
  manifest: 'manifest.json',
} as const

/** `mode` is 0o644 or 0o755. */
export type ManifestFile = { readonly sha256: string; readonly bytes: number; readonly mode: number }
/** `link` is the relative target of a symbolic link. */
export type ManifestLink = { readonly link: string }

export type Manifest = {
  readonly version: string
  /** As in `process.arch`. */
  readonly arch: string
  /** The version of the bundled Node.js. */
  readonly node: string
  /** By path below the root. Folders are implied, and the manifest does not list itself. */
  readonly files: Readonly<Record<string, ManifestFile | ManifestLink>>
}

export type Archive = { readonly root: string; readonly manifest: Manifest }

export type Installation = {
  /** Holds one folder for each version. */
  readonly folder: string
  /** The command: a link to the launcher of the current version. */
  readonly link: string
}

const usualInstallation: Installation = { folder: '/opt/quorate', link: '/usr/local/bin/quorate' }
const folderInPrefix = 'lib/quorate'
const versionPattern = /^\d+\.\d+\.\d+(?:[-+][\w.+-]+)?$/

export function archiveName({ version, arch }: Pick<Manifest, 'version' | 'arch'>): string {
  return `quorate-${version}-linux-${arch}`
}

export function installationAt(prefix?: string): Installation {
  if (prefix === undefined) return usualInstallation
  return { folder: path.resolve(prefix, folderInPrefix), link: path.resolve(prefix, 'bin/quorate') }
}

export function versionFolder({ folder }: Installation, version: string): string {
  return path.join(folder, version)
}

/** Whether an entry of an installation's folder is named as a complete version is. */
export function isVersionName(name: string): boolean {
  return versionPattern.test(name)
}

/** The archive that this program runs from, installed or only unpacked. Null for an npm package or a checkout. */
export function ownArchive(ownPackage: string = packageRoot): Archive | null {
  const root = path.dirname(ownPackage)
  const isArchive =
    path.basename(ownPackage) === archivePaths.package &&
    [archivePaths.launcher, archivePaths.node].some((file) => existsSync(path.join(root, file)))
  return isArchive ? { root, manifest: readManifest(root) } : null
}

/** The installation that holds the archive with this real path. Null if the archive is only unpacked. */
export function installationOf(root: string): Installation | null {
  if (!isVersionName(path.basename(root))) return null
  const folder = path.dirname(root)
  // On some systems, /opt is a link.
  if (existsSync(usualInstallation.folder) && realpathSync(usualInstallation.folder) === folder)
    return usualInstallation
  return folder.endsWith(`/${folderInPrefix}`) ? installationAt(path.resolve(folder, '../..')) : null
}

/** It checks the manifest's form, but does not compare the files with it. */
export function readManifest(root: string): Manifest {
  const file = path.join(root, archivePaths.manifest)
  const entry = z.union([
    z.object({ sha256: z.hash('sha256'), bytes: z.int().nonnegative(), mode: z.literal([0o644, 0o755]) }),
    z.object({ link: z.string().min(1) }),
  ])
  const schema = z.object({
    version: z.string().regex(versionPattern),
    arch: z.string(),
    node: z.string(),
    files: z.record(z.string().refine(isBelowRoot), entry),
  })
  try {
    return schema.parse(JSON.parse(readFileSync(file, 'utf8')))
  } catch (error) {
    const cause = error instanceof z.ZodError ? 'it is not a valid manifest' : describeError(error)
    throw new OperatingError(
      'bad-request',
      `the archive is damaged, because ${file} cannot be read: ${cause}; download and unpack it again`,
    )
  }
}

function isBelowRoot(file: string): boolean {
  return file.split('/').every((name) => !['', '.', '..'].includes(name))
}
