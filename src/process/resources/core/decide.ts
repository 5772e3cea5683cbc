/**
 * Decides how the node protects itself and its quiet servers: whom to lower, whom to warn of, and whom to end.
 *
 * Ending an innocent server is as bad as the shortage. So a tree is ended only if all of these hold:
 * - The resource is about to run out.
 * - Servers are taking it right now, rather than the node or another program.
 * - The tree is the furthest above its share (`trend.ts`), by an amount that matters beside what is left.
 * - Its end cures the shortage.
 */
import { mebibyte, resources, type Action, type Resource, type Room, type Situation, type Tree } from './model.ts'
import { prioritize } from './priorities.ts'
import { isShort } from './room.ts'
import { burstOf, growthMsOf, growthOf, isRising, ongoingGrowthOf, type Trend } from './trend.ts'

/** A shorter rise is an allocation, and no sign of a leak. */
const leakMsMin = 5000
const writtenBytesMin = 4 * mebibyte

export function decide<T extends Tree>(situation: Situation<T>): Action<T>[] {
  const { trees, rooms, scheduler, processMemory } = situation
  const actions: Action<T>[] = []
  for (const tree of trees) {
    const { memoryMax, processBytes } = tree
    if (memoryMax !== null && processBytes > memoryMax) actions.push({ kind: 'end-at-limit', tree, memoryMax })
  }
  // One end may cure several shortages.
  let mayEnd = !situation.isSettling && actions.length === 0
  for (const resource of resources) {
    const room = rooms[resource]
    if (room === undefined) continue
    const budget = resource === 'memory' ? processMemory : null
    for (const tree of trees) {
      const warning = warningOf(tree, resource, room, budget)
      if (warning !== null) actions.push(warning)
    }
    // Writers free nothing by ending, so there is nothing to wait for.
    const culprit = mayEnd || resource === 'disk' ? culpritOf(trees, resource, room) : undefined
    if (culprit === undefined) continue
    actions.push({ kind: 'end', tree: culprit, resource, room })
    mayEnd = false
  }
  return scheduler === null ? actions : [...actions, ...prioritize(trees, scheduler)]
}

/** The same growth again would not fit, or it exceeds what the operator has allowed all users together. */
function warningOf<T extends Tree>(tree: T, resource: Resource, room: Room, budget: number | null): Action<T> | null {
  const trend = tree.trends[resource]
  const growth = growthOf(trend)
  const isOverBudget = budget !== null && growth > Math.max(budget, room.margin)
  const threatensRoom = growth >= Math.max(room.margin, room.free - room.margin) && growthMsOf(trend) >= leakMsMin
  if (tree.isStarting || !(isOverBudget || threatensRoom)) return null
  // What has gone since its last growth was taken by others.
  if (!isRising(trend)) return { kind: 'keep-warning', tree, resource }
  return { kind: 'warn', tree, resource, room, exceededBudget: threatensRoom ? null : budget }
}

function culpritOf<T extends Tree>(trees: readonly T[], resource: Resource, room: Room): T | undefined {
  if (!isShort(room)) return undefined
  const takenByServers = trees.reduce((total, { trends }) => total + burstOf(trends[resource]), 0)
  if (takenByServers <= room.fall / 2) return undefined
  const excessOf = ({ trends }: Tree): number =>
    resource === 'disk' ? excessOfWriter(trends.disk, room) : excessOfHolder(trends[resource], room)
  // While another program holds the headroom, a neighbour's small allocation is no reason to end a resting tree.
  const isPressing = takenByServers >= room.free / 2
  const suspects = trees.filter(({ trends }) => isPressing || isRising(trends[resource]))
  return suspects.filter((tree) => excessOf(tree) > 0).sort((a, b) => excessOf(b) - excessOf(a))[0]
}

/** Memory and processes return when their holder ends. */
function excessOfHolder(trend: Trend, { free, margin }: Room): number {
  const growth = ongoingGrowthOf(trend)
  const matters = growth >= Math.max(free, margin / 4)
  const cures = free + trend.used >= margin
  return matters && cures ? growth : 0
}

/** Files stay, so it only helps to stop a tree that is writing now. */
function excessOfWriter(trend: Trend, { free }: Room): number {
  return growthOf(trend) >= Math.max(free, writtenBytesMin) ? burstOf(trend) : 0
}

export type BudgetUse = { readonly bytes: number; readonly startBytes: number; readonly isInCall: boolean }

/**
 * Whether a user's process has outgrown its equal part of `node.processMemory` so far that no other user's process is
 * ended for it. During a call it is still open what the process will keep. Between calls, a user may well be larger
 * than most.
 */
export function isOutsized(
  { bytes, startBytes, isInCall }: BudgetUse,
  partBytes: number,
  budgetBytes: number,
): boolean {
  const allowedBytes = isInCall ? partBytes : Math.max(1.5 * partBytes, budgetBytes / 4)
  return bytes > Math.max(2 * startBytes, allowedBytes)
}
