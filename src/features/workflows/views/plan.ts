/** The plan of a workflow: stages, critical path and estimated duration. */
import type { Step } from '../definition/compile-step.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { criticalPath, stagesOf } from '../definition/graph.ts'
import type { PlanView, StepOutline } from '../schemas.ts'
import type { Task } from '../state/records.ts'

export type Observations = {
  readonly latencyOf: (tool: string) => number | null
  /** The tasks of the latest successful run. */
  readonly lastRun: ReadonlyMap<string, Task>
}

export function outlineOf({ edges }: CompiledWorkflow, { name, action, isFinally }: Step): StepOutline {
  return {
    kind: action.kind,
    tool: action.kind === 'tool' ? action.tool : undefined,
    workflow: action.kind === 'workflow' ? action.workflow : undefined,
    dependsOn: edges[isFinally ? 'finally' : 'steps'].get(name) ?? [],
    finally: isFinally,
  }
}

export function planOf(workflow: CompiledWorkflow, observed: Observations): Omit<PlanView, 'warnings'> {
  const steps = Object.fromEntries(
    Array.from(workflow.steps, ([name, step]) => [
      name,
      { ...outlineOf(workflow, step), estimateMs: estimate(workflow, step, observed) },
    ]),
  )
  const sections = [workflow.edges.steps, workflow.edges.finally]
  const paths = sections.map((edges) => criticalPath(edges, (name) => steps[name]?.estimateMs ?? 0))
  return {
    name: workflow.definition.name,
    stages: sections.flatMap(stagesOf),
    criticalPath: paths.flatMap((path) => path.steps),
    estimateMs: paths.reduce((sum, { ms }) => sum + ms, 0),
    steps,
  }
}

function estimate({ definition }: CompiledWorkflow, step: Step, { latencyOf, lastRun }: Observations): number | null {
  const { name, action, forEach, isFinally } = step
  const sleepMs = definition[isFinally ? 'finally' : 'steps']?.[name]?.sleepMs
  if (typeof sleepMs === 'number' && forEach === null) return sleepMs
  if (action.kind === 'approval' || action.kind === 'signal') return null
  if (action.kind === 'value') return 0
  // The step's own history is the better guide: a tool's latency depends on its arguments.
  const { startedAt, finishedAt, callMs, attempts } = lastRun.get(name) ?? {}
  if (attempts === 1 && callMs !== undefined) return callMs
  if (startedAt !== undefined && finishedAt !== undefined) return Math.max(0, finishedAt - startedAt)
  const latencyMs = action.kind === 'tool' ? latencyOf(action.tool) : null
  return latencyMs === null ? null : Math.ceil(latencyMs)
}
