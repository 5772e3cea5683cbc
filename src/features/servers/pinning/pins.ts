/**
 * A server could change a tool's description after people have come to trust it. With `pinning`, the cluster stores the
 * digests of the approved definitions. This file approves a server's first listing, and reports each later definition
 * that differs.
 */
import type { ToolPinFilter, ToolDefinition, ToolPins } from '../../../mcp/upstream/listings/pin-filter.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import { ReconcileLoop, type LoopPorts } from '../../../state/reconcile-loop.ts'
import type { ToolPin, pinningState } from './state.ts'

export class ClusterToolPins implements ToolPins {
  readonly state: ModuleHandle<typeof pinningState>
  readonly #ports: Ports
  readonly #loop: ReconcileLoop
  /** Each filter with the unapproved digests that were reported for it. */
  readonly #filters = new Map<ToolPinFilter, ReadonlySet<string>>()

  constructor(state: ModuleHandle<typeof pinningState>, ports: Ports) {
    this.state = state
    this.#ports = ports
    this.#loop = new ReconcileLoop(() => this.#pinFirstListings(), ports)
    state.watch(({ keys }) => {
      for (const filter of this.#filters.keys()) {
        if (keys.revisions.has(filter.server.name)) filter.refresh()
        this.observed(filter)
      }
    })
  }

  hasBaseline(server: string): boolean {
    return this.state.tables.revisions.has(server)
  }

  isApproved(server: string, digest: string): boolean {
    return this.state.tables.pins.has(`${server}/${digest}`)
  }

  attach(filter: ToolPinFilter): void {
    this.#filters.set(filter, new Set())
  }

  detach(filter: ToolPinFilter): void {
    this.#filters.delete(filter)
  }

  observed(filter: ToolPinFilter): void {
    const { name: server, pinning } = filter.server
    const reported = this.#filters.get(filter)
    if (reported === undefined) return
    if (!this.hasBaseline(server)) return this.#loop.trigger()
    const unapproved = (filter.observed ?? []).filter(({ digest }) => !this.isApproved(server, digest))
    this.#filters.set(filter, new Set(unapproved.map(({ digest }) => digest)))
    const tools = unapproved.filter(({ digest }) => !reported.has(digest)).map(({ name }) => name.slice(0, 200))
    if (tools.length > 0) this.#ports.report({ server, tools: tools.slice(0, 100), withheld: pinning === 'withhold' })
  }

  /** Null if no replica on this node has listed its tools. */
  listed(server: string): ToolDefinition[] | null {
    const filters = [...this.#filters.keys()].filter((each) => each.server.name === server && each.observed !== null)
    const tools = filters.flatMap(({ observed }) => observed ?? [])
    return filters.length === 0 ? null : [...new Map(tools.map((tool) => [tool.digest, tool])).values()]
  }

  unapprovedCounts(): Map<string, number> {
    const counts = new Map<string, number>()
    for (const [{ server }, { size }] of this.#filters)
      counts.set(server.name, Math.max(size, counts.get(server.name) ?? 0))
    return counts
  }

  stop(): void {
    this.#loop.stop()
  }

  async #pinFirstListings(): Promise<void> {
    const proposals = [...this.#filters.keys()].map(async ({ server: { name: server }, observed }) => {
      if (observed === null || this.hasBaseline(server)) return
      await this.state.propose('approve', { server, revision: 0, add: fitIntoEntry(observed), remove: [] })
    })
    await Promise.all(proposals)
  }
}

type Ports = LoopPorts & { report(change: { server: string; tools: string[]; withheld: boolean }): void }

const entryBytesMax = 1_500_000

/** Keeps every digest, and as many definitions as one log entry holds. */
export function fitIntoEntry(pins: readonly ToolPin[]): ToolPin[] {
  const bytesOf = (value: unknown): number => Buffer.byteLength(JSON.stringify(value))
  let bytesLeft = entryBytesMax - bytesOf(pins.map((pin) => ({ ...pin, text: null })))
  return pins.map((pin) => ((bytesLeft -= bytesOf(pin.text)) >= 0 ? pin : { ...pin, text: null }))
}
