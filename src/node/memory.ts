/** Gives back the memory that a node's start or a burst of work has left unused. */
import { IdleRelease } from '../std/idle-release.ts'
import { releaseMemory } from '../std/release-memory.ts'
import type { NodeBase } from './parts.ts'

/** Both threads pause briefly. With a shorter election timeout than this, a pause could look like a failure. */
const electionTimeoutMsMin = 1000

export function releaseMemoryWhenIdle({ config, consensus, traffic, stops, clock, load }: NodeBase): void {
  if (config.consensus.electionTimeoutMs < electionTimeoutMsMin) return
  const idle = new IdleRelease({
    clock,
    work: traffic,
    busyMs: () => load.cpuMs(),
    residentBytes: () => load.residentBytes() ?? 0,
    release() {
      // A node without a leader may be in an election.
      if ((consensus.status().raft?.leader ?? null) !== null) consensus.started.consensus.releaseMemory?.()
      void releaseMemory()
    },
  })
  stops.add('memory', () => idle.stop())
}
