/**
 * The compiler, for checking expressions while a configuration loads. Loading is synchronous, so the build turns this
 * file into a bundle of its own that is required on first use. Its classes are copies: use it only for messages, never
 * to evaluate.
 */
import { levelOf } from '../model/cluster/feature-level.ts'
import { compileExpression } from './expression.ts'

/** Null if the expression compiles and reads only the given variables. */
export function expressionProblem(source: string, variables: readonly string[]): string | null {
  try {
    const expression = compileExpression(source)
    // A configuration is read before the cluster's feature level is known, and an older node could not evaluate it.
    const [newer] = [...expression.calls].find(([, level]) => level > levelOf.ruleFunctions) ?? []
    if (newer !== undefined) return `the function "${newer}" is available only in workflows`
    const unknown = [...expression.variables].find((name) => !variables.includes(name))
    return unknown === undefined ? null : `unknown variable "${unknown}"; expected one of ${variables.join(', ')}`
  } catch (error) {
    return (error as Error).message
  }
}
