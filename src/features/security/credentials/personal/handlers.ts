/** Handles the operations on the caller's own credentials. */
import { ignoreRefusal } from '../../../../mcp/calls/ignore-refusal.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { RequestContext } from '../../../../model/identity/principal.ts'
import type { ServerPolicy } from '../../../../model/server/server-policy.ts'
import type { View } from '../../../../operations/operation.ts'
import type { OperationRegistry } from '../../../../operations/registry.ts'
import type { Registry } from '../../../servers/registry/registry.ts'
import type { LoginStatus } from '../handlers.ts'
import type { CredentialView } from '../named/handlers.ts'
import type { NamedCredentials } from '../named/named-credentials.ts'
import { checkNamedServers, checkValue, presentRecipient, usersByCredential } from '../named/users.ts'
import type { ListingLoader } from './listing-loader.ts'
import { connectionList, personalCredentialDelete, personalCredentialSet } from './operations.ts'
import type { PersonalCredentials, Use } from './personal-credentials.ts'
import { accountCredentialsMax } from './state.ts'

export type PersonalHandlerPorts = {
  readonly personal: PersonalCredentials
  readonly named: NamedCredentials
  readonly registry: Registry
  readonly loader: Pick<ListingLoader, 'servers' | 'load'>
  /** Whether the caller may know that the server exists. */
  readonly maySee: (context: RequestContext, server: string) => boolean
  readonly loginStatus: LoginStatus
}

export function handlePersonalCredentials(operations: OperationRegistry, ports: PersonalHandlerPorts): void {
  const { personal, registry, loader, maySee } = ports
  const { state, owners } = personal
  const usersOf = (name: string): string[] => usersByCredential(registry, 'personal').get(name) ?? []

  operations.register(personalCredentialSet, async ({ name, value, servers = [] }, { request, timeoutMs }) => {
    const { account, principal } = owners.require(request.principal)
    await state.barrier(timeoutMs)
    const users = usersOf(name)
    const visible = users.filter((server) => maySee(request, server))
    checkNamedServers(servers, visible, `\${personal:${name}}`)
    // If only one server refers to the name, the value can be meant for no other.
    const chosen = (users.length === 1 ? visible : servers).map((server) => useOf(ports, server, name))
    const recipients = chosen.flatMap((use) => (personal.isOpenTo(use) ? [] : (use.recipient ?? [])))
    for (const server of visible) checkValue(registry, server, { personal: { [name]: value } })
    const sealed = await personal.seal(account, name, value)
    const write = { account, name, servers: users, sealed, principal: principal.id, recipients }
    const result = await state.propose('set', write, { timeoutMs })
    if (result === 'account-full')
      throw new OperatingError(
        'conflict',
        `a principal is limited to ${accountCredentialsMax} credentials; delete some`,
      )
    if (result === 'full')
      throw new OperatingError('conflict', 'the cluster has reached its limit on personal credentials')
    void loader.load(request)
    const view = viewOf(ports, { account, name, owner: principal.id, users: visible })
    const withheldFrom = visible.filter((server) => !view.servers.includes(server))
    return { ...view, changed: result === 'set', withheldFrom }
  })

  operations.register(personalCredentialDelete, async ({ name }, { request, timeoutMs }) => {
    const { account } = owners.require(request.principal)
    const servers = usersOf(name)
    if (!(await state.propose('delete', { account, name, servers }, { timeoutMs })))
      throw new OperatingError('not-found', `you have no personal credential "${name}"; see "quorate credential list"`)
    return { name, deleted: true as const, servers: servers.filter((server) => maySee(request, server)) }
  })

  operations.register(connectionList, async (input, { request }) => {
    const { account, principal } = owners.require(request.principal)
    if (input.for !== undefined && input.for !== account)
      throw new OperatingError(
        'denied',
        `this link was made for another user, and you are signed in as ${principal.id}; sign in as the user whose client showed it`,
      )
    await ignoreRefusal(state.barrier(catchUpMs))
    // Token exchange leaves nothing to connect.
    const servers = loader.servers.filter(
      ({ name, credentials: use }) => maySee(request, name) && !(use?.hasTokenExchange && use.personal.length === 0),
    )
    const connections = await Promise.all(servers.map((server) => connectionOf(ports, account, server)))
    return { connections: connections.sort((a, b) => a.server.localeCompare(b.server)) }
  })
}

/**
 * The caller's own personal credentials, also those that it still lacks. With `ofEveryone`, those of all other
 * principals too.
 */
export function personalViews(
  ports: PersonalHandlerPorts,
  request: RequestContext,
  ofEveryone: boolean,
): CredentialView[] {
  const { personal, registry, maySee } = ports
  const own = personal.owners.accountOf(request.principal)
  if (own === null) return []
  const users = usersByCredential(registry, 'personal')
  const visible = (name: string): string[] => (users.get(name) ?? []).filter((server) => maySee(request, server))
  const stored = personal.state.tables.credentials.entries(ofEveryone ? {} : { prefix: `${own}/` })
  const lacking = [...users.keys()].filter((name) => visible(name).length > 0).map((name) => `${own}/${name}`)
  const owners = new Map([
    ...lacking.map((key) => [key, request.principal?.id ?? ''] as const),
    ...stored.map(([key, { principal }]) => [key, principal] as const),
  ])
  return [...owners].flatMap(([key, owner]) => {
    const [account = '', name = ''] = key.split('/')
    return personal.owners.hasEnded(account) ? [] : [viewOf(ports, { account, name, owner, users: visible(name) })]
  })
}

const catchUpMs = 2000

type Subject = {
  readonly account: string
  readonly name: string
  readonly owner: string
  readonly users: readonly string[]
}

function viewOf(ports: PersonalHandlerPorts, { account, name, owner, users }: Subject): CredentialView {
  const { personal } = ports
  const { setAt = null } = personal.state.tables.credentials.get(`${account}/${name}`) ?? {}
  const servers = users.filter((server) => setAt === null || personal.usable(account, useOf(ports, server, name)))
  return { name, personal: true, owner, status: setAt === null ? 'missing' : 'set', setAt, servers }
}

function useOf({ registry, named }: PersonalHandlerPorts, server: string, name: string): Use {
  const isRegistered = registry.entries.get(server)?.source === 'api'
  return {
    name,
    server,
    recipient: isRegistered ? (presentRecipient(registry, named, server) ?? 'unreadable') : undefined,
  }
}

type Connection = View<typeof connectionList.output>['connections'][number]

async function connectionOf(ports: PersonalHandlerPorts, account: string, policy: ServerPolicy): Promise<Connection> {
  const { name: server, credentials: use } = policy
  const credentials = (use?.personal ?? []).map((name) => ({
    name,
    setAt: ports.personal.usable(account, useOf(ports, server, name))?.setAt ?? null,
  }))
  const login = use?.hasPersonalLogin ? await loginOf(ports, account, server) : null
  const isConnected = credentials.every(({ setAt }) => setAt !== null) && (login?.status ?? 'active') === 'active'
  return { server, isConnected, login, credentials }
}

async function loginOf(
  { loginStatus }: PersonalHandlerPorts,
  account: string,
  server: string,
): Promise<Connection['login']> {
  try {
    const { status, issuer, reason = null } = await loginStatus({ name: server, account })
    return { status, issuer, reason }
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error
    return { status: 'unknown', issuer: null, reason: error.message }
  }
}
