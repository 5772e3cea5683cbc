import type { ModuleHandle } from '../../../state/module-handle.ts'
import { isOpen, isRetryOf, type Approval, type CallIdentity } from './core/approval.ts'
import type { approvalsState } from './state.ts'

/** Indexes over this node's copy of the approvals, so that no call or timer has to scan the table. */
export class OpenApprovals {
  readonly #open = new Map<string, Approval>()
  /** Those whose outcome no caller has received, including the open ones. */
  readonly #uncollected = new Map<string, Approval>()
  readonly #withKey = new Map<string, Approval>()
  readonly #changes = new Map<string, PromiseWithResolvers<void>>()
  #tools: ReadonlySet<string> | null = null

  constructor(state: ModuleHandle<typeof approvalsState>) {
    const update = (ids: Iterable<string>): void => {
      for (const id of ids) this.#update(id, state.tables.approvals.get(id))
    }
    update(state.tables.approvals.keys())
    state.watch(({ keys }) => update(keys.approvals))
  }

  get all(): Approval[] {
    return [...this.#open.values()]
  }

  get hasAnyUncollected(): boolean {
    return this.#uncollected.size > 0
  }

  hasUncollected(tool: string): boolean {
    return (
      this.hasAnyUncollected &&
      (this.#tools ??= new Set(Array.from(this.#uncollected.values(), (each) => each.tool))).has(tool)
    )
  }

  /** The approval that `hold` would attach the request to. An idempotency key may also find a collected one. */
  earlierOf(request: CallIdentity, now: number): Approval | undefined {
    const candidates = request.key === null ? this.#uncollected.values() : this.#withKey.values()
    return [...candidates].filter((each) => isRetryOf(each, request, now)).sort((a, b) => b.createdAt - a.createdAt)[0]
  }

  isStepPending(run: string, step: string): boolean {
    for (const each of this.#open.values())
      if (each.status === 'pending' && each.step?.run === run && each.step.step === step) return true
    return false
  }

  /** Resolves when the record of an open approval changes. */
  changed(id: string): Promise<void> {
    const change = this.#changes.get(id) ?? Promise.withResolvers<void>()
    this.#changes.set(id, change)
    return change.promise
  }

  #update(id: string, approval: Approval | undefined): void {
    if (approval !== undefined && isOpen(approval)) this.#open.set(id, approval)
    else this.#open.delete(id)
    if (approval?.isCollected === false) this.#uncollected.set(id, approval)
    else this.#uncollected.delete(id)
    if (approval !== undefined && approval.key !== null) this.#withKey.set(id, approval)
    else this.#withKey.delete(id)
    this.#tools = null
    this.#changes.get(id)?.resolve()
    this.#changes.delete(id)
  }
}
