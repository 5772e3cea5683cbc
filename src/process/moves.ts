/**
 * Some servers run one process for each owner, such as a user or a session. This file decides when an owner moves from
 * its process to the next one, on this node or on another. `replica/mover.ts` performs the moves.
 *
 * An update, a rollback, a reload, a drain and a new member only change which places may take owners, so most changes
 * that overlap need no code of their own. The exception is a drain during an update, which waits for the nodes that the
 * update has yet to test.
 *
 * An owner's calls stay on the old process until the next one is ready, and are switched between two calls. While this
 * node is leaving, another node is preferred. So an owner that both an update and a drain affect moves only once.
 */
import type { NodeId } from '../model/ids.ts'

/** `version` numbers the instances of the replica on this node. It is null for another node, which chooses its own. */
export type Place = { readonly node: NodeId; readonly version: number | null }

/** Where an owner's process is, and how far its move to the next one has come. */
export type OwnerPosition = {
  readonly owner: string
  readonly at: Place
  readonly next: NextProcess | null
  /** `recent`: it has called within ten minutes, or has a subscription. */
  readonly activity: 'busy' | 'recent' | 'none'
  /** A session may end by itself and then loses nothing, so it is never switched to another node. */
  readonly isSession: boolean
  /** It keeps the process of a replaced version until then. */
  readonly keptUntil: number
  /** The key by which routing could follow it to another node, or null. Owners with one key move together. */
  readonly route: string | null
  readonly refusedBy: readonly NodeId[]
}

export type NextProcess = {
  readonly place: Place
  /** `switched`: routing now leads to that other node. */
  readonly state: 'starting' | 'no-room' | 'failed' | 'ready' | 'switched'
  /** When the old process is left even if it is busy. */
  readonly dueAt: number
}

/** The places that may take owners. */
export type Destinations = {
  /** The current version on this node. */
  readonly here: Place
  /** Empty unless this node's replica is leaving. */
  readonly others: readonly NodeId[]
  /** An update is about to test its version on a further node. */
  readonly expectsMore: boolean
  /** The node that routing would choose for the key. */
  readonly prefer: (route: string, nodes: readonly NodeId[]) => NodeId | undefined
}

export type Move = { readonly owner: string } & (
  | { readonly kind: 'start'; readonly to: Place; readonly mayWaitForCapacity: boolean }
  /**
   * `switch` leads the owner's calls to the next process, `cancel` gives that process up, and `end` ends the old one.
   */
  | { readonly kind: 'switch' | 'cancel' | 'end' }
)

/** The next step for each owner that has one to take now. */
export function nextMoves(positions: readonly OwnerPosition[], destinations: Destinations, nowMs: number): Move[] {
  const companions = new Map<string, OwnerPosition[]>()
  for (const position of positions)
    if (canLeave(position)) companions.set(position.route, [...(companions.get(position.route) ?? []), position])
  // Owners that found no capacity for their next process try again one at a time, once no other move is about to change
  // the free capacity.
  let isCapacityChanging = positions.some((position) => changesCapacitySoon(position, destinations.here))

  const moveOf = (position: OwnerPosition): Move | null => {
    const { owner, at, next, activity, isSession, keptUntil, route } = position
    const group = canLeave(position) ? (companions.get(position.route) ?? []) : []
    const isOutdated = !isSamePlace(at, destinations.here) && nowMs >= keptUntil
    // A session follows an update on this node first, even if it has a successor on another.
    const mustUpdateHere = isOutdated && isSession
    const to = mustUpdateHere ? destinations.here : targetOf(group, destinations, isOutdated)
    const isDue = next !== null && nowMs >= next.dueAt
    if (isOutdated && activity === 'none') return { kind: 'end', owner }

    // Routing already leads to another node. Only the old process remains to be ended.
    const keepsTarget = route === null || (to !== null && isAt(next, to))
    const hasLeft = next?.state === 'switched' && keepsTarget && !mustUpdateHere
    if (hasLeft) return isOutdated && isDue ? { kind: 'end', owner } : null

    const hasNextElsewhere = next !== null && !isSamePlace(next.place, at)
    if (to === null) return hasNextElsewhere ? { kind: 'cancel', owner } : null
    if (!isAt(next, to)) return { kind: 'start', owner, to, mayWaitForCapacity: true }
    if (next.state === 'starting') return null

    if (to !== destinations.here) {
      const hasGroupArrived = group.every(({ next: its }) => isAt(its, to) && its.state !== 'starting')
      return hasGroupArrived ? { kind: 'switch', owner } : null
    }

    const maySwitchNow = activity !== 'busy' || isDue
    if (next.state !== 'no-room') return maySwitchNow ? { kind: 'switch', owner } : null
    if (isCapacityChanging) return null
    isCapacityChanging = true
    return { kind: 'start', owner, to, mayWaitForCapacity: false }
  }
  return positions.flatMap((position) => moveOf(position) ?? [])
}

/** Whether the replica must stay because an owner is on its way to another node, or waits for one. */
export function isHandingOver(positions: readonly OwnerPosition[], { expectsMore, others }: Destinations): boolean {
  return positions.some((position) => {
    const { next, isSession } = position
    // A session follows an update on this node first, and only then gets a successor on another.
    const leavesLater = expectsMore || (isSession && next !== null && others.length > 0)
    const isBoundForOtherNode = next !== null && next.place.version === null
    if (!isBoundForOtherNode) return leavesLater && canLeave(position)
    const isSwitchComplete = next.state === 'switched' && next.dueAt !== Infinity
    return !isSwitchComplete
  })
}

/** An owner who waits for a gap between calls may do so for long, and holds up nobody. */
function changesCapacitySoon({ next, activity }: OwnerPosition, here: Place): boolean {
  if (!isAt(next, here)) return false
  const isAboutToSwitch = next.state !== 'no-room' && activity !== 'busy'
  return next.state === 'starting' || isAboutToSwitch
}

/** Null if the owner stays where it is for now. */
function targetOf(group: readonly OwnerPosition[], destinations: Destinations, isOutdated: boolean): Place | null {
  const route = group[0]?.route ?? null
  if (route !== null) {
    const willing = destinations.others.filter((node) => !group.some(({ refusedBy }) => refusedBy.includes(node)))
    // An update tests one node after another, which is no reason to give up a start on an earlier one.
    const chosen = group.find(({ next, isSession }) => !isSession && next && willing.includes(next.place.node))
    const node = chosen?.next?.place.node ?? destinations.prefer(route, willing)
    if (node !== undefined) return { node, version: null }
    if (destinations.expectsMore) return null
  }
  return isOutdated ? destinations.here : null
}

function canLeave(position: OwnerPosition): position is OwnerPosition & { readonly route: string } {
  return position.route !== null && position.activity !== 'none'
}

function isAt(next: NextProcess | null, place: Place): next is NextProcess {
  return next !== null && isSamePlace(next.place, place)
}

function isSamePlace(a: Place, b: Place): boolean {
  return a.node === b.node && a.version === b.version
}
