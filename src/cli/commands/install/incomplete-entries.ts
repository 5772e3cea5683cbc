/** An upgrade to feature level 14 takes the servers with an incomplete entry from all users but admins. So it asks. */
import type { Config } from '../../../config/schema.ts'
import { incompleteEntriesOf } from '../../../config/servers.ts'
import { levelOf } from '../../../model/cluster/feature-level.ts'
import { incompleteEntryWarnings } from '../../../model/server/incomplete-entry.ts'
import { warn, type Terminal } from '../../printers/terminal.ts'
import { requireConsent } from '../../question.ts'

export type UpgradedNode = {
  readonly config: Pick<Config, 'mcpServers'>
  readonly featureLevel: number
  readonly hasAuthentication: boolean
}

export async function confirmIncompleteEntries(terminal: Terminal, node: UpgradedNode, yes: boolean): Promise<void> {
  if (!node.hasAuthentication || node.featureLevel >= levelOf.completeEntries) return
  const warnings = incompleteEntryWarnings(incompleteEntriesOf(node.config))
  if (warnings.length === 0) return
  for (const warning of warnings) warn(terminal, `once all nodes are upgraded: ${warning}`)
  const advice = "complete these entries in the node's file first, or add --yes"
  await requireConsent(terminal, { yes }, 'Upgrade although only admins can then use these servers?', advice)
}
