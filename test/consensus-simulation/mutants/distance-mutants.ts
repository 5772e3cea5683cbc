import type { Mutant } from './mutant.ts'

const lease = 'src/features/workflows/executor/state-lease.ts'
const leaseTest = 'test/features/workflows/state-lease.test.ts'

/** Each breaks one rule that keeps it safe to save a round trip. */
export const distanceMutants: readonly Mutant[] = [
  {
    name: 'read-joins-an-earlier-request',
    what: 'a read uses a read index that was requested before it arrived',
    file: 'src/state/reads.ts',
    search: '    this.#waiting.add(read)\n',
    replace: '    ;((this.#inFlight.get(this.#lastId)?.reads ?? this.#waiting) as Set<Read>).add(read)\n',
    within: 'test/integration/state/reads.test.ts',
  },
  {
    name: 'read-takes-the-next-answer',
    what: 'a read uses the answer to the oldest request in flight',
    file: 'src/state/reads.ts',
    search: '    this.#waiting.add(read)\n',
    replace: '    ;(([...this.#inFlight.values()][0]?.reads ?? this.#waiting) as Set<Read>).add(read)\n',
    within: 'test/cluster-simulation/cluster/round-trips.test.ts#acknowledged just before it',
  },
  {
    name: 'step-lease-has-no-limit',
    what: 'on a very far link, the lease of a step outlasts the time after which its owner gives up',
    file: lease,
    search: 'Math.min(leaseMaxMs, leaseMinMs + 2 * this.#distanceMs)',
    replace: 'leaseMinMs + 2 * this.#distanceMs',
    within: leaseTest,
  },
  {
    name: 'step-lease-runs-from-the-answer',
    what: 'a freeze during a barrier lengthens the lease of a step',
    file: lease,
    search: '.confirm(() => this.#options.state.barrier())',
    replace:
      '.confirm(() => this.#options.state.barrier()).then(() => this.#freshness.confirm(() => Promise.resolve()))',
    within: leaseTest,
  },
  {
    name: 'snapshot-chunk-is-queued-twice',
    what: 'a repeated chunk is written after the first copy',
    file: 'src/cluster/consensus/snapshot-receiver.ts',
    search: ' || inbound.nextOffset !== offset) return',
    replace: ' || inbound.nextOffset < offset) return',
    within: 'test/cluster/consensus/snapshot-parts.test.ts#keeps the chunks that arrive',
  },
  {
    name: 'leader-pauses-to-release-memory',
    what: 'an idle leader collects garbage in its consensus thread, and loses its term on a busy machine',
    file: 'src/node/consensus-pause.ts',
    search: 'return leader !== self && ',
    replace: 'return ',
    within: 'test/integration/node/consensus-pause.test.ts',
  },
]
