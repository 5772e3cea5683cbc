/**
 * The replicated records of packages. A version of a server names a request, which is the id of one install. One node
 * claims the request's job, installs, and commits the resulting package. A package has one build for each kind of node,
 * each made by a job of its own. Archives and lock files are in the blob store.
 */
import type { BlobKey, StoredBlob } from '../../../../blobs/keys.ts'
import { levelOf } from '../../../../model/cluster/feature-level.ts'
import { defineModule, table, type ReadonlyTables, type Tables } from '../../../../state/machine/module.ts'

/** The answer to a request. It changes only when `server restart` moves a server from a file to a newer package. */
export type Resolution = {
  readonly package: string
  /** The log index of the answer. */
  readonly index: number
  /** What a server from a file ran before. Its nodes keep running that if the newer package does not start. */
  readonly previous?: string | undefined
  /** Why the registry could not be asked, if the request kept the installed package for that reason. */
  readonly note?: string | undefined
}

export type Package = {
  readonly name: string
  readonly version: string
  /** The versions of everything in it, in the installer's own format. */
  readonly lock: StoredBlob
  /** The Python version that it was resolved for, such as `3.12`. Null for npm. */
  readonly python: string | null
  /** By kind of node. `any` runs on all. */
  readonly builds: Readonly<Record<string, Build>>
  /** Set if the package holds the dependencies of an upload. */
  readonly project?: InstalledProject
}

export type InstalledProject = {
  /** A hash of all that the install has read. An upload with the same one needs no install. */
  readonly identity: string
  /** The file that declares the dependencies. */
  readonly source: string
  /** The `.python-version` that has chosen the Python. A node with another version cannot run the package. */
  readonly versionFile?: string
  readonly seesSystemPackages?: true
  /** Why the versions are not those of the upload's lock file. */
  readonly note?: string
}

export type Build = StoredBlob & {
  /** A path in the archive, or the name of a program on the PATH. */
  readonly program: string
  /** The directory of the server's own code, as opposed to its dependencies. */
  readonly own: string | null
  /** Variables that name directories in the archive, such as that of a downloaded browser. */
  readonly directories: Readonly<Record<string, string>>
}

export type Claim = {
  readonly node: string
  readonly generation: number
  /** The log index of the claim. */
  readonly attempt: number
}

/** The latest claim of a job, and what has happened before it. */
export type Job = Claim & {
  readonly startedAt: number
  readonly isRunning: boolean
  /** Stays during the next attempt. */
  readonly failure: JobFailure | null
  readonly failures: number
  /** From level 14: earlier claims that were taken over, but may still succeed. A node has at most one claim. */
  readonly replaced?: readonly Claim[]
  /** From level 14: how many attempts were taken over before they had a result, and on which node the last one ran. */
  readonly interruptions?: { readonly count: number; readonly node: string }
}

/** The claims that may still end the job. */
export function openClaimsOf(job: Job | undefined): Claim[] {
  if (job === undefined) return []
  const { node, generation, attempt, isRunning, replaced = [] } = job
  return isRunning ? [...replaced, { node, generation, attempt }] : [...replaced]
}

/** Below level 14, this leaves out the attempts that were taken over. */
export const attemptsOf = ({ failures, interruptions, isRunning }: Job): number =>
  failures + (interruptions?.count ?? 0) + Number(isRunning)

export type JobFailure = { readonly node: string; readonly error: string; readonly output: readonly string[] }

/**
 * What a node says about a package. With a `problem`, it cannot run it. With neither that nor `isReady`, it waits for a
 * build.
 */
export type Holding = { readonly kind: string; readonly isReady: boolean; readonly problem: string | null }

/** A request that no version names yet: `server restart` looks for a newer package than the one that answers `of`. */
export type Refresh = {
  readonly id: string
  readonly of: string
  /** The revision of a registered server, or 0. */
  readonly revision: number
  readonly by: string | null
}

type Upload = { readonly digest: string; readonly bytes: number }
/**
 * A digest also depends on permissions and on zlib, so `apply` compares a folder with the `fingerprint`, which is the
 * upload's content hash. It is no key of an entry, because an operator could then pass off their own code as the folder
 * that an admin applies. An upload from before 0.13.0 has none.
 */
type Fingerprint = { readonly fingerprint?: string }
type SentUpload = Upload & Fingerprint & { readonly by: string }
type StoredUpload = Fingerprint & { readonly bytes: number; readonly at: number; readonly by?: readonly string[] }

const uploadersMax = 64
const replacedMax = 8

const specs = {
  /** By request. */
  resolutions: table<Resolution>(),
  /** By the request that first installed them. */
  packages: table<Package>(),
  /** By `REQUEST`, or by `PACKAGE/KIND` for a further build. A job that has succeeded is deleted. */
  jobs: table<Job>(),
  /** By `PACKAGE/NODE`. The digest of an upload counts as a package. */
  holdings: table<Holding>(),
  /** The latest one of each server. */
  refreshes: table<Refresh>(),
  /** By digest. `at` is the log time of the last upload. From level 5, `by` has the principals that sent it last. */
  uploads: table<StoredUpload>(),
  /** The sizes of all archives and lock files, by blob key. */
  blobs: table<number>(),
}

export type PackageTables = ReadonlyTables<typeof specs>

type AttemptResult = { readonly job: string; readonly attempt: number; readonly outcome: Outcome }
type InstallJobClaim = Pick<Job, 'node' | 'generation'> & { readonly job: string; readonly replaces: number | null }

export type Outcome =
  | { readonly kind: 'installed'; readonly package: Package }
  /** The request resolves to a package that exists. */
  | { readonly kind: 'kept'; readonly package: string; readonly note?: string | undefined }
  | { readonly kind: 'built'; readonly build: Build }
  | { readonly kind: 'failed'; readonly error: string; readonly output: readonly string[] }

/** The keys to delete. An upload stays if it was repeated meanwhile. */
export type Garbage = Readonly<Record<'resolutions' | 'packages' | 'jobs' | 'holdings', readonly string[]>> & {
  readonly refreshes: readonly (readonly [server: string, id: string])[]
  readonly uploads: readonly (readonly [digest: string, at: number])[]
}

export const packagesState = defineModule({
  name: 'packages',
  level: 4,
  tables: specs,
  commandLevels: {
    addUploadBy: levelOf.uploaders,
    claimBeside: levelOf.parallelInstalls,
    finishAny: levelOf.parallelInstalls,
  },
  commands: {
    /**
     * `replaces` is the attempt that the node has seen. Returns its own, or null if the job is done or another node was
     * first.
     */
    claim({ tables, index, time }, { job, node, generation, replaces }: InstallJobClaim): number | null {
      const before = tables.jobs.get(job)
      if ((before?.attempt ?? null) !== replaces || !isOpen(tables, job)) return null
      const { failure = null, failures = 0 } = before ?? {}
      tables.jobs.set(job, { node, generation, attempt: index, startedAt: time, isRunning: true, failure, failures })
      return index
    },
    /** May be repeated after an unknown outcome. */
    finish({ tables, index }, { job, attempt, outcome }: AttemptResult): 'done' | 'fenced' {
      const record = tables.jobs.get(job)
      if (record?.attempt !== attempt || !record.isRunning) return 'fenced'
      if (outcome.kind === 'failed') {
        const failure = { node: record.node, error: outcome.error, output: outcome.output }
        tables.jobs.set(job, { ...record, isRunning: false, failure, failures: record.failures + 1 })
        return 'done'
      }
      tables.jobs.delete(job)
      return succeed(tables, { job, index }, outcome) ? 'done' : 'fenced'
    },
    /** Like `claim`, but the attempts of other nodes may still succeed. */
    claimBeside({ tables, index, time }, { job, node, generation, replaces }: InstallJobClaim): number | null {
      const before = tables.jobs.get(job)
      if ((before?.attempt ?? null) !== replaces || !isOpen(tables, job)) return null
      tables.jobs.set(job, {
        failure: null,
        failures: 0,
        ...before,
        node,
        generation,
        attempt: index,
        startedAt: time,
        isRunning: true,
        replaced: openClaimsOf(before)
          .filter((claim) => claim.node !== node)
          .slice(-replacedMax),
        ...(before?.isRunning && {
          interruptions: { count: (before.interruptions?.count ?? 0) + 1, node: before.node },
        }),
      })
      return index
    },
    /** Like `finish`, for any open claim. The first success deletes the job, which fences all other claims. */
    finishAny({ tables, index }, { job, attempt, outcome }: AttemptResult): 'done' | 'fenced' {
      const record = tables.jobs.get(job)
      if (record === undefined || !openClaimsOf(record).some((claim) => claim.attempt === attempt)) return 'fenced'
      if (outcome.kind !== 'failed') {
        tables.jobs.delete(job)
        return succeed(tables, { job, index }, outcome) ? 'done' : 'fenced'
      }
      const replaced = (record.replaced ?? []).filter((claim) => claim.attempt !== attempt)
      // An attempt that was taken over may have failed of the same cause, so only the latest one speaks for the job.
      if (record.attempt !== attempt) {
        tables.jobs.set(job, { ...record, replaced })
        return 'done'
      }
      // The user is told that a refresh has failed, so no late result may still change the server.
      const isFinal = tables.refreshes.values().some(({ id }) => id === job)
      tables.jobs.set(job, {
        ...record,
        isRunning: false,
        failure: { node: record.node, error: outcome.error, output: outcome.output },
        failures: record.failures + 1,
        replaced: isFinal ? [] : replaced,
      })
      return 'done'
    },
    /** Forgets the attempts of these jobs, so that they begin again at once. */
    retry({ tables }, jobs: readonly string[]): null {
      for (const job of jobs) tables.jobs.delete(job)
      return null
    },
    refresh({ tables }, { server, ...refresh }: Refresh & { readonly server: string }): null {
      tables.refreshes.set(server, refresh)
      return null
    },
    /** Null withdraws what the node has said. */
    report({ tables }, input: { node: string; holdings: readonly (readonly [string, Holding | null])[] }): null {
      for (const [id, holding] of input.holdings)
        if (holding === null) tables.holdings.delete(`${id}/${input.node}`)
        else if (tables.packages.has(id) || tables.uploads.has(id)) tables.holdings.set(`${id}/${input.node}`, holding)
      return null
    },
    /** The blob `uploadKey(digest)` must be on a majority already. */
    addUpload: ({ tables, time }, { digest, bytes }: Upload): null => saveUpload(tables, digest, { bytes, at: time }),
    addUploadBy({ tables, time }, { digest, bytes, by, fingerprint }: SentUpload): null {
      const others = (tables.uploads.get(digest)?.by ?? []).filter((each) => each !== by)
      const senders = [...others, by].slice(-uploadersMax)
      return saveUpload(tables, digest, { bytes, at: time, by: senders, ...(fingerprint && { fingerprint }) })
    },
    collect({ tables }, garbage: Garbage): null {
      for (const name of ['resolutions', 'jobs', 'holdings'] as const)
        for (const key of garbage[name]) tables[name].delete(key)
      for (const [server, id] of garbage.refreshes)
        if (tables.refreshes.get(server)?.id === id) tables.refreshes.delete(server)
      for (const [digest, at] of garbage.uploads)
        if (tables.uploads.get(digest)?.at === at) {
          tables.uploads.delete(digest)
          tables.blobs.delete(uploadKey(digest))
        }
      const answers = new Set(tables.resolutions.values().map((each) => each.package))
      for (const id of garbage.packages)
        if (!answers.has(id) && tables.packages.delete(id)) tables.blobs.clear({ prefix: packagePrefix(id) })
      return null
    },
  },
  onRestore({ tables }) {
    tables.jobs.clear()
    tables.holdings.clear()
    tables.refreshes.clear()
  },
})

function saveUpload(tables: Tables<typeof specs>, digest: string, record: StoredUpload): null {
  tables.uploads.set(digest, record)
  if (!tables.blobs.has(uploadKey(digest))) tables.blobs.set(uploadKey(digest), record.bytes)
  return null
}

function isOpen({ resolutions, packages }: PackageTables, job: string): boolean {
  const [id = '', kind] = job.split('/')
  if (kind === undefined) return !resolutions.has(id)
  const builds = packages.get(id)?.builds
  return builds !== undefined && !Object.hasOwn(builds, kind)
}

function succeed(
  tables: Tables<typeof specs>,
  { job, index }: { job: string; index: number },
  outcome: Exclude<Outcome, { kind: 'failed' }>,
): boolean {
  const [id = '', kind = ''] = job.split('/')
  const stored = tables.packages.get(outcome.kind === 'kept' ? outcome.package : id)
  if (outcome.kind === 'kept') {
    if (stored !== undefined) tables.resolutions.set(id, { package: outcome.package, index, note: outcome.note })
    return stored !== undefined
  }
  const next =
    outcome.kind === 'installed'
      ? (stored ?? outcome.package)
      : stored && { ...stored, builds: { ...stored.builds, [kind]: outcome.build } }
  if (next === undefined) return false
  tables.packages.set(id, next)
  for (const { key, bytes } of [next.lock, ...Object.values(next.builds)])
    if (!tables.blobs.has(key)) tables.blobs.set(key, bytes)
  if (outcome.kind === 'built') return true
  tables.resolutions.set(id, { package: id, index })
  // A server from a file has no versions, so its request follows the refresh at once.
  const refresh = tables.refreshes.values().find((each) => each.id === id && each.revision === 0)
  if (refresh !== undefined)
    tables.resolutions.set(refresh.of, { package: id, index, previous: tables.resolutions.get(refresh.of)?.package })
  return true
}

/** The start of the blob keys of one package. */
export const packagePrefix = (id: string): string => `package-${id}/`

/** The start of the blob keys of all uploads. */
export const uploadPrefix = 'package-uploads/'
export const uploadKey = (digest: string): BlobKey => uploadPrefix + digest

export function ownsBlobGroup({ packages, jobs }: PackageTables, group: string): boolean {
  const id = /^package-(.+)$/.exec(group)?.[1]
  return id !== undefined && (`${group}/` === uploadPrefix || packages.has(id) || jobs.has(id))
}

/** Whether an attempt that may have stored this blob can still succeed. Its node may have been away for long. */
export function isOfOpenInstall({ jobs }: PackageTables, key: BlobKey): boolean {
  const id = /^package-([^/]+)\//.exec(key)?.[1]
  if (id === undefined) return false
  const builds = jobs.entries({ prefix: `${id}/` }).map(([, job]) => job)
  return [jobs.get(id), ...builds].some((job) => openClaimsOf(job).length > 0)
}
