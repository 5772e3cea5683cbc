import { callerKeys } from '../../../model/identity/caller.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { Clock } from '../../../std/clock.ts'
import { normalizedJson } from '../../../std/json/json-normalize.ts'
import { inputTimeoutMs, type Continuation } from '../../calls/stateless.ts'
import { textAt } from '../../protocol/modern.ts'
import type { Exchange } from './exchange.ts'
import type { TransientSealer } from '../shared/gateway-options.ts'
import { wholeParams } from '../../calls/large-params.ts'

/**
 * Seals routing state into the `requestState` and `taskId` that clients hold, so that any node can continue without
 * shared state. Both are bound to the principal. A `requestState` is also bound to its request, and expires.
 *
 * An extension's result has rules of its own: an upload takes long, and its retry may name the file in an argument. So
 * that state is bound to the tool but not to the arguments, which the server checks against its own state.
 */
export class Tickets {
  readonly #sealer: TransientSealer
  readonly #clock: Pick<Clock, 'now'>

  constructor(sealer: TransientSealer, clock: Pick<Clock, 'now'>) {
    this.#sealer = sealer
    this.#clock = clock
  }

  sealState(holder: Holder, ticket: Ticket, kind: StateKind = 'input'): string {
    const expiresAt = this.#clock.now() + (kind === 'input' ? inputTimeoutMs : extensionTimeoutMs)
    return this.#sealer.sealTransient(JSON.stringify({ ...ticket, expiresAt }), stateContext(holder, kind))
  }

  openState(holder: Holder, sealed: string): Ticket | 'invalid' | 'expired' {
    const text =
      this.#sealer.openTransient(sealed, stateContext(holder, 'input')) ??
      this.#sealer.openTransient(sealed, stateContext(holder, 'extension'))
    if (text === null) return 'invalid'
    const { expiresAt, ...ticket } = JSON.parse(text) as Ticket & { expiresAt: number }
    return expiresAt < this.#clock.now() ? 'expired' : ticket
  }

  sealTask(holder: Holder, ticket: Ticket): string {
    return this.#sealer.sealTransient(JSON.stringify(ticket), taskContext(holder))
  }

  openTask(holder: Holder, sealed: string): Ticket | null {
    return JSON.parse(this.#sealer.openTransient(sealed, taskContext(holder)) ?? 'null') as Ticket | null
  }
}

export type Ticket = Continuation & {
  readonly server: ServerName
  /** The server's own `requestState` or `taskId`. */
  readonly own?: string | undefined
  /** The inputs are URL elicitations that a legacy server demanded with an error. */
  readonly awaitsUrls?: boolean
}

type Holder = Pick<Exchange, 'request' | 'scope' | 'context'>
type StateKind = 'input' | 'extension'

const extensionTimeoutMs = 86_400_000

function stateContext({ request, scope, context }: Holder, kind: StateKind): string {
  const { method, name } = request
  const args = kind === 'input' ? normalizedJson(textAt(wholeParams(request), 'arguments') ?? '{}') : null
  return JSON.stringify(['requestState', callerKeys.session(context), scope.path, method, name, args])
}

function taskContext({ context }: Holder): string {
  return JSON.stringify(['taskId', callerKeys.session(context)])
}
