/** Handles the operations on named credentials. */
import { ignoreRefusal } from '../../../../mcp/calls/ignore-refusal.ts'
import { callerKeys, nameOfAuthor } from '../../../../model/identity/caller.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { View } from '../../../../operations/operation.ts'
import { pageOf } from '../../../../operations/paging.ts'
import type { OperationRegistry } from '../../../../operations/registry.ts'
import type { Registry } from '../../../servers/registry/registry.ts'
import type { NamedCredentials } from './named-credentials.ts'
import { credentialDelete, credentialList, credentialSet } from './operations.ts'
import { refusePublicCredential } from './public-values.ts'
import { approvalKey, namedCredentialsMax, type NewApproval } from './state.ts'
import { checkNamedServers, checkValue, presentRecipient, usersByCredential } from './users.ts'

export type CredentialView = View<typeof credentialList.output>['credentials'][number]

type Ports = {
  readonly named: NamedCredentials
  readonly registry: Registry
  readonly mayRead: (request: RequestContext) => boolean
  readonly personalViews: (request: RequestContext) => readonly CredentialView[]
}

export function handleNamedCredentials(operations: OperationRegistry, ports: Ports): void {
  const { named, registry } = ports
  const { state } = named
  const viewOf = (name: string, servers: readonly string[] = []): CredentialView => {
    const { setBy = null, setAt = null } = state.tables.credentials.get(name) ?? {}
    const owner = setBy && nameOfAuthor(setBy)
    return { name, personal: false, owner, status: setAt === null ? 'missing' : 'set', setAt, servers }
  }
  const notOwner = (name: string): OperatingError =>
    new OperatingError('denied', `another principal set credential "${name}"; only it or an admin can change that`)

  operations.register(credentialSet, async ({ name, value, servers = [], ifSetAt }, { request, timeoutMs }) => {
    await state.barrier(timeoutMs)
    const users = usersByCredential(registry, 'credential').get(name) ?? []
    checkNamedServers(servers, users, `\${credential:${name}}`)
    const sealed = await named.seal(name, value)
    const by = callerKeys.author(request)
    const approver = named.approverOf(request)
    const isAdmin = approver === null
    const current = state.tables.credentials.get(name)
    if (current !== undefined && !isAdmin && current.setBy !== by) throw notOwner(name)
    for (const server of users) checkValue(registry, server, { credential: { [name]: value } })
    for (const server of users) {
      const resolved = registry.entries.get(server)?.resolve()
      const isNewValue = resolved !== undefined && 'server' in resolved && resolved.server.secrets?.[name] !== value
      if (isNewValue) refusePublicCredential(resolved.server, name, value)
    }
    const approvals = approvalsFor(ports, { name, users, servers, owner: by, approver })
    const result = await state.propose('set', { name, sealed, by, isAdmin, approvals, ifSetAt }, { timeoutMs })
    if (result === 'stale') {
      const cause = ifSetAt === 0 ? 'is already set' : 'was changed after it was read'
      throw new OperatingError(
        'revision-mismatch',
        `credential "${name}" ${cause}; check who set it before you replace it`,
      )
    }
    if (result === 'not-owner') throw notOwner(name)
    if (result === 'full')
      throw new OperatingError('conflict', `the cluster is limited to ${namedCredentialsMax} credentials; delete some`)
    return { ...viewOf(name, users), changed: result !== 'unchanged' }
  })

  operations.register(credentialDelete, async ({ name }, { request, timeoutMs }) => {
    const write = { name, by: callerKeys.author(request), isAdmin: named.approverOf(request) === null }
    const result = await state.propose('delete', write, { timeoutMs })
    if (result === 'not-owner') throw notOwner(name)
    if (result === 'not-found')
      throw new OperatingError('not-found', `credential "${name}" is not set; see "quorate credential list"`)
    return { name, deleted: true as const, servers: usersByCredential(registry, 'credential').get(name) ?? [] }
  })

  operations.register(credentialList, async (page, { request }) => {
    await ignoreRefusal(state.barrier(catchUpMs))
    const users = usersByCredential(registry, 'credential')
    const names = new Set([...state.tables.credentials.keys(), ...users.keys()])
    const shared = ports.mayRead(request) ? Array.from(names, (name) => viewOf(name, users.get(name))) : []
    const { items, next } = pageOf([...shared, ...ports.personalViews(request)], page, {
      key: ({ name, personal, owner }) => (personal ? `${name} ${owner}` : name),
    })
    return { credentials: items, next }
  })
}

const catchUpMs = 2000

type Change = {
  readonly name: string
  readonly users: readonly string[]
  /** The servers that the caller has named. */
  readonly servers: readonly string[]
  readonly owner: string | null
  readonly approver: string | null
}

/** A new owner must name the servers that only the previous owner has approved. */
function approvalsFor({ named, registry }: Ports, { name, users, servers, owner, approver }: Change): NewApproval[] {
  const needed = users.flatMap((server) => {
    const key = approvalKey(server, 'credential', name)
    const recipient = presentRecipient(registry, named, server)
    return recipient === null || named.isApproved(key, recipient, owner) ? [] : [{ server, key, recipient }]
  })
  const unnamed = needed.map(({ server }) => server).filter((server) => !servers.includes(server))
  if (unnamed.length === 0) return needed.map(({ key, recipient }) => ({ key, recipient, by: approver }))
  throw new OperatingError(
    'conflict',
    `another principal gave credential "${name}" to ${unnamed.join(', ')}; check each definition, then name it with --server to send it the new value, or remove it`,
    { details: { servers: unnamed } },
  )
}
