/** How a changed server definition replaces the running one. */
export type RolloutSettings = {
  /** How many ready replicas are replaced at a time. */
  readonly parallel: number
  /** How long a new process must stay healthy before it counts. */
  readonly healthyMs: number
  /** How long a replaced process may go on serving its sessions. */
  readonly drainMs: number
  readonly onFailure: 'rollback' | 'pause'
}

export const defaultRolloutSettings: RolloutSettings = {
  parallel: 1,
  healthyMs: 5000,
  drainMs: 30_000,
  onFailure: 'rollback',
}

export function rolloutSettingsOf({ rollout }: { readonly rollout?: RolloutSettings | null }): RolloutSettings {
  return rollout ?? defaultRolloutSettings
}
