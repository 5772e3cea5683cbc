/**
 * What a reader of the inbox sees of an approval step. The message and the prefill are written for the approvers, so
 * they see both even if the run is private. A decision's comment and data are values of the run: they are for its
 * readers, and for the person who decided.
 */
import { toText } from '../../../expressions/value.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { Mask } from '../secret-hiding/secret-mask.ts'
import { parseRejection, type Rejection } from '../core/rejection.ts'
import { splitSecrets } from '../definition/secret-inputs.ts'
import type { WorkflowRuntime } from './runtime.ts'
import { withheld } from '../api/schemas.ts'
import { withoutPrefilledSecrets } from '../views/prefill.ts'
import { loadValues } from '../views/run.ts'
import type { WaitingApproval } from '../views/waiting-approvals.ts'
import type { RunService } from './runs.ts'

export type ApprovalReader = {
  readonly request: RequestContext
  /** The step names one of the reader's roles. */
  readonly isNamed: boolean
  /** The reader has started the run, or has the `operate` permission. */
  readonly isInReach: boolean
  readonly mayDecide: boolean
  readonly mayShowRun: boolean
}

type Values = {
  readonly message?: string | undefined
  /** With the placeholder for each secret. */
  readonly prefill?: unknown
  readonly data?: unknown
  readonly decisions: (Rejection & { readonly verdict: 'approve' | 'reject'; readonly at: number })[]
}

export class ApprovalValues {
  readonly #runtime: WorkflowRuntime
  readonly #runs: RunService

  constructor(runtime: WorkflowRuntime, runs: RunService) {
    this.#runtime = runtime
    this.#runs = runs
  }

  /** The prefill of a waiting step, with its secrets. */
  async realPrefill({ run, step }: WaitingApproval): Promise<unknown> {
    const input = this.#runtime.tables.tasks.get(`${run}/${step}`)?.input
    const read = await loadValues(this.#runtime.blobs, run, [input])
    return (read(input) as { data?: unknown } | null | undefined)?.data
  }

  async of(approval: WaitingApproval, reader: ApprovalReader): Promise<Values> {
    const { tables, blobs, masks } = this.#runtime
    const { run, step, status, schema, finishedAt } = approval
    const { request, isNamed, isInReach, mayDecide, mayShowRun } = reader
    const spec = tables.specs.get(run)
    const task = tables.tasks.get(`${run}/${step}`)
    // Retention may have deleted the run since it was listed.
    if (spec === undefined || task === undefined) return { decisions: [] }
    const isPrivate = this.#runs.withholdsValues(run, request)
    const readsRun = mayShowRun && !isPrivate
    const readsRequest = !isPrivate || (isNamed && !isInReach)
    const isInformed = readsRun || (mayDecide && readsRequest)
    const secrets = await masks.of(spec, { hidesSignalUrls: !isInReach })
    const mask = secrets ?? new Mask([])
    const withoutWriteOnly = (data: unknown): unknown => splitSecrets({ inputs: schema }, data).shown
    const masked = (data: unknown): unknown => mask.separateValue(withoutWriteOnly(data))
    const read = await loadValues(blobs, run, [task.input, task.result])

    const asked = (read(task.input) ?? {}) as { message?: unknown; data?: unknown }
    const text = asked.message === undefined ? undefined : toText(asked.message)
    const message = text && (readsRequest ? mask.text(text) : withheld)
    if (status === 'pending' && isInformed && asked.data !== undefined)
      return { message, prefill: masked(asked.data), decisions: [] }
    if (finishedAt === null || (status !== 'approved' && status !== 'rejected')) return { message, decisions: [] }

    const answer = status === 'approved' ? read(task.result) : parseRejection(task.error?.message ?? '')
    const { by = null, comment = null, data } = (answer ?? {}) as Partial<Rejection> & { data?: unknown }
    const decision = {
      verdict: status === 'approved' ? 'approve' : 'reject',
      by: isInformed ? by : null,
      at: finishedAt,
    } as const
    if (readsRun)
      return { message, data: masked(data), decisions: [{ ...decision, comment: comment && mask.text(comment) }] }
    // Masking what the decider has written would confirm a guess at a secret. A rejection is stored masked.
    const isAsWritten = status === 'approved' || secrets === null
    if (isInformed && isAsWritten && by === request.principal?.id) {
      const own = withoutPrefilledSecrets(data, { real: asked.data, shown: masked(asked.data) })
      return { message, data: withoutWriteOnly(own), decisions: [{ ...decision, comment }] }
    }
    return { message, decisions: [{ ...decision, comment: null }] }
  }
}
