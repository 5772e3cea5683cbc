/**
 * A server's entry may say `npx PACKAGE` or `uvx PACKAGE`, but the cluster installs that package once and stores it.
 * This file unpacks a copy on this node, and rewrites the command to run from there. Definitions that may share a copy
 * have the same _launch_, which is a hash of everything that must be equal.
 *
 * A process may write to its copy, so each principal with processes of its own (`account`) gets its own copy. Where
 * possible, that is only a layer over a shared base (copies.ts). The layout says which of the server's own directories
 * are in its volume (core/layout.ts), and `held` lists those that the volume already has.
 */
import fs from 'node:fs'
import path from 'node:path'
import { findOnPath, type SandboxSupport } from '../../../process/sandbox/support.ts'
import type { ChildOptions } from '../../../process/child/child-process.ts'
import type { StartOutcome } from '../../../mcp/upstream/stdio/stdio-link.ts'
import type { Launch } from '../../../mcp/upstream/upstreams.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { isPersonal } from '../../../model/server/credential-references.ts'
import { readLauncherCommand } from '../../../model/server/launcher-command.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { withPackageDirectory } from '../../../model/server/package.ts'
import { isUvRun } from '../../../model/server/project-command.ts'
import { hasUserVolumes, volumeVariable } from '../../../model/server/volume.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import { assert } from '../../../std/assert.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { baseAccount, contentKeyOf, isBase, linkedIn, notesOf, writeNotes, type Archive, type Copy } from './copies.ts'
import { layoutOf, listCopiesOutside, partsIn, staysOutside, type CopyLayout } from './copy-layout.ts'
import { layoutKey, termsOf, type Part } from './core/layout.ts'
import {
  environmentFolder,
  installAdviceFor,
  keepingEnvironment,
  linkWithDependencies,
  placeDependencies,
  pointAtProject,
} from './environment.ts'
import { placeCopy, type Placement } from './origin.ts'
import {
  hasEarlierFiles,
  isNewIn,
  linkToVolume,
  placeInVolume,
  pointAtVolume,
  putInVolume,
  takeEarlierFiles,
  unstoredPaths,
  withLinks,
} from './own-files.ts'
import type { Runtime } from './runtime.ts'
import type { Build } from '../registry/state/packages.ts'
import type { PackageDisk } from './package-disk.ts'

type Link = ChildOptions['link']
type Account = string | undefined
/** `copy` has the code. With a `layer`, it is the base under it, and `copyAccount` is the base's. */
type Arrangement = { readonly copy: string; readonly copyAccount: Account; readonly layer: string | undefined }
type Copies = ReturnType<PackageDisk['openCopies']>

type Installed = { readonly build: Build; readonly runtime: Runtime; readonly isPython: boolean }

/** A launcher's package has `installed`. An upload may have `dependencies`. */
export type Runnable = {
  readonly archive: Archive
  readonly installed?: Installed
  readonly dependencies?: Installed & { readonly seesSystemPackages: boolean }
}

export function spareOf(copies: Copies, server: string, packageId: string, archive: Archive): string {
  return copies.at({ server, packageId, launch: `spare-${contentKeyOf(archive).slice(-12)}`, account: undefined })
}

/**
 * Processes share a copy only if this is the same, and so is their principal. The values of stored credentials may
 * change.
 */
export function launchOf(
  { link, sandbox, volume, trustDomain, isolation }: ConfiguredServer,
  runnable: Runnable,
): string {
  const { archive } = runnable
  const installed = runnable.installed ?? runnable.dependencies
  const { command, args, env, cwd } = link as Link
  const python = installed?.isPython ? installed.runtime.program : null
  const parts = [
    contentKeyOf(archive),
    python,
    command,
    args,
    Object.entries(env).toSorted(([a], [b]) => (a < b ? -1 : 1)),
    cwd,
    sandbox,
    trustDomain,
    isolation,
  ]
  return sha256Hex(
    JSON.stringify([...parts, volume?.bytesMax, ...(hasUserVolumes({ volume: volume ?? null }) ? ['users'] : [])]),
  ).slice(0, 16)
}

/** Whether the copy was made for this definition, or for one that differs only in `volume.bytesMax`. */
export function differsOnlyInLimit(copies: Copies, copy: Copy, server: ConfiguredServer, runnable: Runnable): boolean {
  const { volume } = server
  if (!volume) return false
  const bytesMax = copies.lastStart(copy.directory)?.bytesMax ?? volume.bytesMax
  return copy.launch.startsWith(launchOf({ ...server, volume: { ...volume, bytesMax } }, runnable))
}

/**
 * Unpacks the package for the server's shared process. A principal's copy is made when its process starts, and so is a
 * copy whose layout depends on what the volume holds.
 */
export async function prepareLaunch(
  given: ConfiguredServer,
  runnable: Runnable,
  { copies, volumeOf, onCopied, sandboxHost, log }: LaunchPorts,
): Promise<PreparedLaunch> {
  const { name: server, packageId, volume, trustDomain, link: written } = given
  assert(typeof packageId === 'string' && written.kind === 'stdio', 'only a command with a package is prepared')
  const { archive, installed, dependencies } = runnable
  const launch = launchOf(given, runnable)
  const isOfUsers = hasUserVolumes(given)
  const spare = spareOf(copies, server, packageId, archive)
  const directoryOf = (account: Account): string => copies.at({ server, packageId, launch, account })
  const hasVolume = (account: Account): boolean => Boolean(volume) && isOfUsers === (account !== undefined)
  const layoutFor = (copy: string, account: Account, held: readonly Part[]): CopyLayout =>
    hasVolume(account) ? layoutOf(copy, termsOf(given), held) : { isInVolume: false, modules: [] }
  const finishAs =
    (copy: string, account: Account, held: readonly Part[]) =>
    (staged: string): void => {
      if (installed?.isPython) linkToPython(`${staged}/code`, installed.runtime)
      if (dependencies?.isPython)
        linkToPython(`${staged}/code/${environmentFolder}`, dependencies.runtime, dependencies.seesSystemPackages)
      const { links = [], ...placement }: Placement & { links?: string[] } = installed
        ? placeCopy(`${staged}/code`, `${copy}/code`, Boolean(given.sandbox))
        : dependencies
          ? placeDependencies(`${staged}/code`, `${copy}/code`, layoutFor(staged, account, held).isInVolume)
          : {}
      const own = withLinks(notesOf(staged).own, links)
      writeNotes(staged, { own })
      const notes = { own, trustDomain, ...layoutFor(staged, account, held), ...placement }
      const moveOwnFiles = (): void => {
        for (const each of linkedIn(notes))
          linkToVolume({ copy: staged, ...notes }, each, isBase(account) ? null : volumeOf(given, account))
      }
      if (dependencies) keepingEnvironment(staged, moveOwnFiles)
      else moveOwnFiles()
      writeNotes(staged, notes)
    }
  const copyOf = async (account: Account, held: readonly Part[] = []): Promise<string> => {
    const directory = directoryOf(account)
    if (fs.existsSync(directory)) return directory
    await copies.ensure(directory, archive, { spare, finish: finishAs(directory, account, held) })
    onCopied()
    return directory
  }
  /**
   * The account of the copy under this account's layer, if it gets one. A layer serves one process at a time, which only
   * `isolation: principal` promises. A whole copy that exists stays in use.
   */
  const baseOf = async (account: Account, held: readonly Part[]): Promise<Account> => {
    if (account === undefined || !given.sandbox || !sharingOf(given).keepsUserState) return undefined
    if (fs.existsSync(directoryOf(account))) {
      if (!notesOf(directoryOf(account)).isLayer) return undefined
    } else {
      const { bubblewrap } = sandboxHost.support()
      if (bubblewrap === null || !copies.supportsLayers(bubblewrap)) return undefined
    }
    const usual = await copyOf(baseAccount)
    const key = layoutKey(layoutFor(usual, account, held))
    return key === layoutKey(notesOf(usual)) ? baseAccount : `${baseAccount}+${sha256Hex(key).slice(0, 8)}`
  }
  /** Makes what the account's process runs in. A copy or layer with another layout than its volume needs is replaced. */
  const arrange = async (account: Account, held: readonly Part[]): Promise<Arrangement> => {
    const directory = directoryOf(account)
    const base = await baseOf(account, held)
    const under = base === undefined ? undefined : await copyOf(base, held)
    const isOutdated =
      fs.existsSync(directory) &&
      layoutKey(notesOf(directory)) !== layoutKey(under ? notesOf(under) : layoutFor(directory, account, held))
    const retired = isOutdated ? copies.retire(directory) : undefined
    if (under === undefined) await copyOf(account, held)
    else if (!fs.existsSync(directory)) copies.addLayer(directory, under)
    if (retired !== undefined) await copies.inheritDependencies(retired, directory)
    return { copy: under ?? directory, copyAccount: base ?? account, layer: under && directory }
  }
  const hasWritten = (copy: string): boolean => copies.writtenFiles(copy, 1).length > 0
  const heldFor = (account: Account, place: string): Part[] => {
    const held = hasVolume(account) ? partsIn(place) : []
    const copy = directoryOf(account)
    const isOutside = held.includes(undefined) && hasWritten(copy) && staysOutside(place, copy)
    return isOutside ? held.filter((part) => part !== undefined) : held
  }
  /** Gives the volume this version's code, and the data that an own directory had before it first moved there. */
  const fillVolume = async (
    { copy, layer }: Arrangement,
    account: Account,
    place: string,
    isRepair: boolean,
  ): Promise<void> => {
    const notes = notesOf(copy)
    const { isInVolume = false, isRewritten } = notes
    // Files that name their own copy differ from node to node.
    const digest = isRewritten ? sha256Hex(contentKeyOf(archive) + copy) : contentKeyOf(archive).slice(-64)
    for (const own of linkedIn(notes)) {
      const { module } = own
      const unstored = (): Copy[] => copies.unstored(given, module).filter((each) => each.account === account)
      const isDue = isNewIn(place, module) && !(isOfUsers && hasEarlierFiles(place, module))
      const sources = isDue ? unstored() : []
      // After a rollback, the version's own files come before those of the version that ran last. Those of a user's
      // root are not taken from other versions, because `volumes/per-user/earlier-files.ts` has seeded the volume.
      const ofVersion = sources.find((each) => differsOnlyInLimit(copies, each, given, runnable))
      const earlier = ofVersion ?? (isOfUsers && module === undefined ? undefined : sources[0])
      if (earlier !== undefined) await copies.setAside(earlier.directory, place, module)
      if (module === undefined)
        await listCopiesOutside(place, () =>
          unstored()
            .map(({ directory }) => directory)
            .filter(hasWritten),
        )
      const conflicts = await putInVolume({ copy, isInVolume }, own, place, digest, isRepair)
      for (const conflict of conflicts.slice(0, 20)) log.warn('package-file-conflict', { server, ...conflict })
      await takeEarlierFiles(place, module)
      pointAtVolume({ copy: layer ?? copy, isInVolume }, own, place)
    }
    if (dependencies && isInVolume && isRewritten) await pointAtProject(layer ?? copy, placeInVolume(place))
  }
  /**
   * The last start from each copy. A copy from which a process has failed to start is repaired, but only once until the
   * server is started anew.
   */
  const lastStarts = new Map<string, StartOutcome | 'repaired'>()
  const repairIfDue = async (
    copy: string,
    finish: (staged: string) => void,
    outcome: StartOutcome,
  ): Promise<boolean> => {
    const last = lastStarts.get(copy)
    if (last === 'repaired') return false
    lastStarts.set(copy, last?.hasFailed ? 'repaired' : outcome)
    if (!last?.hasFailed) return false
    try {
      const files = await copies.repair(copy, archive, finish)
      if (files.length > 0) log.warn('package-copy-repaired', { server, files: files.slice(0, 20) })
    } catch (error) {
      log.warn('package-repair-failed', { server, reason: describeError(error) })
    }
    return true
  }
  if (!isPersonal(given) && !hasVolume(undefined)) await copyOf(undefined)
  else if (!isPersonal(given) && !copies.has(directoryOf(undefined))) await copies.ensure(spare, archive)
  return {
    server: volume
      ? { ...given, volume: { ...volume, exclude: [...(volume.exclude ?? []), ...unstoredPaths] } }
      : given,
    async copyFor(account) {
      if (!copies.has(directoryOf(account))) await arrange(account, [])
      return directoryOf(account)
    },
    async locate({ server: { account: owner }, link }, outcome) {
      const place = link.env[volumeVariable] ?? ''
      // The process that only lists an account's tools must not redirect the link of the one that has the account's
      // volume.
      const account = isOfUsers && owner !== undefined && place !== volumeOf(given, owner) ? `${owner}+lists` : owner
      const held = heldFor(account, place)
      const arrangement = await arrange(account, held)
      const { copy, copyAccount, layer } = arrangement
      copies.markStart(layer ?? copy, volume?.bytesMax)
      const isRepair = await repairIfDue(copy, finishAs(copy, copyAccount, held), outcome)
      await fillVolume(arrangement, account, place, isRepair)
      const { isInVolume, shownAt, notice, warnings } = notesOf(copy)
      const code = `${copy}/code`
      // The node's working directory does not follow the server, so a file with a relative path would stay behind.
      const cwd = link.cwd ?? (volume?.home ? place : null)
      const located = installed
        ? installedLink({ ...link, cwd }, code, installed)
        : uploadedLink(link, { code, root: isInVolume ? placeInVolume(place) : code }, dependencies)
      return located.package
        ? { ...located, package: { ...located.package, layer, shownAt, notice, warnings } }
        : located
    },
  }
}

export type PreparedLaunch = Pick<Launch, 'server' | 'locate'> & {
  /** Makes the copy or layer to which the account's process would write, and returns its directory. */
  readonly copyFor: (account: string | undefined) => Promise<string>
}

export type LaunchPorts = {
  readonly copies: Copies
  readonly volumeOf: (server: ConfiguredServer, owner: string | undefined) => string
  readonly onCopied: () => void
  readonly sandboxHost: { support(): SandboxSupport }
  readonly log: ChildOptions['log']
}

function installedLink(link: Link, code: string, { build, runtime, isPython }: Installed): Link {
  const read = readLauncherCommand(link.command, link.args)
  if (typeof read === 'string') throw new OperatingError('bad-request', `package: ${read}`)
  const searchPath = link.env['PATH'] ?? process.env['PATH'] ?? ''
  const lacksNode = !isPython && findOnPath('node', searchPath, '/') === null
  const folders = [path.join(code, isPython ? 'bin' : 'node_modules/.bin'), searchPath]
  const directories = Object.entries(build.directories).map(([name, place]) => [name, path.join(code, place)] as const)
  return {
    ...link,
    // A program that the package lacks is found as the launcher would find it.
    command:
      build.program.includes('/') && build.program !== read.program ? path.join(code, build.program) : build.program,
    args: read.args,
    env: {
      ...Object.fromEntries(directories),
      ...(!isPython && read.runtimeOption !== null && { NODE_OPTIONS: read.runtimeOption }),
      ...link.env,
      PATH: [...folders, ...(lacksNode ? [path.dirname(runtime.program)] : [])].join(':'),
    },
    package: { directory: code, programs: [runtime.program] },
  }
}

/** `root` is where the uploaded files are. */
function uploadedLink(
  link: Link,
  { code, root }: Record<'code' | 'root', string>,
  dependencies: Installed | undefined,
): Link {
  const searchPath = link.env['PATH'] ?? process.env['PATH'] ?? ''
  const bin = path.join(root, 'node_modules/.bin')
  const given = fs.existsSync(bin) ? { ...link.env, PATH: `${bin}:${searchPath}` } : link.env
  const located = {
    ...link,
    args: link.args.map((arg) => withPackageDirectory(arg, root)),
    cwd: path.resolve(root, link.cwd ?? '.'),
    env: Object.fromEntries(Object.entries(given).map(([name, value]) => [name, withPackageDirectory(value, root)])),
  }
  const ready = dependencies ? linkWithDependencies(located, link, { code, root, ...dependencies }) : located
  const programs = dependencies ? [dependencies.runtime.program] : []
  const missingModuleAdvice = installAdviceFor(link, root, dependencies !== undefined)
  const { command, args } = located
  const replaced = dependencies && isUvRun(command, args) ? { command, args } : undefined
  return { ...ready, package: { directory: code, programs, missingModuleAdvice, replaced } }
}

function linkToPython(environment: string, { program: python, kind }: Runtime, seesSystemPackages = false): void {
  const settings = `home = ${path.dirname(python)}\ninclude-system-site-packages = ${seesSystemPackages}\nrelocatable = true\n`
  fs.writeFileSync(path.join(environment, 'pyvenv.cfg'), settings, { flag: 'wx' })
  fs.mkdirSync(path.join(environment, 'bin'), { recursive: true })
  for (const name of ['python', 'python3', ...(/python3\.\d+$/.exec(kind) ?? [])])
    fs.symlinkSync(python, path.join(environment, 'bin', name))
}
