/** The types that programs written for fastmcp name. `Auth` is what `authenticate` returns. */
import type * as mcp from '@modelcontextprotocol/sdk/types.js'
import type { LogLevel } from '../../model/log-level.ts'
import type { JsonObject } from '../content.ts'
import type * as own from '../server/types.ts'
import type { Authenticate, Awaitable, RequestOptions } from '../session.ts'

export type FastMCPSessionAuth = JsonObject | undefined
export type LoggingLevel = LogLevel
export type Icon = mcp.Icon
export type ResourceLink = mcp.ResourceLink
export type SSEServer = { close: () => Promise<void> }
export type Logger = Required<own.Logger>

export type ServerOptions<Auth extends FastMCPSessionAuth = FastMCPSessionAuth> = Mutable<
  Omit<own.ServerOptions, 'authenticate' | 'version'>
> & {
  version: string
  authenticate?: Authenticate<Auth>
  /** The OAuth proxy is not supported, and the constructor throws. */
  auth?: undefined
}
type Mutable<Value> = { -readonly [Key in keyof Value]: Value[Key] }

export type TextContent = { type: 'text'; text: string }
export type ImageContent = { type: 'image'; data: string; mimeType: string }
export type AudioContent = { type: 'audio'; data: string; mimeType: string }
export type ResourceContent = {
  type: 'resource'
  resource: { uri: string; mimeType?: string; text?: string; blob?: string }
}
export type Content = TextContent | ImageContent | AudioContent | ResourceContent | ResourceLink
export type ContentResult = {
  content: Content[]
  structuredContent?: JsonObject
  isError?: boolean
  _meta?: JsonObject
}

export type Progress = { progress: number; total?: number; message?: string }
export type SerializableValue =
  | string
  | number
  | boolean
  | null
  | undefined
  | SerializableValue[]
  | { [key: string]: SerializableValue }

export type LoadContext<Auth extends FastMCPSessionAuth = FastMCPSessionAuth> = {
  client: { version: mcp.Implementation | undefined }
  log: Record<'debug' | 'info' | 'warn' | 'error', (message: string, data?: SerializableValue) => void>
  elicit: (request: mcp.ElicitRequestParams, options?: RequestOptions) => Promise<mcp.ElicitResult>
  session: Auth | undefined
  sessionId?: string
  requestId?: string
}

export type Context<Auth extends FastMCPSessionAuth = FastMCPSessionAuth> = LoadContext<Auth> & {
  reportProgress: (progress: Progress) => Promise<void>
  streamContent: (content: Content | Content[]) => Promise<void>
  signal: AbortSignal
}

/** A Standard Schema. */
export type ToolParameters = {
  readonly '~standard': {
    readonly version: 1
    readonly vendor: string
    readonly validate: (value: unknown) => Awaitable<Validation>
    readonly types?: { readonly input: unknown; readonly output: unknown } | undefined
  }
}
type Validation =
  | { readonly value: unknown; readonly issues?: undefined }
  | { readonly issues: readonly own.SchemaIssue[] }
type OutputOf<Schema extends ToolParameters> = NonNullable<Schema['~standard']['types']>['output']

export type Tool<
  Auth extends FastMCPSessionAuth = FastMCPSessionAuth,
  Params extends ToolParameters = ToolParameters,
  Output extends ToolParameters = ToolParameters,
> = Mutable<Pick<own.Tool, 'name' | 'title' | 'description' | 'annotations' | '_meta' | 'timeoutMs'>> & {
  parameters?: Params
  outputSchema?: Output
  canAccess?: (auth: Auth) => boolean
  execute: (
    args: OutputOf<Params>,
    context: Context<Auth>,
  ) => Promise<string | Content | ContentResult | OutputOf<Output> | void>
}

/** What `addTool` takes: a `Tool` that may also be synchronous, and use the context of `defineServer`. */
export type AddedTool<Auth extends FastMCPSessionAuth, Params extends ToolParameters> = Omit<
  Tool<Auth>,
  'parameters' | 'execute'
> & {
  parameters?: Params
  execute: (args: OutputOf<Params>, context: Context<Auth> & own.Context<Auth>) => unknown
}

type Completion = { values: string[]; total?: number; hasMore?: boolean }
type Named<Auth> = {
  name: string
  description?: string
  complete?: (argument: string, typed: string, auth?: Auth) => Promise<Completion>
}

export type ResourceResult = ({ text: string } | { blob: string }) & { uri?: string; mimeType?: string }
type Loaded = Promise<ResourceResult | ResourceResult[]>

export type Resource<Auth extends FastMCPSessionAuth = FastMCPSessionAuth> = Named<Auth> & {
  uri: string
  mimeType?: string
  load: (auth?: Auth, context?: LoadContext<Auth>) => Loaded
}

export type ResourceTemplateArgument<Auth extends FastMCPSessionAuth = FastMCPSessionAuth> = {
  readonly name: string
  readonly description?: string
  readonly required?: boolean
  readonly complete?: (typed: string, auth?: Auth) => Promise<Completion>
}

export type ResourceTemplate<
  Auth extends FastMCPSessionAuth = FastMCPSessionAuth,
  Arguments extends ResourceTemplateArgument<Auth>[] = ResourceTemplateArgument<Auth>[],
> = Named<Auth> & {
  uriTemplate: string
  mimeType?: string
  arguments: Arguments
  load: (args: Record<Arguments[number]['name'], string>, auth?: Auth, context?: LoadContext<Auth>) => Loaded
}

export type PromptArgument<Auth extends FastMCPSessionAuth = FastMCPSessionAuth> = ResourceTemplateArgument<Auth> & {
  readonly enum?: string[]
}

export type Prompt<
  Auth extends FastMCPSessionAuth = FastMCPSessionAuth,
  Arguments extends PromptArgument<Auth>[] = PromptArgument<Auth>[],
  Values = {
    [Argument in Arguments[number] as Argument['name']]:
      | string
      | (Argument extends { required: true } ? never : undefined)
  },
> = Named<Auth> & {
  arguments?: Arguments
  load: (
    args: Values,
    auth?: Auth,
    context?: LoadContext<Auth>,
  ) => Promise<string | Pick<mcp.GetPromptResult, 'messages'>>
}

export type SamplingResponse = {
  role: 'user' | 'assistant'
  content: TextContent | ImageContent | AudioContent
  model: string
  stopReason?: string
}
