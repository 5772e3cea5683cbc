/**
 * The runtime with the services on top of it. A node loads this module when it first meets a workflow, so a cluster
 * without workflows does not pay for the engine.
 *
 * Any node serves any operation, whichever node owns the run. A service never calls the owner's engine. To cancel a
 * run, for example, controls.ts commits a request into the run's record. The owner finds it there in its next
 * iteration, and the service answers once the records show that the owner has acted. A request therefore survives a
 * change of owner.
 */
import type { RuntimeOptions } from '../runtime/options.ts'
import { WorkflowRuntime } from './runtime.ts'
import { Planner } from './planning/planner.ts'
import { RunControls } from './controls.ts'
import { RunService, type RunAccess } from './runs.ts'
import { RunSignals } from './signals.ts'
import { WorkflowService } from './workflows.ts'
import type { Inspector } from './inspector.ts'
import { ApprovalValues } from './approval-values.ts'

export type WorkflowServices = {
  readonly runtime: WorkflowRuntime
  readonly workflows: WorkflowService
  readonly runs: RunService
  readonly inspector: Inspector
  readonly planner: Planner
  readonly controls: RunControls
  readonly signals: RunSignals
  readonly approvalValues: ApprovalValues
}

export function startServices(options: RuntimeOptions, access: RunAccess, inspector: Inspector): WorkflowServices {
  const runtime = new WorkflowRuntime(options)
  const runs = new RunService(runtime, access)
  const workflows = new WorkflowService(runtime, inspector)
  return {
    runtime,
    workflows,
    runs,
    inspector,
    planner: new Planner({ runtime, workflows, runs, inspector }),
    controls: new RunControls(runtime, runs),
    approvalValues: new ApprovalValues(runtime, runs),
    signals: new RunSignals(runtime, runs),
  }
}
