import { BuiltinServer, type BuiltinOptions } from '../api/mcp-tools/server.ts'
import { parseObject } from '../mcp/protocol/json-rpc.ts'
import { builtinServerName } from '../model/builtin-server.ts'
import type { NodeParts } from './parts.ts'
import { SuspendedCalls } from '../mcp/upstream/eras/suspended-calls.ts'
import { resumingAnywhere } from '../api/mcp-tools/stateless-calls.ts'

/** Offers the operations as the server `quorate`. Call it after all operations are registered. */
export function wireBuiltinServer(parts: NodeParts): void {
  const { node, catalog, calls, sessions, reloader } = parts
  const { resumableCalls } = parts.servers
  const requests = parts.sessionSettings.clients
  const options: BuiltinOptions = {
    ...parts,
    requests,
    catalog: () => catalog.current(),
    capabilitiesOf: ({ origin, client }) =>
      parseObject((origin && sessions.find(origin.session)?.capabilities) ?? client?.capabilities ?? '{}') ?? {},
  }

  let server = new BuiltinServer('off', options)
  const suspended = new SuspendedCalls({
    node,
    upstreams: { call: (...call) => server.call(...call) },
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
  const stateless = resumingAnywhere(suspended, { self: node, rpc: parts.peers.rpc })
  calls.serveLocally((name) =>
    name === builtinServerName
      ? (call, caller) => resumableCalls.call(call, caller, server.maySuspend(call) ? stateless : server)
      : null,
  )

  const configure = ({ mcp: { builtinTools } }: NodeParts['config']): void => {
    server = new BuiltinServer(builtinTools, options)
    catalog.setLocal(builtinTools === 'off' ? [] : [server.replica()])
  }
  reloader.handle(['mcp.builtinTools'], (config) => () => configure(config))
  configure(parts.config)
}
