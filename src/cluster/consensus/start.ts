import type { ConsensusEvents, ConsensusOptions, ConsensusStarted } from './consensus.ts'
import { ConsensusLoop } from './loop.ts'
import { recoverStores } from './opening.ts'
import type { ConsensusPorts } from './ports.ts'

/** Opens a node's stores and starts consensus from their contents. On failure, it closes them again. */
export async function startConsensus(
  options: ConsensusOptions,
  events: ConsensusEvents,
  ports: ConsensusPorts,
): Promise<ConsensusStarted> {
  const opened = await ports.store.open({ nodeId: options.nodeId })
  try {
    const { stored, recovered } = await recoverStores(opened, ports, (...line) => events.log(...line))
    const loop = new ConsensusLoop({ options, events, ports, stored, recovered })
    const raftAddress = await loop.start()
    const { nodeId: node, directory, generation } = stored
    return { consensus: loop, node, directory, generation, boot: ports.boot, raftAddress }
  } catch (error) {
    await ports.snapshots.close()
    await ports.store.close()
    throw error
  }
}
