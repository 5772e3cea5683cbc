/**
 * A version of a server refers to its package by a _request_, the id of one install. When a server is added, updated,
 * restarted or rolled back, this file decides whether it keeps its request, or gets a new one and so is installed
 * again.
 */
import { passwordsInCommand, secretsInCommand } from '../../../model/secrets.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { hasExactVersions, readLauncherCommand } from '../../../model/server/launcher-command.ts'
import { pendingUpload } from '../../../model/server/upload.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { runsAlike } from '../../../replica/spec.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { Registry, RegistryEntry } from './registry.ts'
import type { Revision } from './revisions.ts'
import { historyOf } from './state/versions.ts'
import { missingUpload, nextReference, type PackageReference } from './core/package-status.ts'
import { removalsOf } from './state/removed.ts'

/** With a `seed`, a repeated request gets the same id. */
export function newRequest({ random }: Pick<Registry, 'random'>, seed?: string | null): string {
  return seed ? sha256Hex(seed).slice(0, 16) : random.bytes(8).toString('hex')
}

/** The request and incarnation of a new server. A reused idempotency key must not select a removed one's files. */
export function firstRequest(registry: Registry, name: string, idempotencyKey: string | null | undefined): string {
  const removed = new Set(removalsOf(registry.state.tables, name).map(({ registered }) => registered.incarnation))
  let request = newRequest(registry, idempotencyKey && `${name}/${idempotencyKey}`)
  while (removed.has(request)) request = newRequest(registry, request)
  return request
}

/** Whether the command names a tag or a range. */
export function isFloating({ link, package: settings }: ConfiguredServer): boolean {
  if (link.kind !== 'stdio' || settings?.recipe === undefined) return false
  const read = readLauncherCommand(link.command, link.args)
  return typeof read !== 'string' && !hasExactVersions(read)
}

/**
 * Whether a rollback returns to another install, which two equal entries can have. One that only ends an update returns
 * to the version that has the files.
 */
export function restoresOtherPackage({ packages }: Registry, { entry, registration }: Revision): boolean {
  const installOf = (reference?: PackageReference): string | undefined =>
    reference && packages?.tables.resolutions.get(reference.request)?.package
  return entry.update === undefined && installOf(entry.package) !== installOf(registration.package)
}

/** The reference of the server's next version. Throws if it names an upload that the cluster does not have. */
export async function referenceFor(
  { packages, state }: Registry,
  { name, package: settings }: ConfiguredServer,
  facts: { readonly resolvesAgain: boolean; readonly newRequest: string; readonly isDryRun?: boolean },
): Promise<PackageReference | undefined> {
  if (!settings || packages === undefined) return undefined
  const { upload } = settings
  const isPending = facts.isDryRun === true && upload === pendingUpload
  if (upload !== undefined && !isPending && !packages.tables.uploads.has(upload)) {
    await packages.barrier()
    if (!packages.tables.uploads.has(upload))
      throw new OperatingError('bad-request', `package.upload: ${missingUpload(upload)}`)
  }
  const versions = historyOf(state.tables, name).map(({ registration }) => registration)
  const earlier = [state.tables.registered.get(name) ?? [], versions.toReversed()]
    .flat()
    .map(({ policy, package: reference }) => ({ settings: policy.package, reference }))
  return nextReference(packages.tables, settings, { ...facts, earlier })
}

/**
 * Whether an update looks for a newer package: it changes the command, or it changes nothing and is empty or repeats the
 * command. Any other update keeps the installed package, so that a new release cannot break a change of a setting.
 */
export function asksForLatest(
  { state }: Registry,
  { entry, registration, stored, written, patch = {} }: Update,
): boolean {
  const keys = ['command', 'args']
  if (Object.keys(patch).length === 0 || keys.some((key) => !sameValue(stored[key], written[key]))) return true
  const isSame = state.tables.registered.get(entry.name)?.sealed === registration.sealed
  return isSame && keys.some((key) => key in patch)
}

/**
 * The server's present reference, if an update needs no new process, and does not repeat the entry in order to get the
 * latest version. A failed install begins again with any update.
 */
export function keptReference(registry: Registry, update: Update): PackageReference | undefined {
  const { entry, registration } = update
  const current = registry.state.tables.registered.get(entry.name)
  if (current?.package === undefined || entry.package?.failure !== null) return undefined
  const isSame = current.sealed === registration.sealed
  if (isSame && asksForLatest(registry, update)) return undefined
  const { isForced: _isForced, ...unforced } = current.package
  const reference = isSame ? current.package : unforced
  const before = entry.resolve()
  const after = registry.entryOf({ ...registration, package: reference }).resolve()
  return 'server' in before && 'server' in after && runsAlike(before.server, after.server) ? reference : undefined
}

type Update = Pick<Revision, 'entry' | 'registration' | 'stored' | 'written' | 'patch'>

/** Lets the failed installs of a request begin again now. */
export async function retryInstalls({ packages }: Registry, request: string): Promise<void> {
  if (packages === undefined) return
  const { jobs, resolutions } = packages.tables
  const keys = [request, ...jobs.keys({ prefix: `${resolutions.get(request)?.package}/` })]
  const failed = keys.filter((key) => jobs.get(key)?.isRunning === false)
  if (failed.length > 0) await packages.propose('retry', failed)
}

/** Has a node look for a newer package than the installed one. */
export async function requestRefresh(
  { packages, random }: Registry,
  entry: RegistryEntry,
  by: string | null,
): Promise<void> {
  const { name: server, revision, package: packageStatus } = entry
  if (packageStatus?.stored)
    await packages?.propose('refresh', { server, id: newRequest({ random }), of: packageStatus.request, revision, by })
}

/** Whether a server from a file may be given a secret. Only the nodes whose file defines it know its command. */
export function maySeeSecrets(registry: Registry, name: string): boolean {
  const server = registry.own(name)?.server
  if (server?.link.kind !== 'stdio' || server.credentials !== undefined) return true
  const { args, env } = server.link
  return [secretsInCommand, passwordsInCommand].some((find) => find(args, Object.entries(env)).length > 0)
}

export const keptByTrustRule =
  'its package was not resolved again, because the server sees secrets that you may not use; an admin can move it to a newer one'
