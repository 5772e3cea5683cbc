/**
 * Holds the filters that decide which of a server's tools clients see: its `allow` and `deny` patterns, and the
 * approved definitions if it has `pinning`. A change of these settings replaces the filters, and needs no new process.
 */
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { JsonText } from '../../../std/json/json-text.ts'
import { sameValue } from '../../../std/same-value.ts'
import { ListingFilter } from './listing-filter.ts'
import { ToolPinFilter, type ToolPins } from './pin-filter.ts'

type Settings = Pick<ConfiguredServer, 'name' | 'allow' | 'deny' | 'pinning'>

/** Whether clients see the same part of what the server lists. */
export function filtersAlike(a: Settings, b: Settings): boolean {
  return sameValue([a.allow, a.deny, a.pinning], [b.allow, b.deny, b.pinning])
}

export class Filters {
  listing: ListingFilter
  /** Undefined without pinning. */
  pinnedTools: ToolPinFilter | undefined
  readonly #latest: () => Settings
  readonly #toolPins: ToolPins | undefined
  readonly #approvalsChanged: () => void
  #settings: Settings
  #isAttached = false

  constructor(latest: () => Settings, toolPins: ToolPins | undefined, approvalsChanged: () => void) {
    this.#latest = latest
    this.#toolPins = toolPins
    this.#approvalsChanged = approvalsChanged
    this.#settings = latest()
    this.pinnedTools = this.#pinFilter({ isServing: false })
    this.listing = new ListingFilter(this.#settings, this.pinnedTools)
  }

  /** Follows the cluster's approvals from now on. */
  attach(): void {
    if (this.pinnedTools && !this.#isAttached) this.#toolPins?.attach(this.pinnedTools)
    this.#isAttached = true
  }

  detach(): void {
    if (this.pinnedTools) this.#toolPins?.detach(this.pinnedTools)
    this.#isAttached = false
  }

  /** Returns whether the filters have changed. `tools` is the server's list, if it is serving. */
  update(tools: JsonText | null): boolean {
    const before = this.#settings
    this.#settings = this.#latest()
    if (filtersAlike(before, this.#settings)) return false
    if (before.pinning !== this.#settings.pinning) {
      const wasAttached = this.#isAttached
      this.detach()
      this.pinnedTools = this.#pinFilter({ isServing: tools !== null })
      if (wasAttached) this.attach()
      if (tools !== null) this.pinnedTools?.observeShared(tools)
    }
    this.listing = new ListingFilter(this.#settings, this.pinnedTools)
    return true
  }

  #pinFilter(state: { readonly isServing: boolean }): ToolPinFilter | undefined {
    if (this.#toolPins === undefined || (this.#settings.pinning ?? 'off') === 'off') return undefined
    return new ToolPinFilter(this.#settings, this.#toolPins, this.#approvalsChanged, state)
  }
}
