/** Finds out whether a further process of a server starts beside the main one, and gets what that has. */
import { OperatingError } from '../../../model/operating-error.ts'
import type { Clock } from '../../../std/clock.ts'
import { describeHeld, type LockOrPort } from '../../../std/os/locks-and-ports.ts'
import { pause } from '../../../std/pause.ts'
import { LightSignal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'
import { formsOnly } from '../connection/answer-abilities.ts'
import type { ConnectionLoop } from './connection-loop.ts'
import { answeringOwner } from './owners.ts'
import type { ServerUpstreams } from './server-upstreams.ts'

/** The start of a main process that had a fixed lock or port. */
export type FixedStart = {
  readonly held: readonly LockOrPort[]
  /** A second process that takes longer is waiting for that lock. */
  readonly limitMs: number
}

/** Resolves with the cause of a failure. `heldBy` gives the present locks and ports of a process. */
export async function trySecondStart(
  host: ServerUpstreams,
  first: FixedStart | null,
  heldBy: (loop: ConnectionLoop) => readonly LockOrPort[],
): Promise<string | null> {
  const { table, version, links, clock } = host.options
  const { connection } = host.main.loop
  if (links.era === 'modern' || connection === null) return null
  const process = table.use(host, answeringOwner('probe', formsOnly, version), false, 'free')
  if (process instanceof OperatingError) return null
  const { loop } = process
  const hasMain = (): boolean => host.main.loop.connection === connection
  try {
    const opened = process.during(() => loop.open())
    if (first !== null && (await outlasts(loop, opened, first.limitMs, clock)))
      return `a second one has not answered initialize within ${Math.round(first.limitMs / 1000)} s`
    // A server that is being stopped, or whose main process has failed too, has shown nothing.
    if ((await opened) !== null) return host.isStopped || !hasMain() ? null : causeOf(process.startFailure)
    const wanted = first?.held.find(({ isFixed }) => isFixed)
    if (first === null || wanted === undefined) return null
    // It may listen only after its handshake, and the end of a process that it has killed takes a moment to show.
    const hasOwn = (held: readonly LockOrPort[]): boolean =>
      held.length >= first.held.length && held.every(({ name, isFixed }) => !isFixed || name !== wanted.name)
    for (let waitedMs = 0; waitedMs < settleMs && hasMain() && !hasOwn(heldBy(loop)); waitedMs += pollMs)
      await pause(pollMs, { clock })
    if (loop.connection === null) return null
    if (!hasMain()) return `a second one takes ${describeHeld(wanted)} from the first`
    return heldBy(loop).length < first.held.length ? `a second one runs without ${describeHeld(wanted)}` : null
  } finally {
    await process.remove({ now: true })
  }
}

/** Any advice after the cause is for a server that does not start at all. */
function causeOf(failure: string | null): string | null {
  return failure && `a second one does not start: ${failure.split('; ')[0]}`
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

const settleMs = 2000
const pollMs = 100
