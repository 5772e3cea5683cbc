/** The executing stage that holds the result of a writing call until the server's volume is stored. */
import type { Call } from '../../../mcp/calls/call.ts'
import type { Execute } from '../../../mcp/calls/stages.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { toolNameOf } from '../../../mcp/routing/demand.ts'
import { timeOf } from '../../../mcp/upstream/server/call-time.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { PolicyLookup, ServerPolicy } from '../../../model/server-policy.ts'
import { jsonScalarAt } from '../../../std/json-text.ts'
import type { Stage } from '../../../std/stage.ts'
import type { Leases } from '../placement/leases.ts'
import type { LocalVolumes } from './local-volumes.ts'

type StageParts = {
  readonly volumes: Pick<LocalVolumes, 'of'>
  /** The definition of the running process, which differs from the policy during an update. */
  readonly runningOf: (server: Call['server']) => Settings | undefined
  readonly leases: Pick<Leases, 'mayAnswer' | 'awaitReadLease'>
  readonly policyOf: PolicyLookup
  readonly catalog: () => Catalog
}

type Settings = Pick<ServerPolicy, 'volume' | 'tools' | 'timeoutMs' | 'timeoutMaxMs'>

/** A task writes after its call has returned, so these requests acknowledge its work. */
const taskResults = new Set(['tasks/get', 'tasks/result'])

export function storeVolumeChanges({ volumes, leases, runningOf, policyOf, catalog }: StageParts): Stage<Execute> {
  function isReadOnly(call: Call, { tools }: Settings): boolean {
    const name = toolNameOf(call) ?? ''
    if (Object.hasOwn(tools, name) && tools[name]?.readOnly === true) return true
    const listed = catalog().servers.get(call.server)?.tools.find(name)
    return listed !== undefined && jsonScalarAt(listed.text, 'annotations', 'readOnlyHint') === true
  }

  const store: Stage<Execute> = (next) => (call, listener, cancelled) => {
    const running = runningOf(call.server)
    const server = running?.volume ? running : policyOf(call.server)
    if (!server?.volume) return next(call, listener, cancelled)
    const writes = call.method === 'tools/call' && !isReadOnly(call, server)
    if (!writes && !taskResults.has(call.method)) return next(call, listener, cancelled)
    const tool = writes ? (toolNameOf(call) ?? '') : null
    const { freeSlot } = listener
    const gated = {
      run: () => next(call, listener, cancelled),
      tool,
      timeoutMs: timeOf(call, server),
      cancelled,
      freeSlot,
    }
    return volumes.of(call.server).then((volume) => volume.call(gated))
  }

  // A process that starts later claims the volume first, so only a running one needs the read lease.
  return (next) => {
    const execute = store(next)
    return (call, listener, cancelled) => {
      const running = runningOf(call.server)
      if (!running?.volume || leases.mayAnswer(call.server)) return execute(call, listener, cancelled)
      return leases.awaitReadLease(call.server, timeOf(call, running), cancelled).then((isHeld) => {
        if (isHeld) return execute(call, listener, cancelled)
        if (cancelled.aborted) return { kind: 'cancelled' }
        const message = `server ${call.server} may have moved: its node cannot confirm that its volume is current`
        return { kind: 'not-sent', error: new OperatingError('server-unavailable', message, { retry: 'elsewhere' }) }
      })
    }
  }
}
