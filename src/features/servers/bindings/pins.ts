/**
 * A server may keep state for a session or a user, so their calls must return to the same node. A pin records that
 * node. A session's pins are in its replicated record, and a principal's are in the table `affinity`.
 */
import type { Pins } from '../../../mcp/calls/affinity.ts'
import type { NodeId, ServerName, SessionId } from '../../../model/ids.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import { sha256Hex } from '../../../std/hash.ts'
import type { Log } from '../../../std/log/log.ts'
import type { ClientSessions } from '../../clients/sessions/client-sessions.ts'
import { principalPinsMax, principalPinTtlMs, type affinityState } from './state.ts'

type PinStore<Owner> = {
  readonly lostEvent: string
  read(owner: Owner, server: ServerName): NodeId | undefined
  /** Null if there is nothing to write. `uncommitted` returns the pin that applies on this node meanwhile. */
  write(owner: Owner, server: ServerName, node: NodeId, uncommitted: () => NodeId | undefined): Promise<unknown> | null
}

/**
 * No call waits for a pin to be committed. A new pin applies on this node at once. Until it is committed, the other
 * nodes choose by hashing, which gives them the same node.
 */
export class PinTable<Owner extends string> implements Pins<Owner> {
  readonly #store: PinStore<Owner>
  readonly #log: Log
  readonly #uncommitted = new Map<string, NodeId>()

  constructor(store: PinStore<Owner>, log: Log) {
    this.#store = store
    this.#log = log
  }

  pinOf(owner: Owner, server: ServerName): NodeId | undefined {
    return this.#uncommitted.get(`${server} ${owner}`) ?? this.#store.read(owner, server)
  }

  pin(owner: Owner, server: ServerName, node: NodeId): void {
    void this.move(owner, server, node)
  }

  /**
   * Resolves once the pin is committed or given up. One that is given up is dropped, so that the next call chooses
   * again.
   */
  move(owner: Owner, server: ServerName, node: NodeId): Promise<unknown> | null {
    const key = `${server} ${owner}`
    if (this.#uncommitted.get(key) === node || this.#uncommitted.size >= uncommittedMax) return null
    const writing = this.#store.write(owner, server, node, () => this.#uncommitted.get(key))
    if (writing === null) return null
    this.#uncommitted.set(key, node)
    return writing
      .catch((error: unknown) => this.#log.debug(this.#store.lostEvent, { server, node, error }))
      .finally(() => {
        if (this.#uncommitted.get(key) === node) this.#uncommitted.delete(key)
      })
  }
}

export function sessionPins(sessions: Pick<ClientSessions, 'find' | 'proposePin'>, log: Log): PinTable<SessionId> {
  const read: PinStore<SessionId>['read'] = (id, server) => sessions.find(id)?.pins.get(server)
  const write: PinStore<SessionId>['write'] = (id, server, node, uncommitted) =>
    (uncommitted() ?? read(id, server)) === node
      ? null
      : sessions.proposePin({ id, server, node }, () => uncommitted() !== node)
  return new PinTable({ lostEvent: 'session-pin-lost', read, write }, log)
}

/** The pins of principals. With them, a principal stays with its state when a replica is added or returns. */
export function principalPins(
  state: ModuleHandle<typeof affinityState>,
  { clock, log }: { readonly clock: Pick<Clock, 'now'>; readonly log: Log },
): PinTable<string> {
  const { pins } = state.tables
  const read: PinStore<string>['read'] = (id, server) => pins.get(keyOf(id, server))?.node as NodeId | undefined
  const write: PinStore<string>['write'] = (id, server, node, uncommitted) => {
    const key = keyOf(id, server)
    const current = pins.get(key)
    // A command names the pin that it replaces, so a second one would fail behind the first.
    if (uncommitted() !== undefined) return null
    if (current === undefined && pins.size >= principalPinsMax) return null
    if (current?.node === node && current.until - clock.now() > principalPinTtlMs - renewAfterMs) return null
    return state.propose('pin', { key, node, from: current?.node ?? null })
  }
  return new PinTable({ lostEvent: 'principal-pin-lost', read, write }, log)
}

/** Below the sessions' limit of pending changes, so that sessions can still open while many pins are pending. */
const uncommittedMax = 1024
const renewAfterMs = 86_400_000

/** The id of a principal can be long. */
function keyOf(principal: string, server: ServerName): string {
  return `${server}/${sha256Hex(principal).slice(0, 32)}`
}
