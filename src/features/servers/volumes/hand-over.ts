/**
 * Before a node takes a volume over, it lets the previous node commit what its last process has left. That matters when all nodes
 * were stopped together, because the last checkpoint then had no majority. A node that does not answer is not waited for.
 */
import type { NodeId, ServerName } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Clock } from '../../../std/clock.ts'
import { pause } from '../../../std/pause.ts'
import { LightSignal } from '../../../std/signal.ts'
import { within } from '../../../std/within.ts'

export type HandOverParts = {
  readonly rpc: Rpc
  readonly reachable: (node: NodeId) => boolean
  readonly clock: Clock
}

const handOver: RpcMethod<{ server: ServerName }, 'busy' | 'done'> = { name: 'volumes.hand-over' }
const answerMs = 200
const timeoutMs = 1000
const waitMs = 20_000

export function serveHandOver({ rpc, clock }: HandOverParts, store: (server: ServerName) => Promise<void>): void {
  const running = new Map<ServerName, Promise<unknown>>()
  rpc.handle(handOver, async ({ server }) => {
    const stored = running.get(server) ?? store(server).finally(() => running.delete(server))
    running.set(server, stored)
    return (await within(stored, { clock, ms: answerMs, cancelled: new LightSignal() })) === 'late' ? 'busy' : 'done'
  })
}

export async function awaitHandOver(
  { rpc, reachable, clock }: HandOverParts,
  server: ServerName,
  from: NodeId,
): Promise<void> {
  const deadline = clock.monotonic() + waitMs
  while (reachable(from) && clock.monotonic() < deadline) {
    if ((await rpc.request(from, handOver, { server }, { timeoutMs }).catch(() => null)) !== 'busy') return
    await pause(10, { clock })
  }
}
