/**
 * Chooses the version to which a failed update returns: the last one that has run.
 *
 * The history records such a version as `healthy`, when its rollout completes or a node reports that it has started.
 * Replica records name no version, and keep the listings of earlier ones, so they are used only where no report can be
 * expected.
 */
import { isPersonal } from '../../../model/server/credential-references.ts'
import { causeOf, type Replica } from '../../../model/server/replica.ts'
import type { ReplicaIndex } from '../../../model/server/replica-table.ts'
import { probesAlike, runsAlike } from '../../../replica/spec.ts'
import { sameValue } from '../../../std/same-value.ts'
import type { RolloutFailure } from './core/rollout.ts'
import type { Registry, RegistryEntry } from './registry.ts'
import type { Registration } from './state/registry.ts'
import { nodeDown } from './state/replicas.ts'
import { historyOf, type Change, type Version } from './state/versions.ts'

export type Fallback = {
  /** The current version has run or may be serving, so only a rollout may replace it. */
  readonly isGated: boolean
  /** The last version that has run, if the current one has not. */
  readonly earlier?: Version | undefined
}

export const noFallback: Fallback = { isGated: false }

export class Fallbacks {
  readonly #registry: Registry
  readonly #replicas: ReplicaIndex

  constructor(registry: Registry, replicas: ReplicaIndex) {
    this.#registry = registry
    this.#replicas = replicas
  }

  /**
   * Whether an update to `next` needs a rollout, and where it returns to. Omit `next` if the update brings new code.
   */
  of(entry: RegistryEntry, next?: Registration): Fallback {
    if (entry.update !== undefined) return { isGated: true }
    if (entry.disabled) return noFallback
    const replicas = this.#replicasOf(entry)
    // While no replica is ready, a rollout would fail even for a harmless change, such as a denied tool. So a change
    // that cannot affect the start then needs no rollout.
    if (!replicas.some(isReady) && next !== undefined && this.#startsLike(entry, next)) return noFallback
    if (this.hasRun(entry)) return { isGated: true }
    const earlier = this.#historyOf(entry).findLast(({ status }) => status === 'healthy')
    if (earlier !== undefined && this.#startsLike(entry, earlier.registration)) return { isGated: true }
    return { isGated: replicas.some(isReady), earlier }
  }

  /** Whether the version in force has run. During an update, that is the previous one. */
  hasRun(entry: RegistryEntry): boolean {
    const history = this.#historyOf(entry)
    const inForce = entry.update === undefined ? entry.version : entry.rollout?.previous
    if (history.some(({ version, status }) => version === inForce && status === 'healthy')) return true
    const replicas = this.#replicasOf(entry)
    // A personal server starts nothing until it has a user.
    if (isPersonal(entry.policy)) return replicas.some(isReady)
    // Its listings can come from no other version. This covers a server that has been down since before an upgrade.
    return history.length === 1 && replicas.some(hasListings)
  }

  /** What a change records about the version that it replaces. */
  outcomeOf(entry: RegistryEntry): Pick<Change, 'isServing' | 'startFailure'> {
    const isServing = this.hasRun(entry)
    const startFailure = isServing ? null : this.#startFailureOf(entry)
    return { isServing, ...(startFailure && { startFailure }) }
  }

  #startFailureOf(entry: RegistryEntry): RolloutFailure | null {
    // During an update or an install, the replicas' records are about another version.
    if (entry.update !== undefined) return null
    if (entry.package?.stored === null)
      return entry.package.failure ? { node: null, reason: entry.package.failure } : null
    const replicas = this.#replicasOf(entry)
    const failed = replicas.find((replica) => causeOf(replica) === 'failed' && replica.reason !== nodeDown)
    return failed === undefined || replicas.some(isReady) ? null : { node: failed.node, reason: failed.reason }
  }

  /** Whether the two differ only in settings that cannot keep a replica from starting. */
  #startsLike(entry: RegistryEntry, other: Registration): boolean {
    const current = entry.resolve()
    const compared = this.#registry.entryOf(other).resolve()
    if (!('server' in current && 'server' in compared)) return false
    return (
      runsAlike(current.server, compared.server) &&
      probesAlike(current.server, compared.server) &&
      current.server.startTimeoutMs === compared.server.startTimeoutMs &&
      current.server.messageBytesMax === compared.server.messageBytesMax &&
      sameValue(current.server.placement, compared.server.placement)
    )
  }

  #historyOf({ name }: RegistryEntry): Version[] {
    return historyOf(this.#registry.state.tables, name)
  }

  #replicasOf({ name }: RegistryEntry): Replica[] {
    return [...(this.#replicas().get(name)?.values() ?? [])]
  }
}

const isReady = ({ status }: Replica): boolean => status === 'ready'
const hasListings = ({ offer }: Replica): boolean => offer !== null
