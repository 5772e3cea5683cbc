/**
 * A rollout tests a new version on the nodes where it will run. This file asks the planner which nodes those are,
 * without changing any placement.
 */
import type { Replica } from '../../../../model/server/replica.ts'
import { isCounted, type Assignment, type PlanInput, type PlanServer } from '../../placement/core/model.ts'
import { explainExclusions } from '../../placement/core/node-pool.ts'
import { previewer } from '../../placement/core/planner.ts'
import type { Observed } from './decide.ts'
import type { Rollout } from '../../registry/core/rollout.ts'

export function observer(input: PlanInput): (subject: Subject) => Placed {
  const preview = previewer(input)
  const nodeStatuses = new Map(input.nodes.map(({ id, status }) => [id, status]))

  function chooseTargets(subject: Subject, assigned: readonly string[]): Choice {
    const { next, isEverywhere, rollout } = subject
    if (isEverywhere) return allEligibleNodes(input, next)
    if (rollout.kind === 'restart') return { nodes: assigned, reason: 'no node runs the server' }
    return preview(next, preferredNodes(subject, assigned))
  }

  /** The earlier targets, or else the present hosts. So the choice is stable, and moves nothing without need. */
  function preferredNodes(subject: Subject, assigned: readonly string[]): readonly string[] {
    const isStillWanted = (node: string): boolean => assigned.includes(node) || nodeStatuses.get(node) !== 'draining'
    const earlierTargets = subject.rollout.targets.filter(isStillWanted)
    if (earlierTargets.length > 0) return earlierTargets
    return assigned.length > 0 ? assigned : readyNodes(subject)
  }

  /** Whether a ready replica outside the targets still gets calls. */
  function isServedElsewhere(
    subject: Subject,
    targets: readonly string[],
    assignments: readonly Assignment[],
  ): boolean {
    const leaving = assignments.filter(({ state }) => state === 'leaving').map(({ node }) => node)
    const others = readyNodes(subject).filter((node) => !targets.includes(node))
    return others.some((node) => nodeStatuses.get(node) !== 'down' && !leaving.includes(node))
  }

  return (subject) => {
    const { next, isEverywhere, rollout, replicas } = subject
    const assignments: readonly Assignment[] = input.placements.get(next.name)?.assignments ?? []
    const assigned = assignments.filter(isCounted).map(({ node }) => node)
    const { nodes: targets, reason } = chooseTargets(subject, assigned)

    const isRestart = rollout.kind === 'restart'
    const areTargetsAssigned = isEverywhere || areSameNodes(targets, assigned)
    const hasNothingToRestart = isRestart && !isEverywhere && targets.length === 0
    return {
      targets: targets.toSorted().map((node) => ({ node, replica: replicaToReplace(replicas.get(node)) })),
      whyNoTarget: reason,
      hasSuspect: input.nodes.some((node) => node.status === 'suspect' && next.exclusion(node) === null),
      isMoving: hasNothingToRestart && preview(next, []).nodes.length > 0,
      isSettled: isRestart || (areTargetsAssigned && !isServedElsewhere(subject, targets, assignments)),
    }
  }
}

function allEligibleNodes({ nodes }: PlanInput, server: PlanServer): Choice {
  const notExcluded = ''
  const exclusions = nodes.map((node) => {
    const why = server.exclusion(node) ?? (node.status === 'down' ? 'down' : notExcluded)
    return [node.id, why] as const
  })
  const eligible = exclusions.filter(([, why]) => why === notExcluded).map(([node]) => node)
  return { nodes: eligible, reason: explainExclusions(exclusions) }
}

function readyNodes({ replicas }: Subject): string[] {
  return [...replicas.keys()].filter((node) => replicas.get(node) === 'ready')
}

function areSameNodes(some: readonly string[], others: readonly string[]): boolean {
  return some.length === others.length && some.every((node) => others.includes(node))
}

function replicaToReplace(status: Replica['status'] | undefined): 'ready' | 'failed' | 'none' {
  return status === 'ready' || status === 'failed' ? status : 'none'
}

export type Subject = {
  /** The version that is being rolled out. */
  readonly next: PlanServer
  /** The next version has no `placement.replicas`. */
  readonly isEverywhere: boolean
  readonly rollout: Pick<Rollout, 'kind' | 'targets'>
  /** The published replicas, by node. */
  readonly replicas: ReadonlyMap<string, Replica['status']>
}

export type Placed = Pick<Observed, 'targets' | 'whyNoTarget' | 'isSettled'> & {
  /** An eligible node is neither up nor down yet, as just after its start. */
  readonly hasSuspect: boolean
  /** No replica is assigned, but one will be, as when an exclusive server has to stop before it moves. */
  readonly isMoving: boolean
}

/** `reason` explains an empty choice. */
type Choice = { readonly nodes: readonly string[]; readonly reason: string }
