/**
 * A stream allocates many buffers and few objects, so V8 lets tens of megabytes of dead buffers pile up between collections.
 * A minor collection every few megabytes frees them, and is cheap because little is alive.
 */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

type Collect = (options: { type: 'minor' }) => void

const intervalBytes = 4 * 1024 * 1024
let uncollectedBytes = 0
let collect: Collect | undefined

/** Reports bytes that have passed through short-lived buffers. */
export function buffersUsed(bytes: number): void {
  uncollectedBytes += bytes
  if (uncollectedBytes < intervalBytes) return
  uncollectedBytes = 0
  collect ??= (globalThis.gc as Collect | undefined) ?? exposeCollector()
  collect({ type: 'minor' })
}

function exposeCollector(): Collect {
  setFlagsFromString('--expose-gc')
  try {
    return runInNewContext('gc') as Collect
  } finally {
    setFlagsFromString('--no-expose-gc')
  }
}
