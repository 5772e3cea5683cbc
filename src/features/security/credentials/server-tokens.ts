import { randomUUID } from 'node:crypto'
import type { TokenSource } from '../../../mcp/upstream/http/token-source.ts'
import { describeError, OperatingError } from '../../../model/operating-error.ts'
import { renewalLeaseMs } from '../../../state/machine/lease.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Sealer } from '../../../state/sealer.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { openGrant, sealGrant, type Grant, type Target } from './grant.ts'
import type { TokenRefreshClaim, credentialsState, StoredGrant } from './state.ts'

/**
 * The tokens of one server on one node. Issuers rotate refresh tokens and revoke a login whose token is used twice, so
 * a refresh needs a lease from the cluster. Requests trigger refreshes; there is no timer.
 */
export class ServerTokens implements TokenSource {
  readonly #target: Target
  readonly #ports: TokenPorts
  readonly #holder = randomUUID()
  /** The grant for a stored version. After a refresh it is newer than that version until it is committed. */
  #cached: { readonly version: number; readonly grant: Grant | undefined } = { version: 0, grant: undefined }
  #refreshing: Promise<string | null> | null = null
  #saving: Promise<void> | null = null
  #failure: { readonly error: unknown; readonly until: number } | null = null
  #replacedAt = -Infinity
  /** The access token that the server has last rejected. */
  #rejected: string | undefined
  /** The access token whose refresh the issuer refused at the last attempt. */
  #refused: string | undefined
  /** The first token that the server has rejected since it last accepted one. */
  #firstRejected: string | undefined
  #isRecording = false
  #secrets: readonly string[] = []

  constructor(target: Target, ports: TokenPorts) {
    this.#target = target
    this.#ports = ports
  }

  current(): string | null | Promise<string | null> {
    const grant = this.#grant
    if (!this.#canRefresh) return grant?.accessToken ?? null
    if (grant === undefined) return this.#refreshOnce()
    const { accessToken, issuedAt, expiresAt } = grant
    if (expiresAt === null) return accessToken
    const leftMs = expiresAt - this.#ports.clock.now()
    if (leftMs <= 0) return this.#refreshOnce()
    if (leftMs < Math.min(refreshAheadMs, (expiresAt - issuedAt) / 4)) this.#refreshOnce().catch(() => {})
    return accessToken
  }

  async replace(rejected: string): Promise<string | null> {
    if (this.#grant?.accessToken !== rejected) return this.current()
    this.#rejected = rejected
    const now = this.#ports.clock.monotonic()
    if (!this.#canRefresh || now - this.#replacedAt < retryMs) return this.#refreshing
    this.#replacedAt = now
    return this.#refreshOnce()
  }

  /**
   * One 401 may only mean that the token has expired. So the login counts as rejected only if the server refuses a
   * second token too, or if the token cannot be refreshed.
   */
  answered(token: string, isAccepted: boolean): void {
    const grant = this.#grant
    if (grant?.accessToken !== token || this.#usesClientCredentials) return
    this.#firstRejected = isAccepted ? undefined : (this.#firstRejected ?? token)
    const wasRejected = grant.isRejected === true
    const isRejected = !isAccepted && (wasRejected || this.#firstRejected !== token || !this.#canRefresh)
    if (isRejected === wasRejected || this.#isRecording) return
    this.#isRecording = true
    void this.#record(token, isRejected).finally(() => (this.#isRecording = false))
  }

  challenged(header: string): void {
    this.#ports.challenged?.(header)
  }

  /** A response may quote the token that a refresh has replaced since the request. */
  secrets(): readonly string[] {
    const token = this.#cached.grant?.accessToken
    if (token !== undefined && token !== this.#secrets[0]) this.#secrets = [token, ...this.#secrets.slice(0, 1)]
    return this.#secrets
  }

  get #stored(): StoredGrant | undefined {
    return this.#ports.state.tables.grants.get(this.#target.key)
  }

  get #grant(): Grant | undefined {
    const { version = 0, sealed } = this.#stored ?? {}
    if (version !== this.#cached.version || (sealed !== undefined && this.#cached.grant === undefined))
      this.#cached = { version, grant: openGrant(this.#ports.sealer, this.#target.key, sealed) }
    return this.#cached.grant
  }

  get #usesClientCredentials(): boolean {
    return this.#target.oauth.grant === 'client_credentials'
  }

  get #canRefresh(): boolean {
    return this.#usesClientCredentials || (this.#grant?.refreshToken !== undefined && !this.#stored?.isRevoked)
  }

  async #refreshOnce(): Promise<string | null> {
    const { clock, report, track } = this.#ports
    if (this.#failure !== null && clock.monotonic() < this.#failure.until) throw this.#failure.error
    return (this.#refreshing ??= track(this.#refresh())
      .then(
        () => this.#grant?.accessToken ?? null,
        (error: unknown) => {
          this.#failure = { error, until: clock.monotonic() + retryMs }
          report(this.#stored?.isRevoked || this.#grant?.refusal ? 'login-required' : 'failed', error)
          throw error
        },
      )
      .finally(() => (this.#refreshing = null)))
  }

  async #refresh(): Promise<void> {
    const { state, sealer, renew, report, track } = this.#ports
    if (!this.#usesClientCredentials) await this.#saving
    if (!this.#canRefresh) return
    const previous = this.#grant
    const claim = { key: this.#target.key, version: this.#cached.version, holder: this.#holder }
    const lease = await this.#acquire(claim)
    if (lease === 'stale') return
    try {
      const grant = { ...(await renew(previous)), isRejected: previous?.isRejected }
      this.#cached = { version: claim.version, grant }
      report('refreshed')
      if (lease === 'granted') this.#saving = track(this.#save(claim, grant))
    } catch (error) {
      const ended = this.#endedBy(error, previous)
      const sealed = ended && { sealed: await sealGrant(sealer, claim.key, ended) }
      if (lease === 'granted') await state.propose('settle', { ...claim, ...sealed })
      throw error
    }
  }

  /**
   * Stores whether the server rejects the login. This takes the lease and delays this node's refreshes, because a write
   * during a refresh would make the cluster discard the new refresh token.
   */
  async #record(token: string, isRejected: boolean): Promise<void> {
    const { state, sealer, track } = this.#ports
    while (this.#refreshing !== null) await this.#refreshing.catch(() => {})
    const write = async (): Promise<void> => {
      const grant = this.#grant
      if (grant?.accessToken !== token) return
      const claim = { key: this.#target.key, version: this.#cached.version, holder: this.#holder }
      const sealed = await sealGrant(sealer, claim.key, { ...grant, isRejected })
      if ((await this.#acquire(claim)) === 'granted') await state.propose('settle', { ...claim, sealed })
    }
    // After a failure, the next response tries again.
    await (this.#saving = track(Promise.resolve(this.#saving).then(write)).catch(() => {}))
  }

  /**
   * The grant to store if this failure ends the login. Not every issuer answers a dead refresh token with
   * `invalid_grant`, so a second refusal in a row also counts, once the access token is of no use.
   */
  #endedBy(error: unknown, grant: Grant | undefined): Grant | undefined {
    if (grant === undefined || this.#usesClientCredentials) return undefined
    const { oauthError, isRefusal } = (error instanceof OperatingError && error.details) || {}
    const now = Math.floor(this.#ports.clock.now())
    const { accessToken, expiresAt } = grant
    const isRepeated = isRefusal === true && this.#refused === accessToken
    this.#refused = isRefusal === true ? accessToken : undefined
    const isUseless = this.#rejected === accessToken || (expiresAt ?? Infinity) <= now
    if (oauthError !== 'invalid_grant' && !(isRepeated && isUseless)) return undefined
    return {
      ...grant,
      refreshToken: undefined,
      expiresAt: Math.min(expiresAt ?? now, now),
      refusal: describeError(error),
    }
  }

  /**
   * `stale`: another node has refreshed. `unshared`: there is no quorum, but client credentials are safe to use twice.
   */
  async #acquire(claim: TokenRefreshClaim): Promise<'granted' | 'stale' | 'unshared'> {
    const { state, clock, stopping } = this.#ports
    const deadline = clock.monotonic() + 2 * renewalLeaseMs
    while (!stopping.aborted && clock.monotonic() < deadline) {
      const askedAt = clock.monotonic()
      const result = await state.propose('claim', claim).catch((error: unknown) => {
        if (this.#usesClientCredentials) return 'unshared' as const
        throw error
      })
      // A process that was paused may have outlived its lease.
      if (result !== 'busy' && clock.monotonic() - askedAt < renewalLeaseMs / 2) return result
      for (let polls = 0; polls < 40 && state.tables.leases.has(claim.key); polls += 1)
        await pause(50, { clock, signal: stopping })
    }
    throw new OperatingError('timeout', 'another node is still refreshing the token')
  }

  /** Retries until the node stops, because the new refresh token exists only here. */
  async #save(claim: TokenRefreshClaim, grant: Grant): Promise<void> {
    const { state, sealer, clock, stopping } = this.#ports
    do {
      try {
        await state.propose('settle', { ...claim, sealed: await sealGrant(sealer, claim.key, grant) })
        return
      } catch {
        await pause(500, { clock, signal: stopping })
      }
    } while (!stopping.aborted)
  }
}

export type TokenPorts = {
  readonly state: ModuleHandle<typeof credentialsState>
  readonly sealer: Sealer
  readonly clock: Clock
  readonly stopping: AbortSignal
  readonly renew: (previous: Grant | undefined) => Promise<Grant>
  readonly report: (result: 'refreshed' | 'failed' | 'login-required', error?: unknown) => void
  /** Receives the `WWW-Authenticate` header of a refusal. */
  readonly challenged?: (header: string) => void
  /** Marks work that a stopping node should finish. */
  readonly track: <Result>(work: Promise<Result>) => Promise<Result>
}

const refreshAheadMs = 60_000
/** The pause after a failed refresh, and between refreshes that a 401 forces. */
const retryMs = 5000
