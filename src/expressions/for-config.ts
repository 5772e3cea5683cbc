/**
 * The compiler, for checking expressions while a configuration loads. Loading is synchronous, so the build turns this
 * file into a bundle of its own that is required on first use. Its classes are copies: use it only for messages, never
 * to evaluate.
 */
import { compileExpression } from './expression.ts'

/** Policies and groups may call the functions up to this level. The manual lists the rest as functions of workflows. */
const ruleFunctionsLevel = 3

/** Null if the expression compiles and reads only the given variables. */
export function expressionProblem(source: string, variables: readonly string[]): string | null {
  try {
    const expression = compileExpression(source)
    const [newer] = [...expression.calls].find(([, level]) => level > ruleFunctionsLevel) ?? []
    if (newer !== undefined) return `the function "${newer}" is available only in workflows`
    const unknown = [...expression.variables].find((name) => !variables.includes(name))
    return unknown === undefined ? null : `unknown variable "${unknown}"; expected one of ${variables.join(', ')}`
  } catch (error) {
    return (error as Error).message
  }
}
