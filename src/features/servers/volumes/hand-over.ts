/**
 * Before a node takes a volume over, it lets the previous node commit what its last process has left. That matters when
 * all nodes were stopped together, because the last checkpoint then had no majority. A node that does not answer is not
 * waited for.
 */
import type { NodeId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { within } from '../../../std/within.ts'

export type HandOverParts = {
  readonly rpc: Rpc
  readonly reachable: (node: NodeId) => boolean
  readonly clock: Clock
}

export type HandOverMethod<Request> = RpcMethod<Request, 'busy' | 'done'>

type Patience = {
  /** How long a node that answers may stay busy. */
  readonly busyMs: number
  /** How long a node that is linked may leave requests unanswered. */
  readonly silentMs: number
  readonly cancelled: AbortSignal
}

const answerMs = 200
/** Longer than a link may be silent. The link to a dead or frozen node closes first, which ends the request. */
const timeoutMs = 5000

/** Equal requests share one run of `store`. */
export function serveHandOver<Request>(
  { rpc, clock }: HandOverParts,
  method: HandOverMethod<Request>,
  store: (request: Request) => Promise<void>,
): void {
  const running = new Map<string, Promise<unknown>>()
  rpc.handle(method, async (request) => {
    const key = JSON.stringify(request)
    const stored = running.get(key) ?? store(request).finally(() => running.delete(key))
    running.set(key, stored)
    return (await within(stored, { clock, ms: answerMs, cancelled: new AbortController().signal })) === 'late'
      ? 'busy'
      : 'done'
  })
}

/** Returns whether the node has confirmed that it is done. Never rejects. */
export async function awaitHandOver<Request>(
  { rpc, reachable, clock }: HandOverParts,
  { method, from, request }: { method: HandOverMethod<Request>; from: NodeId; request: Request },
  { busyMs, silentMs, cancelled }: Patience,
): Promise<boolean> {
  const beganAt = clock.monotonic()
  for (let heardAt = beganAt; reachable(from) && !cancelled.aborted && clock.monotonic() < beganAt + busyMs;) {
    const answer = await rpc.request(from, method, request, { timeoutMs }).catch(() => null)
    if (answer === 'done') return true
    if (answer === 'busy') heardAt = clock.monotonic()
    else if (clock.monotonic() >= heardAt + silentMs) break
    await pause(answer === null ? answerMs : 10, { clock })
  }
  return false
}
