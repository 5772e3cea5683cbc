import { BuiltinServer, type BuiltinOptions } from '../../api/mcp-tools/server.ts'
import { parseObject } from '../../mcp/protocol/json-rpc.ts'
import { builtinServerName } from '../../model/server/builtin-server.ts'
import type { NodeParts, Parts } from '../parts.ts'
import { runBoundsOf } from '../security/run-bounds.ts'
import { SuspendedCalls } from '../../mcp/upstream/eras/suspended-calls.ts'
import { resumingAnywhere } from '../../api/mcp-tools/stateless-calls.ts'
import type { Stage } from '../../std/stage.ts'
import type { Receive } from '../../mcp/calls/stages.ts'
import { withWholeParams } from '../../mcp/calls/large-params.ts'
import { fixedReasons } from '../../mcp/routing/reasons.ts'

/** Offers the operations as the server `quorate`. Call `publish` after all operations are registered. */
export function wireBuiltinServer(
  parts: Parts<
    | 'access'
    | 'cluster'
    | 'catalog'
    | 'sessions'
    | 'traffic'
    | 'reloader'
    | 'operations'
    | 'servers'
    | 'peers'
    | 'sessionSettings'
  >,
): { serveBuiltinTools: Stage<Receive>; publish(): void } {
  const { node, catalog, sessions, reloader } = parts
  const { resumableCalls } = parts.servers
  const requests = parts.sessionSettings.clients
  const bounds = runBoundsOf(parts)
  const options: BuiltinOptions = {
    ...parts,
    confine: (request) => bounds.confine(request),
    requests,
    catalog: () => catalog.current(),
    capabilitiesOf: ({ origin, client }) =>
      parseObject((origin && sessions.find(origin.session)?.capabilities) ?? client?.capabilities ?? '{}') ?? {},
  }

  let server = new BuiltinServer('off', options)
  const suspended = new SuspendedCalls({
    random: parts.random,
    node,
    respond: (question, response) =>
      requests.receive(
        null,
        'result' in response
          ? { kind: 'answer', serverRequestId: question, ...response }
          : { kind: 'refusal', serverRequestId: question, ...response },
      ),
    unattended: parts.traffic,
    clock: parts.clock,
  })
  parts.stops.add('builtin-server', () => suspended.stop())
  const suspending = { call: suspended.suspendForInput((...call) => server.call(...call)) }
  const stateless = resumingAnywhere(suspending, { self: node, rpc: parts.peers.rpc })
  const serveBuiltinTools: Stage<Receive> = (next) => (call, caller, delivery) => {
    if (call.server !== builtinServerName) return next(call, caller, delivery)
    delivery.node = node
    delivery.reason = fixedReasons.builtin
    caller.routed?.(node)
    return resumableCalls.call(withWholeParams(call), caller, server.maySuspend(call) ? stateless : server)
  }

  const configure = ({ mcp: { builtinTools, planningTools } }: NodeParts['config']): void => {
    server = new BuiltinServer(builtinTools, options, { planningTools })
    catalog.setLocal(builtinTools === 'off' ? [] : [server.replica()])
  }
  reloader.handle(['mcp.builtinTools', 'mcp.planningTools'], (config) => () => configure(config))
  return { serveBuiltinTools, publish: () => configure(parts.config) }
}
