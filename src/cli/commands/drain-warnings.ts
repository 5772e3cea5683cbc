/** Warns about what draining a node will cost, when the queried node (up to 0.3.0) returns no plan. */
import type { ApiClient } from '../../api/client/client.ts'
import { serves, serverList, serverShow } from '../../features/servers/registry/operations.ts'
import { OperatingError } from '../../model/operating-error.ts'
import { warn, type Terminal } from '../printers/terminal.ts'

const serversCheckedMax = 50

/** Names the servers whose only replica is on the node. A caller who may not read servers gets no warning. */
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
    if (!(error instanceof OperatingError) || error.code === 'cancelled') throw error
  }
}
