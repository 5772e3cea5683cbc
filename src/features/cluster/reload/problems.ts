/** Each node gossips what its last reload left unapplied, so that the status and the alerts of every node show it. */
import type { NodeId } from '../../../model/ids.ts'

/** Its value is `Reloader.problem`, or empty. */
export const reloadProblemKey = 'config.problem'

export type ReloadProblem = { readonly node: NodeId; readonly message: string }

export function reloadProblems(
  nodes: readonly NodeId[],
  problemOf: (node: NodeId) => string | null | undefined,
): ReloadProblem[] {
  return nodes.flatMap((node) => {
    const problem = problemOf(node)
    return problem ? [{ node, message: `the configuration file of node ${node} is not in force: ${problem}` }] : []
  })
}
