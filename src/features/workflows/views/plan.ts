/** The plan of a workflow: stages, critical path and estimated duration. */
import type { Action, Step } from '../definition/step.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { criticalPath, stagesOf } from '../definition/graph.ts'
import { sourceOf } from '../definition/uses.ts'
import type { PlanView, StepOutline } from '../api/schemas.ts'
import type { Task } from '../state/records.ts'
import { enclosingOf, localNameOf, pathIn } from '../base/task-key.ts'
import { traitsOf } from '../base/step-kinds.ts'

export type Observations = {
  readonly latencyOf: (tool: string) => number | null
  /** The tasks of the latest successful run. */
  readonly lastRun: ReadonlyMap<string, Task>
}

export function outlineOf({ edges, blocks }: CompiledWorkflow, { name, action, isFinally }: Step): StepOutline {
  const within = enclosingOf(name)
  const siblings = within === '' ? edges[isFinally ? 'finally' : 'steps'] : blocks.get(within)
  return {
    ...targetOf(action),
    dependsOn: siblings?.get(localNameOf(name))?.map((other) => pathIn(within, other)) ?? [],
    within: within || undefined,
    finally: isFinally,
  }
}

function targetOf(action: Action): Pick<StepOutline, 'kind' | 'tool' | 'workflow'> {
  if (action.kind === 'tool' && action.model !== undefined) return { kind: 'model' }
  if (action.kind === 'tool') return { kind: 'tool', tool: action.tool || undefined }
  if (action.kind === 'pages') return { kind: 'tool', tool: action.tool }
  return action.kind === 'workflow' ? { kind: 'workflow', workflow: action.workflow } : { kind: action.kind }
}

export function planOf(workflow: CompiledWorkflow, observed: Observations): Omit<PlanView, 'warnings'> {
  const steps = Object.fromEntries(
    [...workflow.steps]
      .filter(([, step]) => !step.isGenerated)
      .map(([name, step]) => [name, { ...outlineOf(workflow, step), estimateMs: estimate(workflow, step, observed) }]),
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

function estimate(workflow: CompiledWorkflow, step: Step, observed: Observations): number | null {
  const { name, action, forEach } = step
  const { estimate: source } = traitsOf(action)
  if (source === 'unknown') return null
  if (source === 'zero') return 0
  const sleepMs = source === 'sleepMs' && forEach === null ? sourceOf(workflow.definition, name)?.sleepMs : undefined
  return typeof sleepMs === 'number' ? sleepMs : observedMs(workflow, step, observed)
}

function observedMs(workflow: CompiledWorkflow, step: Step, observed: Observations): number | null {
  const { latencyOf, lastRun } = observed
  const { name, action } = step
  // The step's own history is the better guide: a tool's latency depends on its arguments.
  const { startedAt, finishedAt, callMs, attempts } = lastRun.get(name) ?? {}
  if (attempts === 1 && callMs !== undefined) return callMs
  if (startedAt !== undefined && finishedAt !== undefined) return Math.max(0, finishedAt - startedAt)
  const inner = workflow.blocks.get(name)
  if (inner !== undefined) {
    const estimates = new Map(step.parts.map((part) => [localNameOf(part.name), estimate(workflow, part, observed)]))
    return criticalPath(inner, (each) => estimates.get(each) ?? 0).ms || null
  }
  const latencyMs = 'tool' in action ? latencyOf(action.tool) : null
  return latencyMs === null ? null : Math.ceil(latencyMs)
}
