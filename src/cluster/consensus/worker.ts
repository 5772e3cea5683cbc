import { randomBytes, randomUUID } from 'node:crypto'
import { parentPort, workerData } from 'node:worker_threads'
import type { MessagePort } from 'node:worker_threads'
import { parseSecrets } from '../../net/identity/secret.ts'
import type { Log, LogFields } from '../../std/log/log.ts'
import { assert, unreachable } from '../../std/assert.ts'
import { realClock } from '../../std/clock.ts'
import { Random } from '../../std/random.ts'
import { releaseMemory } from '../../std/heap/release-memory.ts'
import { freeBytes } from '../storage/disk-space.ts'
import { firstGenerationNow, LevelLogStore } from '../storage/level-log-store.ts'
import { SnapshotFileStore } from '../storage/snapshot-file-store.ts'
import { WebSocketTransport, transportDefaults } from '../../net/transport/websocket-transport.ts'
import type { ClusterId } from '../../model/ids.ts'
import { describeError } from '../../model/operating-error.ts'
import { raftLanes } from '../../net/wire/limits.ts'
import { CommitOutbox } from './commit-outbox.ts'
import type { Consensus, ConsensusEvents, ConsensusOptions } from './consensus.ts'
import { takenBytesMax, takenProposalsMax } from './limits.ts'
import { startConsensus } from './start.ts'
import type { ConsensusPorts } from './ports.ts'
import { ownBytes, packEntries, toPlainError, unpackCommands } from './thread-messages.ts'
import type { FromThread, Taken, ToThread } from './thread-messages.ts'

/**
 * The consensus thread. It runs the loop on the real disk and network, and connects it to the main
 * thread. After a stop, the thread exits because it has no handles left.
 */
const port = portToMainThread()
const options = workerData as ConsensusOptions
const outbox = new CommitOutbox({
  clock: realClock,
  post(entries) {
    for (const block of packEntries(entries)) post({ kind: 'committed', block, taken: takeTaken() }, [block.memory])
  },
})
/** Proposals that reached the loop and are not yet reported to the main thread. */
let taken: Taken = { count: 0, bytes: 0 }
let transport: WebSocketTransport | undefined

/**
 * `onWarm` is called before each read is answered. By its first read, a node has caught up, so all the code of a start
 * has run and is ready for the code cache (worker-main.ts).
 */
export async function runWorker(onWarm: () => void): Promise<void> {
  try {
    const { consensus, ...started } = await startConsensus(options, makeEvents(onWarm), makePorts())
    outbox.start(started.node)
    post({ kind: 'started', started })
    port.on('message', (message: ToThread) => receive(consensus, message))
  } catch (error) {
    post({ kind: 'start-failed', error: toPlainError(error) })
    leave()
  }
}

function receive(consensus: Consensus, message: ToThread): void {
  switch (message.kind) {
    case 'propose': {
      const commands = unpackCommands(message.block)
      let bytes = 0
      for (const { id, data } of commands) {
        consensus.propose(id, { kind: 'command', data })
        bytes += data.length
      }
      return took(commands.length, bytes)
    }
    case 'propose-change':
      consensus.propose(message.id, { kind: 'change', change: message.change })
      return took(1, 0)
    case 'read':
      for (const id of message.ids) consensus.read(id)
      return undefined
    case 'transfer':
      return consensus.transfer(message.to)
    case 'applied':
      return consensus.applied(message.index)
    case 'save-snapshot':
      return consensus.saveSnapshot(message)
    case 'learn-peer':
      return consensus.learnPeer(message.node, message.raftAddress)
    case 'set-secrets':
      return transport?.setSecrets(parseSecrets(message.secrets))
    case 'require-level':
      return consensus.requireLevel(message.level)
    case 'set-founders':
      return consensus.setFounders(message.founders)
    case 'mark-for-deletion':
      return consensus.markForDeletion(message.why)
    case 'renew-generation':
      return consensus.renewGeneration()
    case 'set-recorded-starts':
      return consensus.setRecordedStarts(message.starts)
    case 'met-other-history':
      return consensus.metOtherHistory(message.peer)
    case 'release-memory':
      void releaseMemory()
      return undefined
    case 'stop':
      void consensus.stop().then(leave)
      return undefined
    default:
      return unreachable(message)
  }
}

/** Batched, because a separate message would wake the main thread on every tick. */
function took(count: number, bytes: number): void {
  taken = { count: taken.count + count, bytes: taken.bytes + bytes }
  if (taken.count >= takenProposalsMax || taken.bytes >= takenBytesMax) post({ kind: 'taken', taken: takeTaken() })
}

function takeTaken(): Taken {
  const result = taken
  taken = { count: 0, bytes: 0 }
  return result
}

/** Releases the last handles, so that the thread exits. */
function leave(): void {
  outbox.end()
  port.close()
}

function makeEvents(onWarm: () => void): ConsensusEvents {
  return {
    restore({ bytes: stored, ...snapshot }) {
      outbox.flush()
      const bytes = ownBytes(stored)
      post({ kind: 'restore', snapshot, bytes }, [bytes.buffer])
    },
    committed: (entries) => outbox.add(entries),
    refused: (id, why) => post({ kind: 'refused', id, why }),
    readable(id, index) {
      onWarm()
      outbox.flush()
      post({ kind: 'readable', id, index })
    },
    readRefused: (id) => post({ kind: 'read-refused', id }),
    snapshotWanted() {
      outbox.flush()
      post({ kind: 'snapshot-wanted' })
    },
    status: (status) => post({ kind: 'status', status }),
    log: postLine,
    failed: (error) => post({ kind: 'failed', error: toPlainError(error) }),
  }
}

function makePorts(): ConsensusPorts {
  const secrets = parseSecrets(options)
  const random = new Random(randomBytes(4).readUInt32LE())
  const { listen, heartbeatMs, electionTimeoutMs } = options
  return {
    store: new LevelLogStore(options.dataDir, { firstGeneration: firstGenerationNow(realClock) }),
    snapshots: new SnapshotFileStore(options.dataDir),
    makeTransport: (link) =>
      (transport = new WebSocketTransport({
        ...transportDefaults,
        ...link,
        listen,
        kind: 'raft',
        lanes: raftLanes,
        ...secrets,
        log: lineLog({}),
        clock: realClock,
        random,
        heartbeatMs,
        // A peer that is silent for an election timeout is unreachable for Raft too.
        livenessMs: electionTimeoutMs,
        handshakeTimeoutMs: Math.max(transportDefaults.handshakeTimeoutMs, 2 * electionTimeoutMs),
      })),
    clock: realClock,
    afterIo: (run) => void setImmediate(run),
    seed: random.uint32(),
    boot: randomUUID(),
    newClusterId: randomUUID() as ClusterId,
    freeBytes: () => freeBytes(options.dataDir),
  }
}

function portToMainThread(): MessagePort {
  assert(parentPort !== null, 'the consensus worker runs as a worker thread')
  return parentPort
}

/** Buffers in `transfer` are moved to the main thread, not copied. */
function post(message: FromThread, transfer: ArrayBuffer[] = []): void {
  port.postMessage(message, transfer)
}

function postLine(level: 'debug' | 'info' | 'warn' | 'error', event: string, fields: LogFields): void {
  const plain = Object.entries(fields).map(([name, value]) => [
    name,
    value instanceof Error ? describeError(value) : value,
  ])
  post({ kind: 'log', level, event, fields: Object.fromEntries(plain) as Record<string, unknown> })
}

function lineLog(bound: LogFields): Log {
  return {
    debug: (event, fields) => postLine('debug', event, { ...bound, ...fields }),
    info: (event, fields) => postLine('info', event, { ...bound, ...fields }),
    warn: (event, fields) => postLine('warn', event, { ...bound, ...fields }),
    error: (event, fields) => postLine('error', event, { ...bound, ...fields }),
    child: (fields) => lineLog({ ...bound, ...fields }),
  }
}
