/**
 * The history and rollouts of servers. They share the registry's module, because a rollback rewrites a registration.
 */
import { table, type ApplyContext, type ReadonlyTable } from '../../../../state/machine/module.ts'
import { sameValue } from '../../../../std/same-value.ts'
import { fallbackOf, isActive, isVerified, withReport } from '../core/rollout.ts'
import type { Decision, Rollout, RolloutFailure, StepReport } from '../core/rollout.ts'
import type { Registration } from './registry.ts'

/** A registration without `version` is version 1. */
export type Registered = Registration & { readonly revision: number; readonly version?: number }

export type Version = {
  readonly version: number
  readonly status: VersionStatus
  /** The version that was current before it; 0 for the first. */
  readonly replaces: number
  /**
   * The principal, or null without authentication. `at` is log time. Both are null for a version from before level 3.
   */
  readonly by: string | null
  readonly at: number | null
  /** Why its rollout failed. For an `unverified` version, why it could not start when it was replaced. */
  readonly failure: RolloutFailure | null
  readonly registration: Registration
}

/**
 * `healthy` has run. `unverified` took effect without a rollout, and is not known to have run. `superseded` was replaced
 * before its rollout ended.
 */
export type VersionStatus = 'healthy' | 'rolling' | 'failed' | 'superseded' | 'unverified'

const versionsMax = 10
/** Log time and a node's clock differ a little, so a version counts as running for this long after its replacement. */
const clockMarginMs = 1000

export const versionSpecs = {
  registered: table<Registered>(),
  /** Keyed by `versionKey`. */
  versions: table<Version>(),
  /** The latest rollout of each server. */
  rollouts: table<Rollout>(),
}

type Context = ApplyContext<typeof versionSpecs>
export type VersionTables = {
  readonly versions: ReadonlyTable<Version>
  readonly registered: ReadonlyTable<Registered>
}

export function versionKey(name: string, version: number): string {
  return `${name}/${String(version).padStart(10, '0')}`
}

/** Oldest first. */
export function historyOf({ versions, registered }: VersionTables, name: string): Version[] {
  const stored = versions.values({ prefix: `${name}/` })
  const current = registered.get(name)
  if (stored.length > 0 || current === undefined) return stored
  return [firstVersion(registrationOf(current), { by: null, at: null })]
}

/**
 * A new `volume.bytesMax` makes a version but starts no process. This finds the version whose process has started with
 * the given limit. Undefined if the present version has that limit.
 */
export function versionStartedWith(tables: VersionTables, name: string, bytesMax: number): number | undefined {
  const hasLimit = ({ policy }: Registration): boolean => policy.volume?.bytesMax === bytesMax
  const present = tables.registered.get(name)
  if (present === undefined || hasLimit(present)) return undefined
  return historyOf(tables, name).findLast(({ status, registration }) => status !== 'failed' && hasLimit(registration))
    ?.version
}

/** The last version that had taken effect by `time`, and all later ones. Undefined if the history lacks one of them. */
export function versionsSince(history: readonly Version[], time: number): Version[] | undefined {
  const first = history.findLastIndex(
    ({ status, at, version }) =>
      (status === 'healthy' || status === 'unverified') && (at ?? 0) + (version === 1 ? 0 : clockMarginMs) <= time,
  )
  const versions = first === -1 ? [] : history.slice(first)
  const isComplete = versions.every(({ version }, at) => version - at === versions[0]?.version)
  return versions.length > 0 && isComplete ? versions : undefined
}

export function firstVersion(registration: Registration, origin: Pick<Version, 'by' | 'at'>): Version {
  return { version: 1, status: 'unverified', replaces: 0, ...origin, failure: null, registration }
}

function registrationOf({ revision: _revision, version: _version, ...registration }: Registered): Registration {
  return registration
}

export type Change = {
  readonly name: string
  readonly registration: Registration
  /** The registration's revision that the change was made from. */
  readonly revision: number
  readonly by: string | null
  /** False applies the change to all replicas at once. */
  readonly isGated: boolean
  /** For its rollout. */
  readonly isQuick?: true
  /** The version in force has run. */
  readonly isServing: boolean
  /** Why the current version cannot start, if it has never run. */
  readonly startFailure?: RolloutFailure
}

/**
 * Stores a new version. Returns the id of its rollout, or null if it has none. `lastRun` is the last version that has
 * run, if the current one has not.
 */
export function change(context: Context, input: Change, lastRun?: number): number | null | 'stale' {
  const { tables, index, time } = context
  const { name, registration, by, isGated } = input
  const current = tables.registered.get(name)
  if (current?.revision !== input.revision) return 'stale'
  const latest = tables.rollouts.get(name)
  const earlier = isActive(latest) && latest.kind === 'update' ? latest : undefined
  if (earlier === undefined && sameValue(registrationOf(current), registration)) return null

  const history = historyOf(tables, name)
  const previous = earlier?.previous ?? current.version ?? 1
  for (const each of history) {
    const isProven = each.version === previous && each.status === 'unverified' && input.isServing
    const status = isProven ? 'healthy' : each.status === 'rolling' ? 'superseded' : each.status
    const key = versionKey(name, each.version)
    if (status !== each.status || !tables.versions.has(key)) tables.versions.set(key, { ...each, status })
  }
  if (input.startFailure !== undefined && tables.versions.get(versionKey(name, previous))?.status === 'unverified')
    mark(tables, name, previous, { status: 'unverified', failure: input.startFailure })
  const hasRun = tables.versions.get(versionKey(name, previous))?.status === 'healthy'
  const fallback = hasRun ? undefined : (earlier?.fallback ?? lastRun)
  const isDispensable = ({ version }: Version): boolean => version !== previous && version !== fallback
  const oldest = history.length < versionsMax ? undefined : history.find(isDispensable)
  if (oldest !== undefined) tables.versions.delete(versionKey(name, oldest.version))

  const version = (history.at(-1)?.version ?? 0) + 1
  const status = isGated ? 'rolling' : 'unverified'
  const replaces = current.version ?? 1
  tables.versions.set(versionKey(name, version), {
    version,
    status,
    replaces,
    by,
    at: time,
    failure: null,
    registration,
  })
  tables.registered.set(name, { ...registration, revision: index, version })
  if (!isGated) {
    tables.rollouts.delete(name)
    return null
  }
  // Nodes that have left the previous version go straight on to this one.
  const steps = earlier?.steps.flatMap((step) =>
    step.state === 'failed' ? [] : [{ ...step, state: 'starting' as const }],
  )
  const carried = earlier && { targets: earlier.targets, isPlaced: earlier.isPlaced, steps: steps ?? [] }
  const pace = input.isQuick && { isQuick: input.isQuick }
  tables.rollouts.set(name, { ...started(index), kind: 'update', version, previous, fallback, ...carried, ...pace })
  return index
}

/** `revision` is that of the server's registration when the node saw the version run. */
export type RunningVersion = { readonly name: string; readonly revision: number; readonly version: number }

/** Records that versions which had no rollout have run. */
export function markHealthy({ tables }: Context, reports: readonly RunningVersion[]): null {
  for (const { name, revision, version } of reports) {
    if (tables.registered.get(name)?.revision !== revision) continue
    const stored = historyOf(tables, name).find((each) => each.version === version)
    if (stored?.status !== 'unverified') continue
    tables.versions.set(versionKey(name, version), { ...stored, status: 'healthy' })
    const rollout = tables.rollouts.get(name)
    if (isActive(rollout) && rollout.previous === version)
      tables.rollouts.set(name, { ...rollout, fallback: undefined })
  }
  return null
}

/** Restarts replica by replica, or resumes a paused rollout. Returns the rollout's id. */
export function restartRolling({ tables, index }: Context, name: string): number | 'running' {
  const latest = tables.rollouts.get(name)
  if (latest?.status === 'running') return 'running'
  if (latest?.status === 'paused') {
    const { kind, version, previous, fallback, targets, steps } = latest
    const resumed = steps.map((step) => ({ ...step, state: 'starting' as const }))
    tables.rollouts.set(name, { ...started(index), kind, version, previous, fallback, targets, steps: resumed })
    mark(tables, name, version, { status: 'rolling', failure: null })
  } else tables.rollouts.set(name, { ...started(index), kind: 'restart', version: 0, previous: 0 })
  return index
}

/** Applies a forced update to all replicas at once. It had a rollout only so that it could wait for its package. */
export function skipRollout({ tables }: Context, { name, id }: { readonly name: string; readonly id: number }): null {
  const rollout = tables.rollouts.get(name)
  if (rollout?.id !== id || !isActive(rollout)) return null
  mark(tables, name, rollout.version, { status: 'unverified', failure: null })
  tables.rollouts.delete(name)
  return null
}

/** `revision` is that of the rollout record from which the leader decided. */
export type Decided = { readonly name: string; readonly revision: number; readonly decision: Decision }

/** Returns false for a decision that was made from an outdated record, as by a deposed leader. */
export function applyDecision({ tables, index }: Context, { name, revision, decision }: Decided): boolean {
  const rollout = tables.rollouts.get(name)
  if (!isActive(rollout) || rollout.revision !== revision) return false
  const put = (changed: Partial<Rollout>): void =>
    tables.rollouts.set(name, { ...rollout, ...changed, revision: index })
  if (decision.kind === 'progress') {
    const { targets, steps, isPlaced } = decision
    put({ targets, steps, isPlaced })
    return true
  }
  if (decision.kind === 'complete') {
    put({ status: 'complete' })
    mark(tables, name, rollout.version, { status: 'healthy', failure: null })
    return true
  }
  const { failure } = decision
  mark(tables, name, rollout.version, { status: 'failed', failure })
  const previous = tables.versions.get(versionKey(name, fallbackOf(rollout)))
  if (previous === undefined) put({ status: 'failed', failure })
  else if (decision.kind === 'pause')
    put({ status: 'paused', failure, steps: rollout.steps.filter(isVerified), isPlaced: false })
  else {
    put({ status: 'rolled-back', failure })
    tables.registered.set(name, { ...previous.registration, revision: index, version: previous.version })
  }
  return true
}

export type RolloutReport = StepReport & { readonly name: string; readonly id: number }

export function applyReport({ tables, index }: Context, report: RolloutReport): void {
  const rollout = tables.rollouts.get(report.name)
  if (rollout?.id !== report.id) return
  const reported = withReport(rollout, report)
  if (reported !== rollout) tables.rollouts.set(report.name, { ...reported, revision: index })
}

function started(index: number): Omit<Rollout, 'kind' | 'version' | 'previous'> {
  return { id: index, revision: index, status: 'running', failure: null, targets: [], steps: [], isPlaced: false }
}

function mark(tables: Context['tables'], name: string, version: number, as: Pick<Version, 'status' | 'failure'>): void {
  const key = versionKey(name, version)
  const stored = tables.versions.get(key)
  if (stored !== undefined) tables.versions.set(key, { ...stored, ...as })
}
