/**
 * Who reads the values of a run. As with recent calls, what a user chose to call or got from a server as that user
 * needs `operate`. The `read` permission covers the rest: the runs of stored workflows on servers that answer everybody
 * alike.
 *
 * A later change of a server must not disclose an earlier answer. So a task records that its server was private, and
 * for tasks from below feature level 5 the server's history must show that it has been shared since the run began.
 */
import { workflowServerName } from '../../../model/server/builtin-server.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import type { ServerName } from '../../../model/ids.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import type { ServerPolicy } from '../../../model/server/server-policy.ts'
import type { Replica } from '../../../model/server/replica.ts'
import { handshakeShownBy, isExternal, sharingOf } from '../../../model/server/sharing.ts'
import type { RuntimeOptions } from '../runtime/options.ts'
import { boundsOf, isRunOf } from '../state/run-owner.ts'
import { withheld } from '../api/schemas.ts'
import { isOneOff, type RunSpec, type Task, type WorkflowTables } from '../state/records.ts'
import type { ViewMask } from './masked-views.ts'

type Ports = Pick<RuntimeOptions, 'state' | 'bounds' | 'answersAlike'>

/** Every policy that a server has had in the time in question, or undefined if they are not all known. */
type PoliciesLookup = (server: ServerName) => readonly ServerPolicy[] | undefined

export const withholding: ViewMask = {
  value: (value) => (value === undefined || value === null ? value : withheld),
  text: () => withheld,
  message: () => withheld,
  failure: (failure) => failure && { ...failure, message: withheld },
}

/**
 * Whether the values are hidden from a reader without `operate`. If the API key that started a one-off run has ended, a
 * later key with the same name may not read them.
 */
export function isPrivateFrom(ports: Ports, spec: RunSpec, reader: Principal): boolean {
  const { tables } = ports.state
  const root = rootOf(tables, spec)
  const privateTo = tables.runs.get(spec.id)?.recalled?.privateTo
  if (privateTo !== undefined && privateTo !== callerKeys.run({ principal: reader })) return true
  if (isRunOf(spec, reader)) return boundsOf(root).isOneOff === true && ports.bounds.hasKeyEnded(spec.context.principal)
  return isPrivate(ports, spec)
}

/** Values pass between a parent and its children, and from a step to a run that it starts with a tool. */
export function isPrivate({ state: { tables }, answersAlike }: Omit<Ports, 'bounds'>, spec: RunSpec): boolean {
  const root = rootOf(tables, spec)
  const isPrivateTask = (task: Task): boolean =>
    task.isPrivate === true || (task.server !== undefined && !answersAlike(task.server, root.createdAt))
  const hasPrivateAnswer = (id: string): boolean =>
    tables.runs.get(id)?.recalled?.privateTo !== undefined ||
    tables.tasks.values({ prefix: `${id}/` }).some(isPrivateTask) ||
    tables.children.values({ prefix: `${id}/` }).some(hasPrivateAnswer)
  return isOneOff(root) || root.context.workflow !== undefined || hasPrivateAnswer(root.id)
}

/**
 * Whether the server gives every user the same answers. A task names only its first server, so the fallbacks count too.
 * Built-in tools and workflows never count, because they pass on other servers' answers.
 */
export function answersAlike(policiesOf: PoliciesLookup, server: string): boolean {
  const isShared = (name: string): boolean =>
    name !== workflowServerName &&
    policiesOf(name as ServerName)?.every((policy) => !sharingOf(policy).hasFilesPerUser) === true
  const fallbacks = policiesOf(server as ServerName)?.flatMap(({ fallback }) => fallback ?? []) ?? []
  return isShared(server) && fallbacks.every(isShared)
}

/**
 * With `isolation: auto` or `session`, a user's steps have a process or a session of their own. That depends on the
 * server's handshake and on the release, so only a task's own record shows it later. A URL counts as having sessions
 * until a replica has shown otherwise.
 */
export function hasConnectionPerUser(
  server: string,
  lookup: (name: ServerName) => { readonly policy: ServerPolicy | undefined; readonly replicas: readonly Replica[] },
): boolean {
  const isPerUser = (name: string): boolean => {
    const { policy, replicas } = lookup(name as ServerName)
    if (policy === undefined || !isExternal(policy)) return false
    const ready = replicas.filter(({ status }) => status === 'ready')
    const handshake = ready.length === 0 ? 'sessions' : handshakeShownBy(ready.map(({ isolation }) => isolation))
    const { keepsSessionState, separatesCredentials } = sharingOf(policy, handshake)
    return keepsSessionState || separatesCredentials
  }
  return isPerUser(server) || (lookup(server as ServerName).policy?.fallback ?? []).some(isPerUser)
}

export function rootOf(tables: WorkflowTables, spec: RunSpec): RunSpec {
  const parent = spec.parent && tables.specs.get(spec.parent.run)
  return parent === undefined ? spec : rootOf(tables, parent)
}
