import type { NodeId } from '../../model/ids.ts'

/**
 * The time that a suspect has to refute (Lifeguard, arXiv 1707.00788, section 4.2, "LHA-Suspicion"). It is long with
 * one accuser, which may itself be at fault, and shrinks logarithmically with each independent confirmation.
 */
export type Suspicion = {
  readonly startTick: number
  /** The distinct accusers, including the first. At most `confirmationsMax` + 1. */
  readonly accusers: ReadonlySet<NodeId>
  /** Confirmations that shorten the timeout to `minTicks`. 0 if too few nodes could confirm; it then starts there. */
  readonly confirmationsMax: number
  readonly minTicks: number
  readonly maxTicks: number
}

export type SuspicionOptions = {
  /**
   * `minTicks` is this many probe intervals, times log10 of the member count. Expected confirmations are this minus 2.
   */
  readonly suspicionMult: number
  /** `maxTicks` is this multiple of `minTicks`. */
  readonly suspicionMaxMult: number
  readonly probeTicks: number
}

export function startSuspicion(
  accuser: NodeId,
  { nowTick, nodes, options }: { nowTick: number; nodes: number; options: SuspicionOptions },
): Suspicion {
  const { suspicionMult, suspicionMaxMult, probeTicks } = options
  const minTicks = Math.ceil(suspicionMult * Math.max(1, Math.log10(nodes)) * probeTicks)
  const wanted = Math.max(0, suspicionMult - 2)
  const confirmationsMax = nodes - 2 < wanted ? 0 : wanted
  return {
    startTick: nowTick,
    accusers: new Set([accuser]),
    confirmationsMax,
    minTicks,
    maxTicks: minTicks * suspicionMaxMult,
  }
}

/** Adds an accuser. Returns null if that changes nothing. */
export function confirmSuspicion(suspicion: Suspicion, accuser: NodeId): Suspicion | null {
  const { accusers, confirmationsMax } = suspicion
  if (accusers.has(accuser) || accusers.size > confirmationsMax) return null
  return { ...suspicion, accusers: new Set([...accusers, accuser]) }
}

/** The tick at which the suspect is declared dead. */
export function suspicionEndTick({ startTick, accusers, confirmationsMax, minTicks, maxTicks }: Suspicion): number {
  if (confirmationsMax === 0) return startTick + minTicks
  const share = Math.log(accusers.size) / Math.log(confirmationsMax + 1)
  return startTick + Math.max(minTicks, Math.ceil(maxTicks - share * (maxTicks - minTicks)))
}
