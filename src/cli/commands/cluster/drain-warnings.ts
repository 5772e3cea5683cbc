/** Warns about the costs of a drain that its plan does not show. A caller who may not read servers gets no warning. */
import type { ApiClient } from '../../../api/client/client.ts'
import { serves, serverList, serverShow } from '../../../features/servers/management/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { oneLine, warn, type Terminal } from '../../printers/terminal.ts'

const serversCheckedMax = 50

/** A drain also finishes if a server that should move starts nowhere, not even on the draining node. */
export async function warnOfFailedMoves(
  terminal: Terminal,
  client: ApiClient,
  { moves = [] }: { readonly moves?: readonly { readonly server: string }[] },
): Promise<void> {
  if (moves.length === 0) return
  const moved = new Set(moves.map(({ server }) => server))
  const { servers = [] } = (await client.call(serverList, {}).catch(ignoreRefusal)) ?? {}
  for (const { name, status, problem } of servers)
    if (moved.has(name) && status === 'failed') warn(terminal, oneLine(`server ${name} does not serve: ${problem}`))
}

/** Names the servers whose only replica is on the node, when the queried node (up to 0.3.0) returns no plan. */
export async function warnOfOnlyReplicas(terminal: Terminal, client: ApiClient, node: string): Promise<void> {
  try {
    const alone = (await client.call(serverList, {})).servers.filter(({ replicas }) => {
      const serving = replicas.filter(serves)
      return serving.length === 1 && serving[0]?.node === node
    })
    for (const { name, replicas, desiredReplicas } of alone.slice(0, serversCheckedMax)) {
      if (desiredReplicas === null) warn(terminal, `server ${name} runs only on ${node}, and will be unavailable`)
      else if (replicas[0]?.transport === 'stdio' && !(await client.call(serverShow, { name })).volume)
        warn(
          terminal,
          `the only replica of server ${name} will move off ${node}; it has no volume, so its memory and files will not follow (see --volume of "server update")`,
        )
    }
    if (alone.length > serversCheckedMax)
      warn(terminal, `${alone.length - serversCheckedMax} more servers have their only replica on ${node}`)
  } catch (error) {
    ignoreRefusal(error)
  }
}

function ignoreRefusal(error: unknown): undefined {
  if (!(error instanceof OperatingError) || error.code === 'cancelled') throw error
}
