/** Connects the operations on workflows and runs to their services. */
import type { z } from 'zod'
import { OperatingError } from '../../model/operating-error.ts'
import type { Consistency } from '../../operations/fields.ts'
import type { Operation, OperationContext, View } from '../../operations/operation.ts'
import { pageOf } from '../../operations/paging.ts'
import type { OperationRegistry } from '../../operations/registry.ts'
import * as declared from './api/operations.ts'
import { runExecute, workflowDraft, workflowPreview } from './service/planning/operations.ts'
import { invalidSignalUrl, isRestrictedRun, isRunOf, runNotFound } from './state/run-owner.ts'
import type { WorkflowServices } from './service/index.ts'
import type { WorkflowState } from './state/module.ts'

type Starts = Pick<WorkflowServices['runs'], 'start'> & {
  execute(
    oneOff: Omit<z.output<typeof runExecute.input>, 'wait'>,
    context: OperationContext,
  ): ReturnType<WorkflowServices['planner']['execute']>
}

export function handleWorkflows(
  operations: OperationRegistry,
  state: WorkflowState,
  load: () => Promise<WorkflowServices>,
  /** Starts runs once the policies allow it. */
  loadStarts: () => Promise<Starts>,
): void {
  async function catchUp(input: unknown, { timeoutMs }: OperationContext): Promise<void> {
    if ((input as { consistency?: Consistency }).consistency !== 'stale') await state.barrier(timeoutMs)
  }

  function handle<Input extends z.ZodType, Output extends z.ZodType>(
    operation: Operation<Input, Output>,
    handler: NoInfer<
      (
        services: WorkflowServices,
        input: z.output<Input>,
        context: OperationContext,
      ) => View<Output> | Promise<View<Output>>
    >,
  ): void {
    operations.register(operation, async (input, context): Promise<View<Output>> => {
      await catchUp(input, context)
      return handler(await load(), input, context)
    })
  }

  operations.defineOwners('run', {
    isOwnedBy: (id, principal) => isRunOf(state.tables.specs.get(id), principal),
    isRestricted: (id) => isRestrictedRun(state.tables.specs.get(id)),
    catchUp: (timeoutMs) => state.barrier(timeoutMs),
    notFound: runNotFound,
  })

  // Monitors poll the two lists, which must not load the engine in a cluster that has no workflows.
  operations.register(declared.workflowList, async (input, context) => {
    await catchUp(input, context)
    if (state.tables.workflows.size === 0) return { workflows: [] }
    const { workflows, runs } = await load()
    const { items, next } = pageOf(state.tables.workflows.values(), input, { key: ({ name }) => name })
    return {
      workflows: items.map((workflow) => ({
        ...workflows.view(workflow),
        record: runs.record(workflow.name, context.request),
      })),
      next,
    }
  })
  operations.register(declared.runList, async (input, context) => {
    await catchUp(input, context)
    // A bad time is refused even if there is no run.
    const hasRange = (input.since ?? input.until) !== undefined
    return state.tables.runs.size === 0 && !hasRange ? { runs: [] } : (await load()).runs.list(input, context)
  })
  operations.register(declared.workflowSchema, async () =>
    (await import('./definition/schema.ts')).definitionJsonSchema(),
  )
  async function viewOfStarted(
    { id, workflow, wait, untilHeld }: { id: string; workflow: string; wait: boolean; untilHeld?: boolean },
    context: OperationContext,
  ): Promise<View<typeof declared.workflowRun.output>> {
    const { runs } = await load()
    const expired = runs.expired(workflow, context)
    if (expired !== undefined) return expired
    if (!wait) return runs.summary(id, context.request)
    await runs.settled(id, context, { untilHeld })
    return runs.show(id, { values: true, reader: context.request }).catch((error: unknown) => {
      if (!(error instanceof OperatingError)) throw error
      // A refusal would tell the caller that it is safe to start the workflow again.
      const message = `run ${id} has started, but its result cannot be read (${error.message}); look it up by its id`
      throw new OperatingError('outcome-unknown', message, { details: { run: id } })
    })
  }
  operations.register(declared.workflowRun, async ({ name, inputs, wait }, context) => {
    const id = await (await loadStarts()).start(name, inputs ?? {}, context)
    return viewOfStarted({ id, workflow: name, wait }, context)
  })
  operations.register(runExecute, async ({ definition, inputs, wait }, context) => {
    const { warnings, ...started } = await (await loadStarts()).execute({ definition, inputs }, context)
    return { ...(await viewOfStarted({ ...started, wait, untilHeld: true }, context)), warnings }
  })
  handle(workflowPreview, ({ planner }, input, { request }) => planner.plan(input, request))
  handle(workflowDraft, ({ planner }, { goal }, { request }) => planner.draft(goal, request))

  handle(declared.workflowApply, ({ workflows }, input, context) => workflows.apply(input, context))
  handle(declared.workflowValidate, ({ workflows }, { name, definition }, { request }) =>
    workflows.validate(name, definition, request),
  )
  handle(declared.workflowShow, ({ workflows, runs }, { name, yaml }, { request }) => ({
    ...workflows.show(name, { yaml }),
    record: runs.record(name, request),
  }))
  handle(declared.workflowPlan, ({ workflows }, { name }, { request }) => workflows.plan(name, request))
  handle(declared.workflowDelete, ({ workflows }, input, context) => workflows.delete(input, context))
  handle(declared.workflowPause, ({ workflows }, input, context) => workflows.pause(input, true, context))
  handle(declared.workflowResume, ({ workflows }, input, context) => workflows.pause(input, false, context))

  handle(declared.runShow, ({ runs }, { id, values }, { request }) => runs.show(id, { values, reader: request }))
  handle(declared.runStep, ({ runs }, { id, step }, { request }) => runs.step(id, step, request))
  handle(declared.runReport, ({ runs, inspector }, { id }, { request }) => ({
    ...runs.report(id, (tool) => inspector.resourcesOf(tool)),
    error: runs.summary(id, request).error,
  }))
  handle(declared.runCancel, ({ controls }, { id }, context) => controls.cancel(id, context))
  handle(declared.runTerminate, ({ controls }, { id }, context) => controls.terminate(id, context))
  handle(declared.runPause, ({ controls }, { id }, context) => controls.request(id, { kind: 'pause' }, context))
  handle(declared.runResume, ({ controls }, { id }, context) => controls.resume(id, context))
  handle(declared.runRetry, ({ controls }, input, context) => controls.retry(input, context))
  handle(declared.runApprove, ({ controls }, input, context) => controls.decide('approve', input, context))
  handle(declared.runSignal, async ({ signals, runs }, input, context) => {
    await signals.send(input, context)
    return runs.show(input.id, { values: false })
  })
  operations.register(declared.signalReceive, async (input, context) => {
    await catchUp(input, context)
    // An anonymous request must not load the engine.
    if (!state.tables.runs.has(input.id)) throw invalidSignalUrl()
    return (await load()).signals.receive(input, context)
  })
  handle(declared.runReject, ({ controls }, input, context) => controls.decide('reject', input, context))
  handle(declared.runResolve, ({ controls }, input, context) => controls.resolve(input, context))
  handle(declared.runDelete, ({ controls }, { id }, context) => controls.delete(id, context))
}
