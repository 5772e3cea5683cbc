/**
 * One attempt to install a package: resolve its version, download it, build it, and store the result on a majority. A
 * failure is returned as an outcome, not thrown.
 */
import fs from 'node:fs'
import path from 'node:path'
import { hashOf, type StoredBlob } from '../../../../blobs/keys.ts'
import type { BlobStore } from '../../../../blobs/store.ts'
import type { ConfiguredServer } from '../../../../model/server/configured-server.ts'
import { withCredentialValues } from '../../../../model/server/credential-references.ts'
import { readLauncherCommand } from '../../../../model/server/launcher-command.ts'
import { describeError, OperatingError } from '../../../../model/operating-error.ts'
import { installTimeoutMsDefault } from '../../../../model/server/package.ts'
import { readProjectCommand } from '../../../../model/server/project-command.ts'
import { isWithin } from '../../../../model/server/sandbox.ts'
import { noexecBehind } from '../../../../process/machine-check.ts'
import { installedToolsOf } from '../../../../process/sandbox/installed-tools.ts'
import { npmVariables } from '../../../../process/site/npmrc.ts'
import { siteSettingsOf, warnOfSettings, type SiteSettings } from '../../../../process/site/settings.ts'
import { removeNoFollow } from '../../../../std/os/no-follow.ts'
import { packTree, scanDirectory } from '../archive.ts'
import type { PackageTree } from '../core/tree.ts'
import type { InstallStep } from '../operations.ts'
import { originFile, type Origin } from '../origin.ts'
import { outsideLinkOf, type OutsideLink } from '../outside-links.ts'
import { runtimeOf } from '../runtime.ts'
import { packagePrefix, type Build, type Outcome, type Package } from '../../registry/state/packages.ts'
import type { Progress } from '../views.ts'
import type { Installed, Installer } from './installer.ts'
import { npmInstaller } from './npm.ts'
import { openProject, type Project } from './project/project.ts'
import { uvInstaller } from './uv.ts'
import {
  failure,
  LauncherFailsToo,
  MissingProgram,
  Workspace,
  type InstallSubject,
  type ProcessPorts,
} from './workspace.ts'

export type InstallOrder = {
  /** The request, or the package that needs another build. */
  readonly id: string
  readonly server: ConfiguredServer | OperatingError
  /** Where the definition is. That of an `update` is gone again if the install fails. */
  readonly origin: 'file' | 'entry' | 'update'
  /** Set for a further build. */
  readonly builds?: Package | undefined
  /** Set if the package is to hold the dependencies of this upload. */
  readonly upload?: StoredBlob | undefined
  /**
   * The installed package that stays if the result is the same, or if there is none. For an upload, it stays only if the
   * install would read the same, because new code must never run with old dependencies.
   */
  readonly basis?: { readonly id: string; readonly package: Package } | undefined
  /** A directory that does not exist yet. */
  readonly scratch: string
  readonly signal: AbortSignal
  readonly onProgress: (progress: Progress) => void
}

export type InstallPorts = ProcessPorts & {
  readonly blobs: Pick<BlobStore, 'write' | 'replicate' | 'read' | 'stream'>
  /** Free disk space that unpacking an upload must leave. */
  readonly reserveBytes: number
  /** Of the members that answer. Never rejects. */
  readonly pythonsOfNodes: () => Promise<{ readonly node: string; readonly versions: readonly string[] }[]>
  /** The node stops. Its next start deletes what the install has left. */
  readonly stopping: AbortSignal
}

/** An update must not wait long for a registry that it can do without. */
const searchTimeoutMs = 60_000
const versionTimeoutMs = 10_000
const errorLengthMax = 700
/** Shorter values occur in any package by chance. */
const tokenLengthMin = 8

export async function install(order: InstallOrder, ports: InstallPorts): Promise<Outcome> {
  let workspace: Workspace | undefined
  try {
    workspace = new Workspace(order.scratch, subjectOf(order.server), ports)
    return await new Attempt(workspace, order, ports).run()
  } catch (error) {
    const text = (workspace?.mask(describeError(error)) ?? describeError(error)).slice(0, errorLengthMax)
    if (workspace === undefined) return { kind: 'failed', error: text, output: [] }
    const output = [...workspace.output]
    // The installer's own advice would be to run as root, and the launcher would fail in the same way.
    const noexec = noexecBehind([text, ...output], order.scratch)
    if (noexec !== null) return { kind: 'failed', error: `the install was denied permission: ${noexec}`, output: [] }
    const remedy = remedyOf(workspace, order)
    const runtime = await describeRuntime(workspace, order.signal, ports)
    const ending = runtime + wayOut(workspace.subject, order, error, output)
    const warnings = Array.from(workspace.warnings, (each) => `; ${each}`)
      .join('')
      .slice(0, errorLengthMax)
    return { kind: 'failed', error: text + remedy + warnings + ending, output }
  } finally {
    warnOfSettings([...(workspace?.warnings ?? [])], ports)
    removeNoFollow(Buffer.from(order.scratch), ports.stopping).catch(
      (error: unknown) => ports.stopping.aborted || ports.log.warn('package-files-stay', { error }),
    )
  }
}

/** How npm and uv say that the registry has no such package or version. Older versions of uv wrap their lines. */
const notInRegistry =
  /npm (?:error|ERR!) code (?:E404|ETARGET)|not found in the package registry|there is no version of/

function wayOut(
  { link, command }: InstallSubject,
  { origin }: InstallOrder,
  error: unknown,
  output: readonly string[],
): string {
  const isUpload = 'form' in command
  const launcher = isUpload ? command.installer : path.basename(link.command)
  // Without its launcher, the server could not run outside a package either.
  if (error instanceof MissingProgram) return `; install ${launcher} on the nodes, or in their image`
  if (error instanceof LauncherFailsToo) return ''
  if (!isUpload && notInRegistry.test(output.join(' ').replaceAll(/\s+/g, ' ')))
    return "; check the package's name and version, and for a private package also its registry and token"
  // Only a launcher would install by itself. `python` and `node` would just lack their modules.
  if (isUpload && command.form !== 'uv run') return ''
  const [key, flag] = isUpload ? ['package.install', '--no-install'] : ['package', '--no-package']
  return `; to run ${launcher} itself on each node, ${origin === 'file' ? `set ${key}: false` : `use ${flag}`}`
}

export function subjectOf(given: ConfiguredServer | OperatingError): InstallSubject {
  if (given instanceof OperatingError) throw given
  const server = withCredentialValues(given)
  const { link } = server
  if (link.kind !== 'stdio') throw failure('package: needs a command')
  const command = server.package?.install ? readProjectCommand(link) : readLauncherCommand(link.command, link.args)
  if (typeof command === 'string') throw failure(`package: ${command}`)
  return { server, link, command }
}

class Attempt {
  readonly #workspace: Workspace
  readonly #order: InstallOrder
  readonly #ports: InstallPorts
  /** The package that stays if the versions are the same, or cannot be resolved. */
  readonly #fallback: InstallOrder['basis']
  #step: InstallStep = 'resolving'

  constructor(workspace: Workspace, order: InstallOrder, ports: InstallPorts) {
    this.#workspace = workspace
    this.#order = order
    this.#fallback = order.upload === undefined ? order.basis : undefined
    this.#ports = ports
  }

  async run(): Promise<Outcome> {
    const { id, builds, upload, signal: stopped } = this.#order
    const basis = this.#fallback
    const { blobs, clock } = this.#ports
    const { timeoutMs = installTimeoutMsDefault } = this.#workspace.subject.server.package ?? {}
    const endsAt = clock.monotonic() + timeoutMs
    const advice = (): string =>
      `it was still ${this.#step} after ${timeoutMs / 1000} s; check the registry, or raise package.timeoutMs`
    const { subject } = this.#workspace
    const { command } = subject
    const project =
      upload && 'form' in command
        ? await openProject(this.#workspace, { upload, command, signal: stopped }, this.#ports)
        : null
    if (project !== null && this.#order.basis?.package.project?.identity === project.identity)
      return { kind: 'kept', package: this.#order.basis.id }
    this.#enter('resolving')
    const site = await siteSettingsOf(subject.command.installer, { ...subject, clock }, process.env)
    this.#workspace.site = site
    if (!subject.server.sandbox) for (const token of site.urlTokens) this.#workspace.tokens.add(token)
    const installer = await this.#installer(site, project)
    const earlier = builds === undefined ? null : (await blobs.read(builds.lock)).toString()
    let lock: string
    try {
      lock = await this.#within(timeoutMs, advice, (signal) => this.#resolve(installer, site, earlier, signal))
    } catch (error) {
      if (basis === undefined || this.#order.signal.aborted) throw error
      return {
        kind: 'kept',
        package: basis.id,
        note: this.#workspace.mask(describeError(error)).slice(0, errorLengthMax),
      }
    }
    if (basis?.package.lock.key.endsWith(hashOf(lock))) return { kind: 'kept', package: basis.id }
    this.#enter('downloading')
    const installed = await this.#within(endsAt - clock.monotonic(), advice, (signal) =>
      installer.install((step) => this.#enter(step), signal),
    )
    this.#enter('storing')
    const build = await this.#store(installed, lock)
    if (builds !== undefined) return { kind: 'built', build }
    const stored = await blobs.write(packagePrefix(id), lock)
    await blobs.replicate(stored)
    const { name, version, python, kind } = installed
    const named = { name: name.slice(0, 214), version: version.slice(0, 100) }
    const about = project && installed.project && { project: { ...installed.project, identity: project.identity } }
    return { kind: 'installed', package: { ...named, ...about, python, lock: stored, builds: { [kind]: build } } }
  }

  async #resolve(
    installer: Installer,
    site: SiteSettings,
    earlier: string | null,
    signal: AbortSignal,
  ): Promise<string> {
    const search = new AbortController()
    const late = (): void => search.abort(failure(`the registry did not answer within ${searchTimeoutMs / 1000} s`))
    const timer = this.#fallback && this.#ports.clock.after(searchTimeoutMs, late)
    const onChosen = (): void => {
      timer?.cancel()
      this.#enter('downloading')
    }
    try {
      const either = AbortSignal.any([signal, search.signal])
      if (earlier === null && this.#order.upload === undefined)
        await refuseOwnTools(this.#workspace.subject, site, installer, either)
      return await installer.resolve(earlier, { signal: either, onChosen })
    } finally {
      timer?.cancel()
    }
  }

  async #installer(site: SiteSettings, project: Project | null): Promise<Installer> {
    const { server } = this.#workspace.subject
    const { builds } = this.#order
    const interpreter = builds?.python ? (await runtimeOf(builds, server)).program : null
    if (project !== null) return project.installer(site, interpreter)
    return site.tool === 'npm' ? npmInstaller(this.#workspace, site) : uvInstaller(this.#workspace, site, interpreter)
  }

  #enter(step: InstallStep): void {
    this.#step = step
    this.#order.onProgress({ step, output: this.#workspace.output })
  }

  async #within<Result>(
    ms: number,
    late: () => string,
    work: (signal: AbortSignal) => Promise<Result>,
  ): Promise<Result> {
    const deadline = new AbortController()
    const timer = this.#ports.clock.after(Math.max(0, ms), () => deadline.abort(failure(late())))
    try {
      return await work(AbortSignal.any([this.#order.signal, deadline.signal]))
    } finally {
      timer.cancel()
    }
  }

  async #store(
    { program, own, directories, leaveOut, builtAt, notice: given }: Installed,
    lock: string,
  ): Promise<Build> {
    const { code, tokens } = this.#workspace
    const { blobs, clock } = this.#ports
    const { id, signal } = this.#order
    const isLeftOut = (file: string): boolean => file === originFile || leaveOut(file)
    const links: OutsideLink[] = []
    const onOutsideLink = (link: string, target: string): void =>
      void links.push(outsideLinkOf(link, target, builtAt ?? code))
    const tree = await scanDirectory(code, { clock, signal, leaveOut: isLeftOut, formerly: builtAt, onOutsideLink })
    const notice = [given ?? [], this.#lostTargets(links)].flat().join('; ') || undefined
    const secrets = [...tokens].filter(({ length }) => length >= tokenLengthMin)
    const [leak] = secrets.some((each) => lock.includes(each))
      ? ['its lock file']
      : secrets.some((each) => JSON.stringify(links).includes(each))
        ? ['a link']
        : await filesWith(secrets, code, tree)
    if (leak !== undefined)
      throw failure(`the install has written a registry's credential to ${leak}, so its result was discarded`)
    const warnings = this.#workspace.warnings.size === 0 ? undefined : [...this.#workspace.warnings]
    if ((builtAt ?? notice ?? warnings ?? links[0]) !== undefined) {
      const files = await filesWith(builtAt ? [builtAt] : [], code, tree)
      const origin: Origin = { builtAt, notice, warnings, files, ...(links.length > 0 && { links }) }
      const text = JSON.stringify(origin)
      await removeNoFollow(Buffer.from(path.join(code, originFile)))
      fs.writeFileSync(path.join(code, originFile), text, { flag: 'wx' })
      tree.add(originFile, { kind: 'file', mode: 0o644, bytes: Buffer.byteLength(text) })
    }
    const blob = await blobs.write(packagePrefix(id), packTree(code, tree, { clock, signal }))
    await blobs.replicate(blob)
    return {
      ...blob,
      program,
      own: own !== null && tree.entries.get(own)?.kind === 'directory' ? own : null,
      directories,
    }
  }

  /** Warns of a link into the install's home or cache, because both are deleted after the install. */
  #lostTargets(links: readonly OutsideLink[]): string[] {
    const { home, cacheAsSeen } = this.#workspace
    const lost = links.find(({ target }) => isWithin(target, home) || isWithin(target, cacheAsSeen))
    if (lost === undefined) return []
    return [
      `the install has linked ${lost.path.slice(0, 300)} to a file outside the package, which has stayed behind; if the server needs it, use ${this.#order.upload ? '--no-install' : '--no-package'}`,
    ]
  }
}

/** The files that contain one of the texts. */
async function filesWith(texts: readonly string[], root: string, tree: PackageTree): Promise<string[]> {
  const overlap = Math.max(0, ...texts.map((each) => Buffer.byteLength(each)))
  const found: string[] = []
  for (const [file, entry] of texts.length === 0 ? [] : tree.entries) {
    if (entry.kind !== 'file' || entry.bytes < tokenLengthMin) continue
    let seen: Buffer = Buffer.alloc(0)
    for await (const part of fs.createReadStream(path.join(root, file), {
      highWaterMark: Math.min(entry.bytes, 2 ** 20),
    })) {
      const content = (seen = Buffer.concat([seen.subarray(-overlap), part as Buffer]))
      if (!texts.some((text) => content.includes(text))) continue
      found.push(file)
      break
    }
  }
  return found
}

/**
 * Refuses a command for which the launcher would run a tool that is installed on the node, unless that tool came from
 * the registry. The registry's package of the same name may belong to anybody.
 */
async function refuseOwnTools(
  { server, link }: InstallSubject,
  site: SiteSettings,
  installer: Installer,
  signal: AbortSignal,
): Promise<void> {
  const env = server.sandbox ? process.env : { ...process.env, ...link.env }
  const { prefix } = server.sandbox ? {} : npmVariables(link.env)
  for (const tool of installedToolsOf(
    link,
    { ...site, ...(prefix && { prefix }) },
    env,
    server.sandbox ? null : process.cwd(),
  ))
    if ((await installer.isFromRegistry?.(tool, signal)) !== true)
      throw failure(
        `${tool.name} is installed on the node, at ${tool.path}, and ${path.basename(link.command)} would run that, which cannot become a package; for the registry's package of that name, write ${tool.name}@latest`,
      )
}

/** Asks in the install's own confinement, because the entry may have chosen the programs. */
async function describeRuntime(workspace: Workspace, stopped: AbortSignal, { clock }: InstallPorts): Promise<string> {
  const deadline = new AbortController()
  const timer = clock.after(versionTimeoutMs, () => deadline.abort())
  const signal = AbortSignal.any([stopped, deadline.signal])
  const versionOf = async (name: string, program: string): Promise<string[]> => {
    const answer = await workspace.run(program, ['--version'], workspace.settings, signal).catch(() => '')
    return /\d+\.\d+\.\d+/.exec(answer)?.map((version) => `${name} ${version}`) ?? []
  }
  const { installer } = workspace.subject.command
  const runtime = installer === 'npm' ? versionOf('Node.js', 'node') : versionOf('python3', 'python3')
  const versions = (await Promise.all([versionOf(installer, workspace.installer), runtime])).flat()
  timer.cancel()
  return versions.length === 0 ? '' : `; the install had ${versions.join(' and ')}`
}

/** Where a host sends the download of a binary, which would be the next refusal. */
const redirects = new Map([['github.com', ['release-assets.githubusercontent.com']]])

function remedyOf(
  { refusedHosts, subject: { server, command, link }, output, tokens }: Workspace,
  order: InstallOrder,
): string {
  const refused = [...refusedHosts]
    .map((host) => host.replace(/:443$/, ''))
    .filter((host) => /^[\w.:[\]-]+$/.test(host))
  const known = server.package?.installHosts ?? []
  const added = [...new Set(refused.flatMap((host) => [host, ...(redirects.get(host) ?? [])]))].filter(
    (host) => !known.includes(host),
  )
  const flags = [...known, ...added]
    .map((host) => `--install-host ${host.includes('*') ? `'${host}'` : host}`)
    .join(' ')
  const how = {
    file: 'add it to package.installHosts',
    entry: `run: quorate server update ${server.name} ${flags}`,
    update: `repeat the update with ${flags}`,
  }[order.origin]
  const unknown = refused.filter((host) => !known.includes(host))
  if (unknown.length > 0)
    return `; the sandbox refused ${unknown.join(', ')}; to allow that for the install alone, ${how}`
  if (refused.length > 0) return `; the sandbox refused ${refused.join(', ')}, whose address or port is not allowed`
  if (!output.some((line) => /\bE?401\b|ENEEDAUTH/.test(line))) return ''
  const place = tokenPlaceOf(command)
  if (tokens.size > 0) return `; the registry has refused the install's credentials; check the token in ${place}`
  const isPersonal = Object.entries(link.env).some(
    ([name, value]) => /^(?:NPM_|UV_)/i.test(name) && value.includes('${personal:'),
  )
  const why = isPersonal
    ? ', as a shared credential: one install serves all principals, so it gets no personal one'
    : ''
  return `; put the registry's token in ${place}${why}`
}

function tokenPlaceOf(command: InstallSubject['command']): string {
  const isUpload = 'form' in command
  if (command.installer === 'npm')
    return `the entry's NPM_TOKEN${isUpload ? ", and refer to it in the upload's .npmrc: //HOST/:_authToken=${NPM_TOKEN}" : ''}`
  const named = isUpload
    ? ", the variable that the upload's own URL refers to, or for an index with a name in UV_INDEX_NAME_USERNAME and _PASSWORD"
    : ''
  return `the index URL in the entry's UV_DEFAULT_INDEX${named}`
}
