/**
 * Reads a server's stderr with a bounded share of the node's time. Nothing is dropped: when the share is used up, the
 * reading pauses, the pipe fills, and the writer has to wait. All processes of a server have one share together.
 */
import type { Readable } from 'node:stream'
import type { Clock, Timer } from '../../std/clock.ts'

const timeShare = 0.05
/** A server that was quiet may use this much time without a pause. */
const burstMs = 100
/** The cost is by line, and one chunk can hold tens of thousands. */
const sliceBytes = 4096
/** If a slice takes longer, the node was waiting for a CPU. */
const sliceMsMax = 10
/** Other work can run after this long, even during a burst. */
const turnMs = 2

/** By server, the monotonic time at which its share will have covered the time used so far. */
const accounts = new WeakMap<Clock, Map<string, number>>()

/** Returns a function that ends the pacing, so that the last words of an exited process arrive in time. */
export function readPaced(stream: Readable, server: string, clock: Clock, take: (bytes: Buffer) => void): () => void {
  const coveredAt = accounts.get(clock) ?? new Map<string, number>()
  accounts.set(clock, coveredAt)
  let isPaced = true
  let timer: Timer | undefined
  let turnUsedMs = 0

  /** Returns for how long the reading must pause. */
  function takeSlice(slice: Buffer): number {
    const beganAt = clock.monotonic()
    take(slice)
    const nowMs = clock.monotonic()
    const usedMs = Math.min(sliceMsMax, nowMs - beganAt)
    const at = Math.max(beganAt, coveredAt.get(server) ?? beganAt) + usedMs / timeShare
    coveredAt.set(server, at)
    turnUsedMs += usedMs
    return isPaced ? at - nowMs - burstMs / timeShare : 0
  }

  stream.on('data', (chunk: Buffer) => {
    for (let at = 0; at < chunk.length; at += sliceBytes) {
      const pauseMs = takeSlice(chunk.subarray(at, at + sliceBytes))
      if (pauseMs <= 0 && turnUsedMs < turnMs) continue
      turnUsedMs = 0
      stream.pause()
      if (at + sliceBytes < chunk.length) stream.unshift(chunk.subarray(at + sliceBytes))
      if (pauseMs > 0) timer = clock.after(Math.ceil(pauseMs), () => stream.resume())
      else setImmediate(() => stream.resume())
      return
    }
  })
  stream.on('close', () => {
    timer?.cancel()
    for (const [name, at] of coveredAt) if (at <= clock.monotonic()) coveredAt.delete(name)
  })
  return () => {
    isPaced = false
    timer?.cancel()
    stream.resume()
  }
}
