import type { NodeId } from '../../../model/ids.ts'

/** A node gossips `true` under this key while it cannot write its audit log, so that `status` warns on every node. */
export const auditFailingKey = 'auditFailing'

export function auditWarnings(
  members: readonly NodeId[],
  stateOf: (node: NodeId) => ReadonlyMap<string, string>,
): string[] {
  return members
    .filter((node) => stateOf(node).get(auditFailingKey) === 'true')
    .map((node) => `node ${node} cannot write its audit log; check the audit folder in its data directory`)
}
