/** A server's package and its install, as the API shows them. */
import type { NodeId, ServerName } from '../../../model/ids.ts'
import { dependenciesPrefix, noFailoverPrefix } from '../../../model/server/package.ts'
import type { RpcMethod } from '../../../net/peers/rpc.ts'
import type { PlanNode } from '../placement/core/model.ts'
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import { versionKey } from '../registry/state/versions.ts'
import type { PackageStatus } from '../registry/core/package-status.ts'
import type { Terms } from './core/layout.ts'
import type { InstallStep, InstallView, PackageView } from './operations.ts'
import { attemptsOf, type PackageTables, type Refresh } from '../registry/state/packages.ts'

export type Progress = { readonly step: InstallStep; readonly output: readonly string[] }

/** Null if the node is not working on the job. */
export const readProgress: RpcMethod<{ job: string }, Progress | null> = { name: 'packages.progress' }

/** The versions of Python that a node has. */
export const readPythons: RpcMethod<null, readonly string[]> = { name: 'packages.pythons' }

/** How many files a warning names. */
export const namedFilesMax = 10

/** Files that the node's processes of a server have written into their copy. */
export const readFilesBesideCode: RpcMethod<{ server: ServerName }, readonly string[]> = {
  name: 'packages.created-files',
}

/** Stands for files whose names are private. */
export const filesOfUsers = 'files of its principals'

/**
 * Files of a server in its volume that it does not see, as paths in the volume. `hidden`: its code no longer lives
 * around them. `setAside`: a version has brought another file of that name. `renamed`: those of `setAside` that no
 * rollback brings back. `left` has the files that are not in the volume, but in earlier copies on the node.
 * `kept` has files that it does see, in place of other ones that its version ships.
 */
export type UnseenFiles = {
  readonly hidden: readonly string[]
  readonly setAside: readonly string[]
  readonly renamed?: readonly string[]
  readonly left?: readonly LeftCopy[]
  readonly kept?: readonly string[]
}

/** `files` are below `code` in the copy's directory. */
export type LeftCopy = { readonly directory: string; readonly files: readonly string[] }

export const readUnseenFiles: RpcMethod<{ server: ServerName }, UnseenFiles> = { name: 'packages.unseen-files' }

/** `upload` is the digest of the next version's upload. */
export type UpdateQuery = {
  readonly server: ServerName
  readonly hasPackage: boolean
  readonly upload: string | null
  /** Whether the cluster installs that upload's dependencies. */
  readonly installs?: boolean
  /** A node of 0.13.0 applies the limits of feature level 12 unless `bytesMax` is null. */
  readonly terms: Terms & { readonly bytesMax: null }
}

/** `startedWith` is the `volume.bytesMax` with which the server's process has started. `kept` is as in `UnseenFiles`. */
export type LostFiles = {
  readonly files: readonly string[]
  readonly kept?: readonly string[]
  readonly startedWith: number
}

/** The files in the volume that the server sees now, and that its next version would not find. */
export const readFilesLostBy: RpcMethod<UpdateQuery, LostFiles | null> = { name: 'packages.files-lost-by' }

export type PackageViewParts = {
  readonly registry: Registry
  readonly reachable: (node: NodeId) => boolean
  readonly nodes: () => readonly PlanNode[]
  /** Never rejects. */
  readonly progressOf?: (node: NodeId, job: string) => Promise<Progress | null>
}

/** A package with several builds shows the first. */
export function packageViewOf(
  { registry, reachable }: PackageViewParts,
  packageStatus?: PackageStatus,
): PackageView | null {
  const tables = registry.packages?.tables
  const stored = packageStatus?.stored ?? null
  if (tables === undefined || packageStatus === undefined || stored === null) return null
  const { name = null, version = null, builds = {}, project, python = null } = tables.packages.get(stored) ?? {}
  const [{ key, bytes } = { key: stored, bytes: tables.uploads.get(stored)?.bytes ?? 0 }] = Object.values(builds)
  const nodes = tables.holdings
    .keys({ prefix: `${stored}/` })
    .map((holder) => holder.slice(stored.length + 1) as NodeId)
    .filter((node) => packageStatus.isReadyOn(node) && reachable(node))
  const archive = { digest: key.slice(-64), bytes }
  const { codeUpload } = packageStatus
  if (codeUpload === undefined || project === undefined) return { name, version, ...archive, nodes }
  const upload = { digest: codeUpload, bytes: tables.uploads.get(codeUpload)?.bytes ?? 0 }
  return { name: null, version: null, ...upload, nodes, dependencies: { source: project.source, python, ...archive } }
}

type Shown = { package: PackageView | null; install: InstallView | null; isInstalling: boolean; warnings: string[] }

/** The parts of `server show`. The state is read before the installing node is asked for its progress. */
export async function showPackage(parts: PackageViewParts, entry: RegistryEntry | undefined): Promise<Shown> {
  const { registry, progressOf } = parts
  const tables = registry.packages?.tables
  const next = entry && (rolledBack(registry, entry) ?? entry).package
  const warnings = entry === undefined ? [] : disagreementsOf(registry, entry.name)
  if (entry === undefined || tables === undefined || (next ?? entry.package) === undefined)
    return { package: null, install: null, isInstalling: false, warnings }
  const refresh = refreshOf(tables, entry)
  const note = tables.resolutions.get(refresh?.id ?? entry.package?.request ?? '')?.note
  // The previous version runs until the next one is installed.
  const running = entry.package?.stored === null ? (entry.update?.previous ?? entry).package : entry.package
  if (note !== undefined)
    warnings.push(`it keeps its installed package, because the search for a newer one failed: ${note}`)
  // An update that mends the lock file must not repeat the warning about the version that it replaces.
  const stale = tables.packages.get(entry.package?.stored ?? '')?.project?.note
  if (stale !== undefined) warnings.push(`${dependenciesPrefix}: ${stale}`)
  warnings.push(...onlyNodeOf(parts, entry.package))
  const shown = { package: packageViewOf(parts, running), warnings }
  const key = awaitedJob(tables, entry, next)
  if (!key || entry.disabled) return { ...shown, install: null, isInstalling: false }
  const job = tables.jobs.get(key)
  const isAbandoned = refresh === undefined && next !== entry.package
  if (isAbandoned && !job?.failure) return { ...shown, install: null, isInstalling: false }
  const status = job === undefined ? 'waiting' : job.isRunning && !isAbandoned ? 'installing' : 'failed'
  const progress = job && status === 'installing' ? await progressOf?.(job.node as NodeId, key) : null
  const install: InstallView = {
    status,
    node: job?.node ?? null,
    step: progress?.step ?? null,
    startedAt: job?.startedAt ?? null,
    attempts: job === undefined ? 0 : attemptsOf(job),
    error: job?.failure?.error ?? null,
    output: [...(progress?.output ?? job?.failure?.output ?? [])],
  }
  // The builds of other kinds, and automatic retries, hold up nothing.
  const isAwaited = !key.includes('/') && !job?.failure && (job !== undefined || hasCandidate(entry, parts))
  return { ...shown, install, isInstalling: isAwaited }
}

export type InterruptedInstall = { readonly server: string; readonly attempts: number; readonly node: string }

/** The running installs that were begun again because a node stopped responding. `node` is the last such node. */
export function interruptedInstalls({ entries, packages }: Registry): InterruptedInstall[] {
  const tables = packages?.tables
  if (tables === undefined || tables.jobs.size === 0) return []
  return [...entries.values()].flatMap((entry) => {
    const key = entry.package && !entry.disabled && awaitedJob(tables, entry, entry.package)
    const job = key ? tables.jobs.get(key) : undefined
    if (!job?.isRunning || job.interruptions === undefined) return []
    return [{ server: entry.name, attempts: attemptsOf(job), node: job.interruptions.node }]
  })
}

function awaitedJob(tables: PackageTables, entry: RegistryEntry, next: PackageStatus | undefined): string | null {
  const refresh = refreshOf(tables, entry)
  if (refresh !== undefined) return pendingRefresh(tables, refresh)
  return next === undefined ? null : pendingJob(tables, next, next === entry.package)
}

/** `uv run` would download a missing Python on any node, so its user may not expect that the server cannot move. */
function onlyNodeOf({ nodes }: PackageViewParts, status: PackageStatus | undefined): string[] {
  if (status?.codeUpload === undefined) return []
  const ids = nodes().map(({ id }) => id)
  const [only, ...others] = ids.filter((id) => status.obstacleOn(id) === null)
  const unable = ids.find((id) => id !== only)
  if (only === undefined || others.length > 0 || unable === undefined) return []
  return [`${noFailoverPrefix}, because only ${only} can run it; ${unable} ${status.obstacleOn(unable)}`]
}

/** Each node runs what its own file says, so a move to one that names no package may change the version. */
function disagreementsOf({ state }: Registry, name: string): string[] {
  const variants = (state.tables.declared.get(name) ?? []).filter(({ declaration }) => !declaration.disabled)
  const without = variants.filter(({ declaration }) => !declaration.policy.package)
  if (without.length === 0 || without.length === variants.length) return []
  const nodes = without.flatMap((variant) => variant.nodes).join(', ')
  return [
    `it has no package on ${nodes}, and may run another version there; set the same "package" in every node's file`,
  ]
}

/** The search for a newer package, if the server has not changed since it was requested. */
export function refreshOf(tables: PackageTables, entry: RegistryEntry): Refresh | undefined {
  const refresh = tables.refreshes.get(entry.name)
  return refresh?.revision === entry.revision && refresh.of === entry.package?.request ? refresh : undefined
}

/** The version of the latest update, if that has failed. */
function rolledBack(registry: Registry, { name, rollout }: RegistryEntry): RegistryEntry | undefined {
  if (rollout?.status !== 'rolled-back') return undefined
  const version = registry.state.tables.versions.get(versionKey(name, rollout.version))
  return version && registry.entryOf(version.registration)
}

/** A different result is pending until it has become a version. */
function pendingRefresh({ resolutions }: PackageTables, { id, of }: Refresh): string | null {
  return resolutions.get(id)?.package === resolutions.get(of)?.package ? null : id
}

function pendingJob({ jobs, uploads }: PackageTables, packageStatus: PackageStatus, isCurrent: boolean): string | null {
  const { stored, request, failure } = packageStatus
  if (stored === null) return failure !== null && !jobs.has(request) ? null : request
  if (uploads.has(stored) || !isCurrent) return null
  return jobs.entries({ prefix: `${stored}/` }).find(([, job]) => job.isRunning && job.failure === null)?.[0] ?? null
}

function hasCandidate(entry: RegistryEntry, { reachable, nodes }: PackageViewParts): boolean {
  const { exclusion } = entry.update?.next ?? entry
  return nodes().some((node) => reachable(node.id as NodeId) && exclusion(node) === null)
}

/** An own directory that is not in its server's volume. `module` is absent for the root. */
export type UnstoredCode = { readonly module?: string | undefined; readonly obstacle: 'paths' | 'link' }

export const readUnstoredCode: RpcMethod<{ server: ServerName }, UnstoredCode | null> = {
  name: 'packages.unstored-code',
}

/**
 * A new `volume.bytesMax` applies to a running server, but gives it a new copy of its package at its next start. These
 * are the limits with which it still finds the files of its present copy.
 */
export type KeepingLimits = {
  /** Selects the same copy again. */
  readonly startedWith: number
  /** 0 if all of the files move into the volume with any limit, and null if some never do. */
  readonly storedFrom: 0 | null
}
