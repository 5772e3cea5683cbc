/**
 * A definition asks for a package, which is installed later and perhaps not on every node. `PackageStatus` tells the
 * registry how far that has come: what was stored, and why a node cannot run it yet.
 */
import type { PackageSettings } from '../../../../model/server/package.ts'
import type { Holding, JobFailure, PackageTables } from '../state/packages.ts'

/**
 * How a registered version names its package. `request` is the id of one install. A rollback restores it with the rest
 * of the version.
 */
export type PackageReference = {
  readonly request: string
  /**
   * An earlier request with the same recipe. Its package is kept if the result is the same, or if the registry does not
   * answer. For an upload, it is the last request that was answered, whose package is kept if the install would read the same.
   */
  readonly basis?: string | undefined
  /** The update skips its rollout once the package is installed. */
  readonly isForced?: true | undefined
}

export type PackageStatus = PackageReference & {
  /** The key of the installed package, or the digest of the upload. Null while there is none. */
  readonly stored: string | null
  /** For an upload whose dependencies are installed: its digest. `stored` is then the package with the dependencies. */
  readonly codeUpload?: string
  /** Differs between two definitions whose processes must not share a copy. Null while nothing is stored. */
  readonly id: string | null
  /** Why nothing is stored, if an attempt has failed. */
  readonly failure: string | null
  /** Whether the node could start it at once. */
  isReadyOn(node: string): boolean
  /** Why the node cannot run it, or null. */
  obstacleOn(node: string): string | null
}

/** A file has no versions, so its request follows from what it asks for. */
export function fileReference(server: string, { recipe, upload }: PackageSettings): PackageReference {
  const id = upload !== undefined && recipe !== undefined ? upload.slice(0, 8) + recipe : (upload ?? recipe ?? '')
  return { request: `file-${server}-${id.slice(0, 16)}` }
}

/** The request of a server from a file that was answered last. */
export function lastFileRequest({ resolutions }: PackageTables, server: string): string | undefined {
  const answered = resolutions.entries().filter(([request]) => fileServerOf(request) === server)
  return answered.toSorted(([, a], [, b]) => b.index - a.index)[0]?.[0]
}

/** The keys under which a node reports that it holds a version's code. It is ready once it holds all of them. */
export function holdingIdsOf({ stored, codeUpload }: Pick<PackageStatus, 'stored' | 'codeUpload'>): string[] {
  return stored === null ? [] : codeUpload === undefined ? [stored] : [stored, codeUpload]
}

/** Undefined for the request of a registered server. */
export const fileServerOf = (request: string): string | undefined => /^file-(.+)-\w*$/.exec(request)?.[1]

export function packageStatusOf(
  tables: PackageTables,
  { upload, install }: PackageSettings,
  reference: PackageReference,
): PackageStatus {
  const { request } = reference
  const answer = tables.resolutions.get(request)?.package ?? null
  const isMissing = upload !== undefined && !tables.uploads.has(upload)
  const stored = isMissing ? null : upload === undefined || install ? answer : upload
  const failed = tables.jobs.get(request)?.failure
  const failure = isMissing ? missingUpload(upload) : failed && failureText(failed)
  const held = { stored, ...(install && upload !== undefined && { codeUpload: upload }) }
  const holdingsOn = (node: string): (Holding | undefined)[] =>
    holdingIdsOf(held).map((id) => tables.holdings.get(`${id}/${node}`))
  return {
    ...reference,
    ...held,
    // Two servers may name the same upload, and so may a server that is removed and added again.
    id: stored !== null && upload !== undefined ? request : stored,
    failure: stored === null ? (failure ?? null) : null,
    isReadyOn: (node) => stored !== null && holdingsOn(node).every((holding) => holding?.isReady),
    obstacleOn(node) {
      const holdings = holdingsOn(node)
      const problem = holdings.find((each) => each?.problem)?.problem
      if (problem) return `cannot run its package: ${problem}`
      const [holding] = holdings
      if (holding === undefined) return null
      const error = tables.jobs.get(`${stored}/${holding.kind}`)?.failure?.error
      return error === undefined ? null : `cannot install its package for ${holding.kind}: ${error}`
    },
  }
}

const failureText = ({ node, error }: JobFailure): string => `its package failed to install on ${node}: ${error}`

export function missingUpload(digest: string): string {
  return `the cluster has no upload ${digest.slice(0, 12)}; upload the directory again`
}

type Earlier = {
  readonly settings: PackageSettings | null | undefined
  readonly reference: PackageReference | undefined
}

export type NextFacts = {
  /** The current version, and then the others from the newest. */
  readonly earlier: readonly Earlier[]
  /** False if the update does not ask for it, the command names exact versions, or the caller may not change the server's code. */
  readonly resolvesAgain: boolean
  readonly newRequest: string
}

/**
 * The reference of a new version. It reuses the request of an earlier version that asks for the same package, unless
 * the package is to be resolved again. It then gets a new request, with the earlier one as its `basis`.
 */
export function nextReference(tables: PackageTables, settings: PackageSettings, facts: NextFacts): PackageReference {
  if (settings.install) return nextUploadInstall(tables, settings, facts)
  const { recipe, upload } = settings
  const basis = facts.earlier.find(
    ({ settings: other, reference }) =>
      other?.recipe === recipe &&
      other?.upload === upload &&
      reference !== undefined &&
      (upload !== undefined || tables.resolutions.has(reference.request)),
  )?.reference?.request
  if (basis !== undefined && (upload !== undefined || !facts.resolvesAgain)) return { request: basis }
  return { request: facts.newRequest, ...(basis !== undefined && { basis }) }
}

/**
 * Only the installing node reads the upload, so only it can tell whether the dependencies have changed. Each new upload
 * therefore gets a new request, which that node answers with the package of the `basis` if they have not.
 */
function nextUploadInstall(tables: PackageTables, settings: PackageSettings, facts: NextFacts): PackageReference {
  const answered = facts.earlier.flatMap(({ settings: other, reference }) =>
    other?.install && reference && tables.resolutions.has(reference.request) ? { ...other, ...reference } : [],
  )
  const same = answered.find(({ recipe, upload }) => recipe === settings.recipe && upload === settings.upload)
  if (same !== undefined) return { request: same.request }
  const [latest] = answered
  return { request: facts.newRequest, ...(latest !== undefined && { basis: latest.request }) }
}
