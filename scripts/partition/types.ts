/**
 * The types shared by the parts of `scripts/partition`. The runner plays a scenario against real nodes under a
 * workload, and passes the record to the checks. All times are microseconds on one monotonic clock, from the workload's
 * start.
 */
import type { MachineLoad } from '../lib/starvation.ts'

/** A node as clients see it. They connect directly, without faults. */
export type NodeTarget = {
  readonly id: string
  /** The HTTP listener's URL, without a trailing slash. */
  readonly url: string
  readonly mcpUrl: string
}

/** The prefix of the workload's keys, under which each node's final state is read. */
export const keyPrefix = 'partition/'

/** Switches that break what a check examines, to verify that the check fails. */
export const weakenings = {
  'stale-reads': 'the workload reads what the asked node has, and takes it for the newest',
  'mixed-nodes': 'the workload asks any node for a stale read, and notes it as of one',
  'new-identity': 'the workload repeats a write without the Idempotency-Key',
  'ignore-if-match': 'the workload notes an If-Match that it does not send',
  'ok-is-refused': 'the workload now and then takes what was done for refused',
  'all-unknown': 'the workload takes every answer for none',
  'execute-twice': 'the counting server executes every call twice',
  'skip-calls': 'the counting server answers every tenth call without executing it',
  'drop-write': 'of one node the newest acknowledged write is taken out of the final state',
  'no-heal': 'the links stay as the last step left them',
  'leave-process': 'a process is left behind',
  'lost-process': 'a node ends that no step has ended',
} as const
export type Weakening = keyof typeof weakenings

export type WorkloadOptions = {
  readonly seed: number
  readonly now: () => number
  /** The mean pause between a client's operations, divided by the number of nodes. */
  readonly paceMs?: number
  /** Counting tools. Each node has one caller for each. */
  readonly tools?: readonly string[]
  readonly weaken: Weakening | null
}

/** workload.ts exports `createWorkload`. */
export type CreateWorkload = (options: WorkloadOptions) => Workload

export interface Workload {
  /**
   * `targets` is called before each operation. It returns every node that has been ready and has not left, including
   * killed, paused and partitioned ones, which the client must discover itself.
   */
  start(targets: () => readonly NodeTarget[]): void
  /** The operations completed so far. */
  history(): History
  /**
   * Starts no new operation, waits for those in flight or records them as unknown, and closes all timers and sockets.
   */
  stop(): Promise<History>
}

/** executions.ts exports `readExecutions`, which is called after all nodes have exited. */
export type ReadExecutions = (dir: string) => Promise<readonly Execution[]>

/** A side effect that the server has counted, once for each time that it happened. */
export type Execution = {
  /** The call's `Operation.key`. */
  readonly key: string
  /** As in `Operation.attempt`. */
  readonly attempt: number
}

/**
 * One request. A retry is a new operation: puts of the same key and value, and calls with the same key, are attempts of
 * one. After an unknown outcome a put is retried only with its Idempotency-Key, and a call only after a refusal.
 */
export type Operation = {
  readonly client: string
  /** The node that received the request. */
  readonly node: string
  readonly kind: 'kv-put' | 'kv-get' | 'kv-stale-get' | 'call'
  /** The key or, for a call, a unique id by which the server counts executions. */
  readonly key: string
  /** The tool of a call. */
  readonly tool?: string
  /** From 1. */
  readonly attempt: number
  /** The value read, or written (unique per put). Null if the key was absent or the value is unknown. */
  readonly value: string | null
  /** The value's revision in the response. 0 if the key was absent, and null if unknown. */
  readonly revision: number | null
  /** The If-Match of a put, or null. */
  readonly expects: number | null
  readonly calledUs: number
  /** When the outcome was known; null when it never was. */
  readonly answeredUs: number | null
  /** When the client got an answer of any kind, or gave up. */
  readonly endedUs: number
  /** `refused` means provably not executed. */
  readonly outcome: 'ok' | 'refused' | 'unknown'
  /** The status and code of a failure. */
  readonly why: string | null
}

export type History = readonly Operation[]

export type Timeline = readonly TimelineEntry[]

export type TimelineEntry = { readonly atUs: number } & (
  | { readonly kind: 'phase'; readonly phase: Phase }
  /** `text` is as in the scenario, and `resolved` has node ids in place of names. */
  | { readonly kind: 'step'; readonly line: number; readonly text: string; readonly resolved: string }
  | { readonly kind: 'step-failed'; readonly problem: string }
  /** What holds from now on. `conditions` describes each affected node, for example as `paused`. */
  | { readonly kind: 'faults'; readonly isWhole: boolean; readonly conditions: Readonly<Record<string, string>> }
  /** As reported by a node's /v1/events. */
  | { readonly kind: 'leader'; readonly seenBy: string; readonly leader: string | null; readonly term: number }
  | {
      readonly kind: 'configuration'
      readonly seenBy: string
      readonly voters: readonly string[]
      readonly learners: readonly string[]
    }
  | { readonly kind: 'member'; readonly seenBy: string; readonly node: string; readonly event: string }
  | {
      readonly kind: 'process'
      readonly node: string
      readonly what: 'started' | 'ready' | 'paused' | 'resumed' | 'ended'
      /** Exit code or signal of `ended`. */
      readonly how: string | null
      /** False for an exit that no step requested. */
      readonly isExpected: boolean
    }
)

/** After `healed`, every link works and every node runs, and the cluster must recover. */
export type Phase = 'workload-started' | 'healed' | 'workload-stopped' | 'converged' | 'not-converged' | 'stopped'

/** A member's final report, after agreement or the deadline. Fields are null if it did not answer. */
export type FinalNode = {
  readonly id: string
  readonly status: Readonly<Record<string, unknown>> | null
  /** /v1/raft */
  readonly raft: Readonly<Record<string, unknown>> | null
  /** Of /v1/members, each with id, status, raft, disagrees. */
  readonly members: readonly Readonly<Record<string, unknown>>[] | null
  /** The node's local entries under `keyPrefix`, from a stale read. */
  readonly entries: Readonly<Record<string, { readonly value: unknown; readonly revision: number }>> | null
  /** The digest of the node's whole replicated state (`readState` in final-state.ts). */
  readonly state: { readonly index: number; readonly sum: string } | null
}

/**
 * `expect gap <= 5s`: gap and recovery in ms, availability from 0 to 1 (both of writes), leaders and failed-calls as
 * counts. node-gap is the longest time in which one member completed no write, no read or no call.
 */
export type Expectation = {
  readonly line: number
  readonly text: string
  readonly subject: 'gap' | 'node-gap' | 'recovery' | 'availability' | 'leaders' | 'failed-calls'
  readonly comparison: '<=' | '>='
  readonly value: number
}

export type Convergence = {
  readonly isReached: boolean
  /** From `healed`. */
  readonly tookMs: number
  /** The problems that remained. */
  readonly amiss: readonly string[]
}

/** The complete record of a run. */
export type Run = {
  readonly scenario: string
  /** The comment at the top of the scenario. */
  readonly about: string
  readonly seed: number
  readonly weaken: Weakening | null
  readonly timeline: Timeline
  readonly history: History
  readonly executions: readonly Execution[]
  readonly convergence: Convergence
  readonly finals: readonly FinalNode[]
  readonly expectations: readonly Expectation[]
  readonly machine: MachineLoad
  /** Processes that remained after all nodes had exited, and were then ended. */
  readonly leftovers: readonly { readonly pid: number; readonly of: string }[]
}

export type CheckResult = {
  /** Kebab-case: `linearizable`, `no-lost-write`, `no-call-twice`, ... */
  readonly check: string
  readonly isOk: boolean
  /** What was examined or what is wrong, in a few lines at most. */
  readonly detail: string
}

/** checks.ts exports `checkRun`, all of them together. */
export type Check = (run: Run) => CheckResult[]

/** summary.ts exports `summarize: Summarize` and `printSummary(run, summary): string`, the text for people. */
export type Summarize = (run: Run, checks: readonly CheckResult[]) => Summary

/** What `--json` prints, one line a run. */
export type Summary = {
  readonly scenario: string
  readonly seed: number
  readonly isOk: boolean
  readonly checks: readonly CheckResult[]
  readonly byKind: Readonly<Record<Operation['kind'], Availability>>
  /** From `healed` until every member has acknowledged a write, a read and a call that began after it; null: never. */
  readonly recoveryMs: number | null
  readonly convergenceMs: number | null
  /** Distinct (leader, term) pairs that were seen. */
  readonly leaders: number
  readonly durationMs: number
  readonly byNode: Readonly<Record<string, NodeResult>>
  readonly machine: MachineLoad
}

/** The requests that one node received. Each attempt counts. */
export type NodeResult = Readonly<Record<'total' | 'duringFaults', Readonly<Record<Operation['kind'], Tally>>>>

export type Tally = Readonly<Record<'served' | 'refused' | 'unknown', number>>

/** The clients' results for one kind of operation. Attempts of one operation count once, by its final outcome. */
export type Availability = Readonly<Record<Operation['outcome'], number>> & {
  /** Refused only because of If-Match, and not counted as refused. */
  readonly mismatched: number
  /** Of the quarter seconds of the workload, the share with an ok answer; 0 to 1. */
  readonly availability: number
  /** Longest time without an ok answer while the workload ran. */
  readonly longestGapMs: number
}
