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
import { isFixed, isPort, type WatchedProcess } from './watched-process.ts'

/**
 * Resolves with the cause of a failure. `limitMs` is set if the main process has started with a fixed lock or port; a
 * second one that takes longer is waiting for that.
 */
export async function trySecondStart(
  host: ServerUpstreams,
  limitMs: number | null,
  watchOf: (loop: ConnectionLoop) => WatchedProcess | undefined,
): Promise<string | null> {
  const { table, version, links, clock } = host.options
  const { connection } = host.main.loop
  if (links.era === 'modern' || connection === null) return null
  const process = table.use(host, answeringOwner('probe', formsOnly, version), false, 'free')
  if (process instanceof OperatingError) return null
  const { loop } = process
  const first = watchOf(host.main.loop)
  const hasMain = (): boolean => host.main.loop.connection === connection
  try {
    const opened = process.during(() => loop.open())
    if (limitMs !== null && (await outlasts(loop, opened, limitMs, clock)))
      return `a second one has not answered initialize within ${Math.round(limitMs / 1000)} s`
    // A server that is being stopped, or whose main process has failed too, has shown nothing.
    if ((await opened) !== null) return host.isStopped || !hasMain() ? null : causeOf(process.startFailure)
    const second = watchOf(loop)
    if (first === undefined || second === undefined) return null
    // It may listen only after its handshake, and the end of a process that it has killed takes a moment to show.
    for (let waitedMs = 0; waitedMs < settleMs && hasMain() && isInDoubt(first, second); waitedMs += pollMs)
      await pause(pollMs, { clock })
    if (loop.connection === null) return null
    const wanted = hasMain() ? lackedPort(first, second) : sameIn(first, second)
    if (wanted === undefined) return null
    return hasMain()
      ? `a second one runs without ${describeHeld(wanted)}`
      : `a second one takes ${describeHeld(wanted)} from the first`
  } finally {
    await process.remove({ now: true })
  }
}

function isInDoubt(first: WatchedProcess, second: WatchedProcess): boolean {
  return (lackedPort(first, second) ?? sameIn(first, second)) !== undefined
}

/** A process that runs without a lock has shown that it can. One without a port may only fail each call. */
function lackedPort(first: WatchedProcess, second: WatchedProcess): LockOrPort | undefined {
  for (const each of [first, second]) each.scan()
  const ports = first.atStart.filter((port) => isPort(port) && first.held.some(({ name }) => name === port.name))
  return second.held.filter(isPort).length < ports.length ? ports.find(isFixed) : undefined
}

function sameIn(first: WatchedProcess, second: WatchedProcess): LockOrPort | undefined {
  second.scan()
  return second.held.filter(isFixed).find(({ name }) => first.atStart.some((each) => each.name === name))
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
