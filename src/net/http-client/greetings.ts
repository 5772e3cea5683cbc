/**
 * Holds requests until there is a connection that the server is known to read.
 *
 * The kernel completes a connection before the server accepts it. A request that is written at once can therefore lie
 * unread in an overloaded server's backlog, and its sender cannot tell it from one that has started. So a new
 * connection first carries a harmless request, the greeting. The real request stays here meanwhile, where it costs the
 * server nothing and can be withdrawn. It takes the first connection that becomes idle, new or old.
 *
 * Few greetings are under way at first, and each quick answer allows one more. So a burst soon has its connections,
 * while a slow server gets another one only when it has begun to answer on those that it has. A distant server must not
 * look slow, so it has longer to answer. Each of its answers allows several more greetings, because every further round
 * trip to it takes long.
 */
import { clientError } from './client-error.ts'
import type { UnsentRequest } from './direct-connection.ts'
import type { Greeting } from './sender.ts'

type HeldRequest = UnsentRequest & { readonly greeting: Greeting }

/** Sends a request on a new connection. Returns null if that has already failed. */
type Open = (request: UnsentRequest) => { readonly isClosed: boolean; close(error: Error): void } | null

const lateMs = 500
/** The part of a round trip beyond this counts as load on the server, and not as distance. */
const roundTripMaxMs = 1000
/** A quick answer allows one more greeting, and a further one for every 200 ms of the round trip. */
const roundTripPerGreetingMs = 200
/** Two, because one greeting may have reached a frozen server behind a proxy. */
const windowMin = 2
const greetingMaxMs = 30_000

export class Greetings {
  readonly #open: Open
  readonly #awaitedHeads: () => number
  #isServerSlow = false
  #recheck: NodeJS.Timeout | undefined
  #unanswered = 0
  /** How many greetings may be unanswered. */
  #window = windowMin
  #held: HeldRequest[] = []

  /** `awaitedHeads` counts the connections whose response has not begun, also those of greetings. */
  constructor(open: Open, awaitedHeads: () => number) {
    this.#awaitedHeads = awaitedHeads
    this.#open = open
  }

  hold(held: HeldRequest): void {
    if (this.#held.push(held) === 1) this.#window = windowMin
    this.#greetAsNeeded()
  }

  /** Removes and returns the request that has waited longest. */
  take(): UnsentRequest | undefined {
    this.#dropWithdrawn()
    return this.#held.shift()
  }

  failAll(error: Error): void {
    for (const { handler } of this.#held.splice(0)) handler.onResponseError(null, error)
  }

  #dropWithdrawn(): void {
    const withdrawn = this.#held.filter(({ greeting }) => !greeting.isWanted())
    if (withdrawn.length === 0) return
    this.#held = this.#held.filter(({ greeting }) => greeting.isWanted())
    for (const { handler } of withdrawn) handler.onResponseError(null, clientError('client closed'))
  }

  /** The greeting of a withdrawn request keeps its place in the backlog, and serves a later one. */
  #greetAsNeeded(): void {
    clearTimeout(this.#recheck)
    this.#dropWithdrawn()
    while (this.#unanswered < this.#window) {
      const next = this.#held[this.#unanswered]
      if (next === undefined) return
      if (this.#isServerSlow && this.#awaitedHeads() >= windowMin) {
        this.#recheck = setTimeout(() => this.#greetAsNeeded(), 2 * lateMs).unref()
        return
      }
      this.#greet(next)
    }
  }

  #greet({ outgoing: { origin }, greeting: { path, roundTripMs = 0 } }: HeldRequest): void {
    const distanceMs = Math.min(roundTripMs, roundTripMaxMs)
    const growth = 1 + Math.floor(distanceMs / roundTripPerGreetingMs)
    this.#unanswered += 1
    let sentAtMs: number | undefined
    let isOverdue = false
    let connection: ReturnType<Open> = null
    const timer = setTimeout(() => {
      isOverdue = true
      connection?.close(clientError('response timeout'))
    }, greetingMaxMs)
    const end = (error?: Error): void => {
      clearTimeout(timer)
      this.#unanswered -= 1
      if (sentAtMs === undefined) return this.failAll(error ?? clientError('connection closed'))
      // A tunnel needs one more round trip for its own connection.
      this.#isServerSlow = performance.now() - sentAtMs > lateMs + 2 * distanceMs
      this.#window = this.#isServerSlow ? windowMin : this.#window + growth
      // Some proxies keep no connection alive, or drop paths that they do not know. They must still get the request.
      const isClosedByServer = connection?.isClosed === true && !isOverdue
      const request = isClosedByServer ? this.take() : undefined
      if (request !== undefined) this.#open(request)
      this.#greetAsNeeded()
    }
    connection = this.#open({
      outgoing: { origin, path, method: 'GET', headers: {}, body: null },
      handler: {
        onRequestStart: () => void (sentAtMs = performance.now()),
        onResponseStart: () => undefined,
        onResponseData: () => undefined,
        // Only afterwards does the connection show whether the response has closed it.
        onResponseEnd: () => queueMicrotask(end),
        onResponseError: (_controller, error) => end(error),
      },
    })
  }
}
