/**
 * Some faults are known only to the node that has them, such as a full disk. So each node checks itself and gossips what
 * it finds, and every node's verdict includes the findings of all. A node without a fault publishes nothing.
 */
import { z } from 'zod'
import type { GossipDriver } from '../../../cluster/gossip-driver/gossip-driver.ts'
import { stateValueBytesMax } from '../../../cluster/gossip/limits.ts'
import type { Finding } from '../../../model/cluster/finding.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { Clock, Timer } from '../../../std/clock.ts'
import { checkKinds, type CheckKind, type FailedCheck } from './core/facts.ts'

/** Returns null while all is well. It runs every few seconds and for each status request, so it must be cheap. */
export type Check = () => Finding | null

export type SelfChecksOptions = {
  readonly self: NodeId
  readonly gossip: Pick<GossipDriver, 'stateValue' | 'setState'>
  readonly clock: Clock
}

const everyMs = 2000
const keyOf = (kind: CheckKind): string => `check.${kind}`

export class SelfChecks {
  readonly #options: SelfChecksOptions
  readonly #checks = new Map<CheckKind, Check>()
  readonly #failed = new Map<CheckKind, FailedCheck>()
  #timer: Timer

  constructor(options: SelfChecksOptions) {
    this.#options = options
    this.#timer = options.clock.after(everyMs, () => this.#tick())
  }

  add(kind: CheckKind, check: Check): void {
    this.#checks.set(kind, check)
    this.run(kind)
  }

  /** Call it when a result may have changed, so that the other nodes need not wait for the next round. */
  run(kind: CheckKind): void {
    const { gossip, clock } = this.#options
    const finding = this.#checks.get(kind)?.() ?? null
    const before = this.#failed.get(kind)
    if (finding === null) {
      if (this.#failed.delete(kind)) gossip.setState(keyOf(kind), '')
      return
    }
    const { message, advice, severity = 'critical' } = finding
    if (before?.message === message && before.advice === advice && before.severity === severity) return
    const failed = { kind, severity, message, advice, since: before?.since ?? Math.floor(clock.now()) }
    this.#failed.set(kind, failed)
    gossip.setState(keyOf(kind), encode(failed))
  }

  /** This node's own results are fresh. Those of another node are the latest that gossip has brought. */
  failedOn(node: NodeId): FailedCheck[] {
    const { self, gossip } = this.#options
    if (node === self) {
      this.#runAll()
      return checkKinds.flatMap((kind) => this.#failed.get(kind) ?? [])
    }
    return checkKinds.flatMap((kind) => decode(kind, gossip.stateValue(node, keyOf(kind))) ?? [])
  }

  /** It runs no check and parses nothing, so the path of a call may use it. */
  isFailing(node: NodeId, kind: CheckKind): boolean {
    const { self, gossip } = this.#options
    return node === self ? this.#failed.has(kind) : Boolean(gossip.stateValue(node, keyOf(kind)))
  }

  stop(): void {
    this.#timer.cancel()
  }

  #tick(): void {
    this.#runAll()
    this.#timer = this.#options.clock.after(everyMs, () => this.#tick())
  }

  #runAll(): void {
    for (const kind of this.#checks.keys()) this.run(kind)
  }
}

/** Gossip refuses a value that is too long, so the longer of the two texts is shortened until it fits. */
function encode({ severity, since, message, advice }: Omit<FailedCheck, 'kind'>): string {
  const text = JSON.stringify({ severity, since, message, advice })
  if (Buffer.byteLength(text) <= stateValueBytesMax) return text
  const shorten = (long: string): string => `${long.slice(0, Math.floor(long.length * 0.9))}…`
  return message.length > advice.length
    ? encode({ severity, since, message: shorten(message), advice })
    : encode({ severity, since, message, advice: shorten(advice) })
}

const published = z.object({
  severity: z.enum(['critical', 'warning']),
  since: z.int(),
  message: z.string(),
  advice: z.string(),
})

function decode(kind: CheckKind, text = ''): FailedCheck | null {
  if (text === '') return null
  try {
    return { kind, ...published.parse(JSON.parse(text)) }
  } catch {
    // A later release may publish another form, which must not end this node's status.
    return null
  }
}
