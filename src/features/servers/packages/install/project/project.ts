/**
 * Installs the dependencies of an upload, here called a project. The upload is unpacked in the install's workspace, and
 * uv or npm installs there as on the developer's machine. What that has added becomes a package, which each copy lays
 * over the upload (environment.ts).
 *
 * The package records its _identity_: a hash of the entry's options and of the uploaded files that the install reads.
 * A later upload with the same identity keeps the package. So a change of code alone needs no installer and no index.
 */
import { renameSync, rmdirSync } from 'node:fs'
import path from 'node:path'
import type { StoredBlob } from '../../../../../blobs/keys.ts'
import type { ProjectCommand } from '../../../../../model/server/project-command.ts'
import { withoutUrlCredentials } from '../../../../../model/secrets.ts'
import type { SiteSettings } from '../../../../../process/site/settings.ts'
import { sha256Hex } from '../../../../../std/hash.ts'
import { parentOf, quotedPath } from '../../../volumes/core/image.ts'
import { unpackArchive } from '../../archive.ts'
import { DiskSpace } from '../../disk-space.ts'
import { environmentFolder, isInstalledPath } from '../../environment.ts'
import { isReal } from '../../safe-paths.ts'
import { outsideDependencies } from '../../upload/outside-dependencies.ts'
import type { InstallPorts } from '../install.ts'
import type { Installer } from '../installer.ts'
import { failure, LauncherFailsToo, type Workspace } from '../workspace.ts'
import { nodeProjectOf, type NodeProject } from './node-project.ts'
import { npmProjectInstaller } from './npm-ci.ts'
import { pythonProjectOf, type PythonProject } from './python-project.ts'
import { UploadFiles, wholeUpload } from './upload-files.ts'
import { uvProjectInstaller } from './uv-sync.ts'

export type Project = {
  readonly identity: string
  /** `interpreter` is set for a further build of a Python package. */
  installer(site: SiteSettings, interpreter: string | null): Installer
}

/** What the installers of a project share. */
export type ProjectParts = {
  readonly workspace: Workspace
  readonly command: ProjectCommand
  readonly files: UploadFiles
  /** Makes the project's directory the package. Returns the test for the paths that the archive leaves out. */
  readonly adopt: () => (file: string) => boolean
}

type Source = { readonly upload: StoredBlob; readonly command: ProjectCommand; readonly signal: AbortSignal }

export async function openProject(workspace: Workspace, source: Source, ports: InstallPorts): Promise<Project> {
  const { upload, command, signal } = source
  const { project: root, settings } = workspace
  const space = new DiskSpace(workspace.home, ports.reserveBytes, 'package')
  rmdirSync(root)
  const tree = await unpackArchive(ports.blobs.stream(upload), root, { clock: ports.clock, signal, space })
  const files = new UploadFiles(root, tree)
  if (files.kindOf(command.directory) !== 'directory')
    throw failure(`the command runs in ${quotedPath(command.directory)}, which the upload lacks`)
  const [outside] = command.installer === 'uv' ? outsideDependencies((file) => files.read(file), command) : []
  if (outside !== undefined)
    throw new LauncherFailsToo(
      `${outside.file} needs ${quotedPath(outside.place)}, which is outside the upload; upload the folder that holds both, and set cwd to the project's folder`,
    )
  const project =
    command.installer === 'npm' ? nodeProjectOf(files, command) : pythonProjectOf(files, command, settings)
  const adopt = (): ((file: string) => boolean) => {
    if (!isReal(root)) throw failure("the install has removed the project's directory")
    renameSync(root, workspace.code)
    workspace.directory = workspace.home
    return leaveOutFor(project)
  }
  const parts = { workspace, command, files, adopt }
  const { form, specs, options, selection, staleLock, runtimeOption } = command
  const variables = Object.entries(settings).toSorted(([a], [b]) => (a < b ? -1 : 1))
  const chosen = JSON.stringify([form, specs, options, selection, staleLock, runtimeOption, variables])
  const content = project.paths.includes(wholeUpload) ? upload.key : await files.hashOf(project.paths)
  return {
    identity: sha256Hex(JSON.stringify([withoutUrlCredentials(chosen), project.facts, content])),
    installer(site, interpreter) {
      if (site.tool === 'npm' && 'manifests' in project) return npmProjectInstaller(parts, project, site)
      if (site.tool === 'uv' && 'declaredIn' in project)
        return uvProjectInstaller(parts, project, { site, interpreter, pythonsOfNodes: ports.pythonsOfNodes })
      throw new Error(`${site.tool} cannot install this project`)
    },
  }
}

/** The node rewrites these and the project's manifests before an install, and each copy gets the upload's own. */
const rewrittenFile = /^(?:uv\.lock|.+\.py\.lock|\.npmrc)$/

/**
 * A package that serves several uploads holds only dependencies. One that is tied to its upload also holds the rest,
 * because the project's build may have written there.
 */
function leaveOutFor(project: NodeProject | PythonProject): (file: string) => boolean {
  const isTied = project.paths.includes(wholeUpload)
  const manifests = 'manifests' in project ? [...project.manifests.keys()] : []
  const modulesBeside = (manifest: string): string => path.posix.join(parentOf(manifest), 'node_modules/')
  const kept = 'manifests' in project ? manifests.map(modulesBeside) : [`${environmentFolder}/`]
  const isRewritten = (file: string): boolean =>
    manifests.includes(file) || rewrittenFile.test(path.posix.basename(file))
  return (file) => {
    if (isTied) return !isInstalledPath(file) && isRewritten(file)
    return !kept.some((each) => `${file}/`.startsWith(each) || each.startsWith(`${file}/`))
  }
}
