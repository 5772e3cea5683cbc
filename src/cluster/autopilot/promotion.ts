/**
 * Chooses which learners to promote. More voters do not always mean more safety. If two laptops that cannot reach each
 * other join one server, three voters survive the loss of the server no better than one, and now the cluster also stops
 * when both laptops sleep.
 *
 * Voters are added one at a time, so the choice evaluates the odd set of voters at which the promotions will end.
 */
import { compareIds, type NodeId } from '../../model/ids.ts'
import type { LinkFault } from '../../model/cluster/links.ts'
import { failureToleranceOf, type RaftLinks } from './failure-tolerance.ts'
import { candidatesMax } from './limits.ts'

export type Choice = {
  readonly voters: readonly NodeId[]
  /** The voters that need no replacement. */
  readonly staying: readonly NodeId[]
  /** The learners that are ready, best first. */
  readonly candidates: readonly NodeId[]
  readonly healthy: readonly NodeId[]
  readonly links: RaftLinks
  readonly directLinks: ReadonlyMap<NodeId, readonly NodeId[]>
}

/** The learners with the fewest broken links come first. */
export function candidatesAmong(learners: readonly NodeId[], brokenLinks: ReadonlyMap<NodeId, number>): NodeId[] {
  const broken = (node: NodeId): number => brokenLinks.get(node) ?? 0
  return learners.toSorted((a, b) => broken(a) - broken(b) || compareIds(a, b)).slice(0, candidatesMax)
}

/**
 * One or two candidates that make the number of staying voters odd, or none. A pair that only adds voters must raise the
 * failure tolerance. A replacement, or the second of a pair, must not lower it.
 */
export function newVoters(choice: Choice): readonly NodeId[] {
  const { voters, staying, candidates, healthy, links } = choice
  const needsPair = staying.length % 2 === 1
  const onlyAdds = needsPair && staying.length === voters.length
  const needed = failureToleranceOf(voters, healthy, links) + (onlyAdds ? 1 : 0)
  const groups = candidates.flatMap((first, at) =>
    needsPair ? candidates.slice(at + 1).map((second) => [first, second]) : [[first]],
  )
  return groups.find((added) => toleranceWith(added, choice) >= needed) ?? []
}

/** A link that a candidate has not reported as direct counts as broken. */
function toleranceWith(added: readonly NodeId[], { staying, healthy, links, directLinks }: Choice): number {
  const voters = [...staying, ...added]
  const isListed = (a: NodeId, b: NodeId): boolean =>
    links.faults.some(({ from, to }) => (from === a && to === b) || (from === b && to === a))
  const missing = added.flatMap((from) =>
    voters.flatMap((to): LinkFault[] => {
      const isKnown = to === from || directLinks.get(from)?.includes(to) === true || isListed(from, to)
      return isKnown ? [] : [{ from, to, port: 'raft', relay: null }]
    }),
  )
  return failureToleranceOf(voters, healthy, { ...links, faults: [...links.faults, ...missing] })
}
