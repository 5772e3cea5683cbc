import { TurnEnd } from '../../std/turn-end.ts'
import type { Stage } from '../../std/stage.ts'
import type { Execute } from './stages.ts'

/**
 * Passes on the outcomes of one event loop tick together, which costs less CPU than answering after each socket read.
 */
export function batchOutcomes(): Stage<Execute> {
  const turnEnd = new TurnEnd()
  return (next) => async (call, listener, cancelled) => {
    const outcome = await next(call, listener, cancelled)
    // Failures pass at once, because a stopping node must report them before it closes its links.
    if (outcome.kind === 'result') await turnEnd.wait()
    return outcome
  }
}
