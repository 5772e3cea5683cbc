/** Token exchange (RFC 8693) on the node that runs a server. */
import { randomUUID } from 'node:crypto'
import type { Call } from '../../../mcp/calls/call.ts'
import type { TokenSource } from '../../../mcp/upstream/http/token-source.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Clock } from '../../../std/clock.ts'
import { ExpiringMap } from '../../../std/expiring-map.ts'
import type { Log } from '../../../std/log/log.ts'
import type { PolicyStore } from '../access/policy-store.ts'
import type { Target } from '../credentials/grant.ts'
import { ExchangedTokens, type Exchanged } from './exchanged-tokens.ts'
import { openSubjectToken, type SubjectSealer } from './subject-token.ts'

/** One account's part in the token exchange of one server. */
export type AccountExchange = {
  readonly tokens: TokenSource
  /** Changes when the account's connection has lost its token, so that the next call need not wait for its backoff. */
  readonly version: string
  readonly admit: (call: Call) => Promise<OperatingError | null>
}

export type TokenExchangePorts = {
  readonly policies: Pick<PolicyStore, 'current' | 'issuerGuard' | 'loginSettings'>
  readonly sealer: SubjectSealer
  readonly stopping: AbortSignal
  readonly clock: Clock
  readonly log: Log
}

type Entry = { readonly id: string; readonly tokens: ExchangedTokens }

/** Exchanges callers' JWTs for tokens of the servers that run on this node. */
export class TokenExchange {
  readonly #ports: TokenExchangePorts
  /** By definition, then by account. */
  readonly #entries = new WeakMap<ConfiguredServer, ExpiringMap<string, Entry>>()

  constructor(ports: TokenExchangePorts) {
    this.#ports = ports
  }

  of(server: ConfiguredServer, target: Target, account: string): AccountExchange {
    const { clock } = this.#ports
    const entries = this.#entries.get(server) ?? new ExpiringMap<string, Entry>({ clock, max: accountsMax, keptMs })
    this.#entries.set(server, entries)
    // The registry may already hold another definition under this name.
    const isRegistered = target.isRegistered || server.recipient !== undefined
    const entry = entries.get(account) ?? {
      id: randomUUID(),
      tokens: new ExchangedTokens((token) => this.#exchange({ ...target, isRegistered }, token), clock),
    }
    const { id, tokens } = entry
    return {
      tokens,
      version: `${id}/${tokens.lapses}`,
      admit: (call) => {
        entries.set(account, entry)
        return this.#admit(call, tokens)
      },
    }
  }

  /** Every call needs its own JWT, also if a token of its principal is cached. */
  async #admit(call: Call, tokens: ExchangedTokens): Promise<OperatingError | null> {
    const token = openSubjectToken(this.#ports.sealer, call, this.#issuer)
    if (token === null) return lacksJwt(call)
    try {
      await tokens.prepare({ token, expiresAt: call.context?.principal?.expiresAt ?? 0 })
      return null
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error
      const { code, message, details } = error
      return new OperatingError(
        code === 'connection-failed' ? 'server-unavailable' : code,
        `cannot exchange your token for server ${call.server}: ${message}`,
        { ...(details && { details }) },
      )
    }
  }

  async #exchange(target: Target, subjectToken: string): Promise<Exchanged> {
    const { policies, stopping: signal, log } = this.#ports
    const signIn = policies.loginSettings()
    const { issuerGuard } = policies
    const exchange = { target, subjectToken, issuer: this.#issuer, issuerGuard, signIn, signal }
    const { requestExchange } = await import('./exchange-request.ts')
    return requestExchange(exchange).catch((error: unknown) => {
      log.warn('token-exchange-failed', { server: target.name, error })
      throw error
    })
  }

  get #issuer(): string {
    return this.#ports.policies.current.jwt?.issuer ?? ''
  }
}

export function lacksJwt({ server, context }: Pick<Call, 'server' | 'context'>): OperatingError {
  const needs = `server ${server} uses token exchange, which needs the caller's access token from auth.jwt.issuer`
  const id = context?.principal?.id
  let reason = 'this call has none, because it is not part of a request from its caller; call the tool again'
  if (context?.workflow !== undefined)
    reason = 'a workflow step has none; give workflows a server with other credentials'
  else if (id === undefined) reason = 'authentication is off; set auth.jwt'
  else if (!id.startsWith('jwt:')) reason = `${id} has none; sign in, for example with "quorate login"`
  return new OperatingError('credential-required', `${needs}, but ${reason}`)
}

const accountsMax = 100_000
const keptMs = 3_600_000
