/** The public types of `defineServer`. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Hono } from 'hono'
import type { LogLevel } from '../../model/log-level.ts'
import type { Cluster, State } from '../cluster/types.ts'
import type { Content, ElicitationRequest, ElicitationResult, JsonObject, Message } from '../content.ts'
import type { ResourceBody, SamplingRequest, SamplingResult, ToolResult } from '../content.ts'
import type { Listenable } from '../emitter.ts'
import type {
  Authenticate,
  Awaitable,
  ClientInfo,
  PingOptions,
  RequestOptions,
  ServerEvents,
  Session,
} from '../session.ts'
import type { CorsOptions, EventStore, HTTPMethod, OAuthDiscovery, RouteHandler, RouteOptions } from './http/types.ts'
import type { Middleware } from './middleware.ts'
import type { CheckedOutput, OutputSchema } from './output-types.ts'
import type { NameOptional } from './name-optional.ts'

export type ServerOptions<Data = JsonObject> = {
  readonly name: string
  /** Default: `1.0.0`. */
  readonly version?: string
  readonly title?: string
  readonly instructions?: string
  readonly icons?: readonly { readonly src: string; readonly [key: string]: unknown }[]
  readonly websiteUrl?: string
  /** Receives the server's own log. Default: JSON lines on stderr, from `warn` up. */
  readonly logger?: Logger
  /** Runs before each tool, with the validated arguments. An exception fails the call. */
  readonly onToolCall?: (call: { toolName: string; arguments: JsonObject }) => unknown
  /**
   * Whether the message of an error other than `UserError` is kept from the client. Default: true; false for `FastMCP`.
   */
  readonly maskErrors?: boolean
  /** The options of `handler` and `fetch`. */
  readonly http?: HandlerOptions
  /** Sends a log message on the stream of a running tool call, by default every 20 s, so that proxies keep it open. */
  readonly streamKeepalive?: { enabled?: boolean; intervalMs?: number; logLevel?: LogLevel }
  readonly utils?: { formatInvalidParamsErrorMessage?: (issues: readonly SchemaIssue[]) => string }
  /** This option and those below apply without a node. A mounted server follows its node's options. */
  readonly authenticate?: Authenticate<Data>
  /** By default, `GET /health` returns 200 and `ok`. */
  readonly health?: { enabled?: boolean; path?: string; status?: number; message?: string }
  readonly ping?: PingOptions
  /** Whether to ask clients for their roots. Default: true. */
  readonly roots?: { enabled?: boolean }
  /** `['legacy']` keeps clients on sessions, and `['modern']` serves only MCP 2026-07-28. */
  readonly eras?: readonly ('legacy' | 'modern')[]
  readonly oauth?: OAuthDiscovery
}

export type Logger = {
  debug(...args: unknown[]): void
  info(...args: unknown[]): void
  warn(...args: unknown[]): void
  error(...args: unknown[]): void
  log?(...args: unknown[]): void
}

/** What `defineServer` or `new FastMCP` returns. */
export type DefinedServer = { start(): Promise<void>; stop(): Promise<void> } | Pick<Server, 'name' | 'start'>

/** A server transport from any copy of the official SDK. */
export type Transport = { start(): Promise<void>; send(message: never): Promise<void>; close(): Promise<void> }

/** Adding an entry replaces any entry with the same name, or with the same URI for resources and templates. */
export type Server<Data = JsonObject> = Listenable<ServerEvents<Data>> & {
  readonly name: string
  /** The sessions of a started server. */
  readonly sessions: readonly Session<Data>[]
  /** The MCP URL while the server runs over HTTP. */
  readonly url: string | undefined
  readonly serverState: 'running' | 'stopped' | 'error'
  /**
   * Adds a tool. With `outputSchema`, a result that cannot match it is a type error.
   *
   * @example
   * server.addTool({
   *   name: 'length',
   *   parameters: z.object({ text: z.string() }),
   *   outputSchema: z.object({ length: z.number() }),
   *   annotations: { readOnlyHint: true },
   *   execute: ({ text }) => ({ length: text.length }),
   * })
   */
  addTool<Args = JsonObject, Wanted = unknown, Given extends Awaitable<ToolOutput> = Awaitable<ToolOutput>>(
    tool: Omit<Tool<Args, Data>, 'outputSchema' | 'execute'> & {
      readonly outputSchema?: OutputSchema<Wanted>
      execute(args: Args, context: Context<Data>): Given
    } & CheckedOutput<Given, Wanted>,
  ): void
  /**
   * Adds a resource with a fixed URI.
   *
   * @example
   * server.addResource({ uri: 'math://pi', mimeType: 'text/plain', load: () => '3.14159' })
   */
  addResource(resource: NameOptional<Resource<Data>>): void
  /**
   * Adds resources whose URIs have variables. `load` gets their values as text.
   *
   * @example
   * server.addResourceTemplate({ uriTemplate: 'math://square/{base}', load: ({ base }) => String(Number(base) ** 2) })
   */
  addResourceTemplate<const Uri extends string>(template: NameOptional<ResourceTemplate<Uri, Data>>): void
  /**
   * Adds a prompt. A text that `load` returns becomes one message of the user.
   *
   * @example
   * server.addPrompt({
   *   name: 'explain',
   *   arguments: [{ name: 'topic', required: true }],
   *   load: ({ topic }) => `Explain ${topic} to a child.`,
   * })
   */
  addPrompt<const Args extends readonly Argument<Data>[]>(prompt: Prompt<Args, Data>): void
  removeTool(name: string): void
  removeResource(nameOrUri: string): void
  removeResourceTemplate(nameOrTemplate: string): void
  removePrompt(name: string): void
  addTools<Args extends readonly unknown[]>(tools: { readonly [I in keyof Args]: Tool<Args[I], Data> }): void
  addResources(resources: readonly NameOptional<Resource<Data>>[]): void
  addResourceTemplates(templates: readonly NameOptional<ResourceTemplate<string, Data>>[]): void
  addPrompts(prompts: readonly Prompt<readonly Argument<Data>[], Data>[]): void
  removeTools(names: readonly string[]): void
  removeResources(namesOrUris: readonly string[]): void
  removeResourceTemplates(namesOrTemplates: readonly string[]): void
  removePrompts(names: readonly string[]): void
  /**
   * Loads one of the server's resources, for a `resource` content block. The loader gets no session data by default.
   */
  embedded(uri: string, session?: Data): Promise<ResourceBody & { uri: string }>
  /**
   * Wraps every tool call, resource read and prompt, also those of mounted servers. The first one added is the
   * outermost.
   *
   * @example
   * server.use(async (call, next) => {
   *   console.error(call.method, call.name)
   *   return next()
   * })
   */
  use(middleware: Middleware<Data>): void
  /** Serves MCP at whichever path an application gives it, as in `app.all('/mcp', server.handler)`. */
  readonly handler: (request: IncomingMessage, response: ServerResponse) => void
  /** The same for frameworks that use web requests, as in `app.all('/mcp', (c) => server.fetch(c.req.raw))`. */
  readonly fetch: (request: Request) => Promise<Response>
  /** Serves another server's tools and prompts as `name__…`, and its resources, and follows its changes. */
  mount(name: string, server: DefinedServer): Promise<void>
  /** Like `mount`, but serves only what the server offers now. */
  import(name: string, server: DefinedServer): Promise<void>
  unmount(name: string): Promise<void>
  /** Adds an HTTP route beside the MCP endpoint. `authenticate` guards it, unless it is `public`. */
  addRoute(method: HTTPMethod, path: string, handler: RouteHandler<Data>, options?: RouteOptions): void
  /** The Hono app behind the custom routes. Routes that are added to it are public. */
  getApp(): Hono
  /** Serves one client on a transport that the caller owns: `stop` leaves it open. */
  connect(transport: Transport, session?: Data): Promise<Session<Data>>
  /** Notifies the clients that have subscribed to the resource. */
  sendResourceUpdated(uri: string): Promise<void>
  /** Runs the server alone, without a node. */
  start(options?: StartOptions): Promise<void>
  /** Also ends the sessions of `handler` and `fetch`, and the proxies that nothing else uses. */
  stop(): Promise<void>
}

export type StartOptions = {
  /** Default: `stdio`. */
  readonly transportType?: 'stdio' | 'httpStream'
  readonly httpStream?: HttpOptions
}

export type HttpOptions = {
  /** Default: 8080. With 0, the system chooses a port; see `server.url`. */
  readonly port?: number
  /** Default: `127.0.0.1`. */
  readonly host?: string
  /** Default: `/mcp`. */
  readonly endpoint?: string
  /** A prefix for the MCP endpoint and the health paths. */
  readonly basePath?: string
  readonly enableJsonResponse?: boolean
  /** Serves each request without a session. */
  readonly stateless?: boolean
  /** Accepted `Host` and `Origin` values besides loopback ones. */
  readonly allowedHosts?: readonly string[]
  readonly allowedOrigins?: readonly string[]
  /** `true` admits pages from every origin. */
  readonly cors?: boolean | CorsOptions
  /** Makes a session's streams resumable. */
  readonly eventStore?: EventStore
  /** Paths of PEM files. With `sslCa`, clients must present a certificate that it has signed. */
  readonly sslCert?: string
  readonly sslKey?: string
  readonly sslCa?: string
}

/** `Host` is checked only if `allowedHosts` is set, because the application owns its address. */
export type HandlerOptions = Pick<
  HttpOptions,
  'enableJsonResponse' | 'stateless' | 'eventStore' | 'allowedHosts' | 'allowedOrigins' | 'cors'
>

export type OwnState = Omit<State, 'subscribe'>

export type Context<Data = JsonObject> = {
  /** Sends log messages to the client. */
  readonly log: Readonly<Record<'debug' | 'info' | 'warn' | 'error', (message: string, data?: unknown) => void>>
  readonly reportProgress: (progress: { progress: number; total?: number; message?: string }) => Promise<void>
  /** Sends partial output as `notifications/tool/streamContent`. */
  readonly streamContent: (content: Content | Content[]) => Promise<void>
  readonly elicit: (request: ElicitationRequest, options?: RequestOptions) => Promise<ElicitationResult>
  readonly sample: (request: SamplingRequest, options?: RequestOptions) => Promise<SamplingResult>
  /** Aborted when the call is cancelled or times out. */
  readonly signal: AbortSignal
  /** What `authenticate` returned for this request. */
  readonly session: Data | undefined
  readonly sessionId: string | undefined
  /** The request's `_meta.requestId`, or else an id that the call has anyway. */
  readonly requestId?: string
  /** Also set for a client without a session, if it sends its name. */
  readonly clientInfo?: ClientInfo | undefined
  /** Undefined for a call without an MCP session, such as a workflow step. */
  readonly client: Session<Data> | undefined
  /** The cluster's operations, with the caller's permissions. They reject on a standalone server. */
  readonly cluster: Cluster
  /**
   * The server's own keys, whatever the caller's roles. They are replicated on a node, and otherwise kept in memory.
   */
  readonly state: OwnState
}

export type SchemaIssue = {
  readonly message: string
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined
}

/** A Standard Schema: zod from 3.24 on, Valibot, ArkType, or any other that can produce JSON Schema. */
export type Schema<Output = unknown> = {
  readonly '~standard': { readonly vendor: string; readonly types?: { readonly output: Output } | undefined }
}

type Described = { readonly name: string; readonly title?: string; readonly description?: string }
type Hint = `${'readOnly' | 'destructive' | 'idempotent' | 'openWorld' | 'streaming'}Hint`

export type Tool<Args = JsonObject, Data = JsonObject> = Described & {
  readonly parameters?: Schema<Args>
  readonly outputSchema?: Schema
  readonly annotations?: Partial<Record<Hint, boolean>> & { title?: string }
  readonly _meta?: JsonObject
  readonly timeoutMs?: number
  canAccess?(session: Data | undefined): Awaitable<boolean>
  /** Returns text, a content block, a whole result, or any other JSON value. */
  execute(args: Args, context: Context<Data>): Awaitable<ToolOutput>
}

export type ToolOutput = string | Content | ToolResult | object | number | boolean | null | void
export type ResourceOutput = string | Uint8Array | ResourceBody | ResourceBody[]

export type Resource<Data = JsonObject> = Described & {
  readonly uri: string
  readonly mimeType?: string
  load(session: Data | undefined, context: Context<Data>): Awaitable<ResourceOutput>
}

export type Completion = readonly string[] | { values: readonly string[]; total?: number; hasMore?: boolean }

export type Argument<Data = JsonObject> = {
  readonly name: string
  readonly description?: string
  readonly required?: boolean
  /** The allowed values, which are also offered as completions. */
  readonly enum?: readonly string[]
  complete?(value: string, session: Data | undefined): Awaitable<Completion>
}

export type Completable<Data = JsonObject, Args = readonly Argument<Data>[]> = Described & {
  readonly arguments?: Args
  /** Completes the arguments that have no `complete` of their own. */
  complete?(name: string, value: string, session: Data | undefined): Awaitable<Completion>
}

export type ResourceTemplate<Uri extends string = string, Data = JsonObject> = Completable<Data> & {
  /** One RFC 6570 template, or several that share the loader. */
  readonly uriTemplate: Uri | readonly Uri[]
  readonly mimeType?: string
  load(args: TemplateValues<Uri>, session: Data | undefined, context: Context<Data>): Awaitable<ResourceOutput>
}

export type Prompt<Args extends readonly Argument<never>[] = readonly Argument[], Data = JsonObject> = Completable<
  Data,
  Args
> & {
  load(
    args: PromptValues<Args>,
    session: Data | undefined,
    context: Context<Data>,
  ): Awaitable<string | { messages: Message[] }>
}

type PromptValues<Args extends readonly Argument<never>[]> = {
  [Arg in Args[number] as Arg['name']]: Arg extends { required: true } ? string : string | undefined
}

/** A variable is optional if it is a query parameter, or if only some of the templates have it. */
type TemplateValues<Uri extends string> = string extends Uri
  ? Record<string, string>
  : { [Name in Variables<Uri>]: ValueOf<Uri, Name> }
type ValueOf<Uri, Name> = Uri extends `${infer Path}{?${string}`
  ? ValueOf<Path, Name>
  : Name extends Variables<Uri>
    ? string
    : string | undefined
type Variables<Uri> = Uri extends `${string}{${infer List}}${infer Rest}` ? Names<List> | Variables<Rest> : never
type Names<List extends string> = List extends `${infer First},${infer Rest}`
  ? Names<First> | Names<Rest>
  : List extends `${'+' | '#' | '.' | '/' | '?' | '&'}${infer Name}`
    ? Names<Name>
    : List extends `${infer Name}*`
      ? Name
      : List
