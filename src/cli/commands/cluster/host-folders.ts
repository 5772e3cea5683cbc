/** A machine that replaces another has none of its folders, so a command that replaces a node names their servers. */
import type { ApiClient } from '../../../api/client/client.ts'
import { serverList, serverShow } from '../../../features/servers/management/operations.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { nodeOfHostFolder } from '../../../model/server/host-folders.ts'
import { warn, type Terminal } from '../../printers/terminal.ts'

/** A warning must not hold up a repair. */
const waitMsMax = 5000

/** Says nothing if the caller may not ask. */
export async function warnOfHostFolders(terminal: Terminal, client: ApiClient, node: string): Promise<void> {
  const signal = AbortSignal.timeout(waitMsMax)
  try {
    const { servers } = await client.call(serverList, {}, { signal })
    for (const { name, replicas } of servers) {
      if (replicas.some((replica) => replica.node !== node)) continue
      const { definition } = await client.call(serverShow, { name }, { signal })
      if (nodeOfHostFolder(definition ?? {}) === node)
        warn(
          terminal,
          `server ${name} writes to a folder of ${node}, which the cluster has no copy of, and runs only there`,
        )
    }
  } catch (error) {
    terminal.interrupted.throwIfAborted()
    if (!signal.aborted && !(error instanceof OperatingError)) throw error
  }
}
