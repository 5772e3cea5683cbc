/**
 * A client must not be told that a write has succeeded while it exists only on one node's disk. So on the executing
 * node, this stage of the call pipeline holds back the result of a writing call until the server's volume is stored.
 */
import type { Call, Outcome } from '../../../mcp/calls/call.ts'
import type { Execute } from '../../../mcp/calls/stages.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { toolNameOf } from '../../../mcp/routing/demand.ts'
import { timeOf } from '../../../mcp/upstream/server/call-time.ts'
import { isPassive } from '../../../mcp/upstream/server/passive-calls.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { PolicyLookup, ServerPolicy } from '../../../model/server/server-policy.ts'
import { hasSharedVolume, hasUserVolumes } from '../../../model/server/volume.ts'
import type { LocalReplicas } from '../../../replica/local-replicas.ts'
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import type { Stage } from '../../../std/stage.ts'
import type { Leases } from '../placement/leases.ts'
import type { LocalVolumes } from './local-volumes.ts'
import type { UserVolumes } from './per-user/user-volumes.ts'
import type { GatedCall } from './volume.ts'

type StageParts = {
  readonly volumes: Pick<LocalVolumes, 'of'>
  readonly userVolumes: () => Promise<UserVolumes>
  readonly replicas: Pick<LocalReplicas, 'get' | 'definition'>
  readonly leases: Pick<Leases, 'mayAnswer' | 'awaitReadLease'>
  readonly policyOf: PolicyLookup
  readonly catalog: () => Catalog
}

type Settings = Pick<ServerPolicy, 'volume' | 'tools' | 'timeoutMs' | 'timeoutMaxMs'>

type Attempt = Pick<GatedCall, 'run' | 'cancelled' | 'freeSlot'>

/** A task writes after its call has returned, so these requests acknowledge its work. */
const taskResults = new Set(['tasks/get', 'tasks/result'])

export function storeVolumeChanges(parts: StageParts): Stage<Execute> {
  const { volumes, userVolumes, replicas, leases, policyOf, catalog } = parts

  /** During an update, any of several definitions may get the call. */
  function definitionWith(has: (server: Settings | undefined) => boolean, { server }: Call): Settings | undefined {
    const state = replicas.get(server)?.state
    if (has(state?.current?.spec.server)) return state?.current?.spec.server
    if (has(policyOf(server))) return policyOf(server)
    if (state === undefined || (state.instances.size === 1 && state.trial === null)) return undefined
    return [state.trial?.fallback?.server, ...Array.from(state.instances, ({ spec }) => spec.server)].find(has)
  }

  function isReadOnly(call: Call, { tools }: Settings): boolean {
    const name = toolNameOf(call) ?? ''
    if (Object.hasOwn(tools, name) && tools[name]?.readOnly === true) return true
    const listed = catalog().servers.get(call.server)?.tools.find(name)
    return listed !== undefined && jsonScalarAt(listed.text, 'annotations', 'readOnlyHint') === true
  }

  /** Describes a call whose result must wait until the volume is stored. Null if it need not wait. */
  function gated(call: Call, server: Settings, attempt: Attempt): GatedCall | null {
    const writes = call.method === 'tools/call' && !isReadOnly(call, server)
    if (!writes && !taskResults.has(call.method)) return null
    return { ...attempt, tool: writes ? (toolNameOf(call) ?? '') : null, timeoutMs: timeOf(call, server) }
  }

  async function asUser(call: Call, server: Settings, attempt: Attempt): Promise<Outcome> {
    const { run, cancelled } = attempt
    const principal = call.context?.principal ?? null
    const users = await userVolumes()
    const { claims } = users
    if (!isPassive(call) && !claims.mayAnswer()) {
      const wasHere = !users.isElsewhere(call.server, principal)
      const isCurrent = await claims.awaitReadLease(timeOf(call, server), cancelled)
      // A node that was frozen reads calls that their clients have long given up. They must not take the volume back.
      if (!isCurrent || (wasHere && users.isElsewhere(call.server, principal))) return mayHaveMoved(call, cancelled)
    }
    return users.call(call, principal, gated(call, server, attempt), run)
  }

  return (next) => {
    const store: Execute = (call, listener, cancelled) => {
      const shared = definitionWith(hasSharedVolume, call)
      const ofUsers = definitionWith(hasUserVolumes, call)
      if (shared === undefined && ofUsers === undefined) return next(call, listener, cancelled)
      const { freeSlot } = listener
      const send = (): Promise<Outcome> => next(call, listener, cancelled)
      const run =
        ofUsers === undefined ? send : (): Promise<Outcome> => asUser(call, ofUsers, { run: send, cancelled, freeSlot })
      const writing = shared && gated(call, shared, { run, cancelled, freeSlot })
      return writing ? volumes.of(call.server).then((volume) => volume.call(writing)) : run()
    }

    // The read lease confirms that the volume has not moved to another node (placement/leases.ts). A process that
    // starts later claims the volume first, so only a running one needs the lease.
    return (call, listener, cancelled) => {
      const running = replicas.definition(call.server)
      if (!running || !hasSharedVolume(running) || leases.mayAnswer(call.server))
        return store(call, listener, cancelled)
      return leases
        .awaitReadLease(call.server, timeOf(call, running), cancelled)
        .then((isHeld) => (isHeld ? store(call, listener, cancelled) : mayHaveMoved(call, cancelled)))
    }
  }
}

function mayHaveMoved({ server }: Call, cancelled: AbortSignal): Outcome {
  if (cancelled.aborted) return { kind: 'cancelled' }
  const message = `server ${server} may have moved: its node cannot confirm that its volume is current, usually because it reaches no majority of the voters`
  return { kind: 'not-sent', error: new OperatingError('server-unavailable', message, { retry: 'elsewhere' }) }
}
