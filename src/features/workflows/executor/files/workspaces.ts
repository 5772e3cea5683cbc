/**
 * A step can pass files to its tool, and take files from it. On the node that executes the call, each such attempt gets
 * a workspace: its input files are provided before the call, and its output files are collected afterwards. This file
 * keeps the open workspaces.
 */
import type { StepFiles } from '../../../../mcp/calls/step-files.ts'
import type { CallerIdentity } from '../../../../model/identity/caller.ts'
import type { NodeId } from '../../../../model/ids.ts'
import { describeError, OperatingError } from '../../../../model/operating-error.ts'
import type { AttemptOutcome, CallFiles } from '../../core/ports.ts'
import type { RuntimeOptions } from '../../runtime/options.ts'
import { lost, notSent } from '../../runtime/outcomes.ts'
import { invalidStepUrl, type FileAccess, type FileAnswer } from '../../runtime/files/step-url.ts'
import { Workspace } from './workspace.ts'

export type FileAttempt = {
  readonly run: string
  readonly task: string
  /** A log index at which this was the task's current attempt. */
  readonly index: number
  readonly caller: CallerIdentity
  readonly files: CallFiles
  readonly isPolled: boolean
  readonly argumentsText: string
  readonly cancelled: AbortSignal
}

export class Workspaces {
  readonly #options: RuntimeOptions
  readonly #open = new Map<string, Workspace>()
  /** By `RUN/TASK`. A job may go on writing between two polls. */
  readonly #polled = new Map<string, { readonly workspace: Workspace; readonly index: number }>()

  constructor(options: RuntimeOptions) {
    this.#options = options
  }

  async execute(
    attempt: FileAttempt,
    call: (argumentsText: string, files: StepFiles) => Promise<AttemptOutcome>,
  ): Promise<AttemptOutcome> {
    const { run, task, caller, files, isPolled, cancelled } = attempt
    const key = `${run}/${task}`
    const kept = isPolled ? this.#polled.get(key)?.workspace : undefined
    if (cancelled.aborted || (files.isCollecting && kept === undefined))
      return notSent({ code: 'not-here', message: `node ${this.#options.self.node} does not have the step's files` })
    const workspace = kept ?? new Workspace(this.#options, { ...files, run, task, caller })
    const close = (): void => this.#close(key, workspace)
    this.#open.set(workspace.id, workspace)
    if (isPolled) this.#polled.set(key, { workspace, index: attempt.index })
    else cancelled.addEventListener('abort', close)

    if (files.isCollecting) return withFiles({ kind: 'result', result: 'null', ms: 0 }, workspace).finally(close)
    const text = await workspace.prepare(attempt.argumentsText).catch((error: unknown) => {
      close()
      const code = error instanceof OperatingError ? error.code : 'storage-failed'
      return notSent({
        code,
        message: `cannot provide the step's files on node ${this.#options.self.node}: ${describeError(error)}`,
      })
    })
    if (typeof text !== 'string') return text
    if (isPolled) return call(text, workspace.streams())
    try {
      const outcome = await call(text, workspace.streams())
      return outcome.kind === 'result' ? await withFiles(outcome, workspace) : outcome
    } finally {
      close()
    }
  }

  access(request: FileAccess, from: NodeId): Promise<FileAnswer> {
    return this.#open.get(request.workspace)?.access(request, from) ?? Promise.reject(invalidStepUrl())
  }

  /** Closes the workspace of a polled step that has finished or moved. */
  taskChanged(key: string): void {
    const { state, self } = this.#options
    const polled = this.#polled.get(key)
    if (polled === undefined || state.appliedIndex < polled.index) return
    const task = state.tables.tasks.get(key)
    if (task?.node !== self.node || task.finishedAt !== undefined) this.#close(key, polled.workspace)
  }

  stateReplaced(): void {
    for (const key of this.#polled.keys()) this.taskChanged(key)
  }

  stop(): void {
    for (const workspace of this.#open.values()) void workspace.close()
  }

  #close(key: string, workspace: Workspace): void {
    this.#open.delete(workspace.id)
    if (this.#polled.get(key)?.workspace === workspace) this.#polled.delete(key)
    void workspace.close()
  }
}

async function withFiles(outcome: AttemptOutcome & { kind: 'result' }, workspace: Workspace): Promise<AttemptOutcome> {
  const stored = await workspace.collect()
  return workspace.isClosed
    ? lost('the executing node ended the attempt while it stored the files')
    : { ...outcome, stored }
}
