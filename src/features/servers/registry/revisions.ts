import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { boundToNode, hostFolderNote } from '../../../model/server/host-folders.ts'
import { levelNeededBy } from '../../../model/server/key-levels.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { guessWarnings, refuseGuessesInUrl } from '../../../model/secrets.ts'
import { withNamedHosts, withoutDeclinedInstall } from '../../../model/server/server-defaults.ts'
import { isObject } from '../../../std/is-object.ts'
import { lostAllowances } from './allowances.ts'
import { redirectedCredentials } from './core/redirected-credentials.ts'
import { patchWithinLimit } from './entry-patch.ts'
import { notFound, notRegistered } from './errors.ts'
import { noFallback, type Fallback, type Fallbacks } from './fallback.ts'
import { checkEntry, openEntry, toRegistration } from './registration.ts'
import type { Registry, RegistryEntry } from './registry.ts'
import type { Registration } from './state/registry.ts'
import type { Version } from './state/versions.ts'
import { homeWarnings } from './trust-domain.ts'
import { withDigest, withDocumentReset, type PreparedDocument } from './api-document.ts'
import { hasDocument } from '../../../model/server/http-api.ts'
import { requireSendableHeaders } from '../../../model/server/sendable-headers.ts'
import { spreadsUsers } from '../../../model/server/sharing.ts'

/**
 * Builds and validates the next version of a server's definition. It neither authorizes nor commits; changes.ts does
 * both.
 */
export class Revisions {
  readonly #registry: Registry
  readonly #fallbacks: Fallbacks
  readonly #nodeForHostFolder: () => string | undefined

  constructor(registry: Registry, fallbacks: Fallbacks, nodeForHostFolder: () => string | undefined) {
    this.#nodeForHostFolder = nodeForHostFolder
    this.#registry = registry
    this.#fallbacks = fallbacks
  }

  /** Throws unless the API defines the server, and its definition has `ifRevision`. */
  registered(name: string, ifRevision?: number): RegistryEntry {
    const entry = this.#registry.entries.get(name)
    if (entry === undefined) throw notFound(name)
    if (entry.source !== 'api') throw notRegistered(name)
    const { revision } = entry
    if (ifRevision !== undefined && ifRevision !== revision) {
      const message = `server "${name}" was changed after it was read; review the current definition and repeat the change`
      throw new OperatingError('revision-mismatch', message, { details: { revision } })
    }
    return entry
  }

  /**
   * `disabled` is stored apart from the entry, so a disabled entry is validated in full too.
   * `accepted` is the entry whose URLs need no new check.
   */
  async prepare(
    name: string,
    { disabled, ...given }: Entry,
    earlierDigest?: string | null,
    accepted: Entry = {},
  ): Promise<Prepared> {
    // `package: false`, `package.install: false` and `api: false` only decline a default, and are not stored.
    // The keys keep their order, because an entry in another order would be a new version.
    const keys = Object.entries({ ...given, package: withoutDeclinedInstall(given['package']) })
    const entry = Object.fromEntries(
      keys.filter(([key, value]) => !['package', 'api'].includes(key) || (value ?? false) !== false),
    )
    let checked = checkEntry(name, entry, this.#registry)
    requireSendableHeaders(checked.server)
    // The URLs as they are written, so a variable's value is not in them.
    const knownUrls = urlsText(accepted)
    if (urlsText(entry) !== knownUrls)
      refuseGuessesInUrl(checked.server, this.#registry.env, (value) => knownUrls.includes(value))
    const needed = levelNeededBy(checked.server)
    if (needed !== null)
      await this.#registry.state.requireLevel(needed.level, `server "${name}": ${needed.keys.join(', ')}`)
    const document = hasDocument(checked.server.api)
      ? await this.#registry.documents?.().prepare(checked.server, earlierDigest)
      : undefined
    if (document !== undefined) checked = checkEntry(name, withDigest(entry, document.digest), this.#registry)
    const registration = await toRegistration(checked, this.#registry)
    const { config, written, server } = checked
    const warnings = [...checked.warnings, ...(document?.warnings ?? []), ...guessWarnings(server, this.#registry.env)]
    return { registration, disabled: disabled === true || config.disabled, warnings, written, server, document }
  }

  async patched(name: string, given: Entry, flags: Flags): Promise<Revision> {
    const entry = this.registered(name, flags.ifRevision)
    const patch = spreadsUsers(entry.policy) ? withoutSpread(given) : given
    const notes = patch === given ? [] : [endOfSpread]
    const edit = (stored: Entry): Entry => {
      const merged = patchWithinLimit(stored, withDocumentReset(patch))
      const node = this.#nodeForHostFolder()
      const bound = node === undefined ? null : boundToNode(stored, patch, merged, node)
      if (bound !== null && node !== undefined) notes.push(`this version ${hostFolderNote(node)}`)
      const patched = bound ?? merged
      if (flags.allowNamedHosts !== true || !patched['sandbox']) return patched
      const hosts = withNamedHosts(patched, this.#registry.config.registry, stored['sandbox'] ? stored : {})
      notes.push(...hosts.notes.map((note) => `this version ${note}`))
      return { ...patched, ...(hosts.sandbox && { sandbox: hosts.sandbox }) }
    }
    const revision = await this.revise(entry, edit, flags)
    const redirected = redirectedCredentials(revision.stored, revision.written, patch)
    const warnings = [...revision.warnings, ...notes]
    if (redirected.length === 0) return { ...revision, patch, warnings, ...(flags.quick && { isQuick: true }) }
    throw new OperatingError(
      'bad-request',
      `${redirected.join(', ')}: stored credentials are not sent to a new origin or issuer${revision.server.api ? ', or to other paths of an API' : ''}; repeat each value in this update, or set it to null`,
    )
  }

  /** An earlier version as the next one, with the package that it had. */
  async restored(entry: RegistryEntry, { registration: earlier }: Version): Promise<Revision> {
    const revision = await this.revise(entry, () => openEntry(entry.name, earlier, this.#registry), {
      isRollback: true,
    })
    const reference = earlier.package && { request: earlier.package.request }
    // A rollback names its version, and goes back no further.
    return { ...revision, earlier: undefined, registration: withReference(revision.registration, reference) }
  }

  async revise(
    entry: RegistryEntry,
    edit: (stored: Entry) => Entry,
    { disabled, force, isRollback }: Flags & { readonly isRollback?: true },
  ): Promise<Revision> {
    const { name } = entry
    const { state } = this.#registry
    const current = state.tables.registered.get(name)
    if (current === undefined) throw notFound(name)
    const stored = openEntry(name, current, this.#registry)
    const edited = edit(stored)
    const earlierDigest = isRollback ? null : current.policy.api?.digest
    const prepared = await this.prepare(name, edited, earlierDigest, isRollback ? edited : stored)
    const isDisabled = disabled ?? entry.disabled
    const warnings = [
      ...prepared.warnings,
      ...(await this.#changedPins(stored, prepared)),
      ...lostAllowances(name, stored, prepared.written),
      ...homeWarnings({ ...current.policy, written: stored }, { ...prepared.server, written: prepared.written }),
    ]
    const { incarnation } = current
    const registration = { ...prepared.registration, ...(incarnation !== undefined && { incarnation }) }
    const mayRollBack = force !== true && !isDisabled
    const fallback = mayRollBack ? this.#fallbacks.of(entry, withReference(registration, current.package)) : noFallback
    return { ...prepared, ...fallback, registration, warnings, entry, stored, disabled: disabled ?? null, isDisabled }
  }

  /** The tools of an API follow from its entry, so a change to them is known in advance. */
  async #changedPins(stored: Entry, { server, document }: Prepared): Promise<readonly string[]> {
    const isPinned = ({ api, pinning = 'off' }: ConfiguredServer): boolean => Boolean(api) && pinning !== 'off'
    const before = isPinned(server) ? this.#resolved(server.name, stored) : null
    if (!before || !isPinned(before)) return []
    return (await this.#registry.documents?.().changedPins(before, server, document)) ?? []
  }

  /** Null if this node no longer accepts the entry, which the change may be about to mend. */
  #resolved(name: string, stored: Entry): ConfiguredServer | null {
    try {
      return checkEntry(name, stored, this.#registry).server
    } catch (error) {
      if (error instanceof OperatingError) return null
      throw error
    }
  }
}

export type Entry = Readonly<Record<string, unknown>>
export type Condition = { readonly ifRevision?: number | undefined }
export type Flags = Condition & {
  readonly [Flag in 'disabled' | 'force' | 'quick' | 'allowNamedHosts']?: boolean | undefined
}

/** A validated next version of `entry`. `stored` and `written` are the definitions before and after. */
export type Revision = Omit<Prepared, 'disabled'> &
  Fallback & {
    readonly entry: RegistryEntry
    readonly stored: Entry
    readonly patch?: Entry
    readonly isQuick?: true
    /** Null leaves the server as it is. */
    readonly disabled: boolean | null
    readonly isDisabled: boolean
  }

type Prepared = {
  registration: Registration
  disabled: boolean
  warnings: readonly string[]
  written: Entry
  server: ConfiguredServer
  document?: PreparedDocument | undefined
}

/**
 * Spread users would override a number of replicas, so a patch that asks for one ends the spread, unless it names both.
 */
function withoutSpread(patch: Entry): Entry {
  const { placement } = patch
  const asksForCount = isObject(placement) && typeof placement['replicas'] === 'number' && !('users' in placement)
  return asksForCount ? { ...patch, placement: { ...placement, users: null } } : patch
}

const endOfSpread =
  "its users' processes now run only on the nodes of its replicas, at most isolatedMax on each; to spread them again, set placement.users to spread"

export function withReference(registration: Registration, reference: Registration['package']): Registration {
  return reference === undefined ? registration : { ...registration, package: reference }
}

const urlsText = ({ url, endpoints }: Entry): string => JSON.stringify([url, endpoints])
