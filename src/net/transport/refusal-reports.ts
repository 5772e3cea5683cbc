import type { HandshakeRole } from '../identity/handshake.ts'
import type { NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'

/** Reports each refusal or failure once until it changes, across all attempts and lanes. Its memory is bounded. */
export class RefusalReports {
  readonly #last = new Map<string, string>()

  /** The report to emit, or null for a repeat. `from` identifies the peer across attempts. */
  report(refusal: Refusal): { address: string; peer: NodeId | null; error: OperatingError; fatal: boolean } | null {
    const { from, address, role, peer, fatal } = refusal
    if (!this.isNew(from, `${refusal.error.code} ${fatal}`)) return null
    const operation = role === 'dialer' ? `connect to ${address}` : `connection from ${address}`
    const error = new OperatingError(refusal.error.code, `${operation}: ${refusal.error.message}`)
    return { address, peer, error, fatal }
  }

  isNew(about: string, what: string): boolean {
    if (this.#last.get(about) === what) return false
    this.#last.delete(about)
    this.#last.set(about, what)
    for (const oldest of this.#last.keys()) {
      if (this.#last.size <= rememberedMax) break
      this.#last.delete(oldest)
    }
    return true
  }

  /** Call after a success or when dialing stops, so that the next refusal is reported again. */
  forget(from: string): void {
    this.#last.delete(from)
  }
}

export type Refusal = {
  readonly from: string
  readonly address: string
  readonly role: HandshakeRole
  readonly peer: NodeId | null
  readonly error: OperatingError
  readonly fatal: boolean
}

const rememberedMax = 256
