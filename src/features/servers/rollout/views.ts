/** How the API shows the progress of a server's latest rollout, and why it waits or has failed. */
import { awaitsTurn } from '../registry/during-update.ts'
import type { RegistryEntry } from '../registry/registry.ts'
import { isVerified, type Rollout, type RolloutFailure } from '../registry/core/rollout.ts'
import { counted } from '../../../std/text/plural.ts'
import type { RolloutView } from './operations.ts'

export function rolloutViewOf(
  entry: RegistryEntry | undefined,
  absentHosts: (before: number) => readonly string[] = () => [],
): RolloutView {
  const rollout = entry?.rollout
  if (entry === undefined || rollout === undefined) return noRollout
  const { id, status, failure, targets, steps, kind } = rollout
  const isLeftOut = (node: string): boolean => !steps.some((step) => step.node === node && isVerified(step))
  const unconfirmed = status === 'complete' ? absentHosts(rollout.revision).filter(isLeftOut) : []
  return {
    status,
    reason: failure !== null ? failureText(failure) : status === 'running' ? waitText(rollout, entry) : '',
    id,
    version: kind === 'update' ? rollout.version : null,
    updated:
      status === 'rolled-back' ? 0 : steps.filter((step) => isVerified(step) && targets.includes(step.node)).length,
    total: targets.length,
    ...(unconfirmed.length > 0 && { unconfirmed }),
  }
}

/** What a node says about the replacement of its own process. */
export type Replacement = {
  readonly state: 'none' | 'starting' | 'draining' | 'failed'
  /** Whether a replaced process still takes more than the calls of its sessions. */
  readonly isMovingUsers?: boolean
  /** Its active users, and how many of them are about to get a new process. */
  readonly users?: { readonly active: number; readonly due: number }
  /** The latest failure, even if the replacement has since been given up. */
  readonly failure: { readonly reason: string; readonly stderr: readonly string[] } | null
}

/** Whether each node replaces its process by itself, as after the reload of a file or a change of a credential. */
export function isReplacedByNodes(entry: RegistryEntry | undefined): boolean {
  return entry?.source === 'file' || entry?.policy.credentials !== undefined
}

/**
 * Adds what only the nodes know: the stderr of a failed process, and the replacements that follow the reload of a file.
 */
export function withReplacements(
  entry: RegistryEntry | undefined,
  replacements: ReadonlyMap<string, Replacement>,
  absentHosts: () => readonly string[],
): RolloutView {
  const view = rolloutViewOf(entry, absentHosts)
  const nodesIn = (state: Replacement['state']): string[] =>
    [...replacements.keys()].filter((node) => replacements.get(node)?.state === state)
  const stderrOn = (node: string | null | undefined): Pick<RolloutView, 'stderr'> => {
    const lines = replacements.get(node ?? '')?.failure?.stderr ?? []
    return lines.length === 0 ? {} : { stderr: [...lines] }
  }
  if (entry !== undefined && isReplacedByNodes(entry) && view.status !== 'running') {
    const [failed] = nodesIn('failed')
    const starting = nodesIn('starting')
    const draining = nodesIn('draining').filter((node) => replacements.get(node)?.isMovingUsers !== false)
    const reason = replacements.get(failed ?? '')?.failure?.reason
    if (failed !== undefined && reason !== undefined) {
      const text = `${failureText({ node: failed, reason })}; the previous definition is still serving`
      return { ...noRollout, status: 'failed', reason: text, ...stderrOn(failed) }
    }
    if (starting.length + draining.length > 0)
      return {
        ...noRollout,
        status: 'running',
        reason: progressText(starting, draining) + usersText(entry, replacements),
      }
  }
  const reason = view.status === 'running' ? view.reason + usersText(entry, replacements) : view.reason
  return { ...view, reason, ...stderrOn(entry?.rollout?.failure?.node) }
}

/** The replicas that still run another definition, because the current one does not start on their node. */
export function stuckReplicas(
  entry: RegistryEntry | undefined,
  replacements: ReadonlyMap<string, Replacement>,
): { node: string; message: string }[] {
  return [...(entry?.rollout?.status === 'running' ? [] : replacements)].flatMap(([node, { state, failure }]) =>
    state === 'failed' && failure !== null
      ? [{ node, message: `still runs another definition: ${failure.reason}` }]
      : [],
  )
}

export function failureText({ node, reason }: RolloutFailure): string {
  return node === null ? reason : `on ${node}: ${reason}`
}

const noRollout: RolloutView = { status: 'none', reason: '', id: null, version: null, updated: 0, total: 0 }

function waitText({ steps, targets, isPlaced }: Rollout, entry: RegistryEntry): string {
  if (entry.update?.next.package?.stored === null) return 'waiting for its package to be installed'
  const nodesIn = (state: string): string[] => steps.filter((step) => step.state === state).map(({ node }) => node)
  const text = progressText(nodesIn('starting'), nodesIn('draining'))
  if (steps.length === 0 && entry.update?.next.package) return 'waiting for its nodes to get its package'
  if (text !== '') return text
  if (isPlaced) return 'waiting for the old replicas to stop'
  const isUpdated = (node: string): boolean => steps.some((step) => step.node === node && isVerified(step))
  return targets.length > 0 && targets.every(isUpdated) ? 'finishing' : 'choosing nodes'
}

function progressText(starting: readonly string[], draining: readonly string[]): string {
  if (starting.length > 0) return `waiting for the new process on ${listed(starting)} to be healthy`
  return draining.length === 0 ? '' : `starting the users' new processes on ${listed(draining)}`
}

/** Empty while no user waits for a new process. */
function usersText(entry: RegistryEntry | undefined, replacements: ReadonlyMap<string, Replacement>): string {
  let moved = 0
  let total = 0
  let isAnyDue = false
  for (const [node, { users: { active, due } = { active: 0, due: 0 } }] of replacements) {
    if (!awaitsTurn(entry, node)) moved += active - due
    total += active
    isAnyDue ||= due > 0
  }
  return isAnyDue ? `; ${moved} of ${counted(total, 'user')} moved` : ''
}

function listed(nodes: readonly string[]): string {
  return nodes.slice(0, 5).join(', ') + (nodes.length > 5 ? ` and ${nodes.length - 5} more` : '')
}
