/**
 * Limits the work of an expression. Each piece of work is charged to a budget, in "operations", and the expression
 * fails when the budget runs out. One operation stands for about 200 ns of work or 50 bytes of memory.
 */

/** An expression is invalid, or a value is unusable. The message is meant for the expression's author. */
export class ValueError extends Error {}

/** What `fail(message)` throws. Its message is the author's own, and gets no prefix. */
export class DeliberateFailure extends ValueError {}

export const costMax = 2_000_000

/** Copying or comparing is much cheaper than evaluating a node, so it is charged in fractions of an operation. */
export const costPerCharacter = 1 / 64
export const costPerElement = 1 / 4

/** What the feature that evaluates an expression provides. `now()` and `signalUrl()` fail if their member is absent. */
export type Host = {
  /** Unix milliseconds. */
  readonly now?: () => number
  /** Throws ValueError. */
  readonly signalUrl?: (step: string) => string
  /** Returns the text that an error may show for an excerpt of a value. If absent or null, errors show only types. */
  readonly reveal?: (excerpt: string) => string | null
  /** A null that is inserted into a text is an error, instead of the word "null". */
  readonly refusesNull?: boolean | undefined
}

/** The work that one or several expressions may still do. */
export class CostBudget {
  readonly host: Host
  /** The value of the node that was evaluated last, for the error of a field access. */
  latestValue: unknown
  /** The base64 texts that bytes have become in JSON. */
  encodedBytes: string[] | undefined
  readonly #max: number
  #left: number
  #paid: Map<unknown, unknown> | undefined

  constructor(max = costMax, host: Host = {}) {
    this.host = host
    this.#max = max
    this.#left = max
  }

  get spent(): number {
    return this.#max - Math.max(0, this.#left)
  }

  get isExhausted(): boolean {
    return this.#left < 0
  }

  /** Call it before the work. Throws ValueError. */
  charge(cost: number): void {
    this.#left -= cost
    if (this.#left < 0) throw new ValueError(`exceeded the cost limit of ${this.#max} operations`)
  }

  /** Resets the budget to its maximum. The values that `once` has cached stay. */
  renew(): void {
    this.#left = this.#max
  }

  /** Runs `build`, which charges for itself, once per key. A loop thus pays once for a pattern or a time zone. */
  once<Value>(key: unknown, build: () => Value): Value {
    const paid = (this.#paid ??= new Map())
    if (!paid.has(key)) paid.set(key, build())
    return paid.get(key) as Value
  }
}
