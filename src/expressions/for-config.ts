/**
 * The compiler, for checking expressions while a configuration loads. Loading is synchronous, so the build turns this file into a
 * bundle of its own that is required on first use. Its classes are copies: use it only for messages, never to evaluate.
 */
import { compileExpression } from './expression.ts'

/** Null if the expression compiles and reads only the given variables. */
export function expressionProblem(source: string, variables: readonly string[]): string | null {
  try {
    const unknown = [...compileExpression(source).variables].find((name) => !variables.includes(name))
    return unknown === undefined ? null : `unknown variable "${unknown}"; expected one of ${variables.join(', ')}`
  } catch (error) {
    return (error as Error).message
  }
}
