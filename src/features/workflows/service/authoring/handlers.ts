/**
 * Connects the operations for authors. None gives a right of its own: each also needs the operations that it builds on.
 */
import { OperatingError } from '../../../../model/operating-error.ts'
import type { Operation, OperationContext } from '../../../../operations/operation.ts'
import type { OperationRegistry } from '../../../../operations/registry.ts'
import { runShow, runStep, workflowApply, workflowShow } from '../../api/operations.ts'
import type { WorkflowServices } from '../index.ts'
import type { WorkflowState } from '../../state/module.ts'
import { runEval, runRecord, workflowHistory, workflowRollback } from './operations.ts'
import { lostWebhookWarning } from '../../webhooks/secrets.ts'
import { workflowForget, workflowMemory } from '../memory/operations.ts'

export function handleAuthoring(
  operations: OperationRegistry,
  state: WorkflowState,
  load: () => Promise<WorkflowServices>,
): void {
  async function servicesFor(
    { request, timeoutMs }: OperationContext,
    needed: readonly Pick<Operation, 'name' | 'permission'>[],
    { isStale = false } = {},
  ): Promise<WorkflowServices> {
    if (!isStale) await state.barrier(timeoutMs)
    const services = await load()
    const lacking = needed.find((operation) => !services.inspector.mayInvoke(request, operation))
    if (lacking !== undefined)
      throw new OperatingError('denied', `this request also needs the right to ${lacking.name}`)
    return services
  }

  operations.register(workflowHistory, async ({ name, version, consistency }, context) => {
    // An author may have replaced a definition to remove a secret, so only those who could restore it may read it.
    const needed = version === undefined ? [] : [workflowShow, workflowApply]
    const { runtime } = await servicesFor(context, needed, { isStale: consistency === 'stale' })
    const { historyOf, readVersion } = await import('./history.ts')
    const shown = version === undefined ? undefined : await runtime.pacer.run(() => readVersion(runtime, name, version))
    return { versions: await historyOf(runtime, name), yaml: shown?.yaml }
  })

  operations.register(workflowRollback, async ({ name, version: wanted, dryRun, confirm }, context) => {
    const { runtime, workflows } = await servicesFor(context, [workflowApply])
    const { readVersion } = await import('./history.ts')
    const current = runtime.definitions.find(name)
    const { version, yaml, hasWebhook, scheduleWarnings } = await runtime.pacer.run(() =>
      readVersion(runtime, name, wanted),
    )
    const view = workflows.view(current)
    const ofWebhook = view.webhook?.hasSecret && !hasWebhook ? [lostWebhookWarning(name)] : []
    if (dryRun === true) {
      const {
        problems: [problem],
        warnings,
      } = await workflows.validate(name, yaml, context.request)
      if (problem === undefined)
        return { ...view, warnings: [...warnings, ...ofWebhook, ...scheduleWarnings], restored: version }
      throw new OperatingError(
        'bad-request',
        `version ${version} is no longer valid: ${problem.path}: ${problem.message}`,
      )
    }
    // The registry passes it through every check of an apply, such as the trust rule.
    const applied = await operations.invoke(
      workflowApply,
      { name, definition: yaml, ifDigest: current.digest, confirm },
      context,
    )
    return { ...applied, warnings: [...applied.warnings, ...ofWebhook, ...scheduleWarnings], restored: version }
  })

  operations.register(workflowMemory, async ({ name, consistency }, context) => {
    const { runtime } = await servicesFor(context, [runShow], { isStale: consistency === 'stale' })
    return (await import('../memory/service.ts')).showMemory(runtime, name, context.request)
  })

  operations.register(workflowForget, async (input, context) => {
    const { runtime } = await servicesFor(context, [workflowApply])
    return (await import('../memory/service.ts')).forget(runtime, input, context)
  })

  operations.register(runEval, async (input, context) => {
    const services = await servicesFor(context, [runShow, runStep])
    const { evaluateInRun } = await import('./evaluate-in-run.ts')
    return { value: await evaluateInRun(services, input, context.request) }
  })

  operations.register(runRecord, async ({ id }, context) => {
    const services = await servicesFor(context, [runShow, runStep])
    const { recordRun } = await import('./record.ts')
    return recordRun(services, id, context.request)
  })
}
