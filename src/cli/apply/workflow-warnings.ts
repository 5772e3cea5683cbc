/**
 * Chooses the warnings about a workflow that still hold after `apply`. The cluster checks it against the tools,
 * workflows and roles that it has now. If the same run changes what the workflow calls, only the file itself can be
 * checked.
 */
import { parseDocument } from '../../config/document/parse.ts'
import { parseWorkflow } from '../../features/workflows/definition/parse.ts'
import { namesUsedBy } from '../../features/workflows/definition/uses.ts'
import { undefinedRoleText } from '../../features/workflows/warnings/waits.ts'
import { workflowWarnings } from '../../features/workflows/warnings/warnings.ts'
import { lostSecretWarning } from '../../features/workflows/webhooks/secrets.ts'
import { workflowServerName } from '../../model/server/builtin-server.ts'
import type { Declaration } from './declarations.ts'
import type { Move } from './steps.ts'
import { isOrphanWarning } from '../../features/workflows/core/memory/orphans.ts'
import { changedKeyWarning } from '../../features/workflows/warnings/webhook-key.ts'

type Run = { readonly moves: readonly Move[]; readonly roles: readonly string[] }

export function lastingWarnings(workflow: Declaration, ofCluster: readonly string[], { moves, roles }: Run): string[] {
  const { name, text = '' } = workflow
  if (callsChangedObject(workflow, moves)) {
    const document = parseDocument(text)
    const ofFile = workflowWarnings(parseWorkflow(text, { document }), undefined, document)
    return [...ofFile, ...ofCluster.filter((warning) => warning === changedKeyWarning)]
  }
  const namesNewRole = (warning: string): boolean => roles.some((role) => warning.includes(undefinedRoleText(role)))
  // The forecast reports the end of a secret, and orphaned memory.
  return ofCluster.filter(
    (warning) => warning !== lostSecretWarning(name) && !isOrphanWarning(name, warning) && !namesNewRole(warning),
  )
}

function callsChangedObject(workflow: Declaration, moves: readonly Move[]): boolean {
  const { tools, workflows } = namesUsedBy(JSON.stringify(workflow.value))
  // A tool without a prefix may belong to any server.
  const mayCall = (server: string): boolean =>
    tools.some((tool) => tool.startsWith(`${server}__`) || !tool.includes('__'))
  return moves.some(({ kind, name, changesAccess }) => {
    if (!changesAccess) return false
    if (kind === 'server') return mayCall(name)
    return name !== workflow.name && (workflows.includes(name) || mayCall(workflowServerName))
  })
}
