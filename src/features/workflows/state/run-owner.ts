/**
 * Small questions about a stored run that several layers ask: whose it is, which rights it has, and whether it is
 * stopping.
 */
import { callerKeys } from '../../../model/identity/caller.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isGuardCall, type Principal, type RequestContext } from '../../../model/identity/principal.ts'
import { isOneOff, type Run, type RunSpec, type WorkflowTables } from './records.ts'

/** A run belongs to the principal that its steps act as. Undefined if there is no such run. */
export function isRunOf(spec: RunSpec | undefined, principal: Principal): boolean | undefined {
  return spec && callerKeys.run(spec.context) === callerKeys.run({ principal })
}

/**
 * The context that limits what the run may do. It is marked `isOneOff` for a one-off run, which a stored context from
 * below feature level 5 lacks. A one-off run that a step has started keeps the context of that step.
 */
export function boundsOf(spec: RunSpec): RequestContext {
  const { context } = spec
  return isOneOff(spec) && context.workflow === undefined ? { ...context, isOneOff: true } : context
}

/** Whether the run is one-off, or was started by such a run: as a child or by a step, directly or through other runs. */
export function stemsFromOneOff(specs: Pick<WorkflowTables['specs'], 'get'>, run: string): boolean {
  const visited = new Set<string>()
  // The id of a deleted run can be used again, so the starters may form a cycle.
  for (let spec = specs.get(run); spec !== undefined && !visited.has(spec.id);) {
    visited.add(spec.id)
    const starter = spec.parent?.run ?? spec.context.workflow?.run
    if (starter === undefined) return isOneOff(spec)
    spec = specs.get(starter)
  }
  return false
}

/** Whether the run starts no further steps, or has been asked not to. */
export function isStopping({ progress, controls }: Run): boolean {
  return progress.phase !== 'steps' || progress.stop !== undefined || controls.some(({ kind }) => kind === 'cancel')
}

/** Whether a policy has started the run as its guard. Such a run holds other principals' arguments and results. */
export function isRestrictedRun(spec: RunSpec | undefined): boolean {
  return isGuardCall(spec?.context)
}

export function runNotFound(id: string): OperatingError {
  return new OperatingError(
    'not-found',
    `run ${JSON.stringify(id)} not found; finished runs are kept for a limited time`,
  )
}

export function invalidSignalUrl(): OperatingError {
  return new OperatingError('not-found', 'the signal URL is not valid, or its run has been deleted')
}
