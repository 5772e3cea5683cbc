/**
 * Who reads the values of a run. As with recent calls, what a user chose to call or got from a server as that user needs `operate`.
 * The `read` permission covers the rest: the runs of stored workflows on servers that answer everybody alike.
 */
import { workflowServerName } from '../../../model/builtin-server.ts'
import { isPersonal } from '../../../model/credential-references.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { Principal } from '../../../model/principal.ts'
import type { PolicyLookup } from '../../../model/server-policy.ts'
import type { RuntimeOptions } from '../driver/options.ts'
import { boundsOf, isRunOf } from '../run-owner.ts'
import { isOneOff, type RunSpec, type WorkflowTables } from '../state/records.ts'
import type { ViewMask } from '../views/masked.ts'

type Ports = Pick<RuntimeOptions, 'state' | 'bounds' | 'answersAlike'>

const notice = '[withheld: needs the "operate" permission]'

export const withholding: ViewMask = {
  value: (value) => (value === undefined || value === null ? value : notice),
  text: () => notice,
  message: () => notice,
  failure: (failure) => failure && { ...failure, message: notice },
}

/** Whether the values are withheld from a reader without `operate`. A later key of the name does not own a one-off run's. */
export function isPrivateFrom(ports: Ports, spec: RunSpec, reader: Principal): boolean {
  const { tables } = ports.state
  const root = rootOf(tables, spec)
  if (isRunOf(spec, reader)) return boundsOf(root).isOneOff === true && ports.bounds.hasKeyEnded(spec.context.principal)
  return isPrivate(ports, spec)
}

/** Values pass between a parent and its children, and from a step to a run that it starts with a tool. */
function isPrivate({ state: { tables }, answersAlike }: Omit<Ports, 'bounds'>, spec: RunSpec): boolean {
  const hasPrivateAnswer = (id: string): boolean =>
    tables.tasks.values({ prefix: `${id}/` }).some(({ server }) => server !== undefined && !answersAlike(server)) ||
    tables.children.values({ prefix: `${id}/` }).some(hasPrivateAnswer)
  const root = rootOf(tables, spec)
  return isOneOff(root) || root.context.workflow !== undefined || hasPrivateAnswer(root.id)
}

/** A task names only its first server, so the fallbacks count too. Built-in tools and workflows pass on other servers' answers. */
export function answersAlike(policyOf: PolicyLookup, server: string): boolean {
  const isShared = (name: string): boolean => {
    const policy = name === workflowServerName ? undefined : policyOf(name as ServerName)
    return policy !== undefined && !isPersonal(policy) && policy.isolation !== 'principal'
  }
  return isShared(server) && (policyOf(server as ServerName)?.fallback ?? []).every(isShared)
}

function rootOf(tables: WorkflowTables, spec: RunSpec): RunSpec {
  const parent = spec.parent && tables.specs.get(spec.parent.run)
  return parent === undefined ? spec : rootOf(tables, parent)
}
