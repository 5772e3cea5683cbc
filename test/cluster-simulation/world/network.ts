/** The wires between the simulated machines. A cut is silent, as a real one is: only a timeout reveals it. */
import type { NodeProcess } from './node-process.ts'
import type { Service } from './scripted-service.ts'
import type { Time } from './time.ts'

export type Host = {
  readonly id: string
  readonly isPowered: boolean
  readonly process: NodeProcess | null
  readonly loopDelayMs?: number
}

export class Network {
  readonly time: Time
  /** One way, within a region. Clients are always in the region of the node that they call. */
  readonly latencyMs: number
  /** The region of each host. Those without one are all in the same. */
  readonly regions = new Map<string, string>()
  /** Between any two regions. */
  roundTripMs = 200
  readonly hosts = new Map<string, Host>()
  /** Transports and HTTP servers, by `HOST:PORT`. */
  readonly listeners = new Map()
  /** The HTTP APIs outside the cluster, by host name. */
  services: Record<string, Service> = {}
  /** Called after each cut, repair, freeze and loss of power. */
  readonly watchers = new Set<() => void>()
  /** The rate of each connection between nodes, in each direction. */
  bytesPerMs = Infinity
  /** What the nodes have sent each other. */
  bytesSent = 0
  tunnelsOpened = 0
  /** Hosts that accept no connection from another node, like a laptop behind NAT. */
  readonly dialsOnly = new Set<string>()
  readonly #cuts = new Map<string, number>()
  readonly #repairedAt = new Map<string, number>()

  constructor(time: Time, latencyMs: number) {
    this.time = time
    this.latencyMs = latencyMs
  }

  /** One way. */
  latencyBetween(a: Host, b: Host | undefined): number {
    return this.regions.get(a.id) === this.regions.get(b?.id) ? this.latencyMs : this.roundTripMs / 2
  }

  /** Cuts every wire between the two sides. Returns a function that repairs them. */
  cut(side: readonly string[], other: readonly string[]): () => void {
    const change = (by: number): void => {
      for (const key of side.flatMap((a) => other.flatMap((b) => [`${a} ${b}`, `${b} ${a}`]))) {
        const count = (this.#cuts.get(key) ?? 0) + by
        if (by < 0) this.#repairedAt.set(key, this.time.elapsed)
        if (count === 0) this.#cuts.delete(key)
        else this.#cuts.set(key, count)
      }
      this.changed()
    }
    change(1)
    return () => change(-1)
  }

  wasCutSince(a: string, b: string, since: number): boolean {
    return this.#cuts.has(`${a} ${b}`) || this.#repairedAt.get(`${a} ${b}`) >= since
  }

  changed(): void {
    for (const watcher of this.watchers) watcher()
  }

  /** Whether packets get through. The process at the other end may still be frozen or gone. */
  isWired(from: Host, to: Host | undefined): boolean {
    return from.isPowered && to?.isPowered === true && (this.#cuts.size === 0 || !this.#cuts.has(`${from.id} ${to.id}`))
  }

  hostAt(address: string): Host | undefined {
    return this.hosts.get(address.slice(0, address.lastIndexOf(':')))
  }

  /** The listener at the address, `refused` if its host has none, or `silent`. */
  reach(from: Host, address: string) {
    const host = this.hostAt(address)
    if (!this.isWired(from, host) || host.process?.state === 'frozen') return 'silent'
    if (from !== host && this.hosts.has(from.id) && this.dialsOnly.has(host.id)) return 'silent'
    return this.listeners.get(address) ?? 'refused'
  }
}
