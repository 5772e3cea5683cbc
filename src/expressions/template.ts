/** Compiles a JSON value whose strings contain `${{ }}` expressions. */
import { isObject } from '../std/is-object.ts'
import { ValueError, type CostBudget } from './budget.ts'
import type { Variables } from './expression.ts'
import { joinText, textOf } from './functions/strings.ts'
import { isInterpolated, splitTemplate } from './template-syntax.ts'

/** Throws ValueError. */
export type Render = (variables: Variables, budget: CostBudget) => unknown

type Path = readonly (string | number)[]

export type TemplateCompiler = {
  /** `isInText`: its value is inserted into a longer text. Throws ValueError. */
  expression(source: string, isInText: boolean): { evaluate: Render }
  report(path: Path, message: string): void
  readonly depthMax: number
}

export function compileValue(value: unknown, path: Path, compiler: TemplateCompiler): Render {
  try {
    if (path.length > compiler.depthMax) throw new ValueError(`nested deeper than ${compiler.depthMax} levels`)
    if (typeof value === 'string') return compileString(value, compiler)
  } catch (error) {
    if (!(error instanceof ValueError)) throw error
    compiler.report(path, error.message)
    return () => null
  }
  if (Array.isArray(value)) {
    const elements = value.map((element, index) => compileValue(element, [...path, index], compiler))
    return (...scope) => elements.map((render) => render(...scope))
  }
  if (!isObject(value)) return () => value
  const members = Object.entries(value).map(
    ([key, member]) => [key, compileValue(member, [...path, key], compiler)] as const,
  )
  return (...scope) => Object.fromEntries(members.map(([key, render]) => [key, render(...scope)]))
}

function compileString(text: string, compiler: TemplateCompiler): Render {
  const isInText = isInterpolated(text)
  const parts = splitTemplate(text).map((part, index) =>
    index % 2 === 0 ? part : { source: part, expression: compiler.expression(part, isInText) },
  )
  const first = parts.find((part) => typeof part !== 'string')
  if (first === undefined) return () => text
  if (!isInText) return (...scope) => first.expression.evaluate(...scope)
  return (given, budget) =>
    joinText(
      budget,
      parts.map((part) => {
        if (typeof part === 'string') return part
        const value = part.expression.evaluate(given, budget)
        if (value === null && budget.host.refusesNull) throw nullInText(part.source)
        return textOf(budget, value)
      }),
    )
}

/** The error for an expression whose null would become the word "null". It shows the expression with a default. */
export function nullInText(source: string, cause = `${source.trim()} is null`): ValueError {
  const written = source.trim()
  const isPath = /^[\w.?[\]"'-]+$/.test(written)
  // An optional cannot be compared with null.
  const value = isPath ? (written.includes('?') ? `${written}.orValue(null)` : written) : `(${written})`
  return new ValueError(
    `the text would contain "null", because ${cause}; give a default, as in \${{ ${value} == null ? "none" : ${value} }}`,
  )
}
