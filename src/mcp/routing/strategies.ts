import type { BalancingStrategy } from '../../model/server/configured-server.ts'
import { assert, unreachable } from '../../std/assert.ts'
import type { Random } from '../../std/random.ts'

/**
 * The balancing strategies. All build on smooth weighted round robin, so equal replicas get equal shares under each.
 */
export type Balanced = {
  weight: number
  /** The unused share of its node, from 0 to 1. */
  headroom: number
  /** Calls in flight from this node. */
  active: number
  latencyMs: number | null
  /** Turns that round robin owes it. */
  credit: number
  /** Comparisons lost in a row under `p2c_ewma`. */
  losses: number
}

const alpha = 0.1
/** Added to latencies, so that the cost of one hop does not decide between fast replicas. */
const latencyFloorMs = 2
/** A slow or loaded replica keeps this share of the best one's calls. Without calls its recovery would go unnoticed. */
const shareMin = 0.02
const lossesMax = 20
/** Costs within this factor count as equal. */
const costTolerance = 2

export function movingAverage(average: number | null, sample: number): number {
  return average === null ? sample : average + alpha * (sample - average)
}

export function balance<T extends Balanced>(strategy: BalancingStrategy, replicas: readonly T[], random: Random): T {
  switch (strategy) {
    case 'round_robin':
      return takeTurn(replicas, configuredWeight)
    case 'least_connections': {
      const least = Math.min(...replicas.map(({ active, weight }) => active / weight))
      return takeTurn(replicas, configuredWeight, ({ active, weight }) => active / weight === least)
    }
    case 'weighted_response_time': {
      const best = bestLatency(replicas)
      return takeTurn(replicas, (each) => each.weight * Math.max(shareMin, best / latencyOf(each, best)))
    }
    case 'resource_aware':
      return takeTurn(replicas, ({ weight, headroom }) => weight * Math.max(shareMin, headroom))
    case 'p2c_ewma':
      return betterOfTwo(replicas, random)
    default:
      return unreachable(strategy)
  }
}

/** Chooses for a repeated attempt, which does not advance the rotation. */
export function leastBusy<T extends Balanced>(replicas: readonly T[]): T {
  return replicas.reduce((best, each) =>
    (each.active - best.active || best.credit - each.credit + epsilon) < 0 ? each : best,
  )
}

/** Rounding errors in credits must not break ties. */
const epsilon = 1e-9
/** Bounds the catching up of a replica that was passed over for long. */
const creditMax = 4

function configuredWeight({ weight }: Balanced): number {
  return weight
}

function takeTurn<T extends Balanced>(
  replicas: readonly T[],
  weightOf: (replica: T) => number,
  isEligible?: (replica: T) => boolean,
): T {
  let total = 0
  for (const replica of replicas) total += weightOf(replica)
  let chosen: T | undefined
  for (const replica of replicas) {
    replica.credit = Math.min(creditMax, replica.credit + weightOf(replica) / total)
    if (isEligible?.(replica) === false) continue
    if (chosen === undefined || replica.credit > chosen.credit + epsilon) chosen = replica
  }
  assert(chosen !== undefined, 'balancing needs at least one replica')
  chosen.credit = Math.max(-creditMax, chosen.credit - 1)
  return chosen
}

function betterOfTwo<T extends Balanced>(replicas: readonly T[], random: Random): T {
  const first = takeTurn(replicas, configuredWeight)
  if (replicas.length === 1) return first
  const second = replicas.filter((each) => each !== first)[random.below(replicas.length - 1)] ?? first
  const best = bestLatency(replicas)
  const cost = (each: T): number => latencyOf(each, best) * (1 + each.active / each.weight)
  const loses = cost(first) > cost(second) * costTolerance && first.losses < lossesMax
  first.losses = loses ? first.losses + 1 : 0
  return loses ? second : first
}

function bestLatency(replicas: readonly Balanced[]): number {
  const best = Math.min(...replicas.map((each) => latencyOf(each, Infinity)))
  return best === Infinity ? latencyFloorMs : best
}

function latencyOf({ latencyMs }: Balanced, unmeasured: number): number {
  return latencyMs === null ? unmeasured : latencyMs + latencyFloorMs
}
