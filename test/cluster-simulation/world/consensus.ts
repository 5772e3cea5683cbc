/**
 * Consensus in the node's own thread. Messages cross in both directions after an event loop tick, as between
 * threads.
 */
import type { ConsensusEvents, ConsensusOptions } from '../../../src/cluster/consensus/consensus.ts'
import { startConsensus } from '../../../src/cluster/consensus/start.ts'
import { transportDefaults } from '../../../src/net/transport/websocket-transport.ts'
import { raftLanes } from '../../../src/net/wire/limits.ts'
import { MemoryLogStore } from '../../doubles/memory-log-store.ts'
import { MemorySnapshotStore } from '../../doubles/memory-snapshot-store.ts'
import type { Machine } from './machine.ts'
import type { SeededRandom } from './time.ts'
import { SimulatedTransport } from './transport.ts'
import { firstGenerationNow } from '../../../src/cluster/storage/level-log-store.ts'

const commands =
  'propose read transfer learnPeer applied saveSnapshot markForDeletion renewGeneration setRecordedStarts metOtherHistory requireLevel setFounders'.split(
    ' ',
  )

export function consensusOn(machine: Machine, random: SeededRandom) {
  const { process, network } = machine
  const { clock } = process
  const afterIo = (run: () => unknown): void => void setImmediate(() => process.deliver(run))
  return async (options: ConsensusOptions, events: ConsensusEvents) => {
    let isForwarding = true
    const across = (target, names: string[]) =>
      Object.fromEntries(names.map((name) => [name, (...args) => afterIo(() => isForwarding && target[name](...args))]))
    if (machine.log.nodeId === null) machine.log.generation = firstGenerationNow(clock) - 1
    const store = new MemoryLogStore(machine.log)
    store.firstGeneration = firstGenerationNow(clock)
    const write = store.write.bind(store)
    // A write takes time, so that a kill can come before it is durable.
    let ballot = ''
    store.write = (batch) => {
      // A new term or vote is synced to the vote file too.
      const [last, { term, vote }] = [ballot, batch.hardState]
      ballot = `${term} ${vote}`
      const syncs = Number(batch.sync) + Number(ballot !== last)
      return process.sleep(random.between(1, machine.syncMsMax) + syncs * machine.slowSyncMs()).then(() => write(batch))
    }
    const { listen, heartbeatMs, electionTimeoutMs: livenessMs } = options
    const links = { ...transportDefaults, listen, lanes: raftLanes, heartbeatMs, livenessMs, clock, random }
    const [seed, boot] = [random.uint32(), random.uuid()]
    if (machine.log.nodeId === null) machine.log.directory = boot.replaceAll('-', '').slice(-16) as never
    const started = await startConsensus(
      options,
      across(withSlowLoad(machine, events), Object.keys(events)) as ConsensusEvents,
      {
        store,
        snapshots: new MemorySnapshotStore(machine.snapshots),
        makeTransport: (link) => new SimulatedTransport(network, machine, { ...links, ...link } as never),
        clock,
        afterIo,
        seed,
        boot,
        newClusterId: random.uuid() as never,
        freeBytes: () => Promise.resolve(machine.freeBytes),
      },
    )
    await new Promise<void>(afterIo)
    const stop = (): Promise<void> => {
      isForwarding = false
      return started.consensus.stop()
    }
    return { ...started, consensus: { ...across(started.consensus, commands), stop } }
  }
}

function withSlowLoad({ process, stateLoadMs }: Machine, events: ConsensusEvents): ConsensusEvents {
  if (stateLoadMs === 0) return events
  let waiting: (() => void)[] | null = []
  process.later(stateLoadMs, () => {
    for (const run of waiting) run()
    waiting = null
  })
  const late = (name: string) => (value) =>
    waiting === null ? events[name](value) : waiting.push(() => events[name](value))
  return { ...events, restore: late('restore'), committed: late('committed') }
}
