/**
 * Warns if `quorate server restart` will not pick up an edit. A restart uses the definition that is loaded, but someone
 * who has just corrected a node's file expects the new one. So each node that declares the server is asked whether its
 * file has changed.
 */
import type { NodeId } from '../../../model/ids.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { EntryComparison, Reloader } from '../../cluster/reload/reloader.ts'
import type { Registry } from '../registry/registry.ts'

type Ports = {
  readonly node: NodeId
  readonly rpc: Rpc
  readonly registry: Registry
  readonly reloader: Pick<Reloader, 'compareEntry'>
}

const compareEntry: RpcMethod<{ server: string }, EntryComparison> = { name: 'servers.compare-entry' }

/** Returns a function that warns of each node whose file differs. It skips nodes that do not answer. */
export function serveChangedEntries({ node, rpc, registry, reloader }: Ports): (server: string) => Promise<string[]> {
  rpc.handle(compareEntry, ({ server }) => reloader.compareEntry(server))
  return async (server) => {
    const declaring = registry.state.tables.declared.get(server) ?? []
    const own = registry.own(server)?.declaration.source === 'file' ? [node] : []
    const nodes = [...new Set([...own, ...declaring.flatMap((each) => each.nodes as NodeId[])])].sort()
    const warnings = nodes.map(async (each) => {
      const answer = await rpc.request(each, compareEntry, { server }, { timeoutMs: 2000 }).catch(() => 'same')
      if (answer === 'same') return []
      const reload = `"quorate config reload --node ${each}"`
      return answer === 'changed'
        ? `the entry of server ${server} has changed in the file of node ${each}, but the old entry still runs there; to apply the change, run ${reload}`
        : `the file of node ${each} no longer loads, so the old entry of server ${server} still runs there; for the reason, run ${reload}`
    })
    return (await Promise.all(warnings)).flat()
  }
}
