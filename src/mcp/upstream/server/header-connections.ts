/**
 * An HTTP server with `forwardHeaders`. If it accepts a connection in the node's name, all callers share that, and the
 * headers go with each call. If it refuses, it probably wants them on `initialize` too, and each caller is connected
 * with its own, as for a personal server. The node keeps trying in its own name, which shows whether the server is
 * reachable and still refuses.
 */
import { callerHeaders, forwardedNames, forwardsAuthorization } from '../../../model/identity/caller-headers.ts'
import { callerKeys, callerOf } from '../../../model/identity/caller.ts'
import type { SessionId } from '../../../model/ids.ts'
import type { Offer } from '../../../model/server/offer.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isSecretName } from '../../../model/secrets.ts'
import type { FixedDefinition } from '../../../model/server/server-keys.ts'
import { basicAuthorization } from '../../../model/identity/url-credentials.ts'
import type { Call, CallListener, Outcome } from '../../calls/call.ts'
import type { Accounts, ConnectionCredentials } from './accounts.ts'
import type { Connections, ConnectionStatus } from './connections.ts'
import { connectEndpoints, type EndpointState } from './endpoint-set.ts'
import { PersonalConnections, type PersonalOptions } from './personal-connections.ts'

export class HeaderConnections implements Connections {
  readonly #options: Omit<PersonalOptions, 'accounts'>
  readonly #accounts: Accounts
  readonly #shared: Connections
  #personal: PersonalConnections | null = null
  #refusal = ''
  /** Connections of callers that are no longer used. */
  #stopping: Promise<unknown> = Promise.resolve()

  constructor(options: Omit<PersonalOptions, 'accounts'>, credentials: ConnectionCredentials) {
    this.#options = options
    this.#accounts = headerAccounts(credentials, options.processes)
    const onStatus = (status: ConnectionStatus): void => this.#onStatus(status)
    this.#shared = connectEndpoints({ ...options, ...options.connect(credentials), reconnects: true, onStatus })
  }

  get listProblems(): readonly string[] {
    if (this.#personal === null) return this.#shared.listProblems
    return [`each caller is connected with its own forwarded headers, because without them ${this.#refusal}`]
  }

  /** A connection with forwarded headers cannot start in advance, because only a call brings them. */
  get users(): Connections['users'] {
    return this.#personal === null ? this.#shared.users : undefined
  }

  open(): void {
    this.#shared.open()
  }

  closeIfUnused(): boolean {
    if (this.#personal?.closeIfUnused() === false || !this.#shared.closeIfUnused()) return false
    this.#endPersonal()
    return true
  }

  async stop(): Promise<void> {
    this.#endPersonal()
    await Promise.all([this.#shared.stop(), this.#stopping])
  }

  call(call: Call, listener: CallListener, cancelled: AbortSignal): Promise<Outcome> {
    return this.#current.call(call, listener, cancelled)
  }

  /** Only a caller's own connection knows its lists. */
  answerClosed(call: Call): Promise<Outcome> | null {
    return this.#refusal === '' ? this.#shared.answerClosed(call) : null
  }

  checkHealth(): Promise<string | null> {
    return this.#current.checkHealth()
  }

  adopt(session: SessionId): void {
    this.#current.adopt(session)
  }

  allowed(offer: Offer): Offer {
    return this.#current.allowed(offer)
  }

  states(): readonly EndpointState[] {
    return this.#current.states?.() ?? []
  }

  get #current(): Connections {
    return this.#personal ?? this.#shared
  }

  #onStatus(status: ConnectionStatus): void {
    if (status.status === 'failed' && wantsHeaders(this.#options.server, status)) {
      this.#refusal = status.reason
      if (this.#personal !== null) return
      this.#personal = new PersonalConnections({ ...this.#options, accounts: this.#accounts })
      return this.#personal.open()
    }
    if (status.status === 'starting' && this.#personal !== null && !status.isWithheld) return
    if (status.status === 'ready') this.#refusal = ''
    this.#endPersonal()
    this.#options.onStatus(status)
  }

  #endPersonal(): void {
    this.#stopping = Promise.all([this.#stopping, this.#personal?.stop()])
    this.#personal = null
  }
}

/** If the node sent a credential of its own, a 401 is about that credential. */
function wantsHeaders({ link, forwardHeaders }: FixedDefinition, { cause }: ConnectionStatus): boolean {
  if (link.kind !== 'http') return false
  const hasHeader = Object.keys(link.headers).some((name) => name.toLowerCase() === 'authorization')
  const hasOwn = !forwardsAuthorization(forwardHeaders) && (hasHeader || !!link.oauth || !!basicAuthorization(link.url))
  return cause === 'refused' || (cause === 'unauthenticated' && !hasOwn)
}

/** A caller's account is its credential together with the headers that it forwards. */
function headerAccounts(credentials: ConnectionCredentials, revocations: PersonalOptions['processes']): Accounts {
  const { server, secrets } = credentials
  let hasEnded: (key: string) => boolean = () => false
  return {
    find(_, user) {
      const caller = callerOf(user)
      const { principal, forwardedHeaders = {} } = caller
      const id = callerKeys.connection(caller)
      if (id === null || Object.keys(forwardedHeaders).length === 0 || hasEnded(id)) {
        const names = forwardedNames(server.forwardHeaders).join(', ')
        return new OperatingError(
          'credential-required',
          `server ${server.name} needs these headers from its caller: ${names}`,
        )
      }
      const open = (): ConnectionCredentials => {
        const own = callerHeaders(server, principal, forwardedHeaders) ?? {}
        const link =
          server.link.kind === 'http' ? { ...server.link, headers: { ...server.link.headers, ...own } } : server.link
        const hidden = Object.entries(own).flatMap(([name, value]) => (isSecretName(name) ? [value] : []))
        return { ...credentials, server: { ...server, link }, secrets: [...secrets, ...hidden] }
      }
      return { id, principal, version: '', open }
    },
    catchUp: () => Promise.resolve(),
    onChanged: (listener) =>
      revocations?.onRevoked((test) => {
        hasEnded = test
        listener()
      }) ?? (() => undefined),
  }
}
