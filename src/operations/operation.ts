import type { z } from 'zod'
import type { Call, CallOrigin, Flow } from '../mcp/calls/call.ts'
import type { JsonText } from '../std/json/json-text.ts'
import type { RequestContext } from '../model/identity/principal.ts'
import type { RawJson } from './raw-json.ts'
import type { ByteStream, EventStream } from './streams.ts'
import type { Proposal } from '../model/cluster/proposal.ts'
import type { CallEffect } from '../model/call-effect.ts'

/**
 * The declaration of one thing that a user can ask a node to do. HTTP routes, OpenAPI, built-in MCP tools, the typed
 * client and authorization all derive from it. It holds no handler, so clients can import it without the feature behind
 * it.
 *
 * The input is one flat object. Over HTTP, a field named in `path` travels in the path. The other fields travel in the
 * query for GET and DELETE, and in a JSON body otherwise. `query`, `headers` and `body` override this.
 */
export type Operation<Input extends z.ZodType = z.ZodType, Output extends z.ZodType = z.ZodType> = {
  /** `noun.verb`, as in the CLI. */
  readonly name: string
  readonly summary: string
  readonly description?: string
  readonly method: 'GET' | 'PUT' | 'POST' | 'PATCH' | 'DELETE'
  /** For example `/v1/servers/{name}`. */
  readonly path: string
  /** An object schema. Query values are converted to the numbers, booleans and arrays that it expects. */
  readonly input: Input
  /**
   * A JSON schema, `eventStream` or `byteStream`. It types and documents the result, and is not checked at run time.
   */
  readonly output: Output
  readonly permission: Permission
  /** No pattern of a role grants it, because its caller could give itself or others more than its role has. */
  readonly needsPermissionItself?: true
  /** Whether it can change anything. Clients never repeat such a request after an unknown outcome. */
  readonly mutates: boolean
  /**
   * `calls`: the operation is free, and the calls that it makes count against rate limits and scope its idempotency
   * key. Default: the operation counts once, and its calls are marked `isMediated`.
   */
  readonly charge?: 'calls'
  /**
   * The input field that names an entry of the catalog. A name that the caller's role forbids is denied, even if it is
   * unknown. With `isConcealed`, the caller gets `not-found` instead.
   */
  readonly entry?: {
    readonly list: 'tools' | 'prompts' | 'resources'
    readonly field: string
    readonly isConcealed?: true
  }
  /**
   * Acts on objects that belong to a principal; see `OperationRegistry.defineOwners`. `field` holds the object's id.
   * A list has no `field`, and filters by `context.isVisible`.
   */
  readonly owned?: { readonly kind: string; readonly field?: string }
  /**
   * Its result depends on the caller's catalog, so the caller's listings of personal servers are fetched first. With
   * `namedIn`, only the tools that this input field names need to be current. The caller's own processes are asked for
   * their tools, or for these `lists`.
   */
  readonly readsCatalog?:
    | true
    | {
        readonly namedIn?: string
        readonly lists?: readonly ('tools' | 'prompts' | 'resources' | 'resourceTemplates')[]
      }
  /** Where it takes and shows principals. See `features/security/people/names.ts`. */
  readonly principals?: {
    /**
     * The input field that may hold a bare name. The handler gets the id, or `key:NAME` if nobody has the name. A
     * pattern stays.
     */
    readonly field?: string
    /** The handler gets a name that nobody has as it was given. */
    readonly keepsUnknown?: true
    /** The ids in a result. It gains their `names`, which its schema declares with `namesOutput`. */
    shownIn?(this: void, output: View<Output>): readonly (string | null | undefined)[]
  }
  /**
   * Describes the change that a request would make. Whatever that change would break is added to the result's
   * `warnings`; see `features/consequences/`.
   */
  proposes?(this: void, input: z.output<Input>): Proposal
  readonly audit?: AuditRule
  /**
   * Marks client work, which a drained node refuses. With `wait`, a drain also waits for it to finish. Operator
   * requests leave this out, so that they work on a drained node.
   */
  readonly drain?: 'wait' | 'refuse'
  /** A mutation that does not go through Raft, and so need not wait for a restarted node to catch up. */
  readonly worksWithoutLeader?: true
  /**
   * Also offers it as a built-in MCP tool when `mcp.builtinTools` is at least `tier`. A planning tool also needs
   * `mcp.planningTools`.
   */
  readonly tool?: { readonly name: string; readonly tier: 'read' | 'all'; readonly isPlanning?: true }
  /** Whether the handler honours `context.idempotencyKey`. Otherwise a request with a key is refused. */
  readonly idempotencyKey?: boolean
  /**
   * Ends the HTTP request after `context.timeoutMs`: with `outcome-unknown` if it mutates, otherwise with `timeout`.
   */
  readonly deadline?: boolean
  /** How long the node may work on this input besides its timeout. A client waits that much longer. */
  workMs?(this: void, input: Readonly<Record<string, unknown>>): number
  /** With `Accept: text/event-stream`, the response is a stream of `progress` events that ends with `result`. */
  readonly reportsProgress?: boolean
  /** The HTTP status of a success. Default: 200. */
  readonly status?: number
  /** Overrides `status` for one result. */
  statusOf?(output: View<Output>, input: z.output<Input>): number
  /** Whether the HTTP response to one result has no body. */
  isEmpty?(output: View<Output>): boolean
  /** HEAD on its path gets 200, and invokes nothing. */
  readonly answersHead?: true
  /** An error status that `statusOf` may give to a result. The API's description lists it. */
  readonly failingStatus?: number
  /** Sends the result, which must be a string, with this content type instead of as JSON. */
  readonly contentType?: string
  /** Fields of a PUT, POST or PATCH that travel in the query. */
  readonly query?: readonly string[]
  /** Fields that travel in headers, as field name to header name. */
  readonly headers?: Readonly<Record<string, string>>
  /**
   * The field that is the whole body. `text` passes it as an unparsed string, for example YAML; `bytes` as a
   * `byteUpload`; and `raw` as a `rawRequest`, together with the headers.
   */
  readonly body?: { readonly field: string; readonly format: 'json' | 'text' | 'bytes' | 'raw' }
  /** Body fields, declared with `rawJson`, that reach the handler byte for byte. */
  readonly rawFields?: readonly string[]
  /**
   * Its input and output carry users' values. In those, a number that a double would change is parsed as an
   * ExactNumber.
   */
  readonly exactNumbers?: boolean
  /** Refuses an empty body, which otherwise counts as `{}`. */
  readonly bodyRequired?: boolean
  /** Ignores the query, which probes and scrapers often add. Otherwise an unknown parameter is an error. */
  readonly ignoresQuery?: boolean
  /** Default: 4 MiB. */
  readonly bodyBytesMax?: number
  /** Where two operations share a method and path, this one serves the requests that have this query parameter. */
  readonly selectedBy?: string
}

/** How an operation appears in the audit log. Denials are always recorded. */
export type AuditRule = {
  /** Whether it gets a record of its own. Default: if it mutates. */
  readonly isRecorded?: boolean
  /** Lets it run while the log is unwritable and `audit.onFailure` is `block`, because it can repair that. */
  readonly isNeverBlocked?: true
  /** Its input may hold secrets under any name, so `audit.arguments` does not record it when it is called as a tool. */
  readonly hidesArguments?: true
  /**
   * Overrides fields of the record. By default the target is the input's name, key or id. `output` is absent after a
   * failure.
   */
  fields?(input: Readonly<Record<string, unknown>>, output: unknown): AuditFields
}

export type AuditFields = { readonly target?: unknown; readonly run?: unknown; readonly roles?: unknown }

type Declaration<Input extends z.ZodType, Output extends z.ZodType> = Omit<
  Operation<Input, Output>,
  'input' | 'output'
> & {
  readonly input: Input | (() => Input)
  readonly output: Output | (() => Output)
}

/**
 * A node uses few of its operations, and the schemas of all would take megabytes. So give each schema as a function,
 * which is called on first use. For the same reason, put a large schema that several operations share in `z.lazy`.
 */
export function defineOperation<Input extends z.ZodType, Output extends z.ZodType>(
  declaration: Declaration<Input, Output>,
): Operation<Input, Output> {
  let { input, output } = declaration
  return {
    ...declaration,
    get input() {
      return typeof input === 'function' ? (input = input()) : input
    },
    get output() {
      return typeof output === 'function' ? (output = output()) : output
    },
  }
}

/**
 * - `public`: needs no credential.
 * - `discover`: lists tools, resources and prompts.
 * - `use`: calls tools and runs workflows.
 * - `read`: inspects the cluster and its data.
 * - `operate`: changes data, servers and workflows, and drains nodes.
 * - `admin`: changes membership and access, or reveals secrets.
 */
export type Permission = 'public' | 'discover' | 'use' | 'read' | 'operate' | 'admin'

export const rolePermissions: Readonly<Record<'admin' | 'operator' | 'viewer' | 'client', readonly Permission[]>> = {
  admin: ['public', 'discover', 'use', 'read', 'operate', 'admin'],
  operator: ['public', 'discover', 'use', 'read', 'operate'],
  viewer: ['public', 'discover', 'read'],
  client: ['public', 'discover', 'use'],
}

export type OperationContext = {
  /** Plain JSON: pass it on to calls that are made on behalf of this request. */
  readonly request: RequestContext
  readonly via: 'http' | 'mcp' | 'library'
  /** Aborted when the caller disconnects or cancels. */
  readonly signal: AbortSignal
  /** How long to wait for the cluster in a proposal or a linearizable read. */
  readonly timeoutMs: number
  readonly idempotencyKey: string | null
  /** Does nothing if the caller cannot receive progress. */
  readonly progress: (update: Progress) => void
  readonly mcp?: McpCaller | undefined
  /** Set if the caller has asked where its tool call goes. */
  readonly onRoute?: ((route: readonly string[]) => void) | undefined
  /** Set for a list of owned objects if the caller may see only some of them. */
  readonly isVisible?: ((id: string) => boolean) | undefined
}

/** The client that invoked the operation as a built-in tool. */
export type McpCaller = {
  readonly origin: CallOrigin | null
  readonly capabilities: Readonly<Record<string, unknown>>
  readonly progressToken: JsonText | undefined
  /**
   * From the call's `_meta`. Dispatch has already deduplicated the call, unless it is a workflow step or delegates its
   * key.
   */
  readonly idempotencyKey: string | undefined
  readonly delegatesKey?: true | undefined
  /** What a call on behalf of a stateless client carries in place of a session. */
  readonly stateless:
    | {
        readonly call: Pick<Call, 'client' | 'continuation'>
        readonly params: Readonly<Record<string, JsonText | undefined>>
      }
    | undefined
  /** Reports the effect of the call that `call_tool` has made, if a stage has replaced its result. */
  keepEffect?(effect: CallEffect): void
  /** False while the client is disconnected. */
  isAttached(): boolean
  /** Passes a server's notification or request on to the client. */
  deliver(message: JsonText, flow: Flow): void
  /** Sends the client a request and returns its result. */
  request(method: string, params: object, signal: AbortSignal): Promise<JsonText>
}

export type Progress = { readonly progress: number; readonly total?: number; readonly message?: string }

export const timeoutDefaultMs = 5000

/** What a handler returns for a schema: its type, deeply read-only. */
export type View<Schema extends z.ZodType> = Frozen<z.output<Schema>, RawJson>

/** What a client receives for a schema: raw JSON is parsed. */
export type Result<Schema extends z.ZodType> = Frozen<z.output<Schema>, unknown>

type Frozen<T, Raw> = T extends RawJson
  ? Raw
  : T extends string | number | EventStream | ByteStream
    ? T
    : T extends readonly (infer Item)[]
      ? readonly Frozen<Item, Raw>[]
      : T extends object
        ? { readonly [Key in keyof T]: Frozen<T[Key], Raw> }
        : T
