/** What the alert webhook learns of held calls. It gets no arguments, because they may hold secrets. */
import type { Approval } from './approval.ts'

const notificationsMax = 100

/** The oldest pending approvals. Later ones follow as these are decided. */
export function pendingApprovals(open: readonly Approval[]): { subject: string; message: string }[] {
  return open
    .filter(({ status }) => status === 'pending')
    .sort((a, b) => a.createdAt - b.createdAt)
    .slice(0, notificationsMax)
    .map(({ id, principal, tool, requirements }) => ({
      subject: id,
      message: `${principal ?? 'a client'} waits for approval to call ${tool} (policy ${requirements.map(({ policy }) => policy).join(', ')}); see "quorate approval show ${id}"`,
    }))
}
