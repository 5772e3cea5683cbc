/** JSON values with `${{ }}` expressions. Only the definition is scanned, so text in inputs and results stays text. */
import { CostBudget } from '../../../expressions/budget.ts'
import type { Variables } from '../../../expressions/expression.ts'
import { compileValue } from '../../../expressions/template.ts'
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
    expression(source) {
      const expression = parseExpression(quoteStepNames(source, checks.stepNames))
      checks.check(expression)
      for (const [name, level] of expression.calls) noteNeed(checks.needs, `the function "${name}"`, level)
      for (const name of expression.steps) steps.add(name)
      for (const name of expression.variables) variables.add(name)
      paths.push(...expression.paths)
      readsClock ||= expression.calls.has('now')
      return expression
    },
    report: (path, message) => checks.report(path, message),
    depthMax: limits.valueDepth,
  })
  return { steps, variables, paths, readsClock, render: (given, budget = new CostBudget()) => render(given, budget) }
}

/** CEL would read `steps.load-data` as a subtraction. String literals are matched only to skip them. */
export function quoteStepNames(source: string, stepNames: ReadonlySet<string>): string {
  return source.replaceAll(/"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|(?<![\w.])steps\.([\w-]+)/gs, (match, name?: string) =>
    name !== undefined && stepNames.has(name) && /^\d|-/.test(name) ? `steps["${name}"]` : match,
  )
}
