/** Keeps the tool of one workflow from having the name of another's result tool. */
import { resultToolOf, workflowOfResultName } from '../../../model/server/result-tool.ts'
import type { Workflow, WorkflowTables } from './records.ts'

type Tables = Pick<WorkflowTables, 'workflows'>

/** The workflow whose results the tool fetches, if it is such a tool. */
export function workflowWithResultTool({ workflows }: Tables, tool: string): Workflow | undefined {
  const workflow = workflows.get(workflowOfResultName(tool) ?? '')
  return workflow?.waitMs === undefined ? undefined : workflow
}

/** The name of the stored workflow that already has one of this workflow's tools. */
export function collidingWorkflow(
  tables: Tables,
  { name, expose, waitMs }: Pick<Workflow, 'name' | 'expose' | 'waitMs'>,
): string | undefined {
  if (waitMs !== undefined && tables.workflows.get(resultToolOf(name))?.expose) return resultToolOf(name)
  return expose ? workflowWithResultTool(tables, name)?.name : undefined
}
