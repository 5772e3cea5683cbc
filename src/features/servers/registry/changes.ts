import { ignoreRefusal } from '../../../mcp/calls/ignore-refusal.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ReplicaIndex } from '../../../model/server/replica-table.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import { allowingPatch, type Allowances } from './allowances.ts'
import { fallbackOf, isActive, type Rollout } from './core/rollout.ts'
import type { ChangeAuthority } from './credentials-port.ts'
import { checkInput } from './entry-patch.ts'
import { alreadyExists, notFound, notRegistered } from './errors.ts'
import { Fallbacks } from './fallback.ts'
import { firstRequest, isFloating, keptByTrustRule, maySeeSecrets, newRequest } from './package-changes.ts'
import { asksForLatest, keptReference, referenceFor, requestRefresh, retryInstalls } from './package-changes.ts'
import { openEntry } from './registration.ts'
import type { Registry, RegistryEntry } from './registry.ts'
import { Revisions, withReference, type Condition, type Entry, type Flags, type Revision } from './revisions.ts'
import { registrationsMax } from './state/registry.ts'
import { historyOf, type Version } from './state/versions.ts'

/**
 * Authorizes and commits the changes that the API can make to the registry. Each is validated first, and is a single
 * log entry.
 *
 * The registry holds the definitions of servers. A `Revision` is a proposed next version of one (revisions.ts). A
 * change is "gated" if it goes through a rollout with health checks, instead of replacing all replicas at once.
 */
export class RegistryChanges {
  readonly #registry: Registry
  readonly #replicas: ReplicaIndex
  readonly #fallbacks: Fallbacks
  readonly #revisions: Revisions
  readonly #nodes: NonNullable<Advisers['nodes']>
  readonly #authority: ChangeAuthority | undefined
  readonly #foresee: Foresee | undefined

  constructor(
    registry: Registry,
    replicas: ReplicaIndex = () => new Map(),
    { authority, foresee, nodes = () => [] }: Advisers = {},
  ) {
    this.#authority = authority
    this.#foresee = foresee
    this.#nodes = nodes
    this.#replicas = replicas
    this.#registry = registry
    this.#fallbacks = new Fallbacks(registry, replicas)
    this.#revisions = new Revisions(registry, this.#fallbacks, () => this.nodeForHostFolder())
  }

  /** This node if it takes servers, because whoever names a folder has most likely made it here. */
  nodeForHostFolder(): string | undefined {
    const [first, ...others] = this.#nodes().flatMap(({ id, status }) => (status === 'up' ? id : []))
    return others.find((id) => id === this.#registry.config.node.id) ?? first
  }

  /** Returns warnings about the entry. */
  async add(name: string, entry: Entry, { timeoutMs, idempotencyKey, request }: Write): Promise<readonly string[]> {
    checkInput(entry)
    const { warnings, disabled, server, written, ...prepared } = await this.#revisions.prepare(name, entry)
    const facts = {
      resolvesAgain: true,
      newRequest: firstRequest(this.#registry, name, idempotencyKey),
    }
    const isNamed = server.link.kind === 'stdio' && this.#registry.packages !== undefined
    const registration = {
      ...withReference(prepared.registration, await referenceFor(this.#registry, server, facts)),
      ...(isNamed && { incarnation: facts.newRequest }),
    }
    const approve = await this.#authority?.authorize({ server, written }, request)
    await prepared.document?.store()
    if (!this.#registry.entries.has(name)) await approve?.()
    const { state } = this.#registry
    const input = { name, registration, disabled }
    const options = { timeoutMs, idempotencyKey }
    const propose = (): Promise<string> =>
      state.propose('register', { ...input, by: callerKeys.author(request) }, options)
    const result = this.#registry.own(name) === undefined ? await propose() : 'taken'
    if (result === 'taken') throw alreadyExists(name)
    if (result === 'full')
      throw new OperatingError('conflict', `the registry is limited to ${registrationsMax} servers`)
    return warnings
  }

  /**
   * Applies a JSON merge patch. If another update gets in between, the patch is applied to its result, unless
   * `ifRevision` is set.
   */
  async update(
    name: string,
    { disabled, force = false, quick, ifRevision, allowNamedHosts, ...patch }: Patch,
    write: Write,
  ): Promise<Changed> {
    const { state } = this.#registry
    const { timeoutMs } = write
    checkInput(patch)
    if (disabled !== undefined && Object.keys(patch).length === 0) {
      if (ifRevision !== undefined)
        await state.barrier(timeoutMs).then(() => this.#revisions.registered(name, ifRevision))
      await (
        await this.#authority?.authorizeSwitch(name, disabled, write.request)
      )?.()
      if ((await state.propose('setDisabled', { name, disabled }, { timeoutMs })) === 'not-found') throw notFound(name)
      return { warnings: [], rolloutId: null }
    }
    await state.barrier(timeoutMs)
    return untilCurrent(name, async () => {
      const revision = await this.#revisions.patched(name, patch, {
        disabled,
        force,
        quick,
        ifRevision,
        allowNamedHosts,
      })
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
      const current = registry.state.tables.registered.get(this.#revisions.registered(name).name)
      if (current === undefined) throw notFound(name)
      const patch = allowingPatch(name, openEntry(name, current, registry), wanted)
      const verb = wanted.denyHosts?.length ? 'has' : 'allows'
      if (patch === null) return { warnings: [`its sandbox ${verb} that already`], rolloutId: null }
      checkInput(patch)
      const revision = await this.#revisions.patched(name, patch, {})
      // The code stays as it is.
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
    { disabled, force = false, quick, ifRevision, allowNamedHosts, ...patch }: Patch,
    write: Write,
  ): Promise<Revision> {
    checkInput(patch)
    await this.#registry.state.barrier(write.timeoutMs)
    const revision = await this.#revisions.patched(name, patch, { disabled, force, quick, ifRevision, allowNamedHosts })
    return this.#previewed(revision, write)
  }

  /** Validates a new server as `add` does, and commits nothing. */
  async previewAddition(name: string, entry: Entry, { request }: Write): Promise<readonly string[]> {
    const { warnings, server, written } = await this.#revisions.prepare(name, entry)
    await referenceFor(this.#registry, server, {
      resolvesAgain: false,
      newRequest: newRequest(this.#registry),
      isDryRun: true,
    })
    await this.#authority?.authorize({ server, written }, request)
    return warnings
  }

  /** Validates a whole entry in place of the stored one. `supplied` is the part that its author has written out. */
  async previewReplacement(name: string, replacement: Replacement, write: Write): Promise<Revision> {
    const { entry, supplied, ifRevision } = replacement
    const present = this.#revisions.registered(name, ifRevision)
    const disabled = entry['disabled'] ?? false
    if (typeof disabled !== 'boolean') throw new OperatingError('bad-request', 'disabled: expected true or false')
    const flags = disabled === present.disabled ? {} : { disabled }
    return this.#previewed({ ...(await this.#revisions.revise(present, () => entry, flags)), patch: supplied }, write)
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
    await state.barrier(write.timeoutMs)
    return untilCurrent(name, async () => {
      const entry = this.#revisions.registered(name, ifRevision)
      const rollout = updateToEnd(entry, version)
      if (rollout !== undefined) {
        await this.#authority?.authorizeAbort(name, write.request)
        const failure = rollout.failure ?? { node: null, reason: 'rolled back on request' }
        const decided = [{ name, revision: rollout.revision, decision: { kind: 'abort', failure } } as const]
        const [isApplied] = await state.propose('decideRollouts', decided, { timeoutMs: write.timeoutMs })
        return isApplied ? { warnings: [], rolloutId: rollout.id, restored: fallbackOf(rollout) } : null
      }
      const earlier = rollbackTarget(entry, historyOf(state.tables, name), version)
      const revision = await this.#revisions.restored(entry, earlier)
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
    await state.barrier(write.timeoutMs)
    const entry = this.#revisions.registered(name, target.ifRevision)
    const update = updateToEnd(entry, target.version)
    const version = update === undefined ? target.version : fallbackOf(update)
    const earlier = rollbackTarget(entry, historyOf(state.tables, name), version)
    const revision = await this.#revisions.restored(entry, earlier)
    if (update === undefined) await this.#authority?.authorize(revision, write.request)
    else await this.#authority?.authorizeAbort(name, write.request)
    return { ...revision, restored: earlier.version }
  }

  /** Throws unless the API defines the server. */
  registered(name: string): RegistryEntry {
    return this.#revisions.registered(name)
  }

  async remove(name: string, { timeoutMs, idempotencyKey, request }: Write): Promise<void> {
    await this.#authority?.beforeRemoval(name, request)
    const { state, credentials } = this.#registry
    const hosts = [...(this.#replicas().get(name)?.keys() ?? [])]
    const approvals = credentials?.approvalsOf(name) ?? []
    const by = request.principal?.id ?? null
    const result = await state.propose('removeAndKeep', { name, by }, { timeoutMs, idempotencyKey })
    if (result !== 'done') throw this.#registry.entries.has(name) ? notRegistered(name) : notFound(name)
    await ignoreRefusal(state.propose('describeRemoved', { name, hosts, approvals }, { timeoutMs }))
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

  /**
   * After a restart, repeats a failed install, or looks for a newer package. Returns nothing for a server without one.
   * `filesAtRisk` is the warning about files that a newer package would not get. With it, the server keeps its package.
   */
  async resolveAgain(
    name: string,
    { request }: Write,
    filesAtRisk?: string,
  ): Promise<{ resolving?: boolean; warnings?: string[] }> {
    const registry = this.#registry
    const entry = registry.entries.get(name)
    const { upload, install } = entry?.policy.package ?? {}
    if (entry?.package === undefined || (upload !== undefined && !install)) return {}
    await retryInstalls(registry, entry.package.request)
    if (entry.package.stored === null || entry.update !== undefined || install)
      return { resolving: entry.package.stored === null }
    const resolved = entry.resolve()
    const server = 'server' in resolved ? resolved.server : undefined
    if (server !== undefined && !isFloating(server)) return { resolving: false }
    if (filesAtRisk !== undefined)
      return { resolving: false, warnings: [`its package was not resolved again, because ${filesAtRisk}`] }
    const registered = entry.source === 'api' ? registry.state.tables.registered.get(name) : undefined
    const written = registered && openEntry(name, registered, registry)
    const subject = written ? { server: entry.policy, written, stored: written } : maySeeSecrets(registry, name)
    if (
      subject !== false &&
      (await this.#authority?.mayReplaceCode(subject === true ? null : subject, request)) === false
    )
      return { resolving: false, warnings: [keptByTrustRule] }
    await requestRefresh(registry, entry, callerKeys.author(request))
    return { resolving: true }
  }

  /**
   * Rolls out the current definition with the package that a refresh has found, unless the server has changed since.
   */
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
    await state.propose('change', {
      ...change,
      isGated: this.#fallbacks.of(entry).isGated,
      ...this.#fallbacks.outcomeOf(entry),
    })
  }

  async #previewed(revision: Revision, { request }: Write): Promise<Revision> {
    const { name } = revision.entry
    const { disabled } = revision
    await this.#authority?.authorize(revision, request)
    if (disabled !== null) await this.#authority?.authorizeSwitch(name, disabled, request)
    const facts = { resolvesAgain: false, newRequest: newRequest(this.#registry), isDryRun: true }
    const kept = keptReference(this.#registry, revision)
    const reference = kept ?? (await referenceFor(this.#registry, revision.server, facts))
    const mayMove =
      kept === undefined &&
      !revision.isDisabled &&
      isFloating(revision.server) &&
      asksForLatest(this.#registry, revision) &&
      (await this.#authority?.mayReplaceCode(revision, request)) !== false
    const caveats = mayMove ? ['a newer version of its package would also replace its processes'] : []
    const registration = withReference(revision.registration, reference)
    const isGated = revision.isGated || (await this.#lastRun(revision, request)) !== undefined
    return { ...revision, registration, isGated, warnings: [...revision.warnings, ...caveats] }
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
      const isLookUp = asksForLatest(registry, revision) || entry.package?.failure !== null
      const { warnings = [] } =
        changed === null || isDisabled || !isLookUp ? {} : await this.resolveAgain(entry.name, write)
      return changed && { ...changed, warnings: [...changed.warnings, ...warnings] }
    }
    const looksForNewer = isFloating(server) && asksForLatest(registry, revision)
    const isRefused = looksForNewer && (await this.#authority?.mayReplaceCode(revision, write.request)) === false
    const facts = { resolvesAgain: looksForNewer && !isRefused, newRequest: newRequest(this.#registry) }
    const reference = await referenceFor(registry, server, facts)
    // Even a forced update leaves the running version alone until its package is installed.
    const isForced =
      force && reference?.request === facts.newRequest && !isDisabled && this.#fallbacks.of(entry).isGated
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

  /**
   * If the current version has not run, the earlier one to which this update returns if it fails. Undefined if there is
   * none, or if the update's author would not be allowed to roll back to it.
   */
  async #lastRun({ entry, earlier }: Revision, request: Write['request']): Promise<number | undefined> {
    if (earlier === undefined) return undefined
    try {
      const restored = await this.#revisions.restored(entry, earlier)
      await this.#authority?.authorize(restored, request)
      return earlier.version
    } catch (error) {
      if (error instanceof OperatingError) return undefined
      throw error
    }
  }

  /** Null if another change got in between. */
  async #commit(revision: Revision, { timeoutMs, request }: Write): Promise<Changed | null> {
    const { state } = this.#registry
    const { entry, registration, disabled, isGated, isQuick } = revision
    const approve = await this.#authority?.authorize(revision, request)
    if (disabled !== null) await (await this.#authority?.authorizeSwitch(entry.name, disabled, request))?.()
    const warnings = [...revision.warnings, ...((await this.#foresee?.(revision)) ?? [])]
    const lastRun = await this.#lastRun(revision, request)
    await revision.document?.store()
    await approve?.()
    const update = { name: entry.name, registration, disabled, revision: entry.revision, ...(isQuick && { isQuick }) }
    const change = { ...update, by: callerKeys.author(request), isGated, ...this.#fallbacks.outcomeOf(entry) }
    const result = await (lastRun === undefined
      ? state.propose('change', change, { timeoutMs })
      : state.propose('repair', { ...change, isGated: true, lastRun }, { timeoutMs }))
    return result === 'stale' ? null : { warnings, rolloutId: result }
  }
}

/** Returns warnings about what a change will do to running processes. It is asked before the change is committed. */
type Foresee = (revision: Revision) => Promise<readonly string[]>
type Advisers = {
  readonly nodes?: () => readonly { readonly id: string; readonly status: string }[]
  readonly authority?: ChangeAuthority
  readonly foresee?: Foresee
}

type Target = Condition & { readonly version?: number | undefined }
type Replacement = Condition & { readonly entry: Entry; readonly supplied: Entry }
type Patch = Entry & Flags
type Write = Pick<OperationContext, 'timeoutMs' | 'idempotencyKey' | 'request'>
type Changed = { readonly warnings: readonly string[]; readonly rolloutId: number | null }

const updateAttemptsMax = 32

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
  return isUpdating && (version === undefined || version === fallbackOf(rollout)) ? rollout : undefined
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

export { notFound }
