/**
 * The logs of nodes that have left the cluster.
 *
 * When the cluster removes a node, as `node replace` does, the leader closes that node's chain of checkpoints. A node
 * that returns on an empty disk then starts a new chain, and verification reports the old records as lost instead of
 * altered. Only the removal does that, and nothing on a node's disk, so emptying the audit folder of a member still
 * fails verification.
 */
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { LostLog } from './operations.ts'
import { lastSeqOf, type auditState, type Chain } from './state.ts'

type State = ModuleHandle<typeof auditState>

export async function closeDepartedChains(state: State, isMember: (node: string) => boolean): Promise<void> {
  for (const [node, chain] of state.tables.chains.entries())
    if (!isMember(node)) await state.propose('close', { node, hash: chain.checkpoints.at(-1)?.hash ?? null })
}

/** Includes the chains that have not been closed yet. */
export function lostLogs({ tables }: State, isMember: (node: string) => boolean): LostLog[] {
  const view = (node: string, chain: Chain, removedAt: number | null): LostLog => ({
    node,
    firstSeq: chain.start.seq + 1,
    lastSeq: lastSeqOf(chain),
    removedAt,
  })
  return [
    ...tables.closed.values().map((closed) => view(closed.node, closed, closed.closedAt)),
    ...tables.chains.entries().flatMap(([node, chain]) => (isMember(node) ? [] : [view(node, chain, null)])),
  ].filter(({ firstSeq, lastSeq }) => lastSeq >= firstSeq)
}

export function lossText({ firstSeq, lastSeq, removedAt }: LostLog): string {
  const when = removedAt === null ? '' : ` on ${new Date(removedAt).toISOString().slice(0, 10)}`
  return `records ${firstSeq} to ${lastSeq}, and any after that checkpoint, were lost with the disk when the node was removed or replaced${when}`
}
