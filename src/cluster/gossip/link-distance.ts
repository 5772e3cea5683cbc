/**
 * Estimates one link's distance from the round trips of its pings. Load must not look like distance, so a single fast
 * answer lowers the estimate at once. It rises only if every answer of the last half minute was slower, by more than
 * the delay of the two nodes' event loops explains.
 */
import { nearMs } from '../../model/cluster/distance.ts'

const windowMs = 30_000
/** The window keeps this many samples, however old. In a large cluster, pings to one peer are minutes apart. */
const samplesMin = 3
/** Answers within this time count as one sample, because one stall can delay them all. */
const sampleMs = 1000
/** An idle event loop also reports a little delay. */
const busyMinMs = 10

export class LinkDistance {
  /** Oldest first. `leastMs` is the part of the round trip that load cannot explain. */
  readonly #samples: { readonly atMs: number; leastMs: number }[] = []
  #estimateMs: number | undefined

  /** Undefined until an answer was fast, or several were slow. */
  get ms(): number | undefined {
    return this.#estimateMs
  }

  /** `loopDelayMs` is the sum of the longest recent delays of both event loops. */
  record({ atMs, roundTripMs, loopDelayMs }: { atMs: number; roundTripMs: number; loopDelayMs: number }): void {
    const samples = this.#samples
    const leastMs = Math.max(0, roundTripMs - (loopDelayMs < busyMinMs ? 0 : loopDelayMs))
    const last = samples.at(-1)
    if (last !== undefined && atMs - last.atMs < sampleMs) last.leastMs = Math.min(last.leastMs, leastMs)
    else samples.push({ atMs, leastMs })
    while (samples.length > samplesMin && atMs - (samples[0]?.atMs ?? atMs) > windowMs) samples.shift()

    const isNear = roundTripMs < nearMs / 2
    if (this.#estimateMs === undefined && samples.length < samplesMin && !isNear) return
    const fastestMs = Math.min(roundTripMs, this.#estimateMs ?? (isNear ? roundTripMs : 0))
    this.#estimateMs = Math.max(fastestMs, Math.min(...samples.map((sample) => sample.leastMs)))
  }
}
