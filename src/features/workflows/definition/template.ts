/** JSON values with `${{ }}` expressions. Only the definition is scanned, so text in inputs and results stays text. */
import { CostBudget } from '../../../expressions/budget.ts'
import type { Variables } from '../../../expressions/expression.ts'
import { compileValue, nullInText } from '../../../expressions/template.ts'
import { limits } from '../base/limits.ts'
import { parseExpression, type Expression } from './expression.ts'
import { noteNeed, type LevelNeeds } from './level-needs.ts'
import type { Path } from './problems.ts'

export type Template = {
  readonly steps: ReadonlySet<string>
  readonly variables: ReadonlySet<string>
  readonly paths: Expression['paths']
  readonly readsClock: boolean
  /** Throws ValueError. */
  render(variables: Variables, budget?: CostBudget): unknown
}

type TemplateChecks = {
  readonly stepNames: ReadonlySet<string>
  /** Receives what the expressions need. */
  readonly needs: LevelNeeds
  /** Throws ValueError if the expression reads something that is not available here. */
  check(expression: Expression): void
  report(path: Path, message: string): void
}

export function compileTemplate(root: unknown, rootPath: Path, checks: TemplateChecks): Template {
  const steps = new Set<string>()
  const variables = new Set<string>()
  const paths: (readonly string[])[] = []
  let readsClock = false

  const render = compileValue(root, rootPath, {
    expression(source, isInText) {
      const quoted = quoteStepNames(source, checks.stepNames)
      const expression = parseExpression(quoted)
      checks.check(expression)
      for (const [name, level] of expression.calls) noteNeed(checks.needs, `the function "${name}"`, level)
      for (const name of expression.steps) steps.add(name)
      for (const name of expression.variables) variables.add(name)
      paths.push(...expression.paths)
      readsClock ||= expression.calls.has('now')
      return isInText && readsResult.test(quoted) ? refusingNoResult(expression, source.trim()) : expression
    },
    report: (path, message) => checks.report(path, message),
    depthMax: limits.valueDepth,
  })
  return { steps, variables, paths, readsClock, render: (given, budget = new CostBudget()) => render(given, budget) }
}

const readsResult = /\.\??(?:output|text|result)\b/
const withoutResult = new Set(['skipped', 'failed', 'cancelled', 'pending'])

/** In a text, the missing result of a step would become the word "null". Even a version without `refusesNull` refuses that. */
function refusingNoResult(expression: Expression, source: string): Pick<Expression, 'evaluate'> {
  return {
    evaluate(given, budget) {
      const value = expression.evaluate(given, budget)
      if (value !== null) return value
      const statusOf = (name: string): string =>
        (given['steps'] as ReadonlyMap<string, { status: string }> | undefined)?.get(name)?.status ?? ''
      const step = [...expression.steps].find((name) => withoutResult.has(statusOf(name)))
      if (step === undefined) return value
      throw nullInText(source, `the status of step "${step}" is ${statusOf(step)}`)
    },
  }
}

/** CEL would read `steps.load-data` as a subtraction. String literals are matched only to skip them. */
export function quoteStepNames(source: string, stepNames: ReadonlySet<string>): string {
  return source.replaceAll(/"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|(?<![\w.])steps\.([\w-]+)/gs, (match, name?: string) =>
    name !== undefined && stepNames.has(name) && /^\d|-/.test(name) ? `steps["${name}"]` : match,
  )
}
