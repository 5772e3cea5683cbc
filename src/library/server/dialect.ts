import { rpcCodes } from '../../mcp/protocol/json-rpc.ts'

/** Everything in which `defineServer` and `FastMCP` behave differently. */
export type Dialect = {
  readonly factory: 'defineServer' | 'FastMCP'
  readonly codes: Readonly<Record<'unknownEntry' | 'unknownResource' | 'missingArgument' | 'userError', number>>
  /** Invalid arguments are a JSON-RPC error, and a tool that `canAccess` refuses is unknown, also on a node. */
  readonly rejectsBadCalls: boolean
  /** The default of `maskErrors`. */
  readonly masksErrors: boolean
  /** A malformed result is reported to the client as a tool error. */
  readonly reportsBadResults: boolean
  /** Input schemas are listed with `additionalProperties: false`. */
  readonly closesInputSchemas: boolean
  /** `enum` only completes, template arguments are not checked, and a template variable may contain `/`. */
  readonly hasLenientArguments: boolean
  readonly checksElicitedContent: boolean
  readonly ignoresLogLevel: boolean
  /** `context.client` exists without a session, and `context.sessionId` only over HTTP. */
  readonly hasFastMcpContext: boolean
  /** `canAccess` does not apply on stdio without `authenticate`, or to a `connect` without session data. */
  readonly trustsLocalClients: boolean
  /** On stdio, `authenticate` runs once without a request, and the end of the input aborts the calls in flight. */
  readonly hasFastMcpStdio: boolean
  /** An HTTP+SSE client is authenticated when it opens its stream, and not for each message. */
  readonly authenticatesSseOnce: boolean
  /** Over HTTP, clients are pinged by default, and an unanswered ping is logged instead of emitted. */
  readonly pingsByDefault: boolean
  /** Without `eras` or `stateless`, only sessions are served, and `/ready` fails while there is none. */
  readonly expectsSessions: boolean
  /** A session whose data names no user belongs to the credential that opened it. */
  readonly bindsSessionsToCredentials: boolean
  /** Loopback pages get CORS headers, and a server on an external address accepts any `Host`. */
  readonly hasOpenHttpDefaults: boolean
  readonly healthMessage: string
}

export const nativeDialect: Dialect = {
  factory: 'defineServer',
  codes: {
    unknownEntry: rpcCodes.invalidParams,
    unknownResource: -32_002,
    missingArgument: rpcCodes.invalidParams,
    userError: rpcCodes.invalidParams,
  },
  rejectsBadCalls: false,
  masksErrors: true,
  reportsBadResults: false,
  closesInputSchemas: false,
  hasLenientArguments: false,
  checksElicitedContent: false,
  ignoresLogLevel: false,
  hasFastMcpContext: false,
  trustsLocalClients: false,
  hasFastMcpStdio: false,
  authenticatesSseOnce: false,
  pingsByDefault: false,
  expectsSessions: false,
  bindsSessionsToCredentials: true,
  hasOpenHttpDefaults: false,
  healthMessage: 'ok',
}

export const fastMcpDialect: Dialect = {
  factory: 'FastMCP',
  codes: {
    unknownEntry: rpcCodes.methodNotFound,
    unknownResource: rpcCodes.methodNotFound,
    missingArgument: rpcCodes.invalidRequest,
    userError: rpcCodes.internalError,
  },
  rejectsBadCalls: true,
  masksErrors: false,
  reportsBadResults: true,
  closesInputSchemas: true,
  hasLenientArguments: true,
  checksElicitedContent: true,
  ignoresLogLevel: true,
  hasFastMcpContext: true,
  trustsLocalClients: true,
  hasFastMcpStdio: true,
  authenticatesSseOnce: true,
  pingsByDefault: true,
  expectsSessions: true,
  bindsSessionsToCredentials: false,
  hasOpenHttpDefaults: true,
  healthMessage: '✓ Ok',
}
