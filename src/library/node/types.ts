/** The public types of `createNode`. */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Cluster } from '../cluster/types.ts'
import type { NodeConfig, ServerEntry } from '../config.ts'
import type { JsonObject, Root } from '../content.ts'
import type { Listenable } from '../emitter.ts'
import type { DefinedServer } from '../server/types.ts'
import type { Authenticate, Awaitable, PingOptions, ServerEvents, Session } from '../session.ts'
import type { Model } from '../../features/clients/query/model.ts'

export type CreateNodeOptions<Data = JsonObject> = {
  /** An object or the path of a file. Default: a single node on 127.0.0.1:6270 with its data in `./data`. */
  readonly config?: NodeConfig | string
  /** Turns authentication on. The result must be JSON; its `id` names the user, and `roles` defaults to `client`. */
  readonly authenticate?: Authenticate<Data>
  /** Decides on each request what a caller can list and call, in addition to its roles. */
  readonly filter?: Filter<Data>
  /** Supplies `${NAME}` references and `QUORATE_*` overrides. Default: `process.env`. */
  readonly env?: Readonly<Record<string, string | undefined>>
  /** The roots of every server that this node runs, unless its mount or its entry sets `roots`. */
  readonly roots?: Roots<Data>
  /** Whether to ask clients for their roots. Default: true. */
  readonly clientRoots?: boolean
  /** Answers this node's queries in place of the `llm` endpoint. */
  readonly model?: Model | undefined
  readonly ping?: PingOptions
  /** Like `quorate start --insecure`. */
  readonly insecure?: boolean
  /** Cancels the start, which otherwise waits until the cluster has a leader. */
  readonly signal?: AbortSignal
}

/** Both members are undefined without authentication. */
export type Caller<Data = JsonObject> = {
  /** What `authenticate` returned. Undefined for a caller with an API key or a token. */
  readonly session: Data | undefined
  readonly principal: { readonly id: string; readonly roles: readonly string[] } | undefined
}

/** Called for each tool, by the server's own name for it, and without `tool` for the server's prompts and resources. */
export type Filter<Data = JsonObject> = (
  request: Caller<Data> & { readonly server: string; readonly tool: string | undefined },
) => boolean

/** `client` passes on each client's roots, and `none` offers no roots. */
export type Roots<Data = JsonObject> =
  | 'client'
  | 'none'
  | RootList
  | ((server: string, caller: Caller<Data>) => Awaitable<RootList>)
/** A string is a URI or a file path. */
type RootList = readonly (Root | string)[]

export type NodeEvents<Data = JsonObject> = ServerEvents<Data> & {
  /** The node has stopped: after `close`, after it left the cluster, or because of `error`. */
  close: { readonly error?: Error | undefined }
}

export type QuorateNode<Data = JsonObject> = Cluster &
  Listenable<NodeEvents<Data>> & {
    readonly id: string
    readonly urls: { readonly http: string; readonly mcp: string }
    /** What other nodes list in `cluster.join`. */
    readonly peerAddress: string
    /** The sessions that were opened through this node. */
    readonly sessions: readonly Session<Data>[]
    /**
     * Serves a server under `name` and follows its changes. Resolves when it can take calls.
     *
     * @example
     * await node.mount('math', server) // its tools become math__NAME on every node
     * await node.mount('git', { command: 'uvx', args: ['mcp-server-git'] })
     */
    mount(name: string, server: Mountable, options?: MountOptions<Data>): Promise<void>
    /** Mounts each server of the block under its own name, or none of them if one fails. */
    mount(block: ServerBlock): Promise<void>
    /** Like `mount`, but serves only what the server offers now. */
    import(name: string, server: Mountable, options?: MountOptions<Data>): Promise<void>
    /** Removes this node's replica once its calls have finished. */
    unmount(name: string): Promise<void>
    /** Tells the servers to ask for their roots again. */
    notifyRootsChanged(): void
    /** Serves the node's HTTP routes, for example `app.use('/quorate', node.handler)`. */
    readonly handler: (request: IncomingMessage, response: ServerResponse) => void
    /** A handler that strips `prefix`. Other paths go to `next`, or get 404. */
    handlerAt(prefix: string): (request: IncomingMessage, response: ServerResponse, next?: () => void) => void
    /** Lets calls finish within `node.drainTimeoutMs`, unless `drain` is false, and releases every handle. */
    close(options?: { readonly drain?: boolean }): Promise<void>
  }

/** A string is the URL of a remote server. The servers of a block are named `NAME-KEY`. */
export type Mountable =
  | DefinedServer
  | SdkServer
  | (() => Awaitable<SdkServer>)
  | ServerEntry
  | ServerBlock
  | string
  | URL
export type ServerBlock = { readonly mcpServers: Readonly<Record<string, ServerEntry>> }

/** An `McpServer` or `Server` from any copy of the official SDK. */
export type SdkServer = { connect(transport: never): Promise<unknown> }

/** Keys of an `mcpServers` entry, such as `priority` or `timeoutMs`, and the server's roots. */
export type MountOptions<Data = JsonObject> = Omit<ServerEntry, 'roots'> & { readonly roots?: Roots<Data> }
