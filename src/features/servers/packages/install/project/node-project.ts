/** Finds the lock file of an uploaded Node.js project, and which files of the upload `npm ci` reads. */
import path from 'node:path'
import { pathInUpload, type ProjectCommand } from '../../../../../model/server/project-command.ts'
import { isObject } from '../../../../../std/is-object.ts'
import { parentOf, quotedPath } from '../../../volumes/core/image.ts'
import type { Locked } from '../npm.ts'
import { failure } from '../workspace.ts'
import { wholeUpload, type Inputs, type UploadFiles } from './upload-files.ts'

export type NodeProject = Inputs & {
  readonly directory: string
  readonly lockFile: string
  /** What the lock file lists, by its place, without the packages that only development needs. */
  readonly locked: readonly (readonly [place: string, Locked])[]
  /** The `package.json` of the project and of each local package that it links to. */
  readonly manifests: ReadonlyMap<string, Readonly<Record<string, unknown>>>
}

export function nodeProjectOf(files: UploadFiles, command: ProjectCommand): NodeProject {
  const lockFile = lockFileOf(files, command.project ?? command.directory)
  const directory = parentOf(lockFile)
  const { packages } = jsonOf(files, lockFile)
  const all = Object.entries(isObject(packages) ? (packages as Record<string, Locked>) : {})
  const inUpload = (place: string): string[] => {
    const file = pathInUpload(directory, place)
    if (file !== null) return [file]
    throw failure(`${lockFile} names ${quotedPath(place)}, which is outside the upload; upload a directory with both`)
  }
  // npm 10 keeps a removed local package in the lock file, as `extraneous`.
  const locked = all.filter(([, each]) => each.dev !== true && each.extraneous !== true)
  const linked = locked.filter(([place]) => !/(?:^|\/)node_modules\//.test(place)).flatMap(([place]) => inUpload(place))
  const copied = locked.flatMap(([, { resolved }]) =>
    resolved?.startsWith('file:') ? inUpload(resolved.slice(5)) : [],
  )
  const folders = [...new Set([directory, ...linked])]
  const manifestIn = (folder: string): string => path.posix.join(folder, 'package.json')
  const manifests = new Map(folders.map((folder) => [manifestIn(folder), jsonOf(files, manifestIn(folder))]))
  const runsOwnCode = folders.some(
    (folder) =>
      files.kindOf(path.posix.join(folder, 'binding.gyp')) !== null ||
      hasInstallScript(manifests.get(manifestIn(folder))),
  )
  // A lock file of npm 6 does not list the places of packages.
  const isUnknown = runsOwnCode || all.length === 0
  const paths = [lockFile, path.posix.join(directory, '.npmrc'), ...manifests.keys(), ...copied]
  return { directory, lockFile, locked, manifests, paths: isUnknown ? [wholeUpload] : paths, facts: [lockFile] }
}

function lockFileOf(files: UploadFiles, start: string): string {
  const found = ['npm-shrinkwrap.json', 'package-lock.json'].flatMap((name) => files.upward(start, name))
  const [nearest] = found.toSorted((a, b) => parentOf(b).length - parentOf(a).length)
  if (nearest !== undefined) return nearest
  throw failure(`the upload has no package-lock.json${adviceWithoutLock(files, start)}`)
}

/** The lock files of other package managers, with the command that fills `node_modules` from each. */
const otherLockFiles = {
  'pnpm-lock.yaml': '"pnpm install"',
  'yarn.lock': '"yarn install" (from Yarn 2, with nodeLinker: node-modules)',
  'bun.lock': '"bun install"',
  'bun.lockb': '"bun install"',
}

function adviceWithoutLock(files: UploadFiles, start: string): string {
  for (const [name, install] of Object.entries(otherLockFiles)) {
    const [file] = files.upward(start, name)
    if (file !== undefined)
      return `, and npm cannot install from its ${quotedPath(file)}; run ${install} yourself, and upload the directory with --no-install`
  }
  const [manifest = ''] = files.upward(start, 'package.json')
  if (/"(?:workspace|catalog):/.test(files.read(manifest) ?? ''))
    return `, and ${quotedPath(manifest)} refers to a workspace that npm cannot install; install the dependencies yourself, and upload the top of the workspace with --no-install`
  return '; make one with "npm install --package-lock-only", or if Git ignores it, add: --include package-lock.json'
}

function hasInstallScript(manifest: Readonly<Record<string, unknown>> | undefined): boolean {
  const scripts = manifest?.['scripts']
  return isObject(scripts) && ['preinstall', 'install', 'postinstall'].some((name) => name in scripts)
}

function jsonOf(files: UploadFiles, file: string): Readonly<Record<string, unknown>> {
  const text = files.read(file)
  if (text === null) throw failure(`the upload has no ${quotedPath(file)}, which npm needs`)
  try {
    const value: unknown = JSON.parse(text)
    if (isObject(value)) return value
  } catch {
    // The parser's message quotes the file.
  }
  throw failure(`${quotedPath(file)} is not a valid JSON object`)
}
