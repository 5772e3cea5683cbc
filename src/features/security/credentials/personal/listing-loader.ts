/**
 * A personal server is called with each user's own credentials, and may list other tools for each. A user's listing is
 * known only after connecting as that user. This file opens such connections when a listing is missing, or dates from
 * an earlier start of the server.
 */
import { isFailure } from '../../../../mcp/calls/attempts.ts'
import type { Call, Calls, Outcome } from '../../../../mcp/calls/call.ts'
import { ignoreRefusal } from '../../../../mcp/calls/ignore-refusal.ts'
import type { Catalog } from '../../../../mcp/routing/catalog.ts'
import { instanceOf } from '../../../../mcp/routing/personal-servers.ts'
import { isPersonal } from '../../../../model/server/credential-references.ts'
import type { CallId, ServerName } from '../../../../model/ids.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import type { ServerPolicy } from '../../../../model/server/server-policy.ts'
import type { Clock } from '../../../../std/clock.ts'
import { ExpiringMap } from '../../../../std/expiring-map.ts'
import { jsonScalarAt, toJsonText } from '../../../../std/json/json-text.ts'
import { pause } from '../../../../std/pause.ts'
import { within } from '../../../../std/within.ts'
import type { Registry } from '../../../servers/registry/registry.ts'
import { hasSubjectToken } from '../../identity/subject-token.ts'
import type { PersonalCredentials } from './personal-credentials.ts'
import type { OwnListings } from '../../../clients/listings/own-listings.ts'

export class ListingLoader {
  readonly #ports: LoaderPorts
  /**
   * Recent attempts, keyed by everything that decides their result. So a server that fails delays a list only once in
   * `retryMs`.
   */
  readonly #attempts: ExpiringMap<string, Promise<OperatingError | null>>
  #servers: readonly ServerPolicy[] | null = null

  constructor(ports: LoaderPorts) {
    this.#ports = ports
    this.#attempts = new ExpiringMap({ clock: ports.clock, max: attemptsMax, keptMs: retryMs })
    ports.registry.onChange(() => (this.#servers = null))
  }

  /** The enabled personal servers. */
  get servers(): readonly ServerPolicy[] {
    return (this.#servers ??= [...this.#ports.registry.entries.values()].flatMap(({ policy, disabled }) =>
      isPersonal(policy) && !disabled ? [policy] : [],
    ))
  }

  /**
   * Loads the caller's missing listings. Resolves when they have reached this node, or after `waitMs`. A later arrival
   * is announced. For a server that the request does not name, listings from an earlier start are good enough.
   *
   * It never rejects. The result is null, unless a named server has never listed its tools for the caller and has no
   * capacity to do so now. It is then that server's error.
   */
  async load(
    context: RequestContext,
    isNamed: (server: ServerName) => boolean = () => true,
  ): Promise<OperatingError | null> {
    const { personal, runningInstances, mayUse, catalogOf } = this.#ports
    const account = this.servers.length === 0 ? null : personal.owners.accountOf(context.principal)
    if (account === null) return null
    const { offers } = personal.state.tables
    const attempts = this.servers.flatMap((server) => {
      const { name } = server
      const instances = runningInstances(name)
      if (instances.length === 0 || instances.includes(offers.get(`${account}/${name}`)?.instance ?? '')) return []
      if (offers.has(`${account}/${name}`) && !isNamed(name) && catalogOf(context).all.naming === 'always') return []
      const versions = this.#credentialVersions(server, account, context)
      if (versions === null || !mayUse(context, name)) return []
      const attempt = this.#attempt(JSON.stringify([account, instances, versions]), name, context)
      return [attempt.then((refusal) => (isNamed(name) && !offers.has(`${account}/${name}`) ? refusal : null))]
    })
    return (await Promise.all(attempts)).find((refusal) => refusal !== null) ?? null
  }

  /** Whether the caller has connected to this personal server, but this node does not know what it lists. */
  isUnlisted(server: ServerName, context: RequestContext): boolean {
    const policy = this.servers.find(({ name }) => name === server)
    const account = policy && this.#ports.personal.owners.accountOf(context.principal)
    if (!policy || !account || this.#credentialVersions(policy, account, context) === null) return false
    return this.lacks({ server, context, timeoutMs: null })
  }

  /**
   * Whether the server is personal, and this node lacks the caller's listings or has them only from an earlier start.
   * During an update, an earlier start may still be the one that is `serving` the caller.
   */
  lacks(call: Subject, serving?: unknown): boolean {
    const { server, context } = call
    const { personal, runningInstances, catalogOf } = this.#ports
    if (!this.servers.some(({ name }) => name === server)) return this.#ports.own.lacks(call)
    // Only the caller's own listings have an empty instance.
    if (instanceOf(catalogOf(context).servers.get(server)?.initialize) !== '') return true
    const stored = personal.state.tables.offers.get(`${personal.owners.accountOf(context?.principal)}/${server}`)
    const instances = runningInstances(server)
    return instances.length > 0 && ![...instances, serving].includes(stored?.instance ?? '')
  }

  /** Loads the listings for a call that must not run without them. Resolves to that call's refusal, or to null. */
  async require(call: Subject, cancelled: AbortSignal, isRepeat = false): Promise<Outcome | null> {
    if (this.#ports.own.lacks(call)) return this.#ports.own.require(call, cancelled)
    const timeoutMs = call.timeoutMs ?? this.servers.find(({ name }) => name === call.server)?.timeoutMs ?? null
    const outcome = await this.#fetch({ ...call, timeoutMs }, cancelled)
    if (cancelled.aborted) return { kind: 'cancelled' }
    if (!this.lacks(call, outcome.kind === 'result' && jsonScalarAt(outcome.result, 'instance'))) return null
    if (outcome.kind === 'rejected' || outcome.kind === 'not-sent') return outcome
    if (outcome.kind === 'result' && !isRepeat) {
      // The leader may have been changing, or a canary version may have stored its listings just after the one that
      // answered.
      await pause(repeatAfterMs, { clock: this.#ports.clock, signal: cancelled })
      return cancelled.aborted ? { kind: 'cancelled' } : this.require(call, cancelled, true)
    }
    const message = `policies need your tool list of server ${call.server}, which has not reached this node; the call did not run, so try again`
    const error = new OperatingError('server-unavailable', message, { retry: 'after', retryAfterMs: catchUpMs })
    return { kind: 'rejected', error }
  }

  /** Null if the caller lacks a credential that the server needs. */
  #credentialVersions(
    { name, credentials: use }: ServerPolicy,
    account: string,
    context: RequestContext,
  ): unknown[] | null {
    const { credentials, logins } = this.#ports.personal.state.tables
    if (use?.hasTokenExchange && !hasSubjectToken(context)) return null
    const needed = [
      ...(use?.personal ?? []).map((each) => credentials.get(`${account}/${each}`)),
      ...(use?.hasPersonalLogin ? [logins.get(`${account}/${name}`)] : []),
    ]
    if (needed.includes(undefined)) return null
    return needed.map((each) => (typeof each === 'object' ? [each.version, each.recipients] : each))
  }

  #attempt(key: string, server: ServerName, context: RequestContext): Promise<OperatingError | null> {
    const { clock } = this.#ports
    const known = this.#attempts.get(key)
    if (known !== undefined) return known
    const cancelled = new AbortController()
    const attempt = within(this.#fetch({ server, context, timeoutMs: null }, cancelled.signal), {
      clock,
      ms: waitMs,
      cancelled: cancelled.signal,
    }).then((outcome) => {
      if (outcome === 'late' || !isFailure(outcome) || outcome.error.code !== 'overloaded') return null
      // A refusal for lack of capacity cost no wait, and may be over in a moment.
      this.#attempts.delete(key)
      return outcome.error
    })
    this.#attempts.set(key, attempt)
    return attempt
  }

  async #fetch({ server, context, timeoutMs }: Subject, cancelled: AbortSignal): Promise<Outcome> {
    const { calls, nextCallId, personal } = this.#ports
    const call = {
      id: nextCallId(),
      server,
      method: 'ping',
      params: toJsonText({}),
      timeoutMs,
      origin: null,
      ...(context && { context }),
    }
    const outcome = await calls.call(call, { onEvent: () => undefined, cancelled, left: null })
    await ignoreRefusal(personal.state.barrier(catchUpMs))
    return outcome
  }
}

type Subject = Pick<Call, 'server' | 'context' | 'timeoutMs'>

export type LoaderPorts = {
  readonly own: Pick<OwnListings, 'lacks' | 'require'>
  readonly catalogOf: (context: RequestContext | undefined) => Catalog
  readonly personal: Pick<PersonalCredentials, 'state' | 'owners'>
  readonly registry: Pick<Registry, 'entries' | 'onChange'>
  readonly runningInstances: (server: string) => readonly string[]
  readonly mayUse: (context: RequestContext, server: ServerName) => boolean
  readonly calls: Calls
  readonly nextCallId: () => CallId
  readonly clock: Clock
}

const waitMs = 10_000
const attemptsMax = 10_000
const retryMs = 30_000
const catchUpMs = 1000
const repeatAfterMs = 100
