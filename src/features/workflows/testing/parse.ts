/** Reads a file of tests, and checks it against its workflow, so that a misspelt name cannot make a test pass. */
import type { ParsedTree } from '../../../config/document/parse.ts'
import { keyText, type TreeNode } from '../../../config/document/tree.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { ExactNumber, fitsDouble } from '../../../std/json/exact-json.ts'
import { isJson } from '../../../std/json/json-syntax.ts'
import type { CompiledWorkflow } from '../definition/compile.ts'
import { schemaProblems, suggest, type Path, type Problem } from '../definition/problems.ts'
import type { Action } from '../definition/step.ts'
import { lineageOf, parseTaskKey, stepNameOf } from '../base/task-key.ts'
import { actionOf, addressOf } from './addresses.ts'
import { testFileSchema, testKeys, type GivenResult, type TestFile, type WorkflowTest } from './format.ts'

const problemsShownMax = 20

/** The keys that a result may combine, by the kind of its step. Every result may also have `afterMs`. */
const resultForms: Record<Action['kind'], readonly (readonly string[])[] | null> = {
  block: null,
  sleep: null,
  value: null,
  tool: [['output', 'text', 'files'], ['result', 'files'], ['error'], ['unknown']],
  pages: [['output', 'text'], ['result'], ['error'], ['unknown']],
  model: [['output'], ['text', 'calls'], ['error'], ['unknown']],
  approval: [['approved', 'by', 'comment', 'data'], ['error']],
  signal: [['output']],
  workflow: [['output'], ['error']],
}

/** Throws `bad-request`. */
export function parseTests({ tree, problems }: ParsedTree): TestFile {
  if (problems.length > 0)
    throw invalid(
      tree,
      problems.map(({ line, path, text }) => ({ line, path, message: text })),
    )
  const parsed = testFileSchema.safeParse(exactValue(tree), { reportInput: true })
  if (!parsed.success) throw invalid(tree, schemaProblems(parsed.error.issues, [], testKeys))
  return parsed.data
}

/** Throws `bad-request`. */
export function checkTests({ tests }: TestFile, workflow: CompiledWorkflow, tree: TreeNode): void {
  const problems = tests.flatMap((test, index) => [...problemsOf(test, workflow, ['tests', index])])
  if (problems.length > 0) throw invalid(tree, problems)
}

/** As in a tool's result, a long number keeps its digits. */
function exactValue(node: TreeNode): unknown {
  if (node.kind === 'list') return node.items.map(exactValue)
  if (node.kind === 'map')
    return Object.fromEntries(Array.from(node.entries, ([key, child]) => [key, exactValue(child)]))
  const { value, text = '' } = node
  return typeof value === 'number' && isJson(text) && !fitsDouble(text) ? new ExactNumber(text) : value
}

function* problemsOf(
  { results, expect, once, memory }: WorkflowTest,
  workflow: CompiledWorkflow,
  base: Path,
): Generator<Problem> {
  for (const name of Object.keys(once ?? {}))
    if (!workflow.steps.get(name)?.once)
      yield { path: [...base, 'once', name], message: nameProblem(workflow, name) ?? `step "${name}" has no "once"` }
  const remembered = new Set(Object.keys(workflow.definition.remember ?? {}))
  for (const name of Object.keys(memory ?? {}))
    if (!remembered.has(name))
      yield {
        path: [...base, 'memory', name],
        message: `"remember" has no value "${name}"${suggest(name, remembered)}`,
      }
  for (const [name, given] of Object.entries(results ?? {})) {
    const message = callerProblem(workflow, name) ?? formProblem(workflow, name, [given].flat())
    if (message !== null) yield { path: [...base, 'results', name], message }
  }
  for (const name of Object.keys(expect?.calls ?? {})) {
    const message = callerProblem(workflow, name)
    if (message !== null) yield { path: [...base, 'expect', 'calls', name], message }
  }
  for (const name of Object.keys(expect?.steps ?? {})) {
    const message = nameProblem(workflow, name)
    if (message !== null) yield { path: [...base, 'expect', 'steps', name], message }
  }
}

function nameProblem(workflow: CompiledWorkflow, name: string): string | null {
  const { steps } = workflow
  const step = stepNameOf(name)
  if (!steps.has(step)) {
    const inBlock = [...steps.keys()].find((other) => other.endsWith(`.${step}`))
    return `unknown step "${step}"${inBlock === undefined ? suggest(step, new Set(steps.keys())) : `; write "${inBlock}"`}`
  }
  if (/\[(?!(?:0|[1-9]\d*)\])/.test(name)) return 'name an item by its number, as in "each[2].save"'
  const address = addressOf(workflow, name)
  if (address !== name) return `write "${address}", where a list gives successive calls`
  const single = lineageOf(name).find((key) => parseTaskKey(key).item !== null && !steps.get(stepNameOf(key))?.forEach)
  if (single !== undefined) return `step "${stepNameOf(single)}" has no items; a list gives successive calls`
  return actionOf(workflow, name) === undefined ? `step "${step}" has no compensation` : null
}

function callerProblem(workflow: CompiledWorkflow, name: string): string | null {
  const kind = actionOf(workflow, name)?.kind
  if (kind === undefined || resultForms[kind] !== null) return nameProblem(workflow, name)
  return kind === 'block' ? `name a step of the block, as in "${name}.STEP"` : `a ${kind} step makes no call`
}

function formProblem(workflow: CompiledWorkflow, name: string, results: readonly GivenResult[]): string | null {
  const kind = actionOf(workflow, name)?.kind ?? 'tool'
  const forms = resultForms[kind] ?? []
  for (const { afterMs: _, ...result } of results) {
    if (!forms.some((form) => Object.keys(result).every((key) => form.includes(key))))
      return `a result of this step has the keys ${forms.map((form) => `{${form.join(', ')}}`).join(' or ')}`
    if (kind === 'approval' && (result.approved ?? result.error) === undefined) return 'set "approved" to true or false'
  }
  return null
}

/** The line of a value, or of its nearest ancestor if it is absent. */
export function lineIn(node: TreeNode, [key, ...rest]: Path): number {
  if (key === undefined || node.kind === 'scalar') return node.line
  const child = node.kind === 'list' ? node.items[Number(key)] : node.entries.get(String(key))
  return child === undefined ? node.line : lineIn(child, rest)
}

function invalid(tree: TreeNode, problems: readonly (Problem & { line?: number })[]): OperatingError {
  const lines = problems
    .slice(0, problemsShownMax)
    .map(({ path, line = lineIn(tree, path), message }) =>
      [`line ${line}`, keyText(path), message].filter(Boolean).join(': '),
    )
  return new OperatingError('bad-request', ['invalid tests:', ...lines].join(lines.length > 1 ? '\n  ' : ' '))
}
