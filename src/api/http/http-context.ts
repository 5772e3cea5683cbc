import type { RequestContext } from '../../model/identity/principal.ts'
import type { OperationContext } from '../../operations/operation.ts'

/**
 * The context on the single-key fast path. It reads its limits on demand, so that no request pays for an unused signal.
 */
export class HttpContext implements OperationContext {
  readonly via = 'http'
  readonly request: RequestContext
  readonly idempotencyKey: string | null
  readonly progress = ignoreProgress
  readonly #limits: Limits

  constructor(request: RequestContext, idempotencyKey: string | null, limits: Limits) {
    this.request = request
    this.idempotencyKey = idempotencyKey
    this.#limits = limits
  }

  get timeoutMs(): number {
    return this.#limits.timeoutMs
  }

  get signal(): AbortSignal {
    return this.#limits.signal
  }
}

export type Limits = Pick<OperationContext, 'timeoutMs' | 'signal'>

function ignoreProgress(): void {}
