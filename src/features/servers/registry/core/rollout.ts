/**
 * The replicated record of a rollout. The previous version keeps its placement until every target node has verified the
 * new one, so a failed rollout leaves the other replicas untouched. A rollout that must stop first switches placement
 * at its start.
 */
export type Rollout = {
  /** The log index of its start. */
  readonly id: number
  /** The log index of its last change. */
  readonly revision: number
  readonly kind: 'update' | 'restart'
  /** The version being rolled out, and the one that it replaces. Both are 0 in a restart. */
  readonly version: number
  readonly previous: number
  /** The version to return to instead of `previous`, as long as that has never run. Absent below level 8. */
  readonly fallback?: number | undefined
  readonly status: RolloutStatus
  readonly failure: RolloutFailure | null
  /** The nodes that will run the server afterwards. */
  readonly targets: readonly string[]
  /** The nodes whose turn has come. */
  readonly steps: readonly Step[]
  /** The new version's placement is in force, restricted to `targets`. */
  readonly isPlaced: boolean
  /** It ignores the entry's `parallel`, `healthyMs` and `drainMs`, and always rolls back after a failure. */
  readonly isQuick?: true
}

/** `failed` is for a change that has no version to return to: a restart, or a reloaded file. */
export type RolloutStatus = 'running' | 'paused' | 'complete' | 'rolled-back' | 'failed'

export type RolloutFailure = { readonly node: string | null; readonly reason: string }

export type Step = {
  readonly node: string
  /** `draining`: the new process serves, and some users still have an old one. Nobody waits for old sessions. */
  readonly state: 'starting' | 'draining' | 'done' | 'failed'
  /** The node's replica when its turn came. */
  readonly replaces: 'ready' | 'failed' | 'none'
  /** Why it failed. */
  readonly reason: string
}

/** A node's account of its own step. */
export type StepReport = Pick<Step, 'node' | 'state' | 'reason'>

/** What the leader decides next. */
export type Decision =
  | ({ readonly kind: 'progress' } & Pick<Rollout, 'targets' | 'steps' | 'isPlaced'>)
  | { readonly kind: 'complete' }
  | { readonly kind: 'abort' | 'pause'; readonly failure: RolloutFailure }

export function isActive(rollout: Rollout | undefined): rollout is Rollout & { status: 'running' | 'paused' } {
  return rollout?.status === 'running' || rollout?.status === 'paused'
}

/** The version that is in force after a rollback. */
export function fallbackOf({ fallback, previous }: Rollout): number {
  return fallback ?? previous
}

export function isVerified({ state }: Step): boolean {
  return state === 'draining' || state === 'done'
}

/** What a node runs during an active rollout: the previous version, the new one as a canary, or the new one. */
export type Turn = 'previous' | 'trial' | 'next'

export function turnOf(rollout: Rollout, node: string, { stopsFirst }: { readonly stopsFirst: boolean }): Turn {
  const step = rollout.steps.find((each) => each.node === node)
  if (step === undefined || step.state === 'failed' || (stopsFirst && !rollout.isPlaced)) return 'previous'
  return step.state === 'starting' ? 'trial' : 'next'
}

/** A step only moves forward, so a late or repeated report changes nothing. */
export function withReport(rollout: Rollout, { node, state, reason }: StepReport): Rollout {
  const step = rollout.steps.find((each) => each.node === node)
  if (rollout.status !== 'running' || step === undefined) return rollout
  if (stepOrder.indexOf(state) <= stepOrder.indexOf(step.state)) return rollout
  return { ...rollout, steps: rollout.steps.map((each) => (each === step ? { ...step, state, reason } : each)) }
}

const stepOrder: readonly Step['state'][] = ['starting', 'draining', 'done', 'failed']
