/**
 * Fits the memory of a node that owns its process to its load. A busy node trades memory for speed, a quiet one collects
 * garbage early, and an idle one gives back what its start or a burst of work has left unused.
 */
import { PerformanceObserver } from 'node:perf_hooks'
import type { Timer } from '../std/clock.ts'
import { HeapGrowth, type HeapAllowance } from '../std/heap/heap-growth.ts'
import { allocatedBytes, youngCapacityBytes } from '../std/heap/heap-statistics.ts'
import { IdleRelease } from '../std/heap/idle-release.ts'
import { onLargeMessage } from '../std/heap/large-messages.ts'
import { releaseMemory } from '../std/heap/release-memory.ts'
import { isFlagGiven, setFlagUnlessGiven } from '../std/heap/v8-flags.ts'
import { mayPause, msUntilSlot, type VoterView } from './consensus-pause.ts'
import type { NodeBase } from './parts.ts'

/** Both threads pause briefly. With a shorter election timeout than this, a pause could look like a failure. */
const electionTimeoutMsMin = 1000
/** Half of this costs a busy node about a tenth more CPU. */
const youngBytesMax = 8 * 1024 * 1024

export function releaseMemoryWhenIdle({ config, consensus, traffic, stops, clock, load }: NodeBase): void {
  if (config.consensus.electionTimeoutMs < electionTimeoutMsMin) return
  let slot: Timer | undefined
  const viewNow = (): VoterView | null => {
    const { raft, reached } = consensus.status()
    return raft && { self: consensus.started.node, leader: raft.leader, configuration: raft.configuration, reached }
  }
  const releaseInConsensus = (): void => {
    const view = viewNow()
    if (view !== null && traffic.active === 0 && mayPause(view)) consensus.started.consensus.releaseMemory?.()
  }
  const idle = new IdleRelease({
    clock,
    work: traffic,
    busyMs: () => load.cpuMs(),
    residentBytes: () => load.residentBytes() ?? 0,
    release() {
      const view = viewNow()
      slot?.cancel()
      if (view !== null) slot = clock.after(msUntilSlot(view, clock.now()), releaseInConsensus)
      void releaseMemory()
    },
  })
  stops.add('memory', () => {
    idle.stop()
    slot?.cancel()
  })
}

/** Call this after the start: changing a V8 flag invalidates the code cache of Node's built-in modules, in every thread. */
export function growHeapsUnderLoad({ stops, clock, load }: Pick<NodeBase, 'stops' | 'clock' | 'load'>): void {
  if (stops.isRunning) return
  // By default, V8 lets a small heap grow by half at most. It then marks a saturated consensus thread's heap twice a
  // second, with a pause of about 10 ms each time.
  setFlagUnlessGiven('heap-growing-percent', 200)
  // V8 allocates in the old generation at a place in the code whose objects have once survived. A burst of calls makes
  // that decision wrong: dead objects there keep their young parts alive, and each call costs up to a third more CPU.
  setFlagUnlessGiven('allocation-site-pretenuring', false)
  const growth = new HeapGrowth({
    clock,
    cpuMs: () => load.cpuMs(),
    allocatedBytes,
    youngBytes: youngCapacityBytes,
    youngBytesMax: isFlagGiven('max-semi-space-size') ? Infinity : youngBytesMax,
    setAllowance,
  })
  const collections = new PerformanceObserver(() => growth.checkYoungGeneration())
  collections.observe({ type: 'gc' })
  const unwatch = onLargeMessage(() => growth.expectLoad())
  stops.add('heap growth', () => {
    unwatch()
    growth.stop()
    collections.disconnect()
  })
}

function setAllowance({ isOldGenerous, isYoungGrowing }: HeapAllowance): void {
  // The percentage of a heap's headroom at which a full collection starts; 0 means all of it. V8 fixes the
  // headroom at each full collection, but reads this flag whenever the heap grows, so a change takes effect at once.
  setFlagUnlessGiven('incremental-marking-soft-trigger', isOldGenerous ? 0 : 12)
  // With V8's default of 2, even light work doubles the young generation until it reaches its maximum.
  setFlagUnlessGiven('semi-space-growth-factor', isYoungGrowing ? 2 : 1)
}
