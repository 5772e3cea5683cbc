/** Expressions with their released values. An error is not recorded, because a later release may give a value there. */
import type { Checkout } from './checkout.ts'
import { casesOf, type Case } from './expression-cases.ts'
import { recordedLines, type Release } from './records.ts'

/** `value` is JSON text, which keeps the digits of a large number. */
export type Evaluated = Case & { readonly value: string }

export async function evaluatorOf(checkout: Checkout): Promise<(given: Case) => { value?: string; error?: string }> {
  const { compileExpression } = await checkout.load('src/expressions/expression.ts')
  const { stringifyExact } = await checkout.load('src/std/json/exact-json.ts')
  return ({ source, variables = {} }) => {
    try {
      return { value: stringifyExact(compileExpression(source).evaluate(variables)) }
    } catch (error) {
      return { error: String(error) }
    }
  }
}

export function releasedExpressions(release: Release): Evaluated[] {
  return recordedLines(release, 'expressions.jsonl').map((line) => JSON.parse(line))
}

/** The earlier cases are evaluated again, so that a corrected value is recorded too. */
export async function recordExpressions(checkout: Checkout, earlier: readonly Release[]): Promise<string[]> {
  const evaluate = await evaluatorOf(checkout)
  const known = new Set(earlier.flatMap((release) => recordedLines(release, 'expressions.jsonl')))
  const cases = [...earlier.flatMap(releasedExpressions), ...(await casesOf(checkout))]
  const lines = cases.flatMap(({ source, variables }) => {
    const { value } = evaluate({ source, variables })
    return value === undefined ? [] : [JSON.stringify({ source, variables, value })]
  })
  return [...new Set(lines)].filter((line) => !known.has(line))
}
