import type * as mcp from '@modelcontextprotocol/sdk/types.js'
import type { Awaitable, RequestOptions } from '../session.ts'

/**
 * The commonly used members of the SDK's `Server`. Its own declarations need the DOM library, which programs that
 * import this package should not have to enable.
 */
export type SessionServer = {
  readonly transport: { readonly sessionId?: string | undefined } | undefined
  onclose?: (() => void) | undefined
  onerror?: ((error: Error) => void) | undefined
  getClientVersion(): mcp.Implementation | undefined
  getClientCapabilities(): mcp.ClientCapabilities | undefined
  ping(): Promise<mcp.EmptyResult>
  listRoots(params?: mcp.ListRootsRequest['params'], options?: RequestOptions): Promise<mcp.ListRootsResult>
  createMessage(params: mcp.CreateMessageRequest['params'], options?: RequestOptions): Promise<mcp.CreateMessageResult>
  elicitInput(params: mcp.ElicitRequestParams, options?: RequestOptions): Promise<mcp.ElicitResult>
  sendLoggingMessage(params: mcp.LoggingMessageNotification['params']): Promise<void>
  sendResourceUpdated(params: { uri: string }): Promise<void>
  sendResourceListChanged(): Promise<void>
  sendToolListChanged(): Promise<void>
  sendPromptListChanged(): Promise<void>
  notification(notification: mcp.Notification): Promise<void>
  request<Result>(request: mcp.Request, schema: Parser<Result>, options?: RequestOptions): Promise<Result>
  setRequestHandler<Request>(
    schema: Parser<Request>,
    handler: (request: Request, extra: { signal: AbortSignal; requestId: mcp.RequestId }) => Awaitable<object>,
  ): void
  setNotificationHandler<Notification>(
    schema: Parser<Notification>,
    handler: (notification: Notification) => Awaitable<void>,
  ): void
  close(): Promise<void>
}

type Parser<Value> = { parse(value: unknown): Value }
