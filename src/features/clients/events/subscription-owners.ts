/**
 * Keeps callers from sharing one subscription at a server that cannot tell them apart.
 *
 * A server identifies a poll by principal, event name and arguments, and a webhook by those and its URL. Callers who
 * share a process or a credential are one principal to it. Unless the event type has replay (polls return a cursor, so
 * each caller has its own position), each poll then consumes events that the other caller never sees. One caller could
 * also replace or remove the other's webhook.
 *
 * So such a subscription belongs to its first caller until it lapses or that caller's key ends, and others are refused.
 * The executing node keeps the owners in memory, which suffices for a process of its own. Every node reaches the same
 * subscriptions of an HTTP server, so there the node also commits a claim before it sends a request. It renews the
 * claim in the background, and releases it if the event type turns out to have replay.
 */
import { credentialKeyOf, type RevocationListener } from '../../../model/identity/caller.ts'
import { callerHeaders } from '../../../model/identity/caller-headers.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import type { ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { Budget } from '../../../std/budget.ts'
import type { Clock } from '../../../std/clock.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { isObject } from '../../../std/is-object.ts'
import { normalizedJson } from '../../../std/json/json-normalize.ts'
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import type { Stage } from '../../../std/stage.ts'
import { eventCodes, eventMethods, isLeaseMethod } from '../../../mcp/protocol/events.ts'
import { parseObject, rpcCodes, rpcError } from '../../../mcp/protocol/json-rpc.ts'
import { resultOutline } from '../../../mcp/protocol/results.ts'
import type { Call, Outcome } from '../../../mcp/calls/call.ts'
import type { Execute } from '../../../mcp/calls/stages.ts'
import { subscriptionsMax, type ClaimResult, type subscriptionsState } from './state.ts'

type Subscription = {
  readonly key: string
  readonly owner: string
  /** The server answers polls with a cursor, so each caller has its own position. Null before the first result. */
  hasReplay: boolean | null
  /** Monotonic time. */
  lapsesAt: number
  /** The owner's replicated claim lasts at least until this monotonic time, unless it is released. */
  claimedUntil: number
  isRenewing: boolean
  /** Its first request, while that is in flight. */
  opening: Promise<unknown> | null
}

type Claims = ModuleHandle<typeof subscriptionsState>
type Refusal = Exclude<ClaimResult, 'claimed'> | 'uncommitted'

/** A claim outlasts its subscription by this long, so that few polls have to renew it. */
const renewalMs = 120_000
/** The official SDK forgets a poll's position after five minutes. */
const keptMinMs = 360_000
const keptMaxMs = 86_400_000

export class SubscriptionOwners {
  readonly #definitionOf: (server: ServerName) => ConfiguredServer | null | undefined
  readonly #clock: Pick<Clock, 'monotonic' | 'now'>
  readonly #claims: Claims
  readonly #subscriptions = new Map<string, Subscription>()
  readonly #slots = new Budget(subscriptionsMax)

  constructor(
    definitionOf: (server: ServerName) => ConfiguredServer | null | undefined,
    clock: Pick<Clock, 'monotonic' | 'now'>,
    claims: Claims,
  ) {
    this.#claims = claims
    this.#definitionOf = definitionOf
    this.#clock = clock
  }

  readonly keepApart: Stage<Execute> = (next) => (call, listener, cancelled) =>
    isLeaseMethod(call.method) ? this.#send(next, call, listener, cancelled) : next(call, listener, cancelled)

  readonly releaseEnded: RevocationListener = async (hasEnded) => {
    for (const { key, owner } of this.#subscriptions.values()) if (hasEnded(owner)) this.#forget(key, owner)
    const { claims } = this.#claims.tables
    for (const key of claims.keys()) {
      const owner = claims.get(key)?.owner
      if (owner !== undefined && hasEnded(owner))
        await this.#claims.propose('release', { key, owner, hasFailed: false })
    }
  }

  async #send(next: Execute, ...request: Parameters<Execute>): Promise<Outcome> {
    const [call] = request
    const caller = credentialKeyOf(call.context)
    const server = this.#definitionOf(call.server)
    if (caller === null || (server && tellsCallersApart(server, call))) return next(...request)
    if (jsonScalarAt(call.params, 'name') === undefined) return next(...request)
    const key = keyOf(call)
    if (key === undefined) return refusal(rpcCodes.invalidParams, 'the arguments of the subscription are too large')
    let known = this.#find(key)
    while (known?.opening) {
      await known.opening
      known = this.#find(key)
    }
    const send = (): Promise<Outcome> => next(...request)
    if (known === undefined) return this.#open(key, caller, call, send)
    if (known.owner !== caller && !known.hasReplay)
      return refusalFor(call, known.hasReplay === null ? 'undecided' : 'taken')
    return this.#use(known, call, send)
  }

  #open(key: string, owner: string, call: Call, send: () => Promise<Outcome>): Promise<Outcome> | Outcome {
    if (!this.#slots.admits(owner)) for (const each of this.#subscriptions.keys()) this.#find(each)
    if (!this.#slots.admits(owner)) return refusalFor(call, 'full')
    const subscription: Subscription = {
      key,
      owner,
      hasReplay: null,
      lapsesAt: -Infinity,
      claimedUntil: -Infinity,
      isRenewing: false,
      opening: null,
    }
    this.#subscriptions.set(key, subscription)
    this.#slots.charge(owner)
    const opening = this.#use(subscription, call, send).finally(() => (subscription.opening = null))
    subscription.opening = opening
    return opening
  }

  /** Sends a request. If the subscription needs a replicated claim, this commits it first and updates it afterwards. */
  async #use(subscription: Subscription, call: Call, send: () => Promise<Outcome>): Promise<Outcome> {
    const { key, owner, hasReplay } = subscription
    const { claims } = this.#claims.tables
    const isReplicated = this.#definitionOf(call.server)?.link.kind !== 'stdio'
    // The server renews the subscription even if its response is lost.
    subscription.lapsesAt = Math.max(subscription.lapsesAt, this.#clock.monotonic() + keptMinMs)
    const isClaimed = claims.get(key)?.owner === owner && subscription.claimedUntil > this.#clock.monotonic()
    if (isReplicated && !hasReplay && !isClaimed) {
      const result = await this.#claim(subscription)
      if (result !== 'claimed') {
        subscription.lapsesAt = -Infinity
        return refusalFor(call, result)
      }
    }
    const outcome = this.#record(subscription, call, await send())
    const hasFailed = subscription.hasReplay === null && ['error', 'rejected', 'not-sent'].includes(outcome.kind)
    if (hasFailed) subscription.lapsesAt = -Infinity
    if (isReplicated && claims.get(key)?.owner === owner) await this.#updateClaim(subscription, hasFailed)
    return outcome
  }

  /** A claim that cannot be updated lapses by itself. The caller gets its outcome regardless. */
  async #updateClaim(subscription: Subscription, hasFailed: boolean): Promise<void> {
    const { key, owner, hasReplay, lapsesAt } = subscription
    if (hasReplay === true || lapsesAt === -Infinity) {
      await this.#claims.propose('release', { key, owner, hasFailed }).catch(asUncommitted)
    } else if (hasReplay === false && this.#claims.tables.claims.get(key)?.isConfirmed === false) {
      await this.#claim(subscription)
    } else if (subscription.claimedUntil < lapsesAt && !subscription.isRenewing) {
      subscription.isRenewing = true
      void this.#claim(subscription).finally(() => (subscription.isRenewing = false))
    }
  }

  async #claim(subscription: Subscription): Promise<'claimed' | Refusal> {
    const { key, owner, hasReplay, lapsesAt } = subscription
    const { claims } = this.#claims.tables
    if (!claims.has(key) && !claims.usage.records.admits(owner, 1, subscriptionsMax)) return 'full'
    const until = lapsesAt + renewalMs
    const request = { key, owner, isConfirmed: hasReplay === false, forMs: Math.ceil(until - this.#clock.monotonic()) }
    const result = await this.#claims.propose('claim', request).catch(asUncommitted)
    if (result === 'claimed') subscription.claimedUntil = until
    return result
  }

  #record(subscription: Subscription, { method }: Call, outcome: Outcome): Outcome {
    if (outcome.kind !== 'result') return outcome
    const read = (member: string): unknown => jsonScalarAt(resultOutline(outcome), member)
    const keepFor = (ms: number): void => {
      subscription.lapsesAt = this.#clock.monotonic() + Math.min(Math.max(ms, keptMinMs), keptMaxMs)
    }
    subscription.hasReplay = method === eventMethods.poll && typeof read('cursor') === 'string'
    if (method === eventMethods.unsubscribe) subscription.lapsesAt = -Infinity
    else if (method === eventMethods.subscribe)
      keepFor((Date.parse(String(read('refreshBefore'))) || Infinity) - this.#clock.now())
    else keepFor(3 * (Number(read('nextPollMs')) || 0))
    return outcome
  }

  /** Forgets the subscription if it has lapsed. */
  #find(key: string): Subscription | undefined {
    const known = this.#subscriptions.get(key)
    if (known === undefined || known.opening !== null || known.lapsesAt > this.#clock.monotonic()) return known
    this.#forget(key, known.owner)
    return undefined
  }

  #forget(key: string, owner: string): void {
    this.#subscriptions.delete(key)
    this.#slots.release(owner)
  }
}

/** `identityHeaders` do not count: the official SDK ignores them unless the server is written to read them. */
function tellsCallersApart(server: ConfiguredServer, { forwardedHeaders }: Call): boolean {
  const sharing = sharingOf(server)
  if (sharing.isPersonal) return true
  if (sharing.transport === 'stdio') return sharing.keepsUserState || sharing.keepsSessionState
  return callerHeaders(server, null, forwardedHeaders)?.['authorization'] !== undefined
}

function asUncommitted(error: unknown): 'uncommitted' {
  if (error instanceof OperatingError) return 'uncommitted'
  throw error
}

/** The params are parsed as a server parses them, so that `1.0` and `1` give one key. */
function keyOf({ server, method, params }: Call): string | undefined {
  const parsed = parseObject(params)
  if (parsed === undefined) return undefined
  const { name, arguments: args, delivery } = parsed
  const url = method === eventMethods.poll ? null : [isObject(delivery) && delivery['url']]
  return sha256Hex(normalizedJson(JSON.stringify([server, name, args ?? {}, url])))
}

/** A client stops after an error code of the MCP events extension, and retries after any other code. */
function refusalFor(call: Call, reason: Refusal): Outcome {
  switch (reason) {
    case 'taken':
      return inUse(call)
    case 'undecided':
      return refusal(rpcCodes.unavailable, 'another caller is opening the same subscription; retry later')
    case 'uncommitted':
      return refusal(
        rpcCodes.unavailable,
        'the cluster could not record who owns this subscription; retry when it has a leader, or use push delivery',
      )
    case 'full': {
      const message = `your share of the ${subscriptionsMax} polled and webhook subscriptions is used up; let some lapse, or use push delivery`
      return refusal(eventCodes.resourceExhausted, message, { limit: 'subscriptions' })
    }
  }
}

function inUse({ server, method }: Call): Outcome {
  const remedy =
    method === eventMethods.poll
      ? 'use push delivery, or give each user their own process or account'
      : 'use a webhook URL of your own'
  const message = `another caller has the same subscription, and server ${server} cannot tell the two of you apart; ${remedy}`
  return refusal(eventCodes.resourceExhausted, message, { limit: 'sharedSubscription' })
}

function refusal(...error: Parameters<typeof rpcError>): Outcome {
  return { kind: 'error', error: rpcError(...error) }
}
