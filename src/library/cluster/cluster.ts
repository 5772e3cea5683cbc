/** The methods that a node, a context and `connect` share. The operations behind them load on first use. */
import type { Operation } from '../../operations/operation.ts'
import type { Backend } from './backend.ts'
import type * as declared from './operations.ts'
import type { CallOptions, Cluster, ListedTool, State } from './types.ts'

type Operations = typeof declared
type Name = { [Key in keyof Operations]: Operations[Key] extends Operation ? Key : never }[keyof Operations]

let loaded: Operations | undefined

/** After this has resolved, a method calls its backend synchronously, without waiting for an import. */
export async function loadOperations(): Promise<Operations> {
  return (loaded ??= await import('./operations.ts'))
}

/** Maps the library's methods to operations. */
export function clusterOver(backend: Backend): Cluster {
  const method =
    (name: Name) =>
    async (input: object = {}, options?: CallOptions): Promise<never> => {
      const operation: Operation = (loaded ?? (await loadOperations()))[name]
      return (await backend.call(operation, input, options)) as never
    }
  const state =
    (name: keyof State) =>
    async (...args: unknown[]): Promise<never> =>
      (await Reflect.apply((loaded ?? (await loadOperations())).stateOver(backend)[name], undefined, args)) as never
  const keyedBy = (key: string) => (name: Name) => (subject: string, input?: object, options?: CallOptions) =>
    method(name)({ ...input, [key]: subject }, options)
  const byName = keyedBy('name')
  const byId = keyedBy('id')
  return {
    async callTool(name, args = {}, { timeoutMs, idempotencyKey, signal } = {}) {
      const { result } = await backend.call(
        (loaded ?? (await loadOperations())).toolCall,
        { name, arguments: args, timeoutMs, idempotencyKey },
        { signal },
      )
      return result as never
    },
    async listTools(options) {
      const { tools } = await backend.call((loaded ?? (await loadOperations())).toolList, {}, options)
      return tools.map(({ definition, server }) => ({ ...(definition as ListedTool), server }))
    },
    searchTools: keyedBy('query')('toolSearch'),
    query: keyedBy('query')('queryRun'),
    resources: {
      list: method('resourceList'),
      read: keyedBy('uri')('resourceRead'),
      gather: method('resourceGather'),
      resolve: byName('resourceResolve'),
    },
    prompts: { list: method('promptList'), get: byName('promptGet') },
    status: method('clusterStatus'),
    nodes: { list: method('nodeList') },
    state: {
      get: state('get'),
      entry: state('entry'),
      set: state('set'),
      delete: state('delete'),
      list: state('list'),
      subscribe: state('subscribe'),
    },
    servers: {
      list: method('serverList'),
      show: byName('serverShow'),
      add: byName('serverAdd'),
      update: byName('serverUpdate'),
      remove: byName('serverRemove'),
      restart: byName('serverRestart'),
      history: byName('serverHistory'),
      rollback: byName('serverRollback'),
      allow: byName('serverAllow'),
      logs: byName('serverLogs'),
    },
    workflows: {
      async apply(name, given, { confirm, ...options } = {}) {
        const definition = typeof given === 'string' ? given : JSON.stringify(given)
        return backend.call((loaded ?? (await loadOperations())).workflowApply, { name, definition, confirm }, options)
      },
      run: (name, inputs, options) => method('workflowRun')({ name, inputs, wait: true }, options),
      start: async (name, inputs, options) =>
        backend.call((loaded ?? (await loadOperations())).workflowRun, { name, inputs }, options),
      list: method('workflowList'),
      show: byName('workflowShow'),
      plan: byName('workflowPlan'),
      delete: byName('workflowDelete'),
      history: byName('workflowHistory'),
      rollback: byName('workflowRollback'),
      memory: byName('workflowMemory'),
      forget: byName('workflowForget'),
    },
    runs: {
      list: method('runList'),
      show: byId('runShow'),
      wait: async (id, options) => (loaded ?? (await loadOperations())).waitForRun(backend, id, options),
      step: (id, step, options) => method('runStep')({ id, step }, options),
      signal: byId('runSignal'),
      report: byId('runReport'),
      pause: byId('runPause'),
      resume: byId('runResume'),
      cancel: byId('runCancel'),
      retry: byId('runRetry'),
      approve: byId('runApprove'),
      reject: byId('runReject'),
      resolve: byId('runResolve'),
    },
  }
}
