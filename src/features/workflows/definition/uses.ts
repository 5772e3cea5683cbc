/** The places where a definition calls a tool or starts a workflow. This file loads no parser. */
import { builtinServerName } from '../../../model/server/builtin-server.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Path } from './problems.ts'
import type { Definition, StepDefinition } from './schema.ts'

export type Use = {
  readonly path: Path
  readonly call: StepDefinition
  /** The blocks around it, outermost first. */
  readonly blocks: readonly StepDefinition[]
  /** An entry of `model.tools`, whose arguments the model chooses. */
  readonly isOfModel?: true
}

type Sections = Pick<Definition, 'steps' | 'finally'>

/** Every step, with those of a block after it. */
export function stepsOf(definition: Sections): Use[] {
  const stepsIn = (steps: StepDefinition['steps'], base: Path, blocks: Use['blocks']): Use[] =>
    Object.entries(steps ?? {}).flatMap(([name, call]) => [
      { path: [...base, name], call, blocks },
      ...stepsIn(call.steps, [...base, name, 'steps'], [...blocks, call]),
    ])
  return [...stepsIn(definition.steps, ['steps'], []), ...stepsIn(definition.finally, ['finally'], [])]
}

/** The steps, their compensations, and the tools of their models. */
export function usesOf(definition: Sections): Use[] {
  return stepsOf(definition).flatMap(({ path, call, blocks }) => [
    { path, call, blocks },
    ...(call.compensate === undefined ? [] : [{ path: [...path, 'compensate'], call: call.compensate, blocks }]),
    ...(call.model?.tools ?? []).map((tool, index): Use => ({
      path: [...path, 'model', 'tools', index],
      call: { tool },
      blocks,
      isOfModel: true,
    })),
  ])
}

export const toolPathOf = ({ path, isOfModel }: Use): Path => (isOfModel ? path : [...path, 'tool'])

/** The step with a name such as `each.save`, as it is written. */
export function sourceOf(definition: Sections, name: string): StepDefinition | undefined {
  const [outermost = '', ...inner] = name.split('.')
  const start: StepDefinition | undefined = definition.steps[outermost] ?? definition.finally?.[outermost]
  return inner.reduce((step, each) => step?.steps?.[each], start)
}

/**
 * The names that a stored definition spells out. The built-in tool that starts a workflow counts as a `workflow` step.
 */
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
