/** Wires the inbox, which joins held calls with the approval steps of workflows. */
import { handleInbox, type AwaitedCalls } from '../../features/security/approvals/inbox.ts'
import type { CallSecrets } from '../../features/security/approvals/shown-call.ts'
import { approvalsState } from '../../features/security/approvals/state.ts'
import { awaitedApprovals } from '../../features/security/approvals/waiters.ts'
import type { WorkflowServices } from '../../features/workflows/service/index.ts'
import { forwardedPairs } from '../../model/identity/caller-headers.ts'
import { isSecretName } from '../../model/secrets.ts'
import { memberIds } from '../observability/history.ts'
import type { Parts } from '../parts.ts'
import { stepApprovals } from '../workflows/step-approvals.ts'

type InboxParts = Parts<
  'access' | 'cluster' | 'consensus' | 'operations' | 'peers' | 'policies' | 'servers' | 'storedCredentials'
>

const askTimeoutMs = 1000

export function wireInbox(parts: InboxParts, loadWorkflows: () => Promise<WorkflowServices>): void {
  const { access, cluster, consensus, operations } = parts
  const steps = stepApprovals(parts, loadWorkflows)
  const secrets: CallSecrets = {
    async maskArguments(call, given) {
      const { maskArguments } = await import('./held-secrets.ts')
      return maskArguments(
        { catalog: parts.storedCredentials.listings.catalogOf(call.context), loadWorkflows },
        call,
        given,
      )
    },
    isSecretHeader({ server }, name) {
      const pairs = forwardedPairs(parts.servers.policyOf(server)?.forwardHeaders)
      const names = pairs.filter(([from]) => from.toLowerCase() === name).map(([, to]) => to)
      // The definition has changed or is gone, so the header's purpose is unknown.
      return names.length === 0 || names.some((to) => isSecretName(to))
    },
  }
  const state = cluster.module(approvalsState)
  const { sealer } = consensus
  const approversOf = (policy: string): readonly string[] | undefined => {
    const approval = parts.policies.declared.current.find(({ name }) => name === policy)?.approval
    return approval ? (approval.roles ?? []) : undefined
  }
  handleInbox(operations, { state, steps, access, approversOf, sealer, secrets, askAwaited: () => askAwaited(parts) })
}

/** A node that is out of reach has no callers that could get an outcome. */
async function askAwaited(parts: InboxParts): Promise<AwaitedCalls> {
  const { node, peers } = parts
  const reachable = memberIds(parts).filter((member) => member === node || peers.reachable(member))
  const answers = await Promise.all(
    reachable.map((member) =>
      peers.rpc.request(member, awaitedApprovals, null, { timeoutMs: askTimeoutMs }).catch(() => null),
    ),
  )
  const known = answers.filter((ids) => ids !== null)
  return { ids: new Set(known.flat()), isComplete: known.length === reachable.length }
}
