/**
 * Runs each login operation on a node that has the server's definition, because definitions in files are not
 * replicated.
 */
import type { NodeId } from '../../../model/ids.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Operation, View } from '../../../operations/operation.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import type { Authorizer } from '../access/authorizer.ts'
import { denial } from '../access/enforcement.ts'
import type { Logins, LoginSubject } from './logins.ts'
import { serverAuthorize, serverCredentials, serverLogin, serverLogout } from './operations.ts'
import type { Owners } from './personal/owners.ts'

type Ports = {
  readonly logins: Logins
  readonly access: Pick<Authorizer, 'mayInvoke' | 'maySeeServer' | 'openToEveryRole'>
  readonly owners: Pick<Owners, 'require'>
  readonly hasPersonalLogin: (server: string) => boolean
  readonly loggedIn: (request: RequestContext) => void
  readonly rpc: Rpc
  readonly barrier: () => Promise<void>
  readonly hostOf: (server: string) => NodeId
}

export type LoginStatus = (subject: LoginSubject) => Promise<View<typeof serverCredentials.output>>

/** Returns a function that reads the status of any login. */
export function handleCredentials(operations: OperationRegistry, ports: Ports): LoginStatus {
  const { logins, access, owners, hasPersonalLogin, rpc, barrier, hostOf } = ports
  const onHost = <Input extends LoginSubject, Output>(
    name: string,
    run: (input: Input) => Output | Promise<Output>,
  ): ((input: Input) => Promise<Output>) => {
    const method: RpcMethod<Input, Output> = { name: `credentials.${name}` }
    rpc.handle(method, (input) => barrier().then(() => run(input)))
    return (input) => rpc.request(hostOf(input.name), method, input, { timeoutMs: 60_000 })
  }
  const status = onHost('status', (subject) => logins.status(subject))
  const begin = onHost('begin', (input: With<'redirectUri'>) => logins.begin(input, input.redirectUri))
  const finish = onHost('finish', (input: With<'ticket' | 'callbackUrl'>) =>
    logins.finish(input, input.ticket, input.callbackUrl),
  )
  const logout = onHost('logout', (subject) => logins.logout(subject))

  /**
   * Adds the caller's account if the login is its own. The server may have changed since the request was authorized.
   */
  const withAccount = async <Input extends LoginSubject>(
    operation: Operation,
    input: Input,
    request: RequestContext,
  ): Promise<Input> => {
    await barrier()
    if (hasPersonalLogin(input.name)) return { ...input, account: owners.require(request.principal).account }
    if (access.mayInvoke(request, operation)) return input
    throw denial(request, `invoke ${operation.name}`)
  }
  for (const operation of [serverCredentials, serverLogin, serverAuthorize, serverLogout])
    access.openToEveryRole(operation, (request, input) => {
      const name = input?.['name']
      return typeof name === 'string' && hasPersonalLogin(name) && access.maySeeServer(request, name)
    })
  operations.register(serverCredentials, (input, { request }) =>
    withAccount(serverCredentials, input, request).then(status),
  )
  operations.register(serverLogin, (input, { request }) => withAccount(serverLogin, input, request).then(begin))
  operations.register(serverAuthorize, async (input, { request }) => {
    const result = await finish(await withAccount(serverAuthorize, input, request))
    if (result.owner === 'principal')
      await barrier().then(
        () => ports.loggedIn(request),
        () => undefined,
      )
    return result
  })
  operations.register(serverLogout, (input, { request }) => withAccount(serverLogout, input, request).then(logout))
  return status
}

type With<Field extends string> = LoginSubject & Readonly<Record<Field, string>>
