/** Held calls. core/approval.ts describes their lifecycle. */
import type { NodeId } from '../../../model/ids.ts'
import { defineModule, table, type ApplyContext } from '../../../state/machine/module.ts'
import { awaitsInput, isOpen, isRetryOf, unmetRequirements } from './core/approval.ts'
import type { Answer, Approval, ApprovalStatus, CallIdentity, Decision } from './core/approval.ts'

export const approvalLimits = {
  argumentBytes: 1024 * 1024,
  openPerPrincipal: 100,
  bytesPerPrincipal: 16 * 1024 * 1024,
  /** Ended ones count too, but are deleted to admit new ones. */
  records: 10_000,
  bytes: 64 * 1024 * 1024,
}
/** How long an approved call may wait for a server, or for its client's input. */
const startMs = 600_000
/** A step is started by its run, which may be paused. */
const stepStartMs = 86_400_000
const retentionMs = 86_400_000
const retainedCallLengthMax = 4096

const tables = {
  approvals: table<Approval>({
    expiresAt: ({ finishedAt }) => (finishedAt === null ? null : finishedAt + retentionMs),
  }),
  /** Large answers, by blob key. */
  blobs: table<{ readonly bytes: number; readonly expiresAt: number }>({ expiresAt: ({ expiresAt }) => expiresAt }),
}
type Context = ApplyContext<typeof tables>

/** Without a `call`, the request can only attach to an earlier one. */
export type HoldRequest = CallIdentity &
  Pick<Approval, 'id' | 'tool' | 'requirements' | 'call' | 'round'> & { readonly timeoutMs: number }

type Held = { readonly id: string } | 'none' | 'key-reused' | 'principal-full' | 'full'
type ApprovedCallClaim = { readonly id: string; readonly token: string }

export const approvalsState = defineModule({
  name: 'approvals',
  level: 3,
  tables,
  commands: {
    hold: (context: Context, request: HoldRequest): Held => hold(context, request),

    /** Like `hold`, and records the caller, which outlasts the sealed call. */
    holdFor: (context: Context, request: HoldRequest & { readonly caller: string | null }): Held =>
      hold(context, request),

    /** An approval can be cancelled until its call starts. Returns whether the decision counted. */
    decide(context: Context, { id, ...decision }: Omit<Decision, 'at'> & { readonly id: string }): boolean {
      const { time } = context
      const approval = unexpired(context, id)
      const isCancellable = approval?.status === 'approved' && !awaitsInput(approval) && decision.verdict === 'cancel'
      if (approval === undefined || (approval.status !== 'pending' && !isCancellable)) return false
      const decided = { ...approval, decisions: [...approval.decisions, { ...decision, at: time }] }
      if (decision.verdict !== 'approve')
        return finish(context, decided, decision.verdict === 'reject' ? 'rejected' : 'cancelled')
      const unmet = unmetRequirements(decided).length
      if (unmet === unmetRequirements(approval).length) return false
      const expiresAt = time + (approval.step === null ? startMs : stepStartMs)
      return save(context, unmet > 0 ? decided : { ...decided, status: 'approved', expiresAt })
    },

    /** Repeating a claim gives the same result, so a proposer can find out after an unknown outcome. */
    claim(
      context: Context,
      { id, token, node, attempt }: ApprovedCallClaim & { node: NodeId; attempt: number },
    ): boolean {
      const approval = unexpired(context, id)
      if (approval?.status === 'running') return approval.runner?.token === token
      if (approval?.status !== 'approved' || approval.attempt !== attempt) return false
      return save(context, { ...approval, status: 'running', runner: { node, token } })
    },

    /** A null answer says that the call certainly was not sent. A late answer replaces `unknown`. */
    settle(context: Context, settlement: ApprovedCallClaim & { answer: Answer | null }): boolean {
      const { id, token, answer } = settlement
      const { time } = context
      const approval = context.tables.approvals.get(id)
      if (approval?.runner?.token !== token) return false
      const ended = { ...approval, runner: null, attempt: approval.attempt + 1 }
      const isRunning = approval.status === 'running'
      if (answer === null) return save(context, isRunning ? { ...ended, status: 'approved' } : ended)
      if ('blob' in answer)
        context.tables.blobs.set(answer.blob.key, { bytes: answer.blob.bytes, expiresAt: time + retentionMs })
      if (answer.kind !== 'input') {
        const status = answer.kind === 'result' || answer.kind === 'error' ? 'executed' : answer.kind
        return finish(context, { ...ended, answer }, status)
      }
      if (!isRunning) return save(context, ended)
      return save(context, { ...ended, status: 'approved', answer, round: ended.round + 1, expiresAt: time + startMs })
    },

    /** The leader has lost contact with the process that runs the call. */
    abandon(context: Context, { id, token }: ApprovedCallClaim): boolean {
      const approval = context.tables.approvals.get(id)
      if (approval?.status !== 'running' || approval.runner?.token !== token) return false
      return finish(context, { ...approval, answer: null }, 'unknown')
    },

    /** Log time stands still in an idle cluster, so the leader asks. */
    expire(context: Context, id: string): null {
      unexpired(context, id)
      return null
    },

    collect(context: Context, id: string): boolean {
      const approval = context.tables.approvals.get(id)
      return approval !== undefined && !isOpen(approval) && save(context, { ...approval, isCollected: true })
    },
  },
  commandLevels: { holdFor: 4 },
  // Whatever was open in the backup may have been approved and run since.
  onRestore(context) {
    for (const approval of context.tables.approvals.values())
      if (isOpen(approval)) finish(context, { ...approval, runner: null, answer: null }, 'unknown')
  },
})

function hold(context: Context, { timeoutMs, ...request }: HoldRequest & Pick<Approval, 'caller'>): Held {
  const { time } = context
  const { approvals } = context.tables
  if (approvals.has(request.id)) return { id: request.id }
  const all = approvals.values()
  const [earlier] = all.filter((each) => isRetryOf(each, request, time)).sort((a, b) => b.createdAt - a.createdAt)
  if (earlier !== undefined) return earlier.fingerprint === request.fingerprint ? { id: earlier.id } : 'key-reused'
  if (request.call === null) return 'none'
  const open = all.filter((each) => isOpen(each))
  const own = open.filter(({ principal }) => principal === request.principal)
  if (own.length >= approvalLimits.openPerPrincipal) return 'principal-full'
  if (bytesOf([...own, request]) > approvalLimits.bytesPerPrincipal) return 'principal-full'
  if (open.length >= approvalLimits.records || bytesOf([...open, request]) > approvalLimits.bytes) return 'full'
  if (all.length >= approvalLimits.records) approvals.delete(leastNeeded(all).id)
  approvals.set(request.id, {
    ...request,
    status: 'pending',
    decisions: [],
    createdAt: time,
    expiresAt: time + timeoutMs,
    finishedAt: null,
    attempt: 0,
    runner: null,
    answer: null,
    isCollected: false,
  })
  return { id: request.id }
}

function save({ tables: { approvals } }: Context, approval: Approval): true {
  approvals.set(approval.id, approval)
  return true
}

function finish(context: Context, approval: Approval, status: ApprovalStatus): true {
  const call = (approval.call?.length ?? 0) > retainedCallLengthMax ? null : approval.call
  return save(context, { ...approval, status, call, finishedAt: context.time })
}

/** Ends the approval if its deadline has passed, and returns its record. A call that asked for input has partly run. */
function unexpired(context: Context, id: string): Approval | undefined {
  const { approvals } = context.tables
  const approval = approvals.get(id)
  if ((approval?.status === 'pending' || approval?.status === 'approved') && context.time >= approval.expiresAt)
    finish(context, { ...approval, answer: null }, awaitsInput(approval) ? 'unknown' : 'expired')
  return approvals.get(id)
}

function bytesOf(approvals: readonly Pick<Approval, 'call'>[]): number {
  return approvals.reduce((total, { call }) => total + (call?.length ?? 0), 0)
}

/** The oldest ended approval, preferably one whose call did not run, so that a flood of those displaces no answer. */
function leastNeeded(approvals: readonly Approval[]): Approval {
  const rank = ({ finishedAt, status }: Approval): number =>
    (finishedAt ?? Infinity) + (status === 'executed' || status === 'unknown' ? retentionMs : 0)
  return approvals.reduce((least, each) => (rank(each) < rank(least) ? each : least))
}
