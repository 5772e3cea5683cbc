/** The public types of `connectServers`. */
import type { ListedTool } from '../cluster/types.ts'
import type { ServerEntry } from '../config.ts'
import type { ElicitationRequest, ElicitationResult, JsonObject, Message, ResourceBody } from '../content.ts'
import type { SamplingRequest, SamplingResult, ToolResult } from '../content.ts'
import type { Listenable } from '../emitter.ts'
import type { Roots } from '../node/types.ts'
import type { Logger } from '../server/types.ts'
import type { Awaitable } from '../session.ts'

export type ConnectServersOptions = {
  readonly mcpServers: Readonly<Record<string, ServerEntry>>
  /** When a name gets its server's prefix. Default: `always`. */
  readonly naming?: 'always' | 'conditional' | 'never'
  /** With false, a server that fails to start is retried in the background. Default: true. */
  readonly failFast?: boolean
  /** Supplies `${NAME}` references. Default: `process.env`. */
  readonly env?: Readonly<Record<string, string | undefined>>
  readonly logger?: Logger
  /** Each of these three answers the servers' requests, and declares that capability. */
  readonly sample?: (request: SamplingRequest) => Awaitable<SamplingResult>
  readonly elicit?: (request: ElicitationRequest) => Awaitable<ElicitationResult>
  readonly roots?: Roots
}

/** Several servers behind one proxy. */
export type ProxiedServers = Pick<ConnectServersOptions, 'mcpServers' | 'naming'>

export type ServersCallOptions = {
  readonly signal?: AbortSignal | undefined
  /** Default: the server's `timeoutMs`. */
  readonly timeoutMs?: number | undefined
  readonly onProgress?: (progress: { progress: number; total?: number; message?: string }) => void
}

type Listed<Key extends string> = JsonObject & Record<Key | 'server', string>

/**
 * One client for many servers. Failures reject with a `QuorateError`; a tool's own failure is a result with `isError`.
 */
export type ServersClient = Listenable<{ listChanged: { readonly list: 'tools' | 'resources' | 'prompts' } }> & {
  readonly servers: readonly { name: string; status: 'starting' | 'ready' | 'failed'; reason: string }[]
  listTools(): Promise<ListedTool[]>
  listResources(): Promise<Listed<'uri' | 'name'>[]>
  listResourceTemplates(): Promise<Listed<'uriTemplate' | 'name'>[]>
  listPrompts(): Promise<Listed<'name'>[]>
  callTool<Structured = JsonObject>(
    name: string,
    args?: object,
    options?: ServersCallOptions,
  ): Promise<ToolResult<Structured>>
  readResource(uri: string, options?: ServersCallOptions): Promise<{ contents: (ResourceBody & { uri: string })[] }>
  getPrompt(
    name: string,
    args?: Record<string, string>,
    options?: ServersCallOptions,
  ): Promise<{ description?: string; messages: Message[] }>
  /** Ends the calls in flight, the connections and the processes. */
  close(): Promise<void>
}
