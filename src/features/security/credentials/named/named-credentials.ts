import { callerKeys } from '../../../../model/identity/caller.ts'
import type { ConfiguredServer } from '../../../../model/server/configured-server.ts'
import { setCommand, withCredentialValues } from '../../../../model/server/credential-references.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import type { ModuleHandle } from '../../../../state/module-handle.ts'
import { firstBatch } from '../../../../state/reconcile-loop.ts'
import type { Sealer } from '../../../../state/sealer.ts'
import { jsonIdentity } from '../../../../std/json/json-identity.ts'
import type { RegistryCredentials } from '../../../servers/registry/credentials-port.ts'
import { approvalKey, type namedCredentialsState } from './state.ts'

/**
 * Decides which server definitions receive a named credential. A definition in a node's file always does, because its
 * author can read the cluster secret. One that was registered through the API needs the approval of an admin or of the
 * credential's owner. An approval is for one "recipient": a digest of the parts of the definition that decide where the
 * value goes, such as the command, environment, URL and headers.
 */
export class NamedCredentials implements RegistryCredentials {
  readonly state: ModuleHandle<typeof namedCredentialsState>
  readonly #ports: NamedCredentialPorts

  constructor(ports: NamedCredentialPorts) {
    this.#ports = ports
    this.state = ports.state
  }

  resolve(server: ConfiguredServer, written?: Entry): ConfiguredServer {
    const recipient = written && this.recipientOf(server.name, written)
    const secrets = (server.credentials?.credential ?? []).map((name) => {
      const { sealed, setBy } = this.state.tables.credentials.get(name) ?? missing(name)
      if (recipient !== undefined && !this.isApproved(approvalKey(server.name, 'credential', name), recipient, setBy)) {
        const command = setCommand('credential', name, server.name)
        throw new OperatingError('denied', `credential "${name}" was not set for this server; run "${command}"`)
      }
      return [name, this.#open(name, sealed)] as const
    })
    const resolved = { ...server, secrets: Object.fromEntries(secrets), ...(recipient !== undefined && { recipient }) }
    // Throws now what would otherwise fail the start.
    withCredentialValues(resolved)
    return resolved
  }

  grantsOf({ name: server, credentials }: ConfiguredServer, written: Entry): string[] {
    const recipient = this.recipientOf(server, written)
    return (['credential', 'personal'] as const).flatMap((kind) =>
      (credentials?.[kind] ?? []).map((name) => {
        const isAdmins = this.isApproved(approvalKey(server, kind, name), recipient, null)
        const owner = kind === 'credential' ? this.state.tables.credentials.get(name)?.setBy : 'users'
        return JSON.stringify([kind, name, isAdmins ? null : owner])
      }),
    )
  }

  approvalsOf(server: string): ReturnType<RegistryCredentials['approvalsOf']> {
    const stored = this.state.tables.approvals.entries({ prefix: `${server}/` })
    return stored.flatMap(([key, approvals]) => approvals.map(({ recipient, by }) => ({ key, recipient, by })))
  }

  /** Resolves when this node can compute recipients, and knows every approval. */
  async prepare(): Promise<void> {
    await this.#ports.sealer.prepare()
    await this.state.barrier()
  }

  onChanged(listener: (names: ReadonlySet<string>) => void): void {
    this.state.watch(({ keys }) => {
      const approved = [...keys.approvals].map((key) => key.slice(key.lastIndexOf('/') + 1))
      listener(new Set([...keys.credentials, ...approved]))
    })
  }

  /** An admin's approval holds whoever owns the credential. Any other lapses when another principal sets it. */
  isApproved(key: string, recipient: string, owner: string | null): boolean {
    const approvals = this.state.tables.approvals.get(key) ?? []
    return approvals.some((each) => each.recipient === recipient && (each.by === null || each.by === owner))
  }

  /** Null for an admin. */
  approverOf(request: RequestContext): string | null {
    return this.#ports.isAdmin(request) ? null : (callerKeys.author(request) ?? '')
  }

  /** The digest is keyed, because the entry may hold secrets. */
  recipientOf(server: string, written: Entry): string {
    const keys = identityKeys.some((key) => written[key]) ? [...recipientKeys, ...identityKeys] : recipientKeys
    // An entry without a package, `tls`, `api` or `roots` keeps the digest that earlier releases gave it.
    const parts = [...keys, ...(written['package'] ? ['package'] : [])].map((key) => written[key] ?? null)
    if (written['tls']) parts.push({ tls: written['tls'] })
    if (written['api']) parts.push({ api: written['api'] })
    if (written['roots']) parts.push({ roots: written['roots'] })
    const identity = jsonIdentity(parts, () => undefined)
    return this.#ports.sealer.sign(identity, `recipient/${server}`)
  }

  seal(name: string, value: string): Promise<string> {
    return this.#ports.sealer.seal(value, `credential/${name}`)
  }

  /** Deletes the approvals of servers that are no longer registered. */
  async forgetRemoved(isRegistered: (server: string) => boolean): Promise<void> {
    const { state } = this
    const before = state.logTime - registrationGraceMs
    const isOrphan = (key: string): boolean =>
      !isRegistered(key.slice(0, key.indexOf('/'))) && (state.tables.approvals.get(key)?.at(-1)?.at ?? 0) < before
    const keys = firstBatch(state.tables.approvals.keys().filter(isOrphan))
    if (keys.length > 0) await state.propose('forgetApprovals', { keys, before })
  }

  #open(name: string, sealed: string): string {
    try {
      return this.#ports.sealer.open(sealed, `credential/${name}`)
    } catch (cause) {
      if (!(cause instanceof OperatingError)) throw cause
      const message = `cannot decrypt credential "${name}"; use the original cluster secret, or run "${setCommand('credential', name)}"`
      throw new OperatingError(cause.code, message)
    }
  }
}

export type NamedCredentialPorts = {
  readonly state: ModuleHandle<typeof namedCredentialsState>
  readonly sealer: Pick<Sealer, 'seal' | 'open' | 'sign' | 'prepare'>
  readonly isAdmin: (request: RequestContext) => boolean
}

type Entry = Readonly<Record<string, unknown>>

/** The keys of an entry that decide which program or address receives a value, and where that can pass it on. */
const recipientKeys = ['command', 'args', 'env', 'cwd', 'sandbox', 'volume', 'url', 'endpoints', 'headers', 'oauth']

/** These decide in whose name a value is used. They count only if set, so other digests do not depend on them. */
const identityKeys = ['forwardHeaders', 'identityHeaders']

/** Whether the digest of a recipient covers this key of an entry. Stored approvals depend on the list. */
export function isBoundKey(key: string): boolean {
  return recipientKeys.includes(key) || identityKeys.includes(key) || ['package', 'tls', 'api', 'roots'].includes(key)
}

const registrationGraceMs = 60_000

function missing(name: string): never {
  const message = `credential "${name}" is not set; run "${setCommand('credential', name)}"`
  throw new OperatingError('bad-request', message, { details: { credential: name } })
}
