/**
 * When a process that is refused beside a running node with its id may stay stopped (refused-file.ts). The error
 * `duplicate-node` does not prove that. A member gets it too if it starts while its previous process is still closing its
 * peer listener, or if it replaces a machine that still runs. There are two proofs, for a process with a log and without.
 */
import { hasLog } from '../../../../cluster/consensus/directory-check.ts'
import { directoryOf } from '../../../../cluster/raft/configuration.ts'
import type { RaftStatus } from '../../../../cluster/raft/effects.ts'
import type { PeerHello } from '../../../../model/cluster/handshake.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { Clock, Timer } from '../../../../std/clock.ts'

type Process = Pick<PeerHello, 'node' | 'directory'>

/**
 * The first proof: a Raft listener has refused this process as a duplicate, so another one has just answered its ping. That
 * is not an earlier process of this directory, which closes its Raft links before it unlocks the directory. And it is not
 * another directory, which peers tell apart once the configuration records them. So one of the two runs on a copy.
 *
 * If this process has had a Raft link, it may be the original, whose copy is stopping too. It is then left to try again.
 */
export function withProofOfCopy(
  error: OperatingError,
  self: Process & { readonly raft: RaftStatus | null; readonly hadLink: boolean },
): OperatingError {
  if (error.code !== 'duplicate-node' || self.hadLink) return error
  if (self.raft === null || self.raft.commitIndex === 0 || !isRecorded(self, self.raft.configuration)) return error
  return idTakenError(
    `another process is running as node ${self.node}, and one of the two has a copy of the other's data directory; if this one is the copy, keep it stopped, or let it join as a new node with an empty data directory; otherwise stop the other one`,
  )
}

/**
 * The second proof: the leader refuses an empty directory because the member's own directory is running. Only the leader
 * can tell, because another node may not have heard of a replacement yet. No other refusal of an empty directory has the
 * code `removed`. It applies only if `running` answers a ping.
 */
export function refuseEmptyBeside(
  hello: PeerHello,
  running: Process | undefined,
  raft: RaftStatus | null,
): OperatingError | null {
  if (hasLog(hello) || running === undefined || running.directory === hello.directory) return null
  if (raft?.role !== 'leader' || !raft.isConfigurationCommitted || !isRecorded(running, raft.configuration)) return null
  return new OperatingError('removed', `node ${hello.node} is running with another data directory`)
}

/** The error with which an empty directory stops after that refusal. */
export function emptyBesideError(node: string): OperatingError {
  return idTakenError(
    `node ${node} is already running with another data directory, and this one is empty; to add this machine, give it another node.id and a new node.dataDir; to let it take the place of ${node}, stop the other process, and run "quorate node replace ${node}" on a member`,
  )
}

const proofWaitMs = 2000

/**
 * Stops a node that a peer listener has called a duplicate. That refusal often comes just before a proof, so the node waits
 * a moment. It waits only while it has had no link, and therefore cannot disturb the other process.
 */
export class DuplicateStop {
  readonly #clock: Clock
  readonly #failed: (error: OperatingError) => void
  #hadLink = false
  #waiting: { readonly error: OperatingError; readonly timer: Timer } | null = null

  constructor(clock: Clock, failed: (error: OperatingError) => void) {
    this.#clock = clock
    this.#failed = failed
  }

  refused(error: OperatingError): void {
    if (this.#hadLink) this.#failed(error)
    else this.#waiting ??= { error, timer: this.#clock.after(proofWaitMs, () => this.#failed(error)) }
  }

  linked(): void {
    this.#hadLink = true
    if (this.#waiting !== null) this.#failed(this.#waiting.error)
  }

  cancel(): void {
    this.#waiting?.timer.cancel()
  }
}

function isRecorded({ node, directory }: Process, configuration: RaftStatus['configuration']): boolean {
  return directory !== undefined && directoryOf(configuration, node) === directory
}

function idTakenError(message: string): OperatingError {
  return new OperatingError('duplicate-node', message, { details: { isIdTaken: true } })
}
