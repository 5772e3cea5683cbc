/** The blob store as an install uses it: patient with a broken link, but not when the install is cancelled. */
import { OperatingError } from '../../../../model/operating-error.ts'
import type { Clock } from '../../../../std/clock.ts'
import { pause } from '../../../../std/pause.ts'
import type { InstallPorts } from './install.ts'

type Blobs = InstallPorts['blobs']

/** How long a node tries to reach a majority with the result of its install. */
export const deliveryMs = 300_000
const retryMs = 2000

export function installBlobs(blobs: Blobs, { clock, signal }: { clock: Clock; signal: AbortSignal }): Blobs {
  // A stopping node waits for its installs, which must not wait minutes for a slow peer.
  const unlessAborted = <Value>(start: () => Promise<Value>): Promise<Value> =>
    new Promise((resolve, reject) => {
      signal.throwIfAborted()
      signal.addEventListener('abort', () => reject(signal.reason), { once: true })
      start().then(resolve, reject)
    })
  // Minutes of work must not be lost because the node is cut off just when it stores the result.
  async function untilQuorum<Value>(start: () => Promise<Value>): Promise<Value> {
    for (const endsAt = clock.monotonic() + deliveryMs; ; await pause(retryMs, { clock, signal }))
      try {
        return await unlessAborted(start)
      } catch (error) {
        if (!(error instanceof OperatingError) || error.code !== 'no-quorum' || clock.monotonic() >= endsAt) throw error
      }
  }
  return {
    write: (...args) => blobs.write(...args),
    stream: (...args) => blobs.stream(...args),
    read: (...args) => untilQuorum(() => blobs.read(...args)),
    replicate: (...args) => untilQuorum(() => blobs.replicate(...args)),
  }
}
