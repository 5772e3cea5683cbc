import type { Addresses } from '../addresses.ts'
import type { NodeId } from '../ids.ts'

/** One node in the directory. */
export type Member = {
  readonly node: NodeId
  readonly generation: number
  readonly addresses: Addresses
  readonly labels: Readonly<Record<string, string>>
  readonly version: string
  /** Wall time of the process start, ms. */
  readonly startedAt: number
}

/** An operator's request to a node. `leave` drains it, removes it from the Raft configuration and stops its process. */
export type Drain = (typeof drains)[number]

/** The list positions are stored on disk and never reused. */
export const drains = ['drain', 'leave'] as const
