/**
 * Keeps callers from sharing one subscription at a server that cannot tell them apart.
 *
 * A server identifies a poll by principal, event name and arguments, and a webhook by those and its URL. Callers who
 * share a process or a credential are one principal to it. If the event type has no replay, each poll then consumes
 * events that the other caller never sees. One caller could also replace or remove the other's webhook.
 *
 * So such a subscription belongs to its first caller until it lapses, and others are refused. Routing sends these
 * requests to one node (`subscriptionAffinity`), which keeps the owners in memory.
 */
import { credentialKeyOf } from '../../model/caller.ts'
import { forwardsAuthorization } from '../../model/caller-headers.ts'
import type { ConfiguredServer } from '../../model/configured-server.ts'
import { isPersonal } from '../../model/credential-references.ts'
import type { ServerName } from '../../model/ids.ts'
import { Budget } from '../../std/budget.ts'
import type { Clock } from '../../std/clock.ts'
import { sha256Hex } from '../../std/hash.ts'
import { isObject } from '../../std/is-object.ts'
import { normalizedJson } from '../../std/json-normalize.ts'
import { jsonScalarAt } from '../../std/json-text.ts'
import type { Stage } from '../../std/stage.ts'
import { eventCodes, eventMethods, isLeaseMethod } from '../protocol/events.ts'
import { parseObject, rpcCodes, rpcError } from '../protocol/json-rpc.ts'
import { resultOutline } from '../protocol/results.ts'
import type { Call, Outcome } from './call.ts'
import type { Execute } from './stages.ts'

type Subscription = {
  readonly owner: string
  /** The server answers polls with a cursor. Each caller then has its own position, so anyone may poll. */
  hasReplay: boolean
  /** Monotonic time. */
  lapsesAt: number
  /** Its first request, while that is in flight. */
  opening: Promise<unknown> | null
}

const subscriptionsMax = 10_000
/** The official SDK forgets a poll's position after five minutes. */
const keptMinMs = 360_000
const keptMaxMs = 86_400_000

export class SubscriptionOwners {
  readonly #definitionOf: (server: ServerName) => ConfiguredServer | null | undefined
  readonly #clock: Pick<Clock, 'monotonic' | 'now'>
  readonly #subscriptions = new Map<string, Subscription>()
  readonly #slots = new Budget(subscriptionsMax)

  constructor(
    definitionOf: (server: ServerName) => ConfiguredServer | null | undefined,
    clock: Pick<Clock, 'monotonic' | 'now'>,
  ) {
    this.#definitionOf = definitionOf
    this.#clock = clock
  }

  readonly keepApart: Stage<Execute> = (next) => (call, listener, cancelled) =>
    isLeaseMethod(call.method) ? this.#send(next, call, listener, cancelled) : next(call, listener, cancelled)

  async #send(next: Execute, ...request: Parameters<Execute>): Promise<Outcome> {
    const [call] = request
    const caller = credentialKeyOf(call.context)
    const server = this.#definitionOf(call.server)
    if (caller === null || (server && tellsCallersApart(server))) return next(...request)
    if (jsonScalarAt(call.params, 'name') === undefined) return next(...request)
    const key = keyOf(call)
    if (key === undefined) return refusal(rpcCodes.invalidParams, 'the arguments of the subscription are too large')
    let known = this.#find(key)
    while (known?.opening) {
      await known.opening
      known = this.#find(key)
    }
    if (known === undefined) return this.#open(key, caller, call, () => next(...request))
    if (known.owner !== caller && !known.hasReplay) return inUse(call)
    // The server renews the subscription even if its response is lost.
    known.lapsesAt = Math.max(known.lapsesAt, this.#clock.monotonic() + keptMinMs)
    return this.#record(known, call, await next(...request))
  }

  #open(key: string, owner: string, call: Call, send: () => Promise<Outcome>): Promise<Outcome> | Outcome {
    if (!this.#slots.admits(owner)) for (const each of this.#subscriptions.keys()) this.#find(each)
    if (!this.#slots.admits(owner)) {
      const message = `a node tracks up to ${subscriptionsMax} polled and webhook subscriptions, and ${this.#slots.heldBy(owner)} are yours; let some lapse, or use push delivery`
      return refusal(eventCodes.resourceExhausted, message, { limit: 'subscriptions' })
    }
    const lapsesAt = this.#clock.monotonic() + keptMinMs
    const subscription: Subscription = { owner, hasReplay: false, lapsesAt, opening: null }
    this.#subscriptions.set(key, subscription)
    this.#slots.charge(owner)
    const opening = send()
      .then((outcome) => {
        if (['error', 'rejected', 'not-sent'].includes(outcome.kind)) subscription.lapsesAt = -Infinity
        return this.#record(subscription, call, outcome)
      })
      .finally(() => (subscription.opening = null))
    subscription.opening = opening
    return opening
  }

  #record(subscription: Subscription, { method }: Call, outcome: Outcome): Outcome {
    if (outcome.kind !== 'result') return outcome
    const read = (member: string): unknown => jsonScalarAt(resultOutline(outcome), member)
    const keepFor = (ms: number): void => {
      subscription.lapsesAt = this.#clock.monotonic() + Math.min(Math.max(ms, keptMinMs), keptMaxMs)
    }
    if (method === eventMethods.unsubscribe) subscription.lapsesAt = -Infinity
    else if (method === eventMethods.subscribe)
      keepFor((Date.parse(String(read('refreshBefore'))) || Infinity) - this.#clock.now())
    else {
      subscription.hasReplay = typeof read('cursor') === 'string'
      keepFor(3 * (Number(read('nextPollMs')) || 0))
    }
    return outcome
  }

  /** Forgets the subscription if it has lapsed. */
  #find(key: string): Subscription | undefined {
    const known = this.#subscriptions.get(key)
    if (known === undefined || known.opening !== null || known.lapsesAt > this.#clock.monotonic()) return known
    this.#subscriptions.delete(key)
    this.#slots.release(known.owner)
    return undefined
  }
}

function tellsCallersApart(server: ConfiguredServer): boolean {
  if (isPersonal(server)) return true
  if (server.link.kind === 'stdio') return server.isolation === 'principal' || server.isolation === 'session'
  return (
    forwardsAuthorization(server.forwardHeaders) || Object.values(server.identityHeaders ?? {}).includes('principal')
  )
}

/** The params are parsed as a server parses them, so that `1.0` and `1` give one key. */
function keyOf({ server, method, params }: Call): string | undefined {
  const parsed = parseObject(params)
  if (parsed === undefined) return undefined
  const { name, arguments: args, delivery } = parsed
  const url = method === eventMethods.poll ? null : [isObject(delivery) && delivery['url']]
  return sha256Hex(normalizedJson(JSON.stringify([server, name, args ?? {}, url])))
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
