import { createHash } from 'node:crypto'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { traceIdOf, withSpanId } from '../../../model/trace.ts'
import type { RunSpec, RunUpdate } from '../../workflows/state/records.ts'
import type { TracePorts } from './call-spans.ts'

/** Traces runs. All ids derive from the stored run, so a new owner continues the same trace after a failover. */
export class RunSpans {
  readonly #ports: TracePorts

  constructor(ports: TracePorts) {
    this.#ports = ports
  }

  /** The context for the calls of a task or, without one, for child runs. */
  contextOf(spec: RunSpec, task = ''): RequestContext {
    const { tracestate: _, ...context } = spec.context
    return { ...(starterOf(spec) ?? context), traceparent: this.#spanOf(spec, task) }
  }

  committed(spec: RunSpec, { tasks, progress }: RunUpdate): void {
    const { tracer, clock, log } = this.#ports
    const { id: run, workflow, createdAt } = spec
    const { phase, status } = progress
    if (phase === 'done')
      log[status === 'succeeded' ? 'debug' : 'info']('run-finished', {
        traceId: runTraceId(spec),
        run,
        workflow,
        status,
      })
    if (!tracer.isEnabled) return
    const traceparent = this.#spanOf(spec, '')
    const attributes = { 'quorate.run.id': run, 'quorate.workflow': workflow }
    for (const [key, task] of tasks) {
      const { startedAt, finishedAt } = task
      if (startedAt === undefined || finishedAt === undefined) continue
      tracer.export({
        name: `step ${key.replaceAll(/\[\d+\]/g, '[]')}`,
        kind: 'internal',
        traceparent: this.#spanOf(spec, key),
        parent: traceparent,
        startedAt,
        durationMs: finishedAt - startedAt,
        errorType: task.status === 'failed' ? (task.error?.code ?? 'failed') : null,
        attributes: {
          ...attributes,
          'quorate.step': key,
          'quorate.step.status': task.status,
          'quorate.step.attempts': task.attempts,
        },
      })
    }
    if (phase !== 'done') return
    tracer.export({
      name: `run ${workflow}`,
      kind: 'internal',
      traceparent,
      parent: this.#parentOf(spec),
      startedAt: createdAt,
      durationMs: clock.now() - createdAt,
      errorType: status === 'succeeded' || status === 'cancelled' ? null : status,
      attributes: { ...attributes, 'quorate.run.status': status },
    })
  }

  #parentOf(spec: RunSpec): string {
    return starterOf(spec)?.traceparent ?? this.#ports.tracer.newTrace(runTraceId(spec))
  }

  #spanOf(spec: RunSpec, task: string): string {
    const parent = this.#parentOf(spec)
    if (!this.#ports.tracer.exports(parent)) return parent
    return withSpanId(parent, createHash('sha256').update(`${spec.id}/${task}`).digest('hex').slice(0, 16))
  }
}

/** A run joins the trace of the request that started it. Otherwise its id, a UUID, is its trace id. */
export const runTraceId = (spec: Pick<RunSpec, 'id' | 'context' | 'scheduledAt'>): string =>
  traceIdOf(starterOf(spec)) ?? spec.id.replaceAll('-', '')

/** A scheduled run carries the context of whoever applied the workflow, but is no part of that request. */
const starterOf = ({ scheduledAt, context }: Pick<RunSpec, 'context' | 'scheduledAt'>): RequestContext | undefined =>
  scheduledAt === undefined ? context : undefined
