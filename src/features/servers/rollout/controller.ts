import { rolloutSettingsOf } from '../../../model/server/rollout-settings.ts'
import type { Clock } from '../../../std/clock.ts'
import { packageGate } from '../packages/core/rollout-gate.ts'
import type { PlanInput } from '../placement/core/model.ts'
import { leaseWaitMs } from '../placement/leases.ts'
import { planServer } from '../placement/plan-input.ts'
import type { Registry, RegistryEntry } from '../registry/registry.ts'
import type { ReplicaIndex } from '../../../model/server/replica-table.ts'
import { sharingOf } from '../../../model/server/sharing.ts'
import type { Decided } from '../registry/state/versions.ts'
import { decide } from './core/decide.ts'
import { isActive, type Decision, type Rollout } from '../registry/core/rollout.ts'
import { observer, type Placed, type Subject } from './core/observe.ts'
import { stopsFirst } from '../registry/during-update.ts'
import { startTimeoutsMax } from '../../../process/start-turns.ts'

/** The leader's side of rollouts. It lives for one term, so a new leader gives every step its full time again. */
export class RolloutController {
  readonly #options: ControllerOptions
  /** When this leader first saw each record, by server and revision. */
  #seenAt = new Map<string, number>()

  constructor(options: ControllerOptions) {
    this.#options = options
  }

  /** `recheckInMs` is when time alone may bring another decision. */
  decideAll(input: () => PlanInput): { decided: Decided[]; recheckInMs: number } {
    const { registry, replicas, clock } = this.#options
    const seenBefore = this.#seenAt
    this.#seenAt = new Map()
    let observe: ReturnType<typeof observer> | undefined
    let recheckInMs = Infinity
    const decisionFor = (entry: RegistryEntry, rollout: Rollout): Decision | null => {
      const obstacle = obstacleTo(entry, rollout)
      if (obstacle !== null) return { kind: 'abort', failure: { node: null, reason: obstacle } }
      if (rollout.status === 'paused') return null
      const placed = (observe ??= observer(input()))(subjectOf(entry.update?.next ?? entry, rollout, replicas))
      const packageStatus = entry.update?.next.package
      const hosts = [...(replicas().get(entry.name)?.values() ?? [])].filter(({ status }) => status === 'ready')
      const gate = packageStatus ? packageGate(packageStatus, rollout, { ...placed, hosts }) : 'open'
      if (gate !== 'open') return gate === 'wait' ? null : gate
      const key = `${entry.name}/${rollout.revision}`
      const seenAt = seenBefore.get(key) ?? clock.monotonic()
      this.#seenAt.set(key, seenAt)
      const patienceMs = seenAt + targetWaitMs(entry, placed) - clock.monotonic()
      if (patienceMs > 0) {
        recheckInMs = Math.min(recheckInMs, patienceMs)
        return null
      }
      const leftMs =
        seenAt + stepLimitMs(entry) + slowStartMs(entry, rollout) + userStartsMs(entry, rollout) - clock.monotonic()
      if (leftMs > 0) recheckInMs = Math.min(recheckInMs, leftMs)
      return decide(rollout, {
        ...placed,
        settings: { ...rolloutSettingsOf(entry.policy), ...(rollout.isQuick && quickSettings) },
        stopsFirst: stopsFirst(entry),
        isStalled: leftMs <= 0,
      })
    }
    const decided = registry.state.tables.rollouts.entries().flatMap(([name, rollout]) => {
      const entry = registry.entries.get(name)
      const decision = entry !== undefined && isActive(rollout) ? decisionFor(entry, rollout) : null
      return decision === null ? [] : [{ name, revision: rollout.revision, decision }]
    })
    return { decided, recheckInMs }
  }
}

export type ControllerOptions = {
  readonly registry: Pick<Registry, 'entries' | 'state'>
  readonly replicas: ReplicaIndex
  readonly clock: Pick<Clock, 'monotonic'>
}

export function subjectOf(next: RegistryEntry, rollout: Subject['rollout'], replicas: ReplicaIndex): Subject {
  const published = [...(replicas().get(next.name) ?? [])]
  return {
    next: planServer(next),
    isEverywhere: next.placement.replicas === null,
    rollout,
    replicas: new Map(published.map(([node, { status }]) => [node, status])),
  }
}

function obstacleTo({ disabled, update }: RegistryEntry, { kind }: Rollout): string | null {
  if (disabled) return 'the server was disabled'
  return kind === 'update' && update === undefined ? "a node's file now defines the server" : null
}

/** How long a rollout waits for a target before it fails for lack of one. */
function targetWaitMs(entry: RegistryEntry, { targets, isMoving, hasSuspect }: Placed): number {
  if (isMoving) return stepLimitMs(entry)
  return targets.length === 0 && hasSuspect ? suspectWaitMs : 0
}

/** A node reports a failed start by itself. This limit is for one that reports nothing. */
function stepLimitMs({ policy, update }: RegistryEntry): number {
  const { healthyMs, drainMs } = rolloutSettingsOf(policy)
  const leaseMs = Math.max(policy.placement.leaseMs, update?.previous.placement.leaseMs ?? 0)
  return policy.startTimeoutMs + healthyMs + drainMs + leaseWaitMs(leaseMs) + reportMarginMs
}

/** On a crowded node, a start waits for its turn and gets back the time that it loses to others. */
function slowStartMs({ policy }: RegistryEntry, { steps }: Rollout): number {
  const isStarting = policy.transport === 'stdio' && steps.some(({ state }) => state === 'starting')
  return isStarting ? startTimeoutsMax * policy.startTimeoutMs : 0
}

/** A node reports nothing while it starts its users' new processes. */
function userStartsMs({ policy }: RegistryEntry, { steps }: Rollout): number {
  const states = new Set(steps.map(({ state }) => state))
  return sharingOf(policy).hasFilesPerUser && states.has('draining') && !states.has('starting') ? 600_000 : 0
}

/** Somebody waits for each edit, so no node waits for another. */
const quickSettings = { parallel: Infinity, onFailure: 'rollback' } as const
/** How long a rollout without a target waits to learn whether a node is up. */
const suspectWaitMs = 5000
const reportMarginMs = 30_000
