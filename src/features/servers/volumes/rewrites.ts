/**
 * A file that a server is rewriting may be half written. So a checkpoint keeps its stored content, and a result waits
 * until it is closed and stored. A file that stays open is a log, and is stored as it is.
 */
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import type { Inodes, OpenFiles } from './open-files.ts'

/** The changed files that were open when a checkpoint was read. */
export type OpenAtCheckpoint = {
  /** The checkpoint has kept their stored content. */
  readonly held: Inodes
  /** They had none, so it has stored them as they were. They count as logs. */
  readonly created: Inodes
}

export const nothingOpen: OpenAtCheckpoint = { held: new Set(), created: new Set() }

/** How long a result, or a stop, waits for a file that is being rewritten. */
export const rewriteWaitMs = 1000
/** A new file that is open is usually a log, so a result waits for it only briefly. */
const newFileWaitMs = 100
const pollMs = 10

type Wait = { readonly files: OpenFiles; readonly clock: Clock; readonly ending?: AbortSignal }

/**
 * Repeats `checkpoint` until each file that was open at the first one is stored whole, or counts as a log. Returns
 * false if the process ends first, for which `checkpoint` returns null.
 */
export async function storeOnceClosed(
  { held, created }: OpenAtCheckpoint,
  checkpoint: () => Promise<OpenAtCheckpoint | null>,
  { files, clock, ending }: Wait,
): Promise<boolean> {
  for (let waitedMs = 0; held.size > 0 || (created.size > 0 && waitedMs < newFileWaitMs);) {
    waitedMs += await poll(clock)
    const awaited = held.union(created)
    const closed = files.closedAmong(awaited)
    if (waitedMs >= rewriteWaitMs) await files.countAsLogs(held.difference(closed))
    else if (closed.size === 0 && ending?.aborted !== true) continue
    const next = await checkpoint()
    if (next === null) return false
    held = awaited.intersection(next.held)
    created = created.difference(closed)
  }
  return true
}

/** Waits for as long as a result would. */
export async function awaitClosing(held: Inodes, { files, clock }: Wait): Promise<void> {
  for (let waitedMs = 0; held.size > 0 && waitedMs < rewriteWaitMs; held = held.difference(files.closedAmong(held)))
    waitedMs += await poll(clock)
}

/** Returns the time waited. A stall of this node does not count, because the file may have been closed during it. */
async function poll(clock: Clock): Promise<number> {
  const since = clock.monotonic()
  await pause(pollMs, { clock })
  return Math.min(clock.monotonic() - since, 5 * pollMs)
}
