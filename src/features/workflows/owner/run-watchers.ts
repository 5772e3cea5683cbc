/** Lets code on this node wait for changes of single runs. */
import { ChurningMap } from '../../../std/churning-map.ts'
import type { Run, WorkflowTables } from '../state/records.ts'

export class RunWatchers {
  readonly #tables: WorkflowTables
  readonly #listeners = new ChurningMap<string, Set<(changed: string) => void>>()
  #isStopped = false

  constructor(tables: WorkflowTables) {
    this.#tables = tables
  }

  /**
   * Also resolves if the run does not exist, the signal aborts or the node stops. `changed` is the id of the run or
   * descendant that has just changed.
   */
  until(id: string, isReached: (run: Run, changed: string) => boolean, signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const listeners = this.#listeners.get(id) ?? new Set()
      const onAbort = (): void => check(id)
      const check = (changed: string): void => {
        const run = this.#tables.runs.get(id)
        if (run !== undefined && !signal.aborted && !this.#isStopped && !isReached(run, changed)) return
        signal.removeEventListener('abort', onAbort)
        listeners.delete(check)
        if (listeners.size === 0) this.#listeners.delete(id)
        resolve()
      }
      this.#listeners.set(id, listeners.add(check))
      signal.addEventListener('abort', onAbort)
      check(id)
    })
  }

  changed(id: string): void {
    for (let run: string | undefined = id; run !== undefined; run = this.#tables.specs.get(run)?.parent?.run)
      this.#listeners.get(run)?.forEach((check) => check(id))
  }

  stop(): void {
    this.#isStopped = true
    for (const [id] of this.#listeners.entries()) this.changed(id)
  }
}
