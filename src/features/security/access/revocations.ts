import { credentialIn, isOfApiKey, type RevocationListener, type Revocations } from '../../../model/identity/caller.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import type { Policy } from './core/policy.ts'
import type { PolicyStore } from './policy-store.ts'

/**
 * Tells this node's features which credentials have ended. A key has ended if it is not active, and a user's credential
 * if the state lists it as removed, so a node that was down needs no history.
 *
 * An unknown key may also be one that another node created a moment ago. So listeners first hear of the keys that this
 * node has seen active, which needs no quorum, and of all others only after a read barrier.
 */
export class KeyRevocations implements Revocations {
  readonly #ports: Ports
  readonly #listeners = new Set<RevocationListener>()
  readonly #nameListeners: ((principal: Principal) => void)[] = []
  readonly #loop: ReconcileLoop
  /** The keys that this node has seen end, until every listener has handled them. */
  readonly #ended = new Set<string>()
  /** The number of removed credentials that every listener has handled. */
  #removedCount = 0
  #active: ReadonlyMap<string, Principal> = new Map()

  constructor(ports: Ports) {
    this.#ports = ports
    this.#loop = new ReconcileLoop(() => this.#pass(), ports)
    // A pass may be waiting for a quorum, and the name of a key may be reused at once.
    ports.policies.onChanged(() => {
      if (!ports.policies.current.isEnabled) return
      if (ports.isCaughtUp()) this.#noteEnded()
      this.#loop.trigger()
    })
  }

  onRevoked(listener: RevocationListener): () => void {
    this.#listeners.add(listener)
    if (this.#ports.policies.current.isEnabled) this.#loop.trigger(catchUpPollMs)
    return () => void this.#listeners.delete(listener)
  }

  onNameEnded(listener: (principal: Principal) => void): void {
    this.#nameListeners.push(listener)
  }

  /** Calls the listeners again, because data that they had to keep may now be deleted. */
  repeat(): void {
    this.#loop.trigger()
  }

  stop(): void {
    this.#loop.stop()
  }

  async #pass(): Promise<void> {
    const { policies, isCaughtUp, clock } = this.#ports
    const { isEnabled, validUntil, removedCount } = policies.current
    const hasEnded = (key: string): boolean => policies.current.hasCredentialEnded(key)
    if (!isEnabled) return
    if (!isCaughtUp()) return this.#loop.trigger(catchUpPollMs)
    // The expiry of a key changes no state.
    if (validUntil !== Infinity) this.#loop.trigger(Math.min(Math.max(1, validUntil - clock.now()), waitMaxMs))
    this.#noteEnded()
    const { size } = this.#ended
    const isCertain = (key: string): boolean => !isOfApiKey(key) || this.#ended.has(credentialIn(key))
    if (size > 0 || removedCount !== this.#removedCount) await this.#notify((key) => isCertain(key) && hasEnded(key))
    this.#removedCount = removedCount
    if (this.#ended.size === size) this.#ended.clear()
    await policies.state.barrier()
    await this.#notify(hasEnded)
  }

  #noteEnded(): void {
    const before = this.#active
    const now = this.#ports.policies.current.activeKeys
    this.#active = now
    const continuing = new Set([...before].flatMap(([key, { id }]) => (now.has(key) ? [id] : [])))
    for (const [key, principal] of before) {
      if (now.has(key)) continue
      this.#ended.add(key)
      if (!continuing.has(principal.id)) for (const listener of this.#nameListeners) listener(principal)
    }
  }

  /** A listener that fails does not keep the others from running. */
  async #notify(hasEnded: (key: string) => boolean): Promise<void> {
    const results = await Promise.allSettled([...this.#listeners].map(async (listener) => await listener(hasEnded)))
    for (const result of results) if (result.status === 'rejected') throw result.reason
  }
}

type Ports = LoopPorts & {
  readonly policies: Pick<PolicyStore, 'onChanged'> & {
    readonly current: Pick<Policy, 'isEnabled' | 'activeKeys' | 'validUntil' | 'removedCount' | 'hasCredentialEnded'>
    readonly state: { barrier(): Promise<void> }
  }
  readonly isCaughtUp: () => boolean
}

const catchUpPollMs = 500
const waitMaxMs = 3_600_000
