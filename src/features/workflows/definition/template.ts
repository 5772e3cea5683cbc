/** JSON values with `${{ }}` expressions. Only the definition is scanned, so text in inputs and results stays text. */
import { Budget, ValueError } from '../../../expressions/budget.ts'
import type { Variables } from '../../../expressions/expression.ts'
import { joinText, textOf } from '../../../expressions/functions/strings.ts'
import { isObject } from '../../../std/is-object.ts'
import { limits } from '../limits.ts'
import { parseExpression, type Expression } from './expression.ts'
import type { Path } from './problems.ts'

export type Template = {
  readonly steps: ReadonlySet<string>
  readonly variables: ReadonlySet<string>
  /** Throws ValueError. */
  render(variables: Variables, budget?: Budget): unknown
}

type TemplateChecks = {
  readonly stepNames: ReadonlySet<string>
  /** Throws ValueError if the expression reads something that is not available here. */
  check(expression: Expression): void
  report(path: Path, message: string): void
}

type Render = (variables: Variables, budget: Budget) => unknown

export function compileTemplate(root: unknown, rootPath: Path, checks: TemplateChecks): Template {
  const steps = new Set<string>()
  const variables = new Set<string>()

  function compileString(text: string): Render {
    const parts = split(text, checks.stepNames)
    const expressions = parts.filter((part) => typeof part !== 'string')
    for (const expression of expressions) {
      checks.check(expression)
      for (const name of expression.steps) steps.add(name)
      for (const name of expression.variables) variables.add(name)
    }
    const [first] = expressions
    if (first === undefined) return () => text
    if (!isInterpolated(text)) return (...scope) => first.evaluate(...scope)
    return (given, budget) =>
      joinText(
        budget,
        parts.map((part) => (typeof part === 'string' ? part : textOf(budget, part.evaluate(given, budget)))),
      )
  }

  function compile(value: unknown, path: Path): Render {
    try {
      if (path.length > limits.valueDepth) throw new ValueError(`nested deeper than ${limits.valueDepth} levels`)
      if (typeof value === 'string') return compileString(value)
    } catch (error) {
      if (!(error instanceof ValueError)) throw error
      checks.report(path, error.message)
      return () => null
    }
    if (Array.isArray(value)) {
      const elements = value.map((element, index) => compile(element, [...path, index]))
      return (...scope) => elements.map((render) => render(...scope))
    }
    if (!isObject(value)) return () => value
    const members = Object.entries(value).map(([key, member]) => [key, compile(member, [...path, key])] as const)
    return (...scope) => Object.fromEntries(members.map(([key, render]) => [key, render(...scope)]))
  }

  const render = compile(root, rootPath)
  return { steps, variables, render: (given, budget = new Budget()) => render(given, budget) }
}

/** Whether a string has expressions that are inserted as text, rather than one that keeps its type. */
export function isInterpolated(text: string): boolean {
  if (!text.startsWith('${{')) return text.includes('${{')
  const rest = text.slice(findEnd(text, 3) + 2)
  // A YAML block scalar adds a final newline, which must not turn the value into a string.
  return rest !== '' && rest !== '\n'
}

/** Returns literal text and expressions in turn, starting and ending with text. */
function split(text: string, stepNames: ReadonlySet<string>): (string | Expression)[] {
  const parts: (string | Expression)[] = []
  let position = 0
  for (let start = text.indexOf('${{'); start !== -1; start = text.indexOf('${{', position)) {
    const end = findEnd(text, start + 3)
    parts.push(text.slice(position, start), parseExpression(quoteStepNames(text.slice(start + 3, end), stepNames)))
    position = end + 2
  }
  return [...parts, text.slice(position)]
}

/** The text of each expression, as far as the string is well formed. */
export function expressionSources(text: string): string[] {
  const sources: string[] = []
  try {
    for (let start = text.indexOf('${{'), end = 0; start !== -1; start = text.indexOf('${{', end + 2))
      sources.push(text.slice(start + 3, (end = findEnd(text, start + 3))))
  } catch {
    // The compiler reports it.
  }
  return sources
}

/** Finds the closing `}}`, skipping string and map literals. */
function findEnd(text: string, start: number): number {
  let depth = 0
  let quote: string | null = null
  for (let position = start; position < text.length; position++) {
    const character = text[position]
    if (quote !== null) {
      if (character === '\\') position++
      else if (character === quote) quote = null
    } else if (character === '"' || character === "'") quote = character
    else if (character === '{') depth++
    else if (character === '}' && depth > 0) depth--
    else if (text.startsWith('}}', position)) return position
  }
  throw new ValueError(`invalid expression: missing the closing ${quote === null ? '"}}"' : 'quote'}`)
}

/** CEL would read `steps.load-data` as a subtraction. String literals are matched only to skip them. */
export function quoteStepNames(source: string, stepNames: ReadonlySet<string>): string {
  return source.replaceAll(/"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|(?<![\w.])steps\.([\w-]+)/gs, (match, name?: string) =>
    name !== undefined && stepNames.has(name) && /^\d|-/.test(name) ? `steps["${name}"]` : match,
  )
}
