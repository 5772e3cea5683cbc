import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { afterAll, describe, expect, it } from 'vitest'
import { loadConfig } from '../../../src/config/load.ts'
import type { Consensus, ConsensusEvents, ConsensusStatus } from '../../../src/cluster/consensus/consensus.ts'
import { silentLog } from '../../../src/std/log/log.ts'
import { openConsensus } from '../../../src/node/cluster/consensus.ts'
import type { ConsensusHandle } from '../../../src/node/cluster/consensus.ts'
import type { Entry } from '../../../src/cluster/raft/entry.ts'
import { realClock } from '../../../src/std/clock.ts'
import { Random } from '../../../src/std/random.ts'
import type { NodeId, ProposalId } from '../../../src/model/ids.ts'
import { realFiles } from '../../../src/std/os/files.ts'

const folder = mkdtempSync(path.join(tmpdir(), 'quorate-consensus-'))
afterAll(() => rmSync(folder, { recursive: true, force: true }))

const done = (): void => undefined
const thread: Consensus = {
  propose: done,
  read: done,
  transfer: done,
  learnPeer: done,
  requireLevel: done,
  applied: done,
  saveSnapshot: done,
  markForDeletion: done,
  renewGeneration: done,
  setRecordedStarts: done,
  stop: () => Promise.resolve(),
}

/** Starts over a scripted consensus that first reports this commit index. Null means that it has no log. */
async function start(commitIndex: number | null): Promise<{ consensus: ConsensusHandle; events: ConsensusEvents }> {
  const env = { QUORATE_NODE_DATA_DIR: folder, QUORATE_CLUSTER_SECRET: 'a secret of at least thirty-two bytes' }
  const { config } = loadConfig({ file: null, env, flags: [] })
  let events: ConsensusEvents | undefined
  const consensus = await openConsensus({
    files: realFiles,
    config,
    version: '0.0.0',
    startConsensus: (_, given) => {
      events = given
      const raft = commitIndex === null ? null : { commitIndex, leader: null, configuration: { voters: [] } }
      given.status({ raft, reached: [] } as unknown as ConsensusStatus)
      return Promise.resolve({ consensus: thread, node: 'n1' as NodeId, generation: 1, boot: '', raftAddress: '' })
    },
    clock: realClock,
    random: new Random(1),
    log: silentLog,
    lost: done,
    failed: done,
  })
  if (events === undefined) throw new Error('consensus was not started')
  return { consensus, events }
}

const noop = (index: number): Entry => ({
  index,
  term: 1,
  kind: 'noop',
  id: '' as ProposalId,
  time: 0,
  data: new Uint8Array(),
})

describe('the state of a restarted node', () => {
  it('is regained once it reaches the previous commit index', async () => {
    const { consensus, events } = await start(3)
    let isRegained = false
    const regained = consensus.regained.then(() => (isRegained = true))
    events.committed([noop(1), noop(2)])
    await new Promise(setImmediate)
    expect(isRegained).toBe(false)
    events.committed([noop(3)])
    await regained
    await consensus.stop()
  })

  it('is regained at once without a log', async () => {
    const { consensus } = await start(null)
    await expect(consensus.regained).resolves.toBeUndefined()
    await consensus.stop()
  })
})
