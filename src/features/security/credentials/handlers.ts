/** Runs each login operation on a node that has the server's definition, because definitions in files are not replicated. */
import type { NodeId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import type { Logins } from './logins.ts'
import { serverAuthorize, serverCredentials, serverLogin, serverLogout } from './operations.ts'

type Ports = {
  readonly logins: Logins
  readonly rpc: Rpc
  readonly barrier: () => Promise<void>
  readonly hostOf: (server: string) => NodeId
}

export function handleCredentials(operations: OperationRegistry, { logins, rpc, barrier, hostOf }: Ports): void {
  const onHost = <Input extends Named, Output>(
    name: string,
    run: (input: Input) => Output | Promise<Output>,
  ): ((input: Input) => Promise<Output>) => {
    const method: RpcMethod<Input, Output> = { name: `credentials.${name}` }
    rpc.handle(method, (input) => barrier().then(() => run(input)))
    return (input) => rpc.request(hostOf(input.name), method, input, { timeoutMs: 60_000 })
  }
  const status = onHost('status', ({ name }) => logins.status(name))
  const begin = onHost('begin', (input: Named<'redirectUri'>) => logins.begin(input.name, input.redirectUri))
  const finish = onHost('finish', (input: Named<'ticket' | 'callbackUrl'>) =>
    logins.finish(input.name, input.ticket, input.callbackUrl),
  )
  const logout = onHost('logout', ({ name }) => logins.logout(name))
  operations.register(serverCredentials, status)
  operations.register(serverLogin, begin)
  operations.register(serverAuthorize, finish)
  operations.register(serverLogout, logout)
}

type Named<Field extends string = never> = Readonly<Record<'name' | Field, string>>
