/**
 * Shows the approval steps of workflows in the inbox. A principal whose role a step names sees its message and decides
 * it here, without any right to the run. Everybody else has the rights of `run show`, `run approve` and `run reject`.
 */
import type { InboxEntry, StepApprovals } from '../features/security/approvals/inbox.ts'
import { runApprove, runReject } from '../features/workflows/operations.ts'
import { isRestrictedRun, isRunOf } from '../features/workflows/run-owner.ts'
import { whyNotApprover } from '../features/workflows/service/approvers.ts'
import type { WorkflowServices } from '../features/workflows/service/index.ts'
import { workflowState } from '../features/workflows/state/module.ts'
import type { RunSpec } from '../features/workflows/state/records.ts'
import { WaitingApprovals, type WaitingApproval } from '../features/workflows/views/waiting-approvals.ts'
import { isApproverFor } from '../model/approvers.ts'
import type { RequestContext } from '../model/principal.ts'
import { RawJson } from '../operations/raw-json.ts'
import { toJsonText } from '../std/json-text.ts'
import type { Parts } from './parts.ts'

export function stepApprovals(
  { access, cluster, operations }: Parts<'access' | 'cluster' | 'operations'>,
  load: () => Promise<WorkflowServices>,
): StepApprovals {
  const { tables } = cluster.module(workflowState)
  const approvals = new WaitingApprovals(tables)

  function entriesOf(approval: WaitingApproval, request: RequestContext): InboxEntry[] {
    const { id, run, step, createdAt } = approval
    const spec = tables.specs.get(run) as RunSpec
    if (isRestrictedRun(spec) && !access.allows(request, 'admin')) return []
    const isNamed = namesRoleOf(approval, request)
    const isOwn = request.principal !== null && isRunOf(spec, request.principal) === true
    const isInReach = isOwn || access.allows(request, 'operate')
    const mayDecide = isNamed || (isInReach && access.mayInvoke(request, runApprove))
    if (!isOwn && !mayDecide && !access.allows(request, 'read')) return []

    async function messageOf({ runs, runtime }: WorkflowServices): Promise<string | undefined> {
      if (!isNamed || isInReach) return (await runs.step(run, step, request)).message
      // The message is written for this reader, even if the run's other values are private.
      const { message } = await runs.step(run, step)
      const mask = await runtime.masks.of(spec, { hidesSignalUrls: true })
      return message && (mask?.text(message) ?? message)
    }
    const view: InboxEntry['view'] = async () => ({
      ...approval,
      kind: 'step',
      status: 'pending',
      policy: null,
      tool: null,
      arguments: new RawJson(toJsonText(null)),
      isCallerWaiting: true,
      isOwn,
      message: await messageOf(await load()),
      requirements: [],
      decisions: [],
      finishedAt: null,
      mayApprove: mayDecide && whyNotApprover(approval, spec, request.principal) === null,
      mayReject: isNamed || (isInReach && access.mayInvoke(request, runReject)),
    })
    return [{ id, createdAt, view }]
  }

  return {
    waiting: async (request) => approvals.all().flatMap((each) => entriesOf(each, request)),
    async decide(verdict, { id, comment, data }, context) {
      const target = { id: id.slice(0, id.indexOf(':')), step: id.slice(id.indexOf(':') + 1), comment }
      const { controls } = await load()
      const isNamed = approvals.of(target.id).some((each) => each.id === id && namesRoleOf(each, context.request))
      if (isNamed) await controls.decide(verdict, { ...target, data }, context)
      else if (verdict === 'approve') await operations.invoke(runApprove, { ...target, data }, context)
      else await operations.invoke(runReject, target, context)
    },
  }
}

function namesRoleOf({ roles = [] }: WaitingApproval, { principal }: RequestContext): boolean {
  return isApproverFor(roles, principal, false)
}
