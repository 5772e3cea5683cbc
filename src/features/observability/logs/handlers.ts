/** Handles `node logs`. */
import type { z } from 'zod'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { Rpc, RpcMethod } from '../../../net/peers/rpc.ts'
import type { Permission, View } from '../../../operations/operation.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import { RecentLines } from '../../../std/log/recent-lines.ts'
import { nodeLogs, type NodeLogLine } from './operations.ts'

export type NodeLogsParts = {
  readonly generation: number
  /** Undefined if the node's logger keeps no lines. */
  readonly lines: RecentLines | undefined
  readonly rpc: Rpc
  readonly members: () => readonly NodeId[]
  readonly allows: (context: RequestContext, permission: Permission) => boolean
}

const readLogs: RpcMethod<z.output<typeof nodeLogs.input>, View<typeof nodeLogs.output>> = { name: 'node.logs' }

/** Serves the recent log of any member. */
export function handleNodeLogs(operations: OperationRegistry, parts: NodeLogsParts): void {
  const { generation, lines: recent = new RecentLines(), rpc, members, allows } = parts
  rpc.handle(readLogs, ({ id, level, match = '', limit, after }) => {
    const [afterGeneration, afterSeq = 0] = after?.split('.').map(Number) ?? []
    const { lines, hasGap } = recent.read(level, afterGeneration === generation ? afterSeq : 0)
    const wanted = match.toLowerCase()
    const found = lines.filter(({ event, fields }) => `${event} ${fields}`.toLowerCase().includes(wanted))
    return {
      node: id,
      lines: found.slice(Math.max(0, found.length - limit)).map((line) => ({
        time: line.time,
        level: line.level,
        event: line.event,
        fields: JSON.parse(line.fields) as NodeLogLine['fields'],
      })),
      cursor: `${generation}.${recent.lastSeq}`,
      hasGap: after !== undefined && (hasGap || afterGeneration !== generation || found.length > limit),
    }
  })
  operations.register(nodeLogs, (input, { request, signal, timeoutMs }) => {
    // A pattern such as `node.*` grants the operation, but not the right to see the errors of other principals.
    if (!allows(request, 'operate'))
      throw new OperatingError(
        'denied',
        `${request.principal?.id} may not read a node's log, which needs the "operate" permission`,
      )
    if (!members().includes(input.id))
      throw new OperatingError('not-found', `node "${input.id}" is not a member of the cluster`)
    return rpc.request(input.id, readLogs, input, { signal, timeoutMs }).catch((error: unknown) => {
      // A read that got no answer has changed nothing.
      if (error instanceof OperatingError && error.code === 'outcome-unknown')
        throw new OperatingError('timeout', error.message)
      throw error
    })
  })
}
