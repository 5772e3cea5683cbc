import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { nodeMetrics } from './operations.ts'

/** Serves the metrics of any member as JSON. */
export function handleNodeMetrics(operations: OperationRegistry, { self, rpc, isMember, scrape }: Parts): void {
  rpc.handle(readMetrics, async ({ match }) => {
    const samples = (await scrape()).split('\n').filter((line) => /^\w/.test(line) && !/^\w+_bucket\{/.test(line))
    return Object.fromEntries(
      samples.flatMap((line) => {
        const at = line.lastIndexOf(' ')
        const series = line.slice(0, at)
        const value = Number(line.slice(at))
        return series.includes(match) && Number.isFinite(value) ? [[series, value]] : []
      }),
    )
  })
  operations.register(nodeMetrics, async ({ node = self, match = '' }, { signal, timeoutMs }) => {
    if (node !== self && !isMember(node))
      throw new OperatingError('not-found', `node "${node}" is not a member of the cluster`)
    return { node, metrics: await rpc.request(node, readMetrics, { match }, { signal, timeoutMs }) }
  })
}

type Parts = {
  readonly self: NodeId
  readonly rpc: Rpc
  readonly isMember: (node: string) => boolean
  readonly scrape: () => Promise<string>
}

const readMetrics: RpcMethod<{ readonly match: string }, Record<string, number>> = { name: 'monitoring.node-metrics' }
