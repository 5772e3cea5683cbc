/**
 * Someone who may change a server could use it to reach credentials or data that they may not use directly. The trust
 * rule (trust.ts) forbids that. This file checks it for each change of a server: of its code, of who can reach it, and
 * of its name.
 */
import { ignoreRefusal } from '../../../mcp/calls/ignore-refusal.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { toPolicy } from '../../../model/server/server-policy.ts'
import { hasSharedVolume, hasUserVolumes } from '../../../model/server/volume.ts'
import { firstBatch } from '../../../state/reconcile-loop.ts'
import { fallbackOf } from '../../servers/registry/core/rollout.ts'
import type { ChangeAuthority, CodeChange, ServerChange } from '../../servers/registry/credentials-port.ts'
import { alreadyExists } from '../../servers/registry/errors.ts'
import { checkExchange } from '../identity/registration.ts'
import { widening, type Version } from './core/server-access.ts'
import {
  authorsOf,
  codeOf,
  describeRefusal,
  describeWidening,
  forbiddingSecret,
  hasSameCode,
} from './core/server-rule.ts'
import type { Entry, Exposure, Secret } from './core/server-rule.ts'
import { grantCredentials } from './credential-grants.ts'
import { isBound, type Definition, type PastDefinition } from './server-exposure.ts'
import type { ServerExposure, ServerTrustPorts } from './server-exposure.ts'
import { reservedNamesMax, serverOfHeirKey, userVolumeHeirKey } from './state.ts'
import { sameValue } from '../../../std/same-value.ts'

export class ServerTrust implements ChangeAuthority {
  readonly #ports: ServerTrustPorts
  readonly #exposure: ServerExposure

  constructor(ports: ServerTrustPorts, exposure: ServerExposure) {
    this.#exposure = exposure
    this.#ports = ports
  }

  /**
   * Throws if the caller may not add or change the server in this way. Otherwise it returns a function that records
   * which credentials the new definition may receive.
   */
  async authorize(change: ServerChange, request: RequestContext): Promise<() => Promise<void>> {
    const { access, named } = this.#ports
    const { server, written, stored } = change
    const isAdmin = access.allows(request, 'admin')
    if (isAdmin && server.credentials === undefined) return () => Promise.resolve()
    await named.prepare()
    await checkExchange(server, access.policies.current.jwt?.issuer)
    const history = stored === undefined ? [] : this.#exposure.historyOf(server.name)
    const secret = isAdmin ? undefined : this.#forbiddingSecret(change, history, callerKeys.author(request))
    if (secret?.kind === 'volume' && stored === undefined && this.#ports.registry.entries.has(server.name))
      throw alreadyExists(server.name)
    if (secret !== undefined) throw new OperatingError('denied', describeRefusal(server.name, secret))
    const before = this.#ports.registry.state.tables.registered.get(server.name)?.policy
    if (!isAdmin && stored !== undefined && before !== undefined) {
      const versions = {
        before: { entry: stored, policy: before },
        after: { entry: written, policy: toPolicy(server) },
      }
      this.#refuseWidening(versions, callerKeys.author(request), change.patch)
      this.#refuseOtherRequests(change, stored, callerKeys.author(request))
    }
    if (!isAdmin && stored === undefined) await this.#authorizeName(server.name, callerKeys.author(request))
    const isOwnOrAdmins = (by: string | null): boolean =>
      by === callerKeys.author(request) || this.#exposure.isAdmin(by)
    const earlier = history.find(({ entry }) => hasSameCode(entry, written))
    return grantCredentials(this.#ports, change, {
      by: named.approverOf(request),
      isOthersCode: earlier !== undefined && earlier.by !== callerKeys.author(request),
      isAdminsServer: authorsOf(history).every(isOwnOrAdmins),
    })
  }

  async mayReplaceCode(change: CodeChange | null, request: RequestContext): Promise<boolean> {
    const isAdmin = this.#ports.access.allows(request, 'admin')
    if (isAdmin || change === null) return isAdmin
    await this.#ports.named.prepare()
    // The rule compares entries, so it is shown one whose code differs from that of every version.
    const written = { ...change.written, resolvedAgain: true }
    return (
      this.#forbiddingSecret(
        { ...change, written },
        this.#exposure.historyOf(change.server.name),
        callerKeys.author(request),
      ) === undefined
    )
  }

  /** An operator may end an update of their own, or one whose end widens nothing. */
  async authorizeAbort(name: string, request: RequestContext): Promise<void> {
    const { access, registry, named } = this.#ports
    if (access.allows(request, 'admin')) return
    await named.prepare()
    const rollout = registry.entries.get(name)?.rollout
    if (rollout === undefined) return
    const previous = fallbackOf(rollout)
    const history = this.#exposure.historyOf(name)
    const [before, after] = [rollout.version, previous].map((wanted) => history.find((each) => each.version === wanted))
    const isOwn = history.every((each) => each.version <= previous || each.by === callerKeys.author(request))
    if (before && after && !isOwn) this.#refuseWidening({ before, after }, callerKeys.author(request))
  }

  /**
   * Enabling a protected server widens access to it, so only someone entitled to its secrets may do that, unless an
   * operator has disabled it. Returns a function that records whether an operator is disabling it.
   */
  async authorizeSwitch(name: string, disabled: boolean, request: RequestContext): Promise<() => Promise<void>> {
    const { access, registry, state, named } = this.#ports
    const nothing = (): Promise<void> => Promise.resolve()
    if (!access.policies.current.isEnabled) return nothing
    await Promise.all([registry.state.barrier(), named.prepare()])
    const entry = registry.entries.get(name)
    if (entry?.source !== 'api') return nothing
    const guard = access.allows(request, 'admin') ? undefined : this.#exposure.guardOf(name, callerKeys.author(request))
    const wasOperator = state.tables.disabledByOperator.has(name)
    if (!disabled && entry.disabled && guard !== undefined && !wasOperator)
      throw new OperatingError('denied', describeWidening(name, guard, 'enable it, unless an operator has disabled it'))
    const isOperator = guard !== undefined && (wasOperator || !entry.disabled)
    if (!disabled || isOperator === wasOperator) return nothing
    return async () => {
      await state.propose('setDisabledByOperator', { name, isOperator })
    }
  }

  /** A claim can make an admin's `apply --prune` remove the server, which frees its name for any code. */
  async authorizeClaim(name: string, request: RequestContext): Promise<void> {
    const { access, registry, named } = this.#ports
    if (access.allows(request, 'admin') || registry.entries.get(name)?.source !== 'api') return
    await named.prepare()
    if (this.#exposure.isOpenTo(name, callerKeys.author(request))) return
    throw new OperatingError(
      'denied',
      `server "${name}" is protected, so only someone who may change its code can decide which files manage it; ask an admin to apply these files once`,
    )
  }

  /** Approving a tool that a registered server blocks offers it to the server's users. */
  authorizePins(name: string, request: RequestContext): void {
    const entry = this.#ports.registry.entries.get(name)
    if (entry?.source !== 'api' || entry.policy.pinning !== 'withhold') return
    const guard = this.#exposure.guardOf(name, callerKeys.author(request))
    if (guard !== undefined)
      throw new OperatingError('denied', describeWidening(name, guard, 'approve its blocked tools'))
  }

  /** An API's callers act with its login or written secret, so the keys that bound their requests protect it too. */
  #refuseOtherRequests({ server, written, patch }: ServerChange, stored: Entry, caller: string | null): void {
    const key = server.api && ['api', 'url', 'endpoints'].find((each) => !sameValue(stored[each], written[each]))
    const guard = key && this.#exposure.guardOf(server.name, caller, patch)
    if (!guard) return
    const action = `make this change of ${key}, which would let callers send other requests with it`
    throw new OperatingError('denied', describeWidening(server.name, guard, action))
  }

  #refuseWidening(versions: { before: Version; after: Version }, caller: string | null, patch?: Entry): void {
    const { name } = versions.before.policy
    const widened = widening({ ...versions, roleHeldTo: (group) => this.#exposure.roleHeldTo(group) })
    const guard = widened && this.#exposure.guardOf(name, caller, patch)
    if (widened === undefined || guard === undefined) return
    const action = `make this change of ${widened.key}, which would ${widened.effect}`
    throw new OperatingError('denied', describeWidening(name, guard, action))
  }

  /** Throws unless the caller may read or replace the volume of the server, which its code reads and writes. */
  authorizeVolume(server: string, request: RequestContext): void {
    if (
      this.#ports.access.allows(request, 'admin') ||
      this.#exposure.hasNoSecretsFrom(server, callerKeys.author(request))
    )
      return
    throw new OperatingError('denied', `the volume of server "${server}" may hold secrets; only an admin can use it`)
  }

  async beforeRemoval(name: string, request: RequestContext): Promise<void> {
    await this.#bequeathName(name, request)
    await this.#bequeathVolume(name, request)
    await this.#bequeathUserVolume(name, request)
    const { access, registry, state } = this.#ports
    if (registry.entries.get(name)?.source !== 'api') return
    if (state.tables.disabledByOperator.has(name))
      await state.propose('setDisabledByOperator', { name, isOperator: false })
    const hasNames = state.tables.servedNames.keys({ prefix: `${name} `, limit: 1 }).length > 0
    if (hasNames && (access.allows(request, 'admin') || this.#exposure.isOpenTo(name, callerKeys.author(request))))
      await state.propose('freeNames', name)
  }

  /**
   * If the caller could not change the server's code, this reserves the name for those of its authors who could. Users,
   * workflows and groups go on calling the name, so removing a server and adding another must not be a way to replace
   * its code.
   */
  async #bequeathName(name: string, request: RequestContext): Promise<void> {
    const { access, registry, state } = this.#ports
    if (!access.policies.current.isEnabled) return
    await registry.state.barrier()
    if (registry.entries.get(name)?.source !== 'api') return
    const { reservedNames } = state.tables
    if (access.allows(request, 'admin') || !this.#exposure.isProtectedFrom(name, callerKeys.author(request))) {
      if (reservedNames.has(name)) await state.propose('reserveName', { name, heirs: null })
      return
    }
    if (reservedNames.size >= reservedNamesMax && !reservedNames.has(name)) {
      throw new OperatingError(
        'denied',
        `server "${name}" sees secrets that you may not use, and the cluster cannot reserve its name beyond ${reservedNamesMax} names; disable it, or ask an admin to remove it`,
      )
    }
    const authors = new Set(this.#exposure.historyOf(name).flatMap(({ by }) => by ?? []))
    await state.propose('reserveName', {
      name,
      heirs: [...authors].filter((by) => !this.#exposure.isProtectedFrom(name, by)),
    })
  }

  /** Throws unless the caller, who is no admin, may add a server of this name. */
  async #authorizeName(name: string, caller: string | null): Promise<void> {
    const { registry, state } = this.#ports
    await registry.state.barrier()
    // `a___b` is both the tool `_b` of server `a` and the tool `b` of server `a_`.
    const twin = name.endsWith('_') ? name.slice(0, -1) : `${name}_`
    if ((registry.entries.has(twin) || state.tables.reservedNames.has(twin)) && !this.#exposure.isOpenTo(twin, caller))
      throw new OperatingError(
        'denied',
        `the tools of server "${name}" could have the same names as those of the protected server "${twin}"; choose another name`,
      )
    if (registry.entries.get(name)?.source === 'api') {
      // A removal could overtake this request. The repetition of the caller's own request is left to the log.
      const isRepeated = this.#exposure.historyOf(name).every(({ by }) => by === caller)
      if (!isRepeated && this.#exposure.isProtectedFrom(name, caller)) throw alreadyExists(name)
    } else if (state.tables.reservedNames.get(name)?.some((heir) => heir === caller) === false)
      throw new OperatingError(
        'denied',
        `server "${name}" would get the calls of a removed server of that name, whose code you could not change; choose another name, or ask an admin to add it`,
      )
  }

  /**
   * Records who may give the server's volume to a new server of that name. Without a valid record only admins may, so a
   * failure here does not stop the removal.
   */
  async #bequeathVolume(name: string, request: RequestContext): Promise<void> {
    const { access, registry, state, volumeWriter } = this.#ports
    const writer = volumeWriter(name)
    if (writer === undefined || !state.isEnabled || !access.policies.current.isEnabled) return
    // A server that never had the volume says nothing about it.
    if (
      registry.entries.get(name)?.source !== 'api' ||
      !this.#exposure.historyOf(name).some(({ policy }) => hasSharedVolume(policy))
    )
      return
    const only = [null, callerKeys.author(request)].find((caller) => this.#exposure.hasNoSecretsFrom(name, caller))
    const outdated = this.#outdatedHeirs()
    await ignoreRefusal(
      state.propose('setVolumeHeir', { name, heir: only === undefined ? null : { writer, only }, outdated }),
    )
  }

  /** As `#bequeathVolume`, for an operator who could change the server's code because only they have a volume. */
  async #bequeathUserVolume(name: string, request: RequestContext): Promise<void> {
    const { registry, state, userVolumes } = this.#ports
    const [volume] = userVolumes(name, 1)
    if (volume === undefined) return
    const history = registry.entries.get(name)?.source === 'api' ? this.#exposure.historyOf(name) : []
    if (!history.some(({ policy }) => hasUserVolumes(policy))) return
    const candidates = new Set([callerKeys.author(request), ...history.map(({ by }) => by)])
    const only = [...candidates].find((each) => each !== null && this.#exposure.hasNoSecretsFrom(name, each))
    const key = userVolumeHeirKey(name)
    if (only === undefined && !state.tables.volumeHeirs.has(key)) return
    const heir = only === undefined ? null : { writer: volume.writer, only }
    await ignoreRefusal(state.propose('setVolumeHeir', { name: key, heir, outdated: this.#outdatedHeirs() }))
  }

  /** The records of volumes that have been deleted. */
  #outdatedHeirs(): readonly string[] {
    const { state, volumeWriter, userVolumes } = this.#ports
    const isDeleted = (key: string): boolean => {
      const server = serverOfHeirKey(key)
      return key === server ? volumeWriter(server) === undefined : userVolumes(server, 1).length === 0
    }
    return firstBatch(state.tables.volumeHeirs.keys().filter(isDeleted))
  }

  #forbiddingSecret(change: CodeChange, history: readonly PastDefinition[], caller: string | null): Secret | undefined {
    const { registry, hasLogin } = this.#ports
    const { server, written, stored, patch } = change
    const { name } = server
    const reader = { caller, history, patch }
    const exposure = (each: Definition): Exposure => ({
      entry: each.entry,
      secrets: this.#exposure.secretsOf(name, each, reader),
    })
    const own = this.#exposure.secretsOf(name, { entry: written, credentials: server.credentials }, reader)
    // Personal values are bound to a definition, so a new one gets none unless it differs only in what the binding
    // omits.
    const secrets = own.filter(({ kind }) => kind !== 'personal' || !isBound(written) || stored !== undefined)
    const received = this.#exposure.callsReceivedBy(name, caller)
    secrets.push(...received)
    const [path, storedPath] = [written, stored ?? {}].map((entry) => codeOf(entry)['healthCheck.path'])
    if (path !== undefined && path !== storedPath && hasLogin(name)) secrets.push({ kind: 'login', name })
    if (
      hasSharedVolume(server) &&
      !history.some(({ policy }) => hasSharedVolume(policy)) &&
      !this.#mayInherit(name, caller)
    )
      secrets.push({ kind: 'volume', name })
    const before = registry.state.tables.registered.get(name)?.policy
    const current = stored && exposure({ entry: stored, credentials: before?.credentials })
    return forbiddingSecret({
      next: { entry: written, secrets },
      current: current && { ...current, secrets: [...current.secrets, ...received] },
      history: history.map((each) => ({
        ...exposure(each),
        isRestorable: isBound(each.entry) || this.#exposure.isAdmin(each.by),
      })),
    })
  }

  #mayInherit(server: string, caller: string | null): boolean {
    const { state, volumeWriter } = this.#ports
    const writer = volumeWriter(server)
    const heir = state.tables.volumeHeirs.get(server)
    return writer === undefined || (heir?.writer === writer && (heir.only ?? caller) === caller)
  }
}
