/** Gathers what the versions of a registered server can see, and applies the trust rule to a change. */
import { ignoreRefusal } from '../../../mcp/calls/ignore-refusal.ts'
import { nameOf } from '../../../model/caller.ts'
import type { CredentialKind } from '../../../model/credential-references.ts'
import { levelOf } from '../../../model/feature-level.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { systemContext, type RequestContext } from '../../../model/principal.ts'
import { isSecretName } from '../../../model/secrets.ts'
import type { ServerPolicy } from '../../../model/server-policy.ts'
import { hasSandboxPerPrincipal } from '../../../model/step-directory.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { firstBatch } from '../../../state/reconcile-loop.ts'
import { isObject } from '../../../std/is-object.ts'
import type { ChangeAuthority, CodeChange, ServerChange } from '../../servers/registry/credentials-port.ts'
import { alreadyExists } from '../../servers/registry/changes.ts'
import { openEntry } from '../../servers/registry/registration.ts'
import type { Registry, RegistryEntry } from '../../servers/registry/registry.ts'
import { historyOf } from '../../servers/registry/state/versions.ts'
import { writtenSecrets } from '../../servers/registry/trust-domain.ts'
import type { Authorizer } from '../access/authorizer.ts'
import { isBoundKey, type NamedCredentials } from '../credentials/named/named-credentials.ts'
import type { PersonalCredentials } from '../credentials/personal/personal-credentials.ts'
import { checkExchange } from '../identity/registration.ts'
import {
  authorsOf,
  codeOf,
  describeRefusal,
  forbiddingSecret,
  hasSameCode,
  protectingSecret,
} from './core/server-rule.ts'
import type { Entry, Exposure, Secret } from './core/server-rule.ts'
import { grantCredentials } from './credential-grants.ts'
import type { GuardReach } from './guard-reach.ts'
import { reservedNamesMax, type trustState } from './state.ts'
import { isUploadOf, uploadOf } from './uploads.ts'

export type ServerTrustPorts = {
  readonly access: Pick<Authorizer, 'allows' | 'policies'>
  readonly registry: Registry
  readonly named: NamedCredentials
  readonly personal: PersonalCredentials
  readonly guards: Pick<GuardReach, 'ofServer'>
  /** Whether the cluster or any user has logged in to the server. */
  readonly hasLogin: (server: string) => boolean
  /** The latest claim of the volume that is stored under this name, if there is one. */
  readonly volumeWriter: (server: string) => number | undefined
  readonly state: ModuleHandle<typeof trustState>
}

/** One version, as far as the rule concerns it. */
type Definition = { readonly entry: Entry; readonly credentials: ServerChange['server']['credentials'] }
type PastDefinition = Definition & { readonly by: string | null; readonly version: number }

export class ServerTrust implements ChangeAuthority {
  readonly #ports: ServerTrustPorts

  constructor(ports: ServerTrustPorts) {
    this.#ports = ports
  }

  async authorize(change: ServerChange, request: RequestContext): Promise<() => Promise<void>> {
    const { access, named } = this.#ports
    const { server, written, stored } = change
    const isAdmin = access.allows(request, 'admin')
    if (isAdmin && server.credentials === undefined) return () => Promise.resolve()
    await named.prepare()
    await checkExchange(server, access.policies.current.jwt?.issuer)
    const history = stored === undefined ? [] : this.#historyOf(server.name)
    const secret = isAdmin ? undefined : this.#forbiddingSecret(change, history, nameOf(request))
    if (secret?.kind === 'volume' && stored === undefined && this.#ports.registry.entries.has(server.name))
      throw alreadyExists(server.name)
    if (secret !== undefined) throw new OperatingError('denied', describeRefusal(server.name, secret))
    if (!isAdmin && stored === undefined) await this.#authorizeName(server.name, nameOf(request))
    const isOwnOrAdmins = (by: string | null): boolean => by === nameOf(request) || this.#isAdmin(by)
    const earlier = history.find(({ entry }) => hasSameCode(entry, written))
    return grantCredentials(this.#ports, change, {
      by: named.approverOf(request),
      isOthersCode: earlier !== undefined && earlier.by !== nameOf(request),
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
      this.#forbiddingSecret({ ...change, written }, this.#historyOf(change.server.name), nameOf(request)) === undefined
    )
  }

  /** Throws unless the caller may read or replace the volume of the server, which its code reads and writes. */
  authorizeVolume(server: string, request: RequestContext): void {
    if (this.#ports.access.allows(request, 'admin') || this.#hasNoSecretsFrom(server, nameOf(request))) return
    throw new OperatingError('denied', `the volume of server "${server}" may hold secrets; only an admin can use it`)
  }

  async beforeRemoval(name: string, request: RequestContext): Promise<void> {
    await this.#bequeathName(name, request)
    await this.#bequeathVolume(name, request)
  }

  /** Users, workflows and groups go on calling a name, so removing a server must not be a way to replace its code. */
  async #bequeathName(name: string, request: RequestContext): Promise<void> {
    const { access, registry, state } = this.#ports
    if (!access.policies.current.isEnabled) return
    await registry.state.barrier()
    if (registry.entries.get(name)?.source !== 'api') return
    const { reservedNames } = state.tables
    if (access.allows(request, 'admin') || !this.#isProtectedFrom(name, nameOf(request))) {
      if (reservedNames.has(name)) await state.propose('reserveName', { name, heirs: null })
      return
    }
    const isFull = reservedNames.size >= reservedNamesMax && !reservedNames.has(name)
    if (isFull || state.featureLevel < levelOf.reservedNames) {
      const cause = isFull ? `beyond ${reservedNamesMax} names` : `below feature level ${levelOf.reservedNames}`
      throw new OperatingError(
        'denied',
        `server "${name}" sees secrets that you may not use, and the cluster cannot reserve its name ${cause}; disable it, or ask an admin to remove it`,
      )
    }
    const authors = new Set(this.#historyOf(name).flatMap(({ by }) => by ?? []))
    await state.propose('reserveName', { name, heirs: [...authors].filter((by) => !this.#isProtectedFrom(name, by)) })
  }

  /** Throws unless the caller, who is no admin, may add a server of this name. */
  async #authorizeName(name: string, caller: string | null): Promise<void> {
    const { registry, state } = this.#ports
    await registry.state.barrier()
    if (registry.entries.get(name)?.source === 'api') {
      // A removal could overtake this request. The repetition of the caller's own request is left to the log.
      const isRepeated = this.#historyOf(name).every(({ by }) => by === caller)
      if (!isRepeated && this.#isProtectedFrom(name, caller)) throw alreadyExists(name)
    } else if (state.tables.reservedNames.get(name)?.some((heir) => heir === caller) === false)
      throw new OperatingError(
        'denied',
        `server "${name}" would get the calls of a removed server of that name, whose code you could not change; choose another name, or ask an admin to add it`,
      )
  }

  /** Whether the registered server's own secrets keep the caller from replacing its code. */
  #isProtectedFrom(server: string, caller: string | null): boolean {
    const history = this.#historyOf(server)
    const running = this.#ports.registry.state.tables.registered.get(server)?.version ?? 1
    const current = history.find(({ version }) => version === running)
    if (current === undefined) return true
    const secrets = this.#secretsOf(server, current, { caller, history })
    return protectingSecret({ entry: current.entry, secrets }) !== undefined
  }

  /** A record that is missing or void leaves the volume to admins, so a failure here does not stop the removal. */
  async #bequeathVolume(name: string, request: RequestContext): Promise<void> {
    const { access, registry, state, volumeWriter } = this.#ports
    const writer = volumeWriter(name)
    if (writer === undefined || !state.isEnabled || !access.policies.current.isEnabled) return
    // A server that never had the volume says nothing about it.
    if (registry.entries.get(name)?.source !== 'api' || !this.#historyOf(name).some(({ entry }) => entry['volume']))
      return
    const only = [null, nameOf(request)].find((caller) => this.#hasNoSecretsFrom(name, caller))
    const outdated = firstBatch(state.tables.volumeHeirs.keys().filter((each) => volumeWriter(each) === undefined))
    await ignoreRefusal(
      state.propose('setVolumeHeir', { name, heir: only === undefined ? null : { writer, only }, outdated }),
    )
  }

  /** Whether only admins have written what the server runs. */
  isAdminsServer(server: string): boolean {
    return authorsOf(this.#historyOf(server)).every((by) => this.#isAdmin(by))
  }

  #forbiddingSecret(change: CodeChange, history: readonly PastDefinition[], caller: string | null): Secret | undefined {
    const { registry, hasLogin } = this.#ports
    const { server, written, stored, patch } = change
    const { name } = server
    const reader = { caller, history, patch }
    const exposure = (each: Definition): Exposure => ({
      entry: each.entry,
      secrets: this.#secretsOf(name, each, reader),
    })
    const own = this.#secretsOf(name, { entry: written, credentials: server.credentials }, reader)
    // Personal values are bound to a definition, so a new one gets none unless it differs only in what the binding omits.
    const secrets = own.filter(({ kind }) => kind !== 'personal' || !isBound(written) || stored !== undefined)
    const received = this.#callsReceivedBy(name, caller)
    secrets.push(...received)
    const [path, storedPath] = [written, stored ?? {}].map((entry) => codeOf(entry)['healthCheck.path'])
    if (path !== undefined && path !== storedPath && hasLogin(name)) secrets.push({ kind: 'login', name })
    if (server.volume && !history.some(({ entry }) => entry['volume']) && !this.#mayInherit(name, caller))
      secrets.push({ kind: 'volume', name })
    const before = registry.state.tables.registered.get(name)?.policy
    const current = stored && exposure({ entry: stored, credentials: before?.credentials })
    return forbiddingSecret({
      next: { entry: written, secrets },
      current: current && { ...current, secrets: [...current.secrets, ...received] },
      mergesHomes: before !== undefined && hasSandboxPerPrincipal(before) && !hasSandboxPerPrincipal(server),
      history: history.map((each) => ({
        ...exposure(each),
        isRestorable: isBound(each.entry) || this.#isAdmin(each.by),
      })),
    })
  }

  /** The calls that reach whatever runs under this name, although their callers named a server that the caller may not change. */
  #callsReceivedBy(server: string, caller: string | null): Secret[] {
    const policy = this.#ports.guards.ofServer(server)
    const first = [...this.#ports.registry.entries.values()].find(
      (entry) => entry.name !== server && this.#fallsBackTo(entry, server, caller),
    )
    return [
      ...(policy === undefined ? [] : [{ kind: 'checked', name: policy } as const]),
      ...(first === undefined ? [] : [{ kind: 'fallback', name: first.name } as const]),
    ]
  }

  /** Whether a protected server lists the fallback. Every version counts, because a rollback brings its list back. */
  #fallsBackTo({ name, source, policy }: RegistryEntry, fallback: string, caller: string | null): boolean {
    const { registry, guards } = this.#ports
    const lists = (each: Pick<ServerPolicy, 'fallback'>): boolean =>
      each.fallback?.some((to) => to === fallback) === true
    if (source !== 'api') return lists(policy)
    if (!historyOf(registry.state.tables, name).some(({ registration }) => lists(registration.policy))) return false
    return guards.ofServer(name) !== undefined || this.#seesSecrets(name, caller)
  }

  /** What the definition can see and the caller could not use directly. */
  #secretsOf(server: string, { entry, credentials }: Definition, reader: Reader): Secret[] {
    const { named, personal } = this.#ports
    const { caller, history, patch } = reader
    const of = (kind: Secret['kind'], names: readonly string[]): Secret[] => names.map((name) => ({ kind, name }))
    const namesOf = (kind: CredentialKind): readonly string[] => credentials?.[kind] ?? []
    const isOthers = (name: string): boolean => {
      const credential = named.state.tables.credentials.get(name)
      return credential !== undefined && credential.setBy !== caller
    }
    const getsValues = (name: string): boolean => {
      const use = { name, server, recipient: named.recipientOf(server, entry) }
      return personal.reaches(use) || (!isBound(entry) && personal.isOpenTo(use))
    }
    const isKnown = (value: string): boolean => {
      if (JSON.stringify(patch ?? null).includes(JSON.stringify(value).slice(1, -1))) return true
      const first = history.find((each) => writtenSecrets(each.entry).some((secret) => secret.value === value))
      // Who first wrote a value is certain only while the history is complete.
      return first === undefined || (history[0]?.version === 1 && first.by === caller)
    }
    const upload = uploadOf(entry)
    const forwarded = entry['forwardHeaders'] ?? []
    const headers = (isObject(forwarded) ? Object.entries(forwarded) : [forwarded]).flat() as string[]
    return [
      ...of('credential', namesOf('credential').filter(isOthers)),
      ...of('personal', namesOf('personal').filter(getsValues)),
      ...of('exchange', credentials?.hasTokenExchange ? [server] : []),
      ...of('upload', upload === undefined || isUploadOf(this.#ports.registry, upload, caller) ? [] : [upload]),
      ...of('forwarded', headers.filter(isSecretName)),
      ...of(
        'written',
        writtenSecrets(entry).flatMap(({ place, value }) => (isKnown(value) ? [] : [place])),
      ),
    ]
  }

  /** Whether no version of a registered server sees anything that the caller could not use. Null stands for every caller. */
  #hasNoSecretsFrom(server: string, caller: string | null): boolean {
    const isRegistered = this.#ports.registry.entries.get(server)?.source === 'api'
    return isRegistered && this.#callsReceivedBy(server, caller).length === 0 && !this.#seesSecrets(server, caller)
  }

  #seesSecrets(server: string, caller: string | null): boolean {
    const history = this.#historyOf(server)
    // No principal has an empty name, whereas null is the author of what was written without authentication.
    return history.some((each) => this.#secretsOf(server, each, { caller: caller ?? '', history }).length > 0)
  }

  #mayInherit(server: string, caller: string | null): boolean {
    const { state, volumeWriter } = this.#ports
    const [writer, heir] = [volumeWriter(server), state.tables.volumeHeirs.get(server)]
    return writer === undefined || (heir?.writer === writer && (heir.only ?? caller) === caller)
  }

  #historyOf(server: string): PastDefinition[] {
    const { registry } = this.#ports
    return historyOf(registry.state.tables, server).flatMap(({ registration, by, version }) => {
      try {
        return [
          {
            entry: openEntry(server, registration, registry),
            credentials: registration.policy.credentials,
            by,
            version,
          },
        ]
      } catch (error) {
        // After a restore that discarded the secrets, such a version can never run again.
        if (error instanceof OperatingError) return []
        throw error
      }
    })
  }

  /** Null stands for a change without authentication. A token's roles are not known after its request. */
  #isAdmin(name: string | null): boolean {
    if (name === null || name === nameOf(systemContext)) return true
    const { access } = this.#ports
    const keys = [...access.policies.current.activeKeys.values()]
    return keys.some((principal) => principal.id === name && access.allows({ principal }, 'admin'))
  }
}

const isBound = (entry: Entry): boolean => Object.keys(codeOf(entry)).every(isBoundKey)

type Reader = {
  readonly caller: string | null
  readonly history: readonly PastDefinition[]
  /** The caller knows what it has just sent. */
  readonly patch?: Entry | undefined
}
