/** Holds an update back until its package is where it is needed, so that a failed install touches no replica. */
import type { Decision, Rollout } from '../../registry/core/rollout.ts'
import type { Standing } from '../../registry/core/standing.ts'

type Nodes = readonly { readonly node: string }[]

/** `targets` would run the new version, and `hosts` serve now. */
export function packageGate(
  standing: Standing,
  { steps }: Pick<Rollout, 'steps'>,
  { targets, hosts }: Readonly<Record<'targets' | 'hosts', Nodes>>,
): Decision | 'wait' | 'open' {
  if (standing.failure !== null) return { kind: 'abort', failure: { node: null, reason: standing.failure } }
  for (const { node } of hosts) {
    const reason = standing.obstacleOn(node)
    if (reason !== null) return { kind: 'abort', failure: { node, reason } }
  }
  // The rollout itself reports that no node could run the version.
  if (targets.length === 0) return 'open'
  if (standing.stored === null || standing.isForced) return 'wait'
  return steps.length > 0 || targets.every(({ node }) => standing.isReadyOn(node)) ? 'open' : 'wait'
}
