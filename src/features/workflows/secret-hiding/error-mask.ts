/**
 * Hides servers' secrets in the errors of one run. A successful result is not masked, but `failWhen` or an expression
 * may quote it in an error, which reaches lists, alerts, traces and the callers of an exposed workflow.
 *
 * Only whole secrets are hidden. A caller can choose the text of an error, and could guess a secret character by
 * character if its beginning were hidden too.
 */
import { tasksOf, type Failure, type RunSpec, type RunUpdate, type Task } from '../state/records.ts'
import type { RuntimeOptions } from '../runtime/options.ts'

type Ports = Pick<RuntimeOptions, 'state' | 'serverSecrets'>

export class ErrorMask {
  readonly #spec: RunSpec
  readonly #ports: Ports
  /** The servers that the run and its children have called. Null until the first error. */
  #servers: Set<string> | null = null

  constructor(spec: RunSpec, ports: Ports) {
    this.#spec = spec
    this.#ports = ports
  }

  /** Must see every update before it is committed. */
  apply(update: RunUpdate): RunUpdate {
    const { progress, tasks } = update
    const hasError = progress.error !== undefined || tasks.some(([, { error }]) => error !== undefined)
    if (this.#servers === null) {
      if (!hasError) return update
      this.#servers = new Set()
      this.#noteRun(this.#spec.id)
    }
    for (const [, task] of tasks) this.#note(task)
    if (!hasError) return update

    const { principal } = this.#spec.context
    const secrets = [...this.#servers].flatMap((server) => this.#ports.serverSecrets(server, principal))
    function masked<Holder extends { readonly error?: Failure | undefined }>(holder: Holder): Holder {
      const { error } = holder
      if (error === undefined) return holder
      const message = secrets.reduce((text, each) => each.mask(text), error.message)
      return message === error.message ? holder : { ...holder, error: { ...error, message } }
    }
    return { ...update, progress: masked(progress), tasks: tasks.map(([key, task]) => [key, masked(task)]) }
  }

  #noteRun(run: string): void {
    for (const task of tasksOf(this.#ports.state.tables, run).values()) this.#note(task)
  }

  #note({ server, child }: Task): void {
    if (server !== undefined) this.#servers?.add(server)
    if (child !== undefined) this.#noteRun(child)
  }
}
