/** The places where a definition calls a tool or starts a workflow. This file loads no parser. */
import { builtinServerName } from '../../../model/builtin-server.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Path } from './problems.ts'
import type { Definition, StepDefinition } from './schema.ts'

export type Use = { readonly path: Path; readonly call: StepDefinition }

export function usesOf(definition: Definition): Use[] {
  return (['steps', 'finally'] as const).flatMap((section) =>
    Object.entries(definition[section] ?? {}).flatMap(([name, step]) => [
      { path: [section, name], call: step },
      ...(step.compensate === undefined ? [] : [{ path: [section, name, 'compensate'], call: step.compensate }]),
    ]),
  )
}

/** The names that a stored definition spells out. The built-in tool that starts a workflow counts as a `workflow` step. */
export function namesUsedBy(text: string): { tools: string[]; workflows: string[] } {
  const calls = usesOf(JSON.parse(text) as Definition).map(({ call }) => call)
  const startedBy = ({ tool, workflow, arguments: given }: Use['call']): unknown =>
    tool === 'run_workflow' || tool === `${builtinServerName}__run_workflow`
      ? isObject(given) && given['name']
      : workflow
  return {
    tools: calls.flatMap(({ tool }) => tool ?? []),
    workflows: calls.map(startedBy).filter((name) => typeof name === 'string'),
  }
}
