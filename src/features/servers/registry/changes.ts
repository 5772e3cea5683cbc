import { spreadsUsers, type ConfiguredServer } from '../../../model/configured-server.ts'
import { levelOf } from '../../../model/feature-level.ts'
import { levelNeededBy } from '../../../model/key-levels.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { withNamedHosts } from '../../../model/server-defaults.ts'
import { isObject } from '../../../std/is-object.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import { quoted } from '../../../operations/validation.ts'
import { isFloating, keptByTrustRule, maySeeSecrets, newRequest } from './package-changes.ts'
import { keptReference, referenceFor, requestRefresh, retryInstalls } from './package-changes.ts'
import { allowingPatch, lostAllowances, type Allowances } from './allowances.ts'
import { isActive, type Rollout } from './core/rollout.ts'
import type { ChangeAuthority } from './credentials-port.ts'
import { redirectedCredentials } from './core/redirected-credentials.ts'
import { checkInput, patchWithinLimit } from './entry-patch.ts'
import { checkEntry, openEntry, toRegistration } from './registration.ts'
import type { Registry, RegistryEntry } from './registry.ts'
import type { ReplicaIndex } from '../../../model/replica-table.ts'
import { registrationsMax, type Registration } from './state/registry.ts'
import { historyOf, type Version } from './state/versions.ts'
import { homeWarnings } from './trust-domain.ts'

/** The changes that the API can make to the registry. Each is validated first, and is a single log entry. */
export class RegistryChanges {
  readonly #registry: Registry
  readonly #replicas: ReplicaIndex
  readonly #authority: ChangeAuthority | undefined
  readonly #foresee: Foresee | undefined

  constructor(registry: Registry, replicas: ReplicaIndex = () => new Map(), { authority, foresee }: Advisers = {}) {
    this.#authority = authority
    this.#foresee = foresee
    this.#replicas = replicas
    this.#registry = registry
  }

  /** Returns warnings about the entry. */
  async add(name: string, entry: Entry, { timeoutMs, idempotencyKey, request }: Write): Promise<readonly string[]> {
    checkInput(entry)
    const { warnings, disabled, server, written, ...prepared } = await this.#prepare(name, entry)
    const facts = {
      resolvesAgain: true,
      newRequest: newRequest(this.#registry, idempotencyKey && `${name}/${idempotencyKey}`),
    }
    const isNamed = server.link.kind === 'stdio' && this.#registry.packages?.isEnabled === true
    const registration = {
      ...withReference(prepared.registration, await referenceFor(this.#registry, server, facts)),
      ...(isNamed && { incarnation: facts.newRequest }),
    }
    const approve = await this.#authority?.authorize({ server, written }, request)
    if (!this.#registry.entries.has(name)) await approve?.()
    const { state } = this.#registry
    const [input, options] = [
      { name, registration, disabled },
      { timeoutMs, idempotencyKey },
    ]
    const propose = (): Promise<string> =>
      state.supports('register')
        ? state.propose('register', { ...input, by: request.principal?.id ?? null }, options)
        : state.propose('add', input, options)
    const result = this.#registry.own(name) === undefined ? await propose() : 'taken'
    if (result === 'taken') throw alreadyExists(name)
    if (result === 'full')
      throw new OperatingError('conflict', `the registry is limited to ${registrationsMax} servers`)
    return warnings
  }

  /** Applies a JSON merge patch. If another update gets in between, the patch is applied to its result, unless `ifRevision` is set. */
  async update(
    name: string,
    { disabled, force = false, ifRevision, allowNamedHosts, ...patch }: Patch,
    write: Write,
  ): Promise<Changed> {
    const { state } = this.#registry
    const { timeoutMs } = write
    checkInput(patch)
    if (disabled !== undefined && Object.keys(patch).length === 0) {
      if (ifRevision !== undefined) await state.barrier(timeoutMs).then(() => this.registered(name, ifRevision))
      await (
        await this.#authority?.authorizeSwitch(name, disabled, write.request)
      )?.()
      if ((await state.propose('setDisabled', { name, disabled }, { timeoutMs })) === 'not-found') throw notFound(name)
      return { warnings: [], rolloutId: null }
    }
    await state.barrier(timeoutMs)
    return untilCurrent(name, async () => {
      const revision = await this.#patched(name, patch, { disabled, force, ifRevision, allowNamedHosts })
      return revision.server.package ? this.#commitWithPackage(revision, force, write) : this.#commit(revision, write)
    })
  }

  /** Adds to the lists of the server's sandbox, as an update. What others add meanwhile is kept. */
  async allow(name: string, wanted: Allowances, write: Write): Promise<Changed> {
    const registry = this.#registry
    if (Object.values(wanted).every((list) => !list?.length))
      throw new OperatingError('bad-request', 'name at least one host, or a path to read or write')
    await registry.state.barrier(write.timeoutMs)
    return untilCurrent(name, async () => {
      const current = registry.state.tables.registered.get(this.registered(name).name)
      if (current === undefined) throw notFound(name)
      const patch = allowingPatch(name, openEntry(name, current, registry), wanted)
      const verb = wanted.denyHosts?.length ? 'has' : 'allows'
      if (patch === null) return { warnings: [`its sandbox ${verb} that already`], rolloutId: null }
      checkInput(patch)
      const revision = await this.#patched(name, patch, {})
      // The code stays as it is, also where an update would look for a newer package.
      return this.#commit(
        {
          ...revision,
          registration: withReference(revision.registration, current.package && { request: current.package.request }),
        },
        write,
      )
    })
  }

  /** Validates an update as `update` does, and commits nothing. */
  async preview(
    name: string,
    { disabled, force = false, ifRevision, allowNamedHosts, ...patch }: Patch,
    write: Write,
  ): Promise<Revision> {
    checkInput(patch)
    await this.#registry.state.barrier(write.timeoutMs)
    const revision = await this.#patched(name, patch, { disabled, force, ifRevision, allowNamedHosts })
    return this.#previewed(revision, write)
  }

  /** Validates a new server as `add` does, and commits nothing. */
  async previewAddition(name: string, entry: Entry, { request }: Write): Promise<readonly string[]> {
    const { warnings, server, written } = await this.#prepare(name, entry)
    await referenceFor(this.#registry, server, { resolvesAgain: false, newRequest: newRequest(this.#registry) })
    await this.#authority?.authorize({ server, written }, request)
    return warnings
  }

  /** Validates a whole entry in place of the stored one. `supplied` is the part that its author has written out. */
  async previewReplacement(name: string, replacement: Replacement, write: Write): Promise<Revision> {
    const { entry, supplied, ifRevision } = replacement
    const present = this.registered(name, ifRevision)
    const disabled = entry['disabled'] ?? false
    if (typeof disabled !== 'boolean') throw new OperatingError('bad-request', 'disabled: expected true or false')
    const flags = disabled === present.disabled ? {} : { disabled }
    return this.#previewed({ ...(await this.#revise(present, () => entry, flags)), patch: supplied }, write)
  }

  /** Commits the result of `previewReplacement`. */
  async replace({ registration, ...previewed }: Revision, write: Write): Promise<Changed> {
    const { package: _, ...unresolved } = registration
    const revision = { ...previewed, registration: unresolved }
    const changed = await (revision.server.package
      ? this.#commitWithPackage(revision, false, write)
      : this.#commit(revision, write))
    if (changed !== null) return changed
    throw new OperatingError(
      'revision-mismatch',
      `server "${revision.entry.name}" was changed meanwhile; read it again`,
    )
  }

  /** Ends an unfinished update, or rolls out an earlier definition as a new version. */
  async rollback(name: string, { version, ifRevision }: Target, write: Write): Promise<Changed & { restored: number }> {
    const registry = this.#registry
    const { state } = registry
    await state.requireLevel(levelOf.rollouts, 'server rollback')
    await state.barrier(write.timeoutMs)
    return untilCurrent(name, async () => {
      const entry = this.registered(name, ifRevision)
      const rollout = updateToEnd(entry, version)
      if (rollout !== undefined) {
        await this.#authority?.authorizeAbort(name, write.request)
        const failure = rollout.failure ?? { node: null, reason: 'rolled back on request' }
        const decided = [{ name, revision: rollout.revision, decision: { kind: 'abort', failure } } as const]
        const [isApplied] = await state.propose('decideRollouts', decided, { timeoutMs: write.timeoutMs })
        return isApplied ? { warnings: [], rolloutId: rollout.id, restored: rollout.previous } : null
      }
      const earlier = rollbackTarget(entry, historyOf(state.tables, name), version)
      const revision = await this.#restored(entry, earlier)
      const request = revision.registration.package?.request
      if (request !== undefined) await retryInstalls(registry, request)
      const changed = await this.#commit(revision, write)
      return changed && { ...changed, restored: earlier.version }
    })
  }

  /** Validates a rollback, and commits nothing. */
  async previewRollback(name: string, target: Target, write: Write): Promise<Revision & { restored: number }> {
    const registry = this.#registry
    const { state } = registry
    await state.requireLevel(levelOf.rollouts, 'server rollback')
    await state.barrier(write.timeoutMs)
    const entry = this.registered(name, target.ifRevision)
    const update = updateToEnd(entry, target.version)
    const version = update?.previous ?? target.version
    const earlier = rollbackTarget(entry, historyOf(state.tables, name), version)
    const revision = await this.#restored(entry, earlier)
    if (update === undefined) await this.#authority?.authorize(revision, write.request)
    else await this.#authority?.authorizeAbort(name, write.request)
    return { ...revision, restored: earlier.version }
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

  async remove(name: string, { timeoutMs, idempotencyKey, request }: Write): Promise<void> {
    await this.#authority?.beforeRemoval(name, request)
    const result = await this.#registry.state.propose('remove', { name }, { timeoutMs, idempotencyKey })
    if (result !== 'done') throw this.#registry.entries.has(name) ? notRegistered(name) : notFound(name)
  }

  /** Returns the id of a rolling restart. */
  async restart(name: string, isRolling: boolean, { timeoutMs, idempotencyKey }: Write): Promise<number | null> {
    const command = isRolling ? 'restartRolling' : 'restart'
    const result = await this.#registry.state.propose(command, { name }, { timeoutMs, idempotencyKey })
    if (result === 'not-found') throw notFound(name)
    if (result === 'disabled') throw new OperatingError('conflict', `server "${name}" is disabled; enable it instead`)
    if (result === 'running')
      throw new OperatingError('conflict', `server "${name}" has a running rollout; wait for it to end`, {
        retry: 'after',
      })
    return result === 'done' ? null : result
  }

  /** After a restart, repeats a failed install, or looks for a newer package. Returns nothing for a server without one. */
  async resolveAgain(name: string, { request }: Write): Promise<{ resolving?: boolean; warnings?: string[] }> {
    const registry = this.#registry
    const entry = registry.entries.get(name)
    if (entry?.package === undefined || entry.policy.package?.upload !== undefined) return {}
    await retryInstalls(registry, entry.package.request)
    if (entry.package.stored === null || entry.update !== undefined) return { resolving: entry.package.stored === null }
    const resolved = entry.resolve()
    const server = 'server' in resolved ? resolved.server : undefined
    if (server !== undefined && !isFloating(server)) return { resolving: false }
    const registered = entry.source === 'api' ? registry.state.tables.registered.get(name) : undefined
    const written = registered && openEntry(name, registered, registry)
    const subject = written ? { server: entry.policy, written, stored: written } : maySeeSecrets(registry, name)
    if (
      subject !== false &&
      (await this.#authority?.mayReplaceCode(subject === true ? null : subject, request)) === false
    )
      return { resolving: false, warnings: [keptByTrustRule] }
    await requestRefresh(registry, entry, request.principal?.id ?? null)
    return { resolving: true }
  }

  /** Rolls out the current definition with the package that a refresh has found, unless the server has changed since. */
  async adoptPackage(
    entry: RegistryEntry,
    { id, by }: { readonly id: string; readonly by: string | null },
  ): Promise<void> {
    const { state } = this.#registry
    const { name } = entry
    const current = state.tables.registered.get(name)
    if (current?.revision !== entry.revision) return
    const { revision, version: _version, ...rest } = current
    const change = { name, registration: { ...rest, package: { request: id } }, revision, by, disabled: null }
    await state.propose('change', { ...change, isGated: this.#hasFallback(entry), isServing: this.#isServing(name) })
  }

  async #previewed(revision: Revision, { request }: Write): Promise<Revision> {
    const [{ name }, { disabled }] = [revision.entry, revision]
    await this.#authority?.authorize(revision, request)
    if (disabled !== null) await this.#authority?.authorizeSwitch(name, disabled, request)
    const facts = { resolvesAgain: false, newRequest: newRequest(this.#registry) }
    const kept = keptReference(this.#registry, revision)
    const reference = kept ?? (await referenceFor(this.#registry, revision.server, facts))
    const mayMove =
      kept === undefined &&
      !revision.isDisabled &&
      isFloating(revision.server) &&
      (await this.#authority?.mayReplaceCode(revision, request)) !== false
    const caveats = mayMove ? ['a newer version of its package would also replace its processes'] : []
    const registration = withReference(revision.registration, reference)
    return { ...revision, registration, warnings: [...revision.warnings, ...caveats] }
  }

  /** An update that changes nothing else becomes a version only if it finds a newer package. */
  async #commitWithPackage(revision: Revision, force: boolean, write: Write): Promise<Changed | null> {
    const registry = this.#registry
    const { entry, server, registration, isDisabled } = revision
    const kept = keptReference(registry, revision)
    if (kept !== undefined) return this.#commit({ ...revision, registration: withReference(registration, kept) }, write)
    const current = registry.state.tables.registered.get(entry.name)
    if (current?.sealed === registration.sealed && entry.update === undefined) {
      const changed = await this.#commit(
        { ...revision, registration: withReference(registration, current.package) },
        write,
      )
      const { warnings = [] } = changed === null || isDisabled ? {} : await this.resolveAgain(entry.name, write)
      return changed && { ...changed, warnings: [...changed.warnings, ...warnings] }
    }
    const isRefused = isFloating(server) && (await this.#authority?.mayReplaceCode(revision, write.request)) === false
    const facts = { resolvesAgain: isFloating(server) && !isRefused, newRequest: newRequest(this.#registry) }
    const reference = await referenceFor(registry, server, facts)
    // Even a forced update leaves the running version alone until its package is installed.
    const isForced = force && reference?.request === facts.newRequest && !isDisabled && this.#hasFallback(entry)
    return this.#commit(
      {
        ...revision,
        registration: withReference(registration, reference && { ...reference, ...(isForced && { isForced }) }),
        isGated: revision.isGated || isForced,
        warnings: [...revision.warnings, ...(isRefused ? [keptByTrustRule] : [])],
      },
      write,
    )
  }

  /** An earlier version as the next one, with the package that it had. */
  async #restored(entry: RegistryEntry, { registration: earlier }: Version): Promise<Revision> {
    const revision = await this.#revise(entry, () => openEntry(entry.name, earlier, this.#registry), {})
    const reference = earlier.package && { request: earlier.package.request }
    return { ...revision, registration: withReference(revision.registration, reference) }
  }

  #isServing(name: string): boolean {
    return [...(this.#replicas().get(name)?.values() ?? [])].some(({ status }) => status === 'ready')
  }

  async #patched(name: string, given: Entry, flags: Flags): Promise<Revision> {
    const entry = this.registered(name, flags.ifRevision)
    const patch = spreadsUsers(entry.policy) ? withoutSpread(given) : given
    const notes = patch === given ? [] : [endOfSpread]
    const edit = (stored: Entry): Entry => {
      const patched = patchWithinLimit(stored, patch)
      if (flags.allowNamedHosts !== true || !patched['sandbox']) return patched
      const hosts = withNamedHosts(patched, this.#registry.config.registry, stored['sandbox'] ? stored : {})
      notes.push(...hosts.notes.map((note) => `this version ${note}`))
      return { ...patched, ...(hosts.sandbox && { sandbox: hosts.sandbox }) }
    }
    const revision = await this.#revise(entry, edit, flags)
    const redirected = redirectedCredentials(revision.stored, revision.written, patch)
    const warnings = [...revision.warnings, ...notes]
    if (redirected.length === 0) return { ...revision, patch, warnings }
    throw new OperatingError(
      'bad-request',
      `${redirected.join(', ')}: stored credentials are not sent to a new origin or issuer; repeat each value in this update, or set it to null`,
    )
  }

  async #revise(entry: RegistryEntry, edit: (stored: Entry) => Entry, { disabled, force }: Flags): Promise<Revision> {
    const { name } = entry
    const { state } = this.#registry
    const current = state.tables.registered.get(name)
    if (current === undefined) throw notFound(name)
    const stored = openEntry(name, current, this.#registry)
    const prepared = await this.#prepare(name, edit(stored))
    const isDisabled = disabled ?? entry.disabled
    const isGated = state.supports('change') && force !== true && !isDisabled && this.#hasFallback(entry)
    const warnings = [
      ...prepared.warnings,
      ...lostAllowances(name, stored, prepared.written),
      ...homeWarnings({ ...current.policy, written: stored }, { ...prepared.server, written: prepared.written }),
    ]
    const { incarnation } = current
    const registration = { ...prepared.registration, ...(incarnation !== undefined && { incarnation }) }
    return { ...prepared, registration, warnings, entry, stored, disabled: disabled ?? null, isDisabled, isGated }
  }

  /** Whether there is a working version to protect. The repair of a broken or disabled server takes effect at once. */
  #hasFallback({ name, version, update, disabled }: RegistryEntry): boolean {
    const replicas = [...(this.#replicas().get(name)?.values() ?? [])]
    if (update !== undefined) return true
    if (disabled || (replicas.length > 0 && replicas.every(({ status }) => status === 'failed'))) return false
    const history = historyOf(this.#registry.state.tables, name)
    const wasHealthy = history.some((each) => each.version === version && each.status === 'healthy')
    return wasHealthy || replicas.some(({ offer }) => offer !== null)
  }

  /** Null if another change got in between. */
  async #commit(revision: Revision, { timeoutMs, request }: Write): Promise<Changed | null> {
    const { state } = this.#registry
    const { entry, registration, disabled, isGated } = revision
    const approve = await this.#authority?.authorize(revision, request)
    if (disabled !== null) await (await this.#authority?.authorizeSwitch(entry.name, disabled, request))?.()
    const warnings = [...revision.warnings, ...((await this.#foresee?.(revision)) ?? [])]
    await approve?.()
    const update = { name: entry.name, registration, disabled, revision: entry.revision }
    const isServing = this.#isServing(entry.name)
    const result = state.supports('change')
      ? await state.propose(
          'change',
          { ...update, by: request.principal?.id ?? null, isGated, isServing },
          { timeoutMs },
        )
      : await state.propose('update', update, { timeoutMs })
    return result === 'stale' ? null : { warnings, rolloutId: result === 'done' ? null : result }
  }

  /** `disabled` is stored apart from the entry, so a disabled entry is validated in full too. */
  async #prepare(name: string, { disabled, package: packaged, ...rest }: Entry): Promise<Prepared> {
    // An older node could not read an entry with `package: false`.
    const entry = (packaged ?? false) === false ? rest : { ...rest, package: packaged }
    const checked = checkEntry(name, entry, this.#registry)
    const needed = levelNeededBy(checked.server)
    if (needed !== null)
      await this.#registry.state.requireLevel(needed.level, `server "${name}": ${needed.keys.join(', ')}`)
    const registration = await toRegistration(checked, this.#registry)
    const { config, warnings, written, server } = checked
    return { registration, disabled: disabled === true || config.disabled, warnings, written, server }
  }
}

/** Returns warnings about what a change will do to running processes. It is asked before the change is committed. */
type Foresee = (revision: Revision) => Promise<readonly string[]>
type Advisers = { readonly authority?: ChangeAuthority; readonly foresee?: Foresee }

type Entry = Readonly<Record<string, unknown>>
type Condition = { readonly ifRevision?: number | undefined }
type Target = Condition & { readonly version?: number | undefined }
type Flags = Condition & { readonly [Flag in 'disabled' | 'force' | 'allowNamedHosts']?: boolean | undefined }
type Replacement = Condition & { readonly entry: Entry; readonly supplied: Entry }
type Patch = Entry & Flags
type Write = Pick<OperationContext, 'timeoutMs' | 'idempotencyKey' | 'request'>
type Changed = { readonly warnings: readonly string[]; readonly rolloutId: number | null }

/** A validated next version of `entry`. `stored` and `written` are the definitions before and after. */
export type Revision = Omit<Prepared, 'disabled'> & {
  readonly entry: RegistryEntry
  readonly stored: Entry
  readonly patch?: Entry
  /** Null leaves the server as it is. */
  readonly disabled: boolean | null
  readonly isDisabled: boolean
  readonly isGated: boolean
}

type Prepared = {
  registration: Registration
  disabled: boolean
  warnings: readonly string[]
  written: Entry
  server: ConfiguredServer
}

const updateAttemptsMax = 32

export function notFound(name: string): OperatingError {
  return new OperatingError('not-found', `server ${quoted(name)} not found`)
}

export function alreadyExists(name: string): OperatingError {
  return new OperatingError(
    'conflict',
    `server "${name}" already exists; update it or choose another name; "quorate server update ${name}" takes the same arguments`,
  )
}

function notRegistered(name: string): OperatingError {
  return new OperatingError(
    'conflict',
    `server "${name}" is defined by a node's own configuration, so the API can only enable, disable and restart it; edit the file and run "config reload"`,
  )
}

/** Spread users would override a number of replicas, so a patch that asks for one ends the spread, unless it names both. */
function withoutSpread(patch: Entry): Entry {
  const { placement } = patch
  const asksForCount = isObject(placement) && typeof placement['replicas'] === 'number' && !('users' in placement)
  return asksForCount ? { ...patch, placement: { ...placement, users: null } } : patch
}

const endOfSpread =
  "its users' processes now run only on the nodes of its replicas, at most isolatedMax on each; to spread them again, set placement.users to spread"

function withReference(registration: Registration, reference: Registration['package']): Registration {
  return reference === undefined ? registration : { ...registration, package: reference }
}

/** Repeats a change that returns null because another one got in between. */
async function untilCurrent<Result>(name: string, change: () => Promise<Result | null>): Promise<Result> {
  for (let attempt = 0; attempt < updateAttemptsMax; attempt += 1) {
    const result = await change()
    if (result !== null) return result
  }
  throw new OperatingError('conflict', `server "${name}" is being updated by others; try again`, { retry: 'after' })
}

/** The unfinished update that a rollback to `version` ends. */
function updateToEnd({ rollout }: RegistryEntry, version: number | undefined): Rollout | undefined {
  const isUpdating = isActive(rollout) && rollout.kind === 'update'
  return isUpdating && (version ?? rollout.previous) === rollout.previous ? rollout : undefined
}

function rollbackTarget(entry: RegistryEntry, history: readonly Version[], wanted: number | undefined): Version {
  const { name } = entry
  const target =
    wanted === undefined
      ? history.findLast(({ version, status }) => status === 'healthy' && version !== entry.version)
      : history.find(({ version }) => version === wanted)
  if (target !== undefined) return target
  const known = `its history has version ${history.map(({ version }) => version).join(', ')}`
  if (wanted !== undefined) throw new OperatingError('not-found', `server "${name}" has no version ${wanted}; ${known}`)
  const message = `server "${name}" runs version ${entry.version} and has no other healthy version; ${known}`
  throw new OperatingError('conflict', message)
}
