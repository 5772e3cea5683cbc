import type { Pins } from '../../../mcp/calls/affinity.ts'
import type { NodeId, ServerName } from '../../../model/ids.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import { sha256Hex } from '../../../std/hash.ts'
import type { Log } from '../../../std/log/log.ts'
import { principalPinsMax, principalPinTtlMs, type affinityState } from './state.ts'

/**
 * Remembers where each principal's calls go, so that a replica that is added or returns takes no principal away from its
 * state. No call waits for a pin: until it is committed, and if it cannot be, hashing gives every node the same choice.
 */
export class PrincipalPins implements Pins<string> {
  readonly #options: PrincipalPinsOptions
  readonly #uncommitted = new Map<string, NodeId>()

  constructor(options: PrincipalPinsOptions) {
    this.#options = options
  }

  pinOf(principal: string, server: ServerName): NodeId | undefined {
    const key = keyOf(principal, server)
    return this.#uncommitted.get(key) ?? (this.#options.state.tables.pins.get(key)?.node as NodeId | undefined)
  }

  pin(principal: string, server: ServerName, node: NodeId): void {
    void this.move(principal, server, node)
  }

  /** Resolves once the pin is committed or given up. */
  move(principal: string, server: ServerName, node: NodeId): Promise<unknown> | undefined {
    const { state, clock, log } = this.#options
    const { pins } = state.tables
    const key = keyOf(principal, server)
    if (!state.isEnabled || this.#uncommitted.has(key) || this.#uncommitted.size >= uncommittedMax) return undefined
    const current = pins.get(key)
    if (current === undefined && pins.size >= principalPinsMax) return undefined
    if (current?.node === node && current.until - clock.now() > principalPinTtlMs - renewAfterMs) return undefined
    this.#uncommitted.set(key, node)
    return state
      .propose('pin', { key, node, from: current?.node ?? null })
      .catch((error: unknown) => log.debug('principal-pin-lost', { server, node, error }))
      .finally(() => this.#uncommitted.delete(key))
  }
}

export type PrincipalPinsOptions = {
  readonly state: ModuleHandle<typeof affinityState>
  readonly clock: Pick<Clock, 'now'>
  readonly log: Log
}

const uncommittedMax = 1024
const renewAfterMs = 86_400_000

/** The id of a principal can be long. */
function keyOf(principal: string, server: ServerName): string {
  return `${server}/${sha256Hex(principal).slice(0, 32)}`
}
