/**
 * Keeps a data directory that is known to be old from voting.
 *
 * A directory's generation rises with each start, and the cluster records each member's latest
 * start. So a process whose generation is not above that of another process of its directory runs from a copy, and has
 * forgotten what the other process promised. It enters quarantine, and is repaired by the leader (raft/recovery.ts).
 * Its generation has been used before, so the ids of its proposals would repeat, and peers would ignore its gossip. Once the
 * quarantine is on its disk, it therefore raises its generation and stops. `quorate start` then starts it again.
 *
 * The old directory lacks that record, so its peers send it. They do so on the control lane, ahead of anything that they
 * say in an election. It has thus read the record before it can vote for them, or count their votes. The records are part of
 * the replicated state, which is loaded after Raft has started, so those messages wait until then.
 *
 * rollback-detector.ts finds a copy of a process that has not started again since.
 */
import type { PeerHello } from '../../model/cluster/handshake.ts'
import { isDirectoryId, type DirectoryId, type NodeId } from '../../model/ids.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { frameTypes } from '../../net/wire/frame-types.ts'
import type { Malformed } from '../../net/wire/frame.ts'
import { isIndex, isText, pack, unpack } from '../../net/wire/pack.ts'
import type { Persist } from '../raft/effects.ts'
import type { Message, MessageKind } from '../raft/messages.ts'

/** One start of a data directory. `boot` is the random id of that process. */
export type Start = { readonly directory: DirectoryId; readonly generation: number; readonly boot: string }

export type RecordedStarts = ReadonlyMap<NodeId, Start>

export function isOldCopy(process: Pick<PeerHello, keyof Start>, recorded: Start): boolean {
  const { directory, generation, boot } = process
  return directory === recorded.directory && boot !== recorded.boot && generation <= recorded.generation
}

const electionKinds: ReadonlySet<MessageKind> = new Set([
  'pre-vote-request',
  'pre-vote-response',
  'vote-request',
  'vote-response',
])

export class StartCheck {
  readonly #options: StartCheckOptions
  /** Null until the replicated state has been loaded. */
  #recorded: RecordedStarts | null
  /** The newest waiting message of each kind, for each peer. */
  readonly #held = new Map<string, Message>()
  /** This process has been in quarantine, and that has reached the disk. */
  #hasStoredQuarantine: boolean
  #isOld = false

  constructor(options: StartCheckOptions) {
    this.#options = options
    this.#recorded = options.awaitsRecords ? null : new Map()
    this.#hasStoredQuarantine = options.isRecovering
  }

  /** Returns the messages that may be sent now. */
  holdVotes(messages: readonly Message[]): readonly Message[] {
    if (this.#recorded !== null) return messages
    for (const message of messages)
      if (electionKinds.has(message.kind)) this.#held.set(`${message.to} ${message.kind}`, message)
    return messages.filter(({ kind }) => !electionKinds.has(kind))
  }

  /** Returns the messages that have waited for the records. */
  setRecorded(recorded: RecordedStarts, linked: readonly PeerHello[]): readonly Message[] {
    this.#recorded = recorded
    const own = recorded.get(this.#options.self.node)
    if (own !== undefined) this.received(own)
    for (const peer of linked) this.peerConnected(peer)
    const held = [...this.#held.values()]
    this.#held.clear()
    return held
  }

  /** Must run before Raft uses the new control lane. */
  peerConnected(peer: PeerHello): void {
    const recorded = this.#recorded?.get(peer.node)
    if (recorded !== undefined && isOldCopy(peer, recorded)) this.#options.send(peer.node, recorded)
  }

  /** The cluster has recorded this start for this node. */
  received(recorded: Start): void {
    const { self, detected } = this.#options
    if (!isOldCopy(self, recorded)) return
    detected('the data directory is an old copy: the node has been started from a newer one')
    this.#isOld = true
    this.durable([])
  }

  durable(persists: readonly Persist[]): void {
    this.#hasStoredQuarantine ||= persists.some(({ hardState }) => hardState.isRecovering)
    if (this.#isOld && this.#hasStoredQuarantine) this.#options.needsGeneration(oldCopyError(this.#options.self.node))
  }
}

function oldCopyError(node: NodeId): OperatingError {
  return new OperatingError(
    'stale-generation',
    `the data directory of node ${node} is an old copy, so the node needs a new generation; if ${node} runs on another machine, keep this one off; otherwise start it once more, and it repairs its log from the leader`,
    { details: { isOldCopy: true } },
  )
}

export function encodeStart({ directory, generation, boot }: Start): { type: number; payload: Uint8Array } {
  return { type: frameTypes['recorded-start'], payload: pack([directory, generation, boot]) }
}

export function decodeStart(payload: Uint8Array): Start | Malformed {
  const fields = unpack(payload)
  if ('malformed' in fields) return fields
  const [directory, generation, boot] = fields
  if (isDirectoryId(directory) && isIndex(generation) && isText(boot, 64)) return { directory, generation, boot }
  return { malformed: `frame type ${frameTypes['recorded-start']} has an invalid payload` }
}

export type StartCheckOptions = {
  readonly self: Start & { readonly node: NodeId }
  /** Whether `setRecorded` will be called. */
  readonly awaitsRecords: boolean
  /** The node has started in quarantine. */
  readonly isRecovering: boolean
  readonly send: (to: NodeId, recorded: Start) => void
  /** This node must enter quarantine, unless it has done so since its start. */
  readonly detected: (why: string) => void
  /** This node must raise its generation, and stop with this error. */
  readonly needsGeneration: (error: OperatingError) => void
}
