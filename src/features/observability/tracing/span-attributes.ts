/** Describes a call in the terms of OpenTelemetry's semantic conventions for MCP. */
import type { Call, Outcome } from '../../../mcp/calls/call.ts'
import { errorTypeOf } from '../../../mcp/calls/error-type.ts'
import { redactText } from '../../../model/secrets.ts'
import { jsonScalarAt } from '../../../std/json/json-text.ts'
import type { Span } from './tracer.ts'

const nameLengthMax = 128
const uriLengthMax = 512
/** The conventions blame these on the request, so they are no errors of a server span. */
const callerFaults: ReadonlySet<number> = new Set([-32_700, -32_600, -32_601, -32_602, -32_002])

export function describeCall(
  kind: 'server' | 'client',
  { id, server, method, params }: Call,
  outcome: Outcome,
): Pick<Span, 'name' | 'errorType' | 'attributes'> {
  const [name, uri] = ['name', 'uri'].map((member) => jsonScalarAt(params, member))
  const target = typeof name === 'string' ? name.slice(0, nameLengthMax) : undefined
  const code = errorTypeOf(outcome)
  const rpcCode = rpcCodeOf(outcome)
  const isCallerFault = kind === 'server' && rpcCode !== undefined && callerFaults.has(rpcCode)
  return {
    name: target === undefined ? method : `${method} ${target}`,
    errorType: isCallerFault ? null : code === 'tool-error' ? 'tool_error' : (rpcCode?.toString() ?? code),
    attributes: {
      'mcp.method.name': method,
      'gen_ai.operation.name': method === 'tools/call' ? 'execute_tool' : undefined,
      [method === 'prompts/get' ? 'gen_ai.prompt.name' : 'gen_ai.tool.name']: target,
      'mcp.resource.uri': method.startsWith('resources/') && typeof uri === 'string' ? shownUri(uri) : undefined,
      'rpc.status_code': rpcCode?.toString(),
      'quorate.server': server,
      'quorate.call.id': id,
      'quorate.call.outcome': outcome.kind,
      'quorate.error.code': code ?? undefined,
    },
  }
}

/** The code of the server's JSON-RPC error. */
function rpcCodeOf(outcome: Outcome): number | undefined {
  const said = outcome.kind === 'error' ? outcome.error : 'error' in outcome ? outcome.error.said : undefined
  const code = said === undefined ? undefined : jsonScalarAt(said, 'code')
  return typeof code === 'number' ? code : undefined
}

/** A query may hold arguments or a signature. */
const shownUri = (uri: string): string =>
  redactText(uri.slice(0, 4 * uriLengthMax).replace(/[?#].*/s, '')).slice(0, uriLengthMax)
