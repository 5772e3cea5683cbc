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
  const parts = splitTemplate(text).map((part, index) => (index % 2 === 0 ? part : compiler.expression(part, isInText)))
  const first = parts.find((part) => typeof part !== 'string')
  if (first === undefined) return () => text
  if (!isInText) return (...scope) => first.evaluate(...scope)
  return (given, budget) =>
    joinText(
      budget,
      parts.map((part) => (typeof part === 'string' ? part : textOf(budget, part.evaluate(given, budget)))),
    )
}
