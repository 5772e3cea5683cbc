/**
 * Installers, runtimes and unpacked copies on a file system in memory. An archive is a JSON object of file names and
 * texts. Every installed package has one file, `release`, which holds its version.
 */
import path from 'node:path'
import { hashOf } from '../../src/blobs/keys.ts'
import { launchOf, spareOf } from '../../src/features/servers/packages/launch.ts'
import type { PackageDisk } from '../../src/features/servers/packages/package-disk.ts'
import { packagePrefix } from '../../src/features/servers/registry/state/packages.ts'
import { isPersonal } from '../../src/model/server/credential-references.ts'
import { folderOf, serverOfFolder } from '../../src/model/ids.ts'
import { hasExactVersions, readLauncherCommand } from '../../src/model/server/launcher-command.ts'
import { OperatingError } from '../../src/model/operating-error.ts'
import { pause } from '../../src/std/pause.ts'
import type { Access, MemoryFileSystem } from './memory-files.ts'

/** A package registry. A test changes its fields at any time. */
export function memoryRegistry() {
  return {
    /** The newest version of every package. */
    latest: '1' as string | number,
    isUp: true,
    installMs: 600,
    /** A `VERSION` in here fails to install, and `VERSION/KIND` does so on one kind of machine. */
    broken: new Set<string>(),
    /** The request of each attempt to resolve a version. */
    resolved: [] as string[],
    /** Called at the start of each such attempt. */
    onResolve: (_attempt: { request: string; server: string; release: string }): void => undefined,
  }
}

export const archiveOf = (files: Record<string, string>): Buffer => Buffer.from(JSON.stringify(files))

export async function receiveUpload(archive, _options, store) {
  const files = Object.entries(await filesIn(archive)).toSorted(([a], [b]) => (a < b ? -1 : 1))
  if (files.length === 0) throw new OperatingError('bad-request', 'the package has no files')
  const stored = await store([archiveOf(Object.fromEntries(files))])
  return { stored, files: files.length, warnings: [], contentHash: JSON.stringify(files) }
}

export function memoryPackages(system: MemoryFileSystem, access: Access, { registry, kind: kindOf }): PackageDisk {
  return {
    openCopies: (dataDir, ports) => memoryCopies(system, access, `${dataDir}/packages`, ports),
    hasProgram: () => true,
    pythonVersions: async () => [],
    unseenFiles: async () => ({ hidden: [], setAside: [] }),
    unstoredFiles: async () => [],
    unstoredCode: () => null,
    partsToSeed: () => [undefined],
    leftCopies: async () => [],
    filesLostBy: async () => ({ files: [] }),
    storesAllFiles: async () => false,
    runtimeOf: async () => ({ kind: kindOf(), program: '/usr/bin/node' }),

    /** The file `needs` of an upload names its dependencies, as the first argument of npx would. */
    async install({ id, server, builds, upload, basis: earlier, signal, onProgress }, { blobs, clock }) {
      if (server instanceof OperatingError) throw server
      const needs = upload && (await filesIn(blobs.stream(upload))).needs
      if (upload && earlier?.package.project?.identity === needs) return { kind: 'kept', package: earlier.id }
      const basis = upload ? undefined : earlier
      const { link } = server
      const command = upload ? readLauncherCommand('npx', [needs]) : readLauncherCommand(link.command, link.args)
      const [name, asked] = command.specs[0].split(/(?<=.)@|==/)
      const version = builds?.version ?? (hasExactVersions(command) ? asked : String(registry.latest))
      const kind = kindOf()
      const lock = JSON.stringify({ packages: { [`node_modules/${name}`]: { version } } })
      const failed = (error) => ({ kind: 'failed', error, output: [] })
      const store = async (content) => {
        const blob = await blobs.write(packagePrefix(id), content)
        await blobs.replicate(blob)
        return blob
      }
      if (builds === undefined) {
        registry.resolved.push(id)
        registry.onResolve({ request: id, server: server.name, release: version })
      }
      onProgress({ step: 'resolving', output: [] })
      await pause(registry.installMs, { clock, signal })
      if (signal.aborted) return failed('the install was stopped')
      const down = 'the registry is down'
      if (!registry.isUp) return basis ? { kind: 'kept', package: basis.id, note: down } : failed(down)
      if (basis?.package.lock.key.endsWith(hashOf(lock))) return { kind: 'kept', package: basis.id }
      if (registry.broken.has(version) || registry.broken.has(`${version}/${kind}`))
        return failed(`${name}@${version} is broken`)
      const archive = await store([archiveOf({ [upload ? 'dependencies' : 'release']: version, kind })])
      const build = { ...archive, program: name, own: null, directories: {} }
      if (builds !== undefined) return { kind: 'built', build }
      const project = upload && { project: { identity: needs, source: 'needs' } }
      return {
        kind: 'installed',
        package: { ...project, name, version, python: null, lock: await store(lock), builds: { [kind]: build } },
      }
    },

    /** The command stays as it was written, so that a scripted program can be chosen by it. */
    async prepareLaunch(server, runnable, { copies, onCopied }) {
      const [{ name, packageId }, { archive }] = [server, runnable]
      const copyOf = async (account) => {
        const directory = copies.at({ server: name, packageId, launch: launchOf(server, runnable), account })
        if (copies.has(directory)) return directory
        await copies.ensure(directory, archive, { spare: spareOf(copies, name, packageId, archive), finish() {} })
        onCopied()
        return directory
      }
      if (!isPersonal(server)) await copyOf(undefined)
      return {
        server,
        copyFor: copyOf,
        locate: async ({ server: { account }, link }) => ({
          ...link,
          package: { directory: `${await copyOf(account)}/code`, programs: [] },
        }),
      }
    },
  }
}

/** No copy is synced, and one that a power cut may have torn is discarded. */
function memoryCopies(system, { now, later }, root, { blobs }) {
  const namesIn = (folder) => (system.find(folder) ? system.names(folder) : [])
  const has = (directory) => system.find(directory) !== undefined
  const writtenFiles = (directory) =>
    [...system.walk(`${directory}/code`)].flatMap(([name, { kind, version }]) =>
      kind === 'file' && version > system.get(`${directory}/boot`).version ? [name] : [],
    )
  const all = () =>
    namesIn(root).flatMap((folder) =>
      namesIn(`${root}/${folder}`).map((name) => {
        const [, packageId, launch, account] = /^([^.]+)\.([^@]+)(?:@(.+))?$/.exec(name)
        return { directory: `${root}/${folder}/${name}`, server: serverOfFolder(folder), packageId, launch, account }
      }),
    )
  for (const { directory } of all())
    if (String(system.find(`${directory}/boot`)?.content) !== String(system.boots)) now(() => system.remove(directory))
  return {
    root,
    all,
    has,
    at: ({ server, packageId, launch, account }) =>
      `${root}/${folderOf(server)}/${packageId}.${launch}${account ? `@${account}` : ''}`,
    createdAt: (directory) => system.get(directory).bornMs,
    writtenFiles,
    strayFiles: async (directory) => writtenFiles(directory),
    tryRename: (from, to) => (now(() => system.rename(from, to)), true),
    moveWritten: (from, to) =>
      later(() => {
        for (const name of writtenFiles(from).filter((each) => !has(`${to}/code/${each}`))) {
          system.put(`${to}/code/${name}`, system.get(`${from}/code/${name}`).content)
          system.remove(`${from}/code/${name}`)
        }
      }),
    lastWrite: () => null,
    lastStart: () => null,
    ofServer: () => [],
    unstored: () => [],
    scratch: () => `${root}/.tmp`,
    confirm() {},
    unpackAhead() {},
    touch() {},
    isAbandoned: async (directory) => writtenFiles(directory).length === 0,
    async ensure(directory, archive, { spare } = {}) {
      if (has(directory)) return
      if (spare !== undefined && has(spare))
        return now(() => (system.mkdir(path.dirname(directory)), system.rename(spare, directory)))
      const files = await filesIn(blobs.stream(archive))
      if (archive.dependencies) Object.assign(files, await filesIn(blobs.stream(archive.dependencies)))
      await later(() => {
        if (has(directory)) return
        try {
          for (const [name, text] of Object.entries(files)) system.put(`${directory}/code/${name}`, text)
          system.put(`${directory}/boot`, String(system.boots))
        } catch (error) {
          system.remove(directory)
          throw error
        }
      })
    },
    remove: (directory) => later(() => system.remove(directory)),
  }
}

async function filesIn(parts) {
  const copies = []
  for await (const part of parts) copies.push(Buffer.from(part))
  return JSON.parse(Buffer.concat(copies).toString())
}
