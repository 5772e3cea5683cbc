/**
 * Gathers which secrets each version of a server can see, and who has written that version. The trust rule (trust.ts)
 * decides from these facts. Callers and authors are identified by `callerKeys.author`.
 */
import { workflowServerName } from '../../../model/server/builtin-server.ts'
import { forwardedNames } from '../../../model/identity/caller-headers.ts'
import { nameOf, nameOfAuthor } from '../../../model/identity/caller.ts'
import type { CredentialKind } from '../../../model/server/credential-references.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { systemContext } from '../../../model/identity/principal.ts'
import { isSecretName } from '../../../model/secrets.ts'
import type { ServerPolicy } from '../../../model/server/server-policy.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { isObject } from '../../../std/is-object.ts'
import { openEntry } from '../../servers/registry/registration.ts'
import type { Registry, RegistryEntry } from '../../servers/registry/registry.ts'
import { historyOf } from '../../servers/registry/state/versions.ts'
import { linkSecrets, writtenSecrets } from '../../servers/registry/trust-domain.ts'
import type { Authorizer } from '../access/authorizer.ts'
import { isBoundKey, type NamedCredentials } from '../credentials/named/named-credentials.ts'
import type { PersonalCredentials } from '../credentials/personal/personal-credentials.ts'
import { authorsOf, codeOf, protectingSecret, type Entry, type Secret } from './core/server-rule.ts'
import type { GuardReach } from './guard-reach.ts'
import { userVolumeHeirKey, type trustState } from './state.ts'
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
  /** The first users' volumes that are stored under this name. `user` is absent if its credential has ended. */
  readonly userVolumes: (server: string, limit: number) => { user: string | undefined; writer: number }[]
  readonly state: ModuleHandle<typeof trustState>
}

/** One version, as far as the rule concerns it. */
export type Definition = { readonly entry: Entry; readonly credentials: ServerPolicy['credentials'] }
export type PastDefinition = Definition & {
  readonly policy: ServerPolicy
  readonly by: string | null
  readonly version: number
}

export class ServerExposure {
  readonly #ports: ServerTrustPorts

  constructor(ports: ServerTrustPorts) {
    this.#ports = ports
  }

  /**
   * A secret that forbids the caller to widen access to the server, or undefined. Besides the secrets that protect its
   * code, that can be a credential in the entry of an HTTP server, or a login. The caller could replace those, but
   * could not use them elsewhere.
   */
  guardOf(server: string, caller: string | null, patch?: Entry): Secret | undefined {
    const { registry, hasLogin } = this.#ports
    if (registry.entries.get(server)?.source !== 'api')
      return this.#fileHasSecrets(server) ? { kind: 'file', name: server } : undefined
    const history = this.historyOf(server)
    const current = this.#currentOf(server, history)
    if (current === undefined) return { kind: 'written', name: 'its entry' }
    const reader = { caller, history, patch }
    const isOthersLogin = hasLogin(server) && authorsOf(history).some((by) => by !== caller)
    return [
      ...this.secretsOf(server, current, reader),
      ...this.callsReceivedBy(server, caller),
      ...unknownSecrets(current.entry, linkSecrets, reader),
      ...(isOthersLogin ? [{ kind: 'login', name: server } as const] : []),
    ][0]
  }

  /** Whether the caller could give the server other code. A server from a file counts as open if it sees no secret. */
  isOpenTo(server: string, caller: string | null): boolean {
    const { registry, state } = this.#ports
    const source = registry.entries.get(server)?.source
    if (source === undefined) return state.tables.reservedNames.get(server)?.some((heir) => heir === caller) === true
    if (source !== 'api') return !this.#fileHasSecrets(server)
    return !this.isProtectedFrom(server, caller) && this.callsReceivedBy(server, caller).length === 0
  }

  /** Whether the names that the server serves stay with it. */
  keepsNames(server: string): boolean {
    return this.#ports.registry.entries.has(server) && !this.isOpenTo(server, nobody)
  }

  /** Whether everyone who has written the claimant's code could also have changed the holder's. */
  mayTakeNames(claimant: string, holder: string): boolean {
    // Any operator can write an exposed workflow.
    if (this.#ports.registry.entries.get(claimant)?.source !== 'api') return claimant !== workflowServerName
    const authors = authorsOf(this.historyOf(claimant))
    return authors.length > 0 && authors.every((by) => this.isAdmin(by) || this.isOpenTo(holder, by))
  }

  roleHeldTo(group: string): string | undefined {
    return [...this.#ports.access.policies.current.roles].find(([, { groups }]) => groups?.includes(group))?.[0]
  }

  /** Only a node whose own file has the server knows its command and headers. The others assume a secret. */
  #fileHasSecrets(name: string): boolean {
    const { registry } = this.#ports
    const server = registry.own(name)?.server
    if (server === undefined) return registry.entries.has(name)
    const { link, endpoints, credentials, forwardHeaders } = server
    if (credentials !== undefined || forwardedNames(forwardHeaders).some(isSecretName)) return true
    if (link.kind === 'http')
      return link.oauth !== undefined || Boolean(link.tls?.keyFile) || linkSecrets({ ...link, endpoints }).length > 0
    return link.kind === 'stdio' && writtenSecrets(link).length > 0
  }

  #currentOf(server: string, history: readonly PastDefinition[]): PastDefinition | undefined {
    const running = this.#ports.registry.state.tables.registered.get(server)?.version ?? 1
    return history.find(({ version }) => version === running)
  }

  /** Whether the registered server's own secrets keep the caller from replacing its code. */
  isProtectedFrom(server: string, caller: string | null): boolean {
    const history = this.historyOf(server)
    const current = this.#currentOf(server, history)
    if (current === undefined) return true
    const secrets = this.secretsOf(server, current, { caller, history })
    return protectingSecret({ entry: current.entry, secrets }) !== undefined
  }

  /** Whether only admins have written what the server runs. */
  isAdminsServer(server: string): boolean {
    return authorsOf(this.historyOf(server)).every((by) => this.isAdmin(by))
  }

  /**
   * The calls that reach whatever runs under this name, although their callers named a server that the caller may not
   * change.
   */
  callsReceivedBy(server: string, caller: string | null): Secret[] {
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
  secretsOf(server: string, { entry, credentials }: Definition, reader: Reader): Secret[] {
    const { named, personal } = this.#ports
    const { caller } = reader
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
    const upload = uploadOf(entry)
    const seesVolumes = givesUserVolumes(entry) && this.#storesOthersFiles(server, reader)
    const forwarded = entry['forwardHeaders'] ?? []
    const headers = (isObject(forwarded) ? Object.entries(forwarded) : [forwarded]).flat() as string[]
    return [
      ...of('credential', namesOf('credential').filter(isOthers)),
      ...of('personal', namesOf('personal').filter(getsValues)),
      ...of('exchange', credentials?.hasTokenExchange ? [server] : []),
      ...of('upload', upload === undefined || isUploadOf(this.#ports.registry, upload, caller) ? [] : [upload]),
      ...of('userVolumes', seesVolumes ? [server] : []),
      ...of('forwarded', headers.filter(isSecretName)),
      ...unknownSecrets(entry, writtenSecrets, reader),
    ]
  }

  /**
   * The caller's own volume does not count, so that they can go on working on a server that they have tried. Until
   * the server has had such volumes, it is a removed server's, and may hold that one's secrets. It then counts unless the
   * removal has recorded the caller as its heir.
   */
  #storesOthersFiles(server: string, { caller, history }: Reader): boolean {
    const [volume, another] = this.#ports.userVolumes(server, 2)
    if (volume === undefined) return false
    if (another !== undefined || !caller || volume.user !== nameOfAuthor(caller)) return true
    const heir = this.#ports.state.tables.volumeHeirs.get(userVolumeHeirKey(server))
    const isHeir = heir?.writer === volume.writer && heir.only === caller
    return !isHeir && !history.some(({ entry }) => givesUserVolumes(entry))
  }

  /**
   * Whether no version of a registered server sees anything that the caller could not use. Null stands for every
   * caller.
   */
  hasNoSecretsFrom(server: string, caller: string | null): boolean {
    const isRegistered = this.#ports.registry.entries.get(server)?.source === 'api'
    return isRegistered && this.callsReceivedBy(server, caller).length === 0 && !this.#seesSecrets(server, caller)
  }

  #seesSecrets(server: string, caller: string | null): boolean {
    const history = this.historyOf(server)
    return history.some((each) => this.secretsOf(server, each, { caller: caller ?? nobody, history }).length > 0)
  }

  historyOf(server: string): PastDefinition[] {
    const { registry } = this.#ports
    return historyOf(registry.state.tables, server).flatMap(({ registration, by, version }) => {
      try {
        return [
          {
            entry: openEntry(server, registration, registry),
            credentials: registration.policy.credentials,
            policy: registration.policy,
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
  isAdmin(name: string | null): boolean {
    if (name === null || name === nameOf(systemContext)) return true
    const { access } = this.#ports
    const keys = [...access.policies.current.activeKeys.values()]
    return keys.some((principal) => principal.id === name && access.allows({ principal }, 'admin'))
  }
}

/** Whether stored credentials are bound to all of the entry's code. */
export const isBound = (entry: Entry): boolean => Object.keys(codeOf(entry)).every(isBoundKey)

const givesUserVolumes = ({ volume }: Entry): boolean => isObject(volume) && volume['per'] === 'principal'

/** No principal has an empty name, whereas null is the author of what was written without authentication. */
const nobody = ''

type Reader = {
  readonly caller: string | null
  readonly history: readonly PastDefinition[]
  /** The caller knows what it has just sent. */
  readonly patch?: Entry | undefined
}

/** The secrets that are written in the entry, and that the caller has neither written first nor just sent. */
function unknownSecrets(entry: Entry, find: typeof writtenSecrets, { caller, history, patch }: Reader): Secret[] {
  const isKnown = (value: string): boolean => {
    if (JSON.stringify(patch ?? null).includes(JSON.stringify(value).slice(1, -1))) return true
    const first = history.find((each) => find(each.entry).some((secret) => secret.value === value))
    // Who first wrote a value is certain only while the history is complete.
    return first === undefined || (history[0]?.version === 1 && first.by === caller)
  }
  return find(entry).flatMap(({ place, value }) => (isKnown(value) ? [] : [{ kind: 'written', name: place } as const]))
}
