/** Holds an update back until its package is where it is needed, so that a failed install touches no replica. */
import type { Decision, Rollout } from '../../registry/core/rollout.ts'
import type { PackageStatus } from '../../registry/core/package-status.ts'

type Nodes = readonly { readonly node: string }[]

/** `targets` would run the new version, and `hosts` serve now. */
export function packageGate(
  packageStatus: PackageStatus,
  { steps }: Pick<Rollout, 'steps'>,
  { targets, hosts }: Readonly<Record<'targets' | 'hosts', Nodes>>,
): Decision | 'wait' | 'open' {
  if (packageStatus.failure !== null) return { kind: 'abort', failure: { node: null, reason: packageStatus.failure } }
  for (const { node } of hosts) {
    const reason = packageStatus.obstacleOn(node)
    if (reason !== null) return { kind: 'abort', failure: { node, reason } }
  }
  // The rollout itself reports that no node could run the version.
  if (targets.length === 0) return 'open'
  if (packageStatus.stored === null || packageStatus.isForced) return 'wait'
  return steps.length > 0 || targets.every(({ node }) => packageStatus.isReadyOn(node)) ? 'open' : 'wait'
}
