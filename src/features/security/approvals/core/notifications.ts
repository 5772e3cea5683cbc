/** What the alert webhook learns of approvals. It gets no arguments and no step's message, which may hold secrets. */
import { approversText } from '../../../../model/identity/approvers.ts'
import type { Approval } from './approval.ts'
import { shellWord } from '../../../../std/text/shell-word.ts'

type Pending = Pick<Approval, 'id' | 'principal' | 'createdAt'>
type PendingStep = Pending & {
  readonly workflow: string
  readonly step: string
  readonly roles?: readonly string[] | undefined
}
type Notification = { readonly subject: string; readonly message: string }

/** For calls and for steps each, so that a wide run hides no held call. */
const notificationsMax = 100

/** The oldest pending approvals. Later ones follow as these are decided. */
export function pendingApprovals(
  open: readonly Approval[],
  steps: readonly PendingStep[],
  dashboardUrl: string,
): Notification[] {
  const calls = open.filter(({ status }) => status === 'pending')
  return [
    ...oldest(
      calls,
      ({ tool, requirements }) => `to call ${tool} (policy ${requirements.map(({ policy }) => policy).join(', ')})`,
    ),
    ...oldest(
      steps,
      ({ workflow, step, roles = [] }) => `of step ${step} of workflow ${workflow} by ${approversText(roles)}`,
    ),
  ].map(({ subject, message }) => ({
    subject,
    message: `${message}, or decide at ${dashboardUrl}#/approvals/${encodeURIComponent(subject)}`,
  }))
}

function oldest<Each extends Pending>(pending: readonly Each[], purposeOf: (each: Each) => string): Notification[] {
  return pending
    .toSorted((a, b) => a.createdAt - b.createdAt)
    .slice(0, notificationsMax)
    .map((each) => ({
      subject: each.id,
      message: `${each.principal ?? 'a client'} waits for approval ${purposeOf(each)}; see "quorate approval show ${shellWord(each.id)}"`,
    }))
}
