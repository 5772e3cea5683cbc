/** Finds out whether a further process of a server starts beside the main one. */
import { OperatingError } from '../../../model/operating-error.ts'
import type { Clock } from '../../../std/clock.ts'
import { LightSignal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import { formsOnly } from '../connection/answer-abilities.ts'
import type { ConnectionLoop } from './connection-loop.ts'
import { answeringOwner } from './owners.ts'
import type { ServerUpstreams } from './server-upstreams.ts'

/** Resolves with the cause if that fails twice. A start that takes over `limitMs` has failed: it waits for a lock. */
export async function trySecondStart(host: ServerUpstreams, limitMs: number | null): Promise<string | null> {
  return (await startOnce(host, limitMs)) && startOnce(host, limitMs)
}

async function startOnce(host: ServerUpstreams, limitMs: number | null): Promise<string | null> {
  const { table, version, links, clock } = host.options
  if (links.era === 'modern' || host.main.loop.connection === null) return null
  const process = table.use(host, answeringOwner('probe', formsOnly, version), false, 'free')
  if (process instanceof OperatingError) return null
  const opened = process.during(() => process.loop.open())
  const isLate = limitMs !== null && (await outlasts(process.loop, opened, limitMs, clock))
  if (!isLate) await opened
  await process.remove({ now: true })
  // A server that is being stopped, or whose main process has failed too, has shown nothing.
  if (host.isStopped || !host.main.isActive) return null
  if (isLate) return `it has not answered initialize within ${Math.round(limitMs / 1000)} s`
  // Any advice after the cause is for a server that does not start at all.
  return process.startFailure?.split('; ')[0] ?? null
}

/** The wait in the node's queue of starts does not count. */
async function outlasts(
  loop: ConnectionLoop,
  opened: Promise<unknown>,
  limitMs: number,
  clock: Clock,
): Promise<boolean> {
  const cancelled = new LightSignal()
  while (loop.ageMs < limitMs)
    if ((await within(opened, { clock, ms: limitMs - loop.ageMs, cancelled })) !== 'late') return false
  return true
}
