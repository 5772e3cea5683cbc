import type { ServerResponse } from 'node:http'
import type { Clock } from '../../std/clock.ts'
import { writeCharged } from '../../net/flow/response-writer.ts'

/**
 * Writes with backpressure: resolves when there is space for more or the client has disconnected. A client that reads
 * nothing for `stallMs` is disconnected.
 */
export async function writeAtPace(outgoing: ServerResponse, part: string | Uint8Array, clock: Clock): Promise<void> {
  if (outgoing.destroyed || writeCharged(outgoing, part)) return
  const stalled = clock.after(stallMs, () => outgoing.destroy())
  await drained(outgoing)
  stalled.cancel()
}

/** How long a client may go without reading. */
const stallMs = 30_000

function drained(outgoing: ServerResponse): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      outgoing.off('drain', done).off('close', done)
      resolve()
    }
    outgoing.on('drain', done).on('close', done)
    if (outgoing.destroyed) done()
  })
}
