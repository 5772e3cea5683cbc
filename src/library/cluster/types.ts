/** The typed operations that a node, a tool's context and `connect` all offer. */
import type { z } from 'zod'
import type * as membership from '../../features/cluster/membership/operations.ts'
import type * as monitoring from '../../features/observability/status/operations.ts'
import type { Result } from '../../operations/operation.ts'
import type { queryRun } from '../../features/clients/query/operations.ts'
import type * as resources from '../../features/clients/resources/operations.ts'
import type * as tools from '../../features/clients/tools/operations.ts'
import type * as servers from '../../features/servers/management/operations.ts'
import type { serverHistory } from '../../features/servers/rollout/operations.ts'
import type { workflowHistory, workflowRollback } from '../../features/workflows/service/authoring/operations.ts'
import type * as workflows from '../../features/workflows/api/operations.ts'
import type { definitionSchema } from '../../features/workflows/definition/schema.ts'
import type { ServerEntry } from '../config.ts'
import type { JsonObject, ToolResult } from '../content.ts'
import type { workflowForget, workflowMemory } from '../../features/workflows/service/memory/operations.ts'

/** Failures reject with a `QuorateError`. */
export type Cluster = {
  /**
   * Calls a tool by its public name. A tool's own failure is a result with `isError`.
   *
   * @example
   * // If the program repeats this after a crash, the order is still placed once.
   * const result = await cluster.callTool('shop__order', { item: 'tea' }, { idempotencyKey: 'order-1041' })
   * if (result.isError) console.error(result.content)
   */
  callTool<Structured = JsonObject>(name: string, args?: object, options?: CallOptions): Promise<ToolResult<Structured>>
  listTools(options?: CallOptions): Promise<ListedTool[]>
  readonly searchTools: KeyedMethod<typeof tools.toolSearch, 'query'>
  readonly query: KeyedMethod<typeof queryRun, 'query'>
  readonly resources: {
    readonly list: Method<typeof tools.resourceList>
    readonly read: KeyedMethod<typeof resources.resourceRead, 'uri'>
    readonly gather: Method<typeof resources.resourceGather>
    readonly resolve: KeyedMethod<typeof resources.resourceResolve>
  }
  readonly prompts: {
    readonly list: Method<typeof tools.promptList>
    readonly get: KeyedMethod<typeof resources.promptGet>
  }
  readonly status: Method<typeof monitoring.clusterStatus>
  readonly nodes: { readonly list: Method<typeof membership.nodeList> }
  readonly state: State
  readonly servers: {
    readonly list: Method<typeof servers.serverList>
    readonly show: KeyedMethod<typeof servers.serverShow>
    add(name: string, entry: ServerEntry, options?: CallOptions): Output<typeof servers.serverAdd>
    readonly update: KeyedMethod<typeof servers.serverUpdate>
    readonly remove: KeyedMethod<typeof servers.serverRemove>
    readonly restart: KeyedMethod<typeof servers.serverRestart>
    readonly history: KeyedMethod<typeof serverHistory>
    readonly rollback: KeyedMethod<typeof servers.serverRollback>
    readonly allow: KeyedMethod<typeof servers.serverAllow>
    readonly logs: KeyedMethod<typeof servers.serverLogs>
  }
  readonly workflows: {
    /** `definition` is an object, or YAML or JSON text. Declare it as a `WorkflowDefinition` to have it checked. */
    apply(
      name: string,
      definition: string | WorkflowDefinition | object,
      options?: CallOptions & {
        /** Go ahead although items that the workflow has handled can be handled again. */
        readonly confirm?: boolean | undefined
      },
    ): Output<typeof workflows.workflowApply>
    /**
     * Resolves when the run ends, pauses or needs an approval.
     *
     * @example
     * await cluster.workflows.apply('sum', { steps: { add: { tool: 'math__add', arguments: { a: 1, b: 2 } } } })
     * const run = await cluster.workflows.run('sum')
     * console.log(run.status)
     */
    run(name: string, inputs?: unknown, options?: CallOptions): Output<typeof workflows.runShow>
    /** Resolves as soon as the run is stored. */
    start(name: string, inputs?: unknown, options?: CallOptions): Output<typeof workflows.workflowRun>
    readonly list: Method<typeof workflows.workflowList>
    readonly show: KeyedMethod<typeof workflows.workflowShow>
    readonly plan: KeyedMethod<typeof workflows.workflowPlan>
    readonly delete: KeyedMethod<typeof workflows.workflowDelete>
    readonly history: KeyedMethod<typeof workflowHistory>
    readonly rollback: KeyedMethod<typeof workflowRollback>
    readonly memory: KeyedMethod<typeof workflowMemory>
    readonly forget: KeyedMethod<typeof workflowForget>
  }
  readonly runs: {
    readonly list: Method<typeof workflows.runList>
    readonly show: KeyedMethod<typeof workflows.runShow>
    /**
     * Resolves when the run has ended, also if it has failed. Giving up the wait leaves the run going.
     *
     * @example
     * const { id } = await cluster.workflows.start('report', { city: 'Oslo' })
     * const { status } = await cluster.runs.wait(id, { timeoutMs: 60_000 })
     */
    wait(id: string, options?: WaitOptions): Output<typeof workflows.runShow>
    /** One step or item, such as `each[2].save`, with its whole result. */
    step(id: string, step: string, options?: CallOptions): Output<typeof workflows.runStep>
    readonly signal: KeyedMethod<typeof workflows.runSignal>
    readonly report: KeyedMethod<typeof workflows.runReport>
    readonly pause: KeyedMethod<typeof workflows.runPause>
    readonly resume: KeyedMethod<typeof workflows.runResume>
    readonly cancel: KeyedMethod<typeof workflows.runCancel>
    readonly retry: KeyedMethod<typeof workflows.runRetry>
    readonly approve: KeyedMethod<typeof workflows.runApprove>
    readonly reject: KeyedMethod<typeof workflows.runReject>
    readonly resolve: KeyedMethod<typeof workflows.runResolve>
  }
}

/** A workflow as its file has it. `apply` supplies the name. */
export type WorkflowDefinition = Omit<z.input<typeof definitionSchema>, 'name'> & { name?: string }

export type CallOptions = {
  readonly signal?: AbortSignal | undefined
  /** Calls with the same key take effect once. */
  readonly idempotencyKey?: string | undefined
  /** The timeout of a tool call. For other operations, how long to wait for a quorum (default: 5000). */
  readonly timeoutMs?: number | undefined
}

export type WaitOptions = {
  /** With `blocked`, it also resolves when the run or a child run is paused, or waits for an approval or a signal. */
  readonly until?: 'finished' | 'blocked' | undefined
  /** Rejects with `timeout` after this time. Default: no limit. */
  readonly timeoutMs?: number | undefined
  readonly signal?: AbortSignal | undefined
}

export type ListedTool = JsonObject & { name: string; server: string; description?: string; inputSchema: JsonObject }

/** The replicated key-value store. `Value` is the caller's assertion and is not checked. */
export type State = {
  get<Value = unknown>(key: string, options?: CallOptions): Promise<Value | undefined>
  /** Also returns the revision, for a conditional write. */
  entry<Value = unknown>(key: string, options?: CallOptions): Promise<StateEntry<Value> | undefined>
  /**
   * Stores a JSON value. With `ifRevision`, it rejects if somebody else has changed the key since.
   *
   * @example
   * const counter = await cluster.state.entry<number>('visits')
   * await cluster.state.set('visits', (counter?.value ?? 0) + 1, { ifRevision: counter?.revision ?? 0 })
   */
  set(key: string, value: unknown, options?: WriteOptions): Promise<{ readonly revision: number }>
  /** Resolves to whether the key existed. */
  delete(key: string, options?: WriteOptions): Promise<boolean>
  list<Value = unknown>(prefix?: string, options?: CallOptions): Promise<StateEntry<Value>[]>
  /**
   * Once this resolves, the listener receives each change in order. `*` matches any characters.
   *
   * @example
   * const unsubscribe = await cluster.state.subscribe('jobs:*', ({ key, newValue }) => console.log(key, newValue))
   * unsubscribe()
   */
  subscribe<Value = unknown>(
    pattern: string,
    listener: (change: StateChange<Value>) => unknown,
    options?: { readonly onError?: (error: Error) => void },
  ): Promise<() => void>
}

/** `ifRevision: 0` means that the key must not exist. */
export type WriteOptions = CallOptions & { readonly ifRevision?: number | undefined }
export type StateEntry<Value = unknown> = { readonly key: string; readonly value: Value; readonly revision: number }

export type StateChange<Value = unknown> = {
  readonly key: string
  /** Undefined if the key was created. */
  readonly oldValue: Value | undefined
  /** Undefined if the key was deleted. */
  readonly newValue: Value | undefined
  readonly revision: number
}

export type RemoteCluster = Cluster & { close(): Promise<void> }

export type ConnectOptions = {
  /** An API key or JWT. */
  readonly apiKey?: string | undefined
  /** PEM certificates to trust instead of the default authorities. */
  readonly ca?: string | undefined
  readonly headers?: Readonly<Record<string, string>> | undefined
}

type Declared = { readonly input: z.ZodType; readonly output: z.ZodType }
type Output<Op extends Declared> = Promise<Result<Op['output']>>
type Parameters<Input> =
  Record<string, never> extends Input ? [input?: Input, options?: CallOptions] : [input: Input, options?: CallOptions]

export type Method<Op extends Declared> = (...parameters: Parameters<z.input<Op['input']>>) => Output<Op>

/** The subject of the operation comes first, then its other fields. */
export type KeyedMethod<Op extends Declared, Key extends string = 'name' | 'id'> = (
  subject: string,
  ...parameters: Parameters<Omit<z.input<Op['input']>, Key>>
) => Output<Op>
