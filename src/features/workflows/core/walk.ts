/**
 * Walks the graph of one phase. It visits a task when the task becomes ready or has news, so the cost of a step does not
 * depend on the size of the run. A new owner rebuilds the walk by passing over the finished tasks.
 */
import { reverseEdges, type Edges } from '../definition/graph.ts'
import type { Phase } from '../state/records.ts'
import { taskKey } from '../state/task-key.ts'
import type { Draft, TaskRef } from './draft.ts'
import { advanceTask, type Verdict } from './task.ts'

type FanOut = { next: number; open: number; verdict: Verdict; failedItem?: string }

export class Walk {
  readonly #draft: Draft
  readonly #phase: Phase
  readonly #successors: Edges
  readonly #unmet = new Map<string, number>()
  readonly #fanOuts = new Map<string, FanOut>()
  /** Tasks that are ready or in progress. */
  readonly open = new Set<string>()
  readonly #toVisit = new Set<string>()

  constructor(draft: Draft) {
    const { phase } = draft.progress
    const dependencies = draft.workflow.edges[phase === 'finally' ? 'finally' : 'steps']
    const dependents = reverseEdges(dependencies)
    this.#draft = draft
    this.#phase = phase
    this.#successors = phase === 'rollback' ? dependencies : dependents
    for (const [step, before] of phase === 'rollback' ? dependents : dependencies) this.#setUnmet(step, before.length)
  }

  get hasWork(): boolean {
    return this.#toVisit.size > 0
  }

  revisit(key: string): void {
    if (this.open.has(key)) this.#toVisit.add(key)
  }

  /** Visits tasks until none has news or the update is full. */
  advance(): void {
    const draft = this.#draft
    for (const key of this.#toVisit) {
      if (draft.isFull) return
      this.#toVisit.delete(key)
      draft.held.delete(key)
      const ref = draft.ref(key)
      const verdict = advanceTask(draft, ref) ?? this.#advanceFanOut(ref)
      if (verdict !== null) this.#close(ref, verdict)
    }
  }

  #advanceFanOut(ref: TaskRef): Verdict | null {
    const draft = this.#draft
    const { items } = draft.get(ref.key)
    if (items === undefined) return null
    const { name, concurrencyMax } = ref.step
    const fanOut = this.#fanOuts.get(name) ?? { next: 0, open: 0, verdict: 'succeeded' }
    this.#fanOuts.set(name, fanOut)
    for (; fanOut.next < items && fanOut.open < concurrencyMax; fanOut.next++, fanOut.open++)
      this.#reach(name, ref.isCompensation ? items - 1 - fanOut.next : fanOut.next)
    if (fanOut.open > 0) return null
    draft.finish(ref, fanOut.verdict, { error: draft.get(fanOut.failedItem ?? ref.key).error })
    return fanOut.verdict
  }

  #close({ key, step, item, isCompensation }: TaskRef, verdict: Verdict): void {
    this.open.delete(key)
    const continues = step.continueOnError && !isCompensation
    const fanOut = item === null ? undefined : this.#fanOuts.get(step.name)
    if (fanOut !== undefined) {
      fanOut.open--
      if (verdict === 'failed') fanOut.failedItem ??= key
      // A step that continues on errors counts as finished when it has failed, which it is not if items were cancelled.
      const worst = continues ? 'cancelled' : 'failed'
      if (verdict !== 'succeeded' && fanOut.verdict !== worst) fanOut.verdict = verdict
      this.revisit(taskKey(step.name, null, isCompensation))
    } else if (verdict === 'succeeded' || (continues && verdict === 'failed') || this.#phase === 'finally') {
      for (const next of this.#successors.get(step.name) ?? []) this.#setUnmet(next, (this.#unmet.get(next) ?? 0) - 1)
    }
  }

  #setUnmet(step: string, count: number): void {
    this.#unmet.set(step, count)
    if (count === 0) this.#reach(step, null)
  }

  #reach(step: string, item: number | null): void {
    const key = taskKey(step, item, this.#phase === 'rollback')
    this.open.add(key)
    this.#toVisit.add(key)
  }
}
