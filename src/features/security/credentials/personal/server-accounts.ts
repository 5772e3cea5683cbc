import { ignoreRefusal } from '../../../../mcp/calls/ignore-refusal.ts'
import type { TokenSource } from '../../../../mcp/upstream/http/token-source.ts'
import type { Account, Accounts, AccountUser } from '../../../../mcp/upstream/server/accounts.ts'
import type { ConfiguredServer } from '../../../../model/server/configured-server.ts'
import { setCommand, withCredentialValues } from '../../../../model/server/credential-references.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { ModuleHandle } from '../../../../state/module-handle.ts'
import type { Sealer } from '../../../../state/sealer.ts'
import type { Clock } from '../../../../std/clock.ts'
import { lacksJwt, type TokenExchange } from '../../identity/token-exchange.ts'
import { forAccount, isUsable, openGrant, type Target } from '../grant.ts'
import type { credentialsState } from '../state.ts'
import { whyNoAccount } from './owners.ts'
import type { PersonalCredentials } from './personal-credentials.ts'
import type { PersonalListings } from './personal-listings.ts'
import type { PersonalCredential } from './state.ts'

/** Gives each caller of a personal server its own values and tokens, or the error that says what it lacks. */
export class ServerAccounts implements Accounts {
  readonly #ports: ServerAccountPorts
  readonly #targets = new WeakMap<ConfiguredServer, Target | undefined>()

  constructor(ports: ServerAccountPorts) {
    this.#ports = ports
  }

  find(server: ConfiguredServer, { context }: AccountUser): Account | OperatingError {
    const { personal, tokensOf } = this.#ports
    const principal = context?.principal
    const id = personal.owners.accountOf(principal)
    const hasExchange = server.credentials?.hasTokenExchange === true
    if (hasExchange && !principal?.id.startsWith('jwt:'))
      return lacksJwt({ server: server.name, ...(context && { context }) })
    if (id === null || !principal)
      return new OperatingError('credential-required', `server ${server.name}: ${whyNoAccount(principal)}`)

    const stored = new Map<string, PersonalCredential>()
    for (const name of server.credentials?.personal ?? []) {
      const credential = personal.usable(id, { name, server: server.name, recipient: server.recipient })
      if (credential === undefined) return this.#missing(server, id, name)
      stored.set(name, credential)
    }
    const target = this.#targetOf(server, id)
    const problem = target && server.credentials?.hasPersonalLogin ? this.#loginProblem(target) : null
    if (problem !== null) return problem

    const exchange = target && hasExchange ? this.#ports.exchange.of(server, target, id) : undefined
    const login = exchange?.version ?? personal.state.tables.logins.get(`${id}/${server.name}`) ?? 0
    return {
      id,
      principal,
      version: [login, ...Array.from(stored.values(), ({ version }) => version)].join(),
      ...(exchange && { admit: exchange.admit }),
      open() {
        const values = Object.fromEntries([...stored].map(([name, each]) => [name, personal.open(id, name, each)]))
        return {
          server: { ...withCredentialValues(server, values), account: id },
          secrets: [...Object.values(server.secrets ?? {}), ...Object.values(values)],
          tokens: exchange?.tokens ?? (target && tokensOf(target)),
        }
      },
    }
  }

  async catchUp(): Promise<void> {
    await ignoreRefusal(this.#ports.personal.state.barrier(catchUpMs))
  }

  onChanged(listener: (accounts?: ReadonlySet<string>) => void): () => void {
    const { personal, grants, onAccessChanged } = this.#ports
    const subscriptions = [
      personal.state.watch(({ keys }) => {
        const accounts = new Set([...keys.credentials, ...keys.logins].map((key) => key.slice(0, key.indexOf('/'))))
        if (accounts.size > 0) listener(accounts)
      }),
      // Refreshes change grants all the time, and close nothing.
      grants.watch(({ keys }) => [...keys.grants].some((key) => !grants.tables.grants.has(key)) && listener()),
      onAccessChanged(() => listener()),
    ]
    return () => subscriptions.forEach((unsubscribe) => unsubscribe())
  }

  /** An account's listings are stored when it connects, and dropped when its credentials change. */
  hasConnected({ name }: ConfiguredServer, { id }: Account): boolean {
    return this.#ports.personal.state.tables.offers.has(`${id}/${name}`)
  }

  holdersOf({ name, credentials: use }: ConfiguredServer): string[] | null {
    if (use?.hasTokenExchange) return null
    const { state, owners } = this.#ports.personal
    const [credential] = use?.personal ?? []
    const keys = credential === undefined ? state.tables.logins.keys() : state.tables.credentials.keys()
    const suffix = `/${credential ?? name}`
    return keys
      .flatMap((key) => (key.endsWith(suffix) ? [key.slice(0, -suffix.length)] : []))
      .filter((account) => !owners.hasEnded(account))
  }

  publish(...[account, listed]: Parameters<Required<Accounts>['publish']>): Promise<void> {
    return this.#ports.listings.publish(account.id, listed)
  }

  /**
   * The cluster's own login applies only if the definition has an `oauth` key, so that it never stands in for a user's.
   */
  #targetOf(server: ConfiguredServer, account: string): Target | undefined {
    if (server.link.kind !== 'http' || server.link.oauth === undefined) return undefined
    if (!this.#targets.has(server)) this.#targets.set(server, this.#ports.targetOf(server))
    const target = this.#targets.get(server)
    return target && server.credentials?.hasPersonalLogin ? forAccount(target, account) : target
  }

  #missing({ name: server, recipient }: ConfiguredServer, account: string, name: string): OperatingError {
    const { personal } = this.#ports
    const isSet = personal.state.tables.credentials.has(`${account}/${name}`)
    const command = setCommand('personal', name, personal.isOpenTo({ name, server, recipient }) ? undefined : server)
    const message = `server ${server} needs your own credential "${name}"${isSet ? ', which you have not set for it' : ''}; run "${command}"`
    return new OperatingError('credential-required', message, { details: { credential: name } })
  }

  #loginProblem({ name, key }: Target): OperatingError | null {
    const { grants, sealer, clock } = this.#ports
    const stored = grants.tables.grants.get(key)
    const grant = openGrant(sealer, key, stored?.sealed)
    if (grant !== undefined && isUsable(grant, stored, clock.now())) return null
    const problem =
      grant === undefined
        ? `server ${name} needs your own login`
        : `your login to server ${name} has ended${grant.refusal === undefined ? '' : ` (${grant.refusal})`}`
    const message = `${problem}; run "quorate server login ${name}"`
    return new OperatingError('credential-required', message, { details: { login: true } })
  }
}

export type ServerAccountPorts = {
  readonly personal: PersonalCredentials
  readonly listings: Pick<PersonalListings, 'publish'>
  readonly grants: ModuleHandle<typeof credentialsState>
  readonly targetOf: (server: ConfiguredServer) => Target | undefined
  readonly tokensOf: (target: Target) => TokenSource
  readonly exchange: Pick<TokenExchange, 'of'>
  readonly onAccessChanged: (listener: () => void) => () => void
  readonly sealer: Sealer
  readonly clock: Clock
}

const catchUpMs = 1000
