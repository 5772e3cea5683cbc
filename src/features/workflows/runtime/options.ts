/**
 * What the workflow runtime needs from its node: the replicated state, the other nodes, tools, time and randomness. The
 * node supplies the real ones, and a simulation supplies its own.
 *
 * A node can have three roles at once. It advances some runs (owner/), makes calls for runs of any node (executor/),
 * and may do the cluster's periodic work (leader/). This folder has what the roles share, such as the requests from an
 * owner to an executor (messages.ts). service/runtime.ts assembles them.
 */
import type { BlobStore } from '../../../blobs/store.ts'
import type { Outcome } from '../../../mcp/calls/call.ts'
import type { StepFiles } from '../../../mcp/calls/step-files.ts'
import type { ConfiguredServer } from '../../../model/server/configured-server.ts'
import type { Entry } from '../../../model/server/sharing.ts'
import type { NodeId } from '../../../model/ids.ts'
import type { TurnReply, TurnRequest } from '../../../model/language-model/model-turn.ts'
import type { Rpc } from '../../../net/peers/rpc.ts'
import type { Sealer } from '../../../state/sealer.ts'
import type { Clock } from '../../../std/clock.ts'
import type { KnownSecrets } from '../../../std/log/known-secrets.ts'
import type { Log } from '../../../std/log/log.ts'
import type { Random } from '../../../std/random.ts'
import type { AttemptOutcome, EnginePorts, MaskingPorts, StepCall } from '../core/ports.ts'
import type { StepDirectories } from './files/directory.ts'
import type { WorkflowState } from '../state/module.ts'
import type { Incarnation, RunSpec, RunUpdate, ToolTask } from '../state/records.ts'
import type { AttemptRequest, ToolProgress } from './messages.ts'
import type { RunAffinity } from './run-affinity.ts'
import type { TurnMarks } from './turn-marks.ts'
import type { Distances } from '../../../model/cluster/distance.ts'
import type { StoredLimits } from '../../../model/cluster/stored-limits.ts'
import type { Origin } from '../../../model/identity/holding.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { PeerResponsiveness } from '../../../mcp/calls/peer-responsiveness.ts'

export type RuntimeOptions = {
  readonly self: Incarnation
  readonly state: WorkflowState
  readonly rpc: Pick<Rpc, 'request'>
  readonly blobs: BlobStore
  readonly sealer: Pick<Sealer, 'hasKey' | 'prepare' | 'seal' | 'sealSync' | 'open' | 'sign' | 'verify'>
  /** Where outside systems reach the API, without a final slash. */
  readonly publicUrl: () => string
  readonly stepDirectories: StepDirectories
  readonly turnMarks: TurnMarks
  readonly tools: Tools
  /** Rejects with an OperatingError. */
  readonly askModel: (
    request: TurnRequest,
    attempt: Pick<ToolCall, 'context' | 'timeoutMs'> & { readonly cancelled: AbortSignal },
  ) => Promise<TurnReply>
  /** Ends this node's processes of a finished run with `ownSession`, and the records of any run's sessions at URLs. */
  readonly endSession: (spec: RunSpec) => void
  /** Whether a policy holds the task's call for a decision. */
  readonly awaitsApproval?: (run: string, task: string) => boolean
  readonly members: () => readonly Incarnation[]
  readonly voters: () => readonly NodeId[]
  readonly isReachable: (node: NodeId) => boolean
  readonly responsiveness: PeerResponsiveness
  readonly distances: Pick<Distances, 'to'>
  readonly isDraining: (node: NodeId) => boolean
  /** Such a node does not learn what has been committed, so its runs would stand still. Default: none. */
  readonly hasFullDisk?: (node: NodeId) => boolean
  /** False for a node with `node.voter: false`, which may be a laptop. Default: all may. */
  readonly mayVote?: (node: NodeId) => boolean
  /** A node under an operator's drain runs steps for as long as it accepts calls. Default: `isDraining`. */
  readonly refusesSteps?: (node: NodeId) => boolean
  readonly isLeader: () => boolean
  /** A drain waits for the work between `begin` and `end`. */
  readonly traffic: { begin(): void; end(): void }
  readonly retention: {
    readonly retentionMs: number
    readonly retainedRunsMax: number
    readonly retainedStepsMax: number
    readonly idempotencyTtlMs: number
  }
  readonly storedLimits: StoredLimits
  /** Ids sort by creation time. */
  readonly newRunId: () => string
  /** Runs after the I/O that is ready now, which lets updates gather into one command. */
  readonly defer: (work: () => void) => void
  /** The context for a task's calls or, without a task, for child runs. Default: the run's own. */
  readonly contextOf?: (spec: RunSpec, task?: string) => RunSpec['context']
  /** Throws `denied` if a policy forbids a step or a trigger to start the workflow. */
  readonly admitStart?: (workflow: string, inputs: unknown, context: RunSpec['context']) => void
  /** Whether the roles and the trust rule let the caller apply the workflow. */
  readonly mayEdit: (workflow: string, caller: RequestContext) => boolean
  readonly mayOperate: (caller: RequestContext) => boolean
  readonly bounds: {
    /** What has ended that a run with this context depends on, or null. */
    endOf(context: RunSpec['context']): 'person' | 'key' | 'grant' | null
    contextOfTrigger(applier: RunSpec['context']): RunSpec['context']
    isRemoved(principal: RunSpec['context']['principal']): boolean
    hasLeaked(principal: string, origin: Origin): boolean
    hasKeyEnded(principal: RunSpec['context']['principal']): boolean
  }
  /** Whether a server is known to have no account or process for each user, now or from `since` until now. */
  readonly answersAlike: (server: string, since?: number) => boolean
  /** Whether a step would now reach the server on a connection of its user's own. */
  readonly hasConnectionPerUser: (server: string) => boolean
  /** What to hide in the errors of a run that has called this server. */
  readonly serverSecrets: (server: string, principal: RunSpec['context']['principal']) => readonly KnownSecrets[]
  /** Called on the owner. */
  readonly committed: (spec: RunSpec, update: RunUpdate) => void
  readonly clock: Clock
  readonly random: Random
  readonly log: Log
}

export type ToolCall = NonNullable<AttemptRequest['call']>

/** Resources that a polled step holds between its calls. */
export type Reservation = { readonly kind: 'reserved'; release(): void }

export type CallObserver = {
  progress(update: ToolProgress): void
  /** The server runs the call as a task that any node can follow. */
  taskStarted(task: ToolTask): void
  /** Whether the run still wants the task's result, although this attempt has been stopped. */
  isFollowedElsewhere(task: ToolTask): boolean
}

/** A tool whose calls of `forEach` items must be paced, so that they do not pile up at its server. */
export type PacedTarget = {
  /** Calls with the same key share one queue, or lane (executor/item-pacer.ts). */
  readonly key: string
  readonly timeoutMs: number
  /** The number of calls at once that the lane starts with, and never falls below. */
  readonly windowMin: number
  /** Further calls would wait in the node's admission queue. */
  readonly callsMax: number
  /** Null: the server cannot be pinged. */
  readonly ping: ((cancelled: AbortSignal) => Promise<CallEnd>) | null
}

/** `put-off`: the server has asked to wait. */
export type CallEnd = 'answered' | 'unanswered' | 'put-off'

/** Tools by their public names. */
export type Tools = Pick<EnginePorts, 'isIdempotent'> & {
  readonly maskedValues: Pick<MaskingPorts, 'unmaskedValues' | 'masksAlike'> & {
    /** False if the server is gone, or its results no longer mask a value of this setting. */
    readonly stillMasks: (server: string, setting: string) => boolean
  }
  route(
    ...step: [...Parameters<EnginePorts['route']>, affinity: RunAffinity, isLoneRun: boolean]
  ): ReturnType<EnginePorts['route']>
  has(tool: string): boolean
  /** By the server's entry or its own annotation, as the caller's listing has it. */
  isReadOnly(tool: string, caller: RequestContext): boolean
  /** The arguments whose text an HTTP API gets as its whole body. */
  textBodiesOf(tool: string, caller: RequestContext): readonly string[]
  serverOf(tool: string): string | undefined
  readonly statePolicyOf: (server: string) => (Entry & Pick<ConfiguredServer, 'lostState'>) | undefined
  requires(tool: string): readonly string[]
  latencyOf(tool: string): number | null
  /** Lets this node's load balancing and breakers see an attempt on another node. Null: it was abandoned. */
  track(node: NodeId, call: StepCall): (outcome: AttemptOutcome | null) => void
  /** Whether the step belongs on no particular node, and one that is responding can take it. */
  hasResponsiveReplica(step: ToolCall, run: string): boolean
  /** Null: the call needs no pacing. */
  pacedTarget(call: ToolCall): PacedTarget | null
  reserve(call: ToolCall, signal: AbortSignal): Promise<Reservation | Outcome>
  /** Calls this node's replica once. A polled call takes no resources beyond its reservation. */
  call(
    call: ToolCall,
    argumentsText: string,
    signal: AbortSignal,
    observer: CallObserver,
    files?: StepFiles,
  ): Promise<Outcome>
}
