/** The fault mix of a random run. It is drawn per seed, so that seeds differ in kind and not only in order. */
import type { Random } from '../../../src/std/random.ts'
import type { LabLimits } from './lab.ts'

/** The relative frequency of each action. */
export type FaultMix = {
  readonly tick: number
  readonly deliver: number
  readonly lose: number
  readonly repeat: number
  readonly persist: number
  readonly fall: number
  readonly cut: number
  readonly read: number
  readonly snapshot: number
  readonly install: number
  readonly change: number
  readonly transfer: number
  readonly gone: number
  readonly damage: number
  readonly full: number
  /** With leases, all clocks advance at the same rate, which a lease depends on. */
  readonly hasLeases: boolean
  /** After the faults stop, all disks are full for a while. */
  readonly isFullAtTheEnd: boolean
}

export function drawFaultMix(random: Random): FaultMix {
  const isSteady = random.below(3) === 0
  return {
    hasLeases: random.below(5) === 0,
    tick: 10 + random.below(30),
    deliver: 30 + random.below(60),
    lose: random.below(8),
    repeat: random.below(15),
    persist: 10 + random.below(40),
    fall: random.below(5),
    cut: random.below(3),
    read: random.below(6),
    snapshot: isSteady ? 0 : random.below(5),
    install: 5 + random.below(20),
    change: isSteady ? 0 : random.below(3),
    transfer: random.below(2),
    gone: random.below(2),
    damage: random.below(2) * (1 + random.below(4)),
    full: random.below(2),
    isFullAtTheEnd: random.below(4) === 0,
  }
}

export function drawLimits(random: Random, { hasLeases }: FaultMix): Partial<LabLimits> {
  return {
    appendBytesMax: 150 + random.below(400),
    inflightMax: 1 + random.below(6),
    uncommittedBytesMax: 1_000,
    trailingEntries: random.below(5),
    electionTicks: hasLeases ? 9 : 6,
    heartbeatTicks: 2,
    leaseReads: hasLeases,
  }
}
