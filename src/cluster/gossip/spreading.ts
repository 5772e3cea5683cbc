import type { NodeId } from '../../model/ids.ts'
import type { Core } from './core.ts'
import { Missing } from './key-values.ts'
import { digestBytesMax } from './limits.ts'
import { isLive } from './member.ts'
import { digestEntryBytes } from './messages.ts'
import type { Delta, DigestEntry } from './messages.ts'

/**
 * Disseminates claims and key-values. Queued claims do not wait for the next probe, but go to a few random members in
 * dedicated messages. Key-values are reconciled by digest with one random member at a time: rarely when idle, and at
 * the broadcast rate for a while after a state change. Gauges change constantly, so they never raise the rate.
 *
 * A claim is a statement about a member's status. A digest lists the versions of the key-values that a node has, and a
 * delta holds the values that its receiver lacks (messages.ts).
 */
export function tickSpreading(core: Core): void {
  tickBroadcasts(core)
  if (!core.isRunning) return
  const { digestTicks, broadcastTicks } = core.options
  const interval = core.tick < core.hotUntilTick ? broadcastTicks : digestTicks
  core.nextDigestTick = Math.min(core.nextDigestTick, core.tick + interval)
  if (core.tick < core.nextDigestTick) return
  core.nextDigestTick = core.tick + interval
  for (const { node } of core.pick(core.members.live(), 1)) {
    core.send(node, { kind: 'digest-request', digest: digest(core) })
  }
}

/** After a state change, sends as many fast digests as a claim has transmissions. */
export function speedUpDigests(core: Core): void {
  core.hotUntilTick = core.tick + core.options.broadcastTicks * core.transmitsMax()
}

/** Responds with what the requester lacks, and requests what it has in addition. Sends nothing if both agree. */
export function onDigestRequest(core: Core, from: NodeId, digest: readonly DigestEntry[]): void {
  for (const entry of digest) if (entry.owner === core.id && isKnown(core, entry)) core.own.overtake(entry)
  const missing = new Missing()
  const wanted = digest.filter((entry) => isKnown(core, entry) && missing.compare(entry, valuesOf(core, entry)))
  const deltas = missing.deltas((bound) => core.random.below(bound))
  if (wanted.length === 0 && deltas.length === 0) return
  core.send(from, { kind: 'digest-response', digest: wanted.map((entry) => digestEntry(core, entry)), deltas })
}

export function onDigestResponse(core: Core, from: NodeId, digest: readonly DigestEntry[]): void {
  const missing = new Missing()
  for (const entry of digest) if (isKnown(core, entry)) missing.compare(entry, valuesOf(core, entry))
  const deltas = missing.deltas((bound) => core.random.below(bound))
  if (deltas.length > 0) core.send(from, { kind: 'deltas', deltas })
}

export function onDeltas(core: Core, deltas: readonly Delta[]): void {
  for (const delta of deltas) {
    if (delta.owner === core.id || !isKnown(core, delta)) continue
    const { changed, isStateNew } = core.keyValues.apply(delta)
    core.changed.push(...changed)
    if (isStateNew) speedUpDigests(core)
  }
}

function tickBroadcasts(core: Core): void {
  if (core.broadcasts.size === 0 || core.tick < core.nextBroadcastTick) return
  core.nextBroadcastTick = core.tick + core.options.broadcastTicks
  const since = core.tick - core.options.broadcastToDeadTicks
  const targets = core.members
    .all()
    .filter((member) => isLive(member) || (member.status === 'dead' && member.sinceTick >= since))
  for (const { node } of core.pick(targets, core.options.broadcastFanout)) {
    if (core.broadcasts.size > 0) core.send(node, { kind: 'news' })
  }
}

/** Key-values are accepted only for known processes. Only claims add members. */
function isKnown(core: Core, { owner, generation }: { owner: NodeId; generation: number }): boolean {
  if (owner === core.id) return generation === core.generation
  const member = core.members.get(owner)
  return member !== undefined && member.generation === generation && member.status !== 'left'
}

function valuesOf(core: Core, entry: DigestEntry): Parameters<Missing['compare']>[1] {
  return entry.owner === core.id ? core.own.values : core.keyValues.of(entry.owner, entry.generation)
}

/** Entries for this node and the live members, or for as many as fit, starting at a random position. */
function digest(core: Core): DigestEntry[] {
  const owners = [{ node: core.id, generation: core.generation }, ...core.members.live()]
  const start = core.random.below(owners.length)
  const entries: DigestEntry[] = []
  let bytesLeft = digestBytesMax
  for (const { node, generation } of [...owners.slice(start), ...owners.slice(0, start)]) {
    const entry = digestEntry(core, { owner: node, generation })
    bytesLeft -= digestEntryBytes(entry)
    if (bytesLeft < 0) break
    entries.push(entry)
  }
  return entries
}

function digestEntry(core: Core, { owner, generation }: { owner: NodeId; generation: number }): DigestEntry {
  const values = owner === core.id ? core.own.values : core.keyValues.get(owner)
  const isSame = values?.generation === generation
  return { owner, generation, state: isSame ? values.stateVersion : 0, gauges: isSame ? values.gaugesVersion : 0 }
}
