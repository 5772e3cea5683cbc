/** Probable mistakes with `once`. */
import type { CompiledWorkflow } from '../definition/compile.ts'
import type { Problem } from '../definition/problems.ts'
import { withParts, type Step } from '../definition/step.ts'
import { sourceOf, stepsOf } from '../definition/uses.ts'
import { enclosingOf, localNameOf, pathIn } from '../state/task-key.ts'

export function* checkMemory(workflow: CompiledWorkflow, isReadOnly: (tool: string) => boolean): Generator<Problem> {
  if (workflow.memory === null) return
  const mayWrite = ({ name }: Step): boolean => {
    const { tool, model, workflow: child } = sourceOf(workflow.definition, name) ?? {}
    return child !== undefined || [tool ?? [], model?.tools ?? []].flat().some((each) => !isReadOnly(each))
  }
  const writesRegardless = (step: Step): boolean =>
    !isConditional(step) && (mayWrite(step) || step.parts.some(writesRegardless))

  for (const { path } of stepsOf(workflow.definition)) {
    const step = workflow.steps.get(path.filter((_, index) => index % 2 === 1).join('.')) as Step
    const { once, forEach } = step
    if (once !== null && !once.isPerItem && forEach === null && isInLoop(workflow, step) && !variesByItem(step))
      yield { path: [...path, 'once'], message: 'the key is the same for every item, so only one item runs this step' }
    if (once?.key.variables.has('index'))
      yield { path: [...path, 'once'], message: "an item's position changes between runs; use its id as the key" }
    const earlier = withParts(step).some(mayWrite) ? skippableBefore(workflow, step) : []
    // The step's own "once" does not help: a second run takes that key while the first one waits for the decision.
    const gate = earlier.find((each) => withParts(each).some(({ action }) => action.kind === 'approval'))
    if (gate !== undefined && !withParts(step).some(checksResults)) {
      const message = `this step runs without an approval when "once" skips "${gate.name}"; put both into a block with that "once"`
      yield { path, message }
      continue
    }
    const [skippable] = earlier
    if (skippable === undefined || !writesRegardless(step)) continue
    const message = `this step also runs when "once" skips "${skippable.name}"; put both into a block with that "once", or add a "when"`
    yield { path, message }
  }
}

function isConditional({ when, whenItem, once }: Step): boolean {
  return (when ?? whenItem ?? once) !== null
}

function checksResults({ when, whenItem }: Step): boolean {
  return ((when ?? whenItem)?.steps.size ?? 0) > 0
}

function isInLoop(workflow: CompiledWorkflow, { name }: Step): boolean {
  const block = workflow.steps.get(enclosingOf(name))
  return block !== undefined && (block.forEach !== null || isInLoop(workflow, block))
}

function variesByItem({ once }: Step): boolean {
  const { steps, variables } = once?.key ?? {}
  return steps?.size !== 0 || [...(variables ?? [])].some((name) => !['inputs', 'run', 'memory'].includes(name))
}

/** The steps with `once` that this one waits for, directly or not. */
function skippableBefore(workflow: CompiledWorkflow, step: Step): Step[] {
  const block = enclosingOf(step.name)
  const edges = workflow.blocks.get(block) ?? workflow.edges[step.isFinally ? 'finally' : 'steps']
  const withDependencies = (names: Iterable<string>): Set<string> => {
    const all = new Set(names)
    for (const name of all) for (const other of edges.get(name) ?? []) all.add(other)
    return all
  }
  // A list that is computed from the results of a step can leave its skipped items out.
  const filtered = withDependencies(step.forEach?.steps ?? [])
  return [...withDependencies(edges.get(localNameOf(step.name)) ?? [])]
    .filter((name) => !filtered.has(name))
    .flatMap((name) => withParts(workflow.steps.get(pathIn(block, name)) as Step))
    .filter(({ once }) => once !== null)
}
