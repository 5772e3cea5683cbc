import { nodeList } from '../../features/cluster/membership/operations.ts'
import { clusterStatus } from '../../features/observability/status/operations.ts'
import type { Operation } from '../../operations/operation.ts'
import { queryRun } from '../../features/clients/query/operations.ts'
import * as resources from '../../features/clients/resources/operations.ts'
import * as servers from '../../features/servers/registry/operations.ts'
import { serverHistory } from '../../features/servers/rollout/operations.ts'
import { promptList, resourceList, toolCall, toolList, toolSearch } from '../../features/clients/tools/operations.ts'
import * as workflows from '../../features/workflows/operations.ts'
import type { Backend } from './backend.ts'
import { stateOver } from './state.ts'
import type { CallOptions, Cluster, ListedTool } from './types.ts'

/** Maps the library's methods to operations. */
export function clusterOver(backend: Backend): Cluster {
  const method =
    (operation: Operation) =>
    (input: object = {}, options?: CallOptions) =>
      backend.call(operation, input, options) as never
  const keyedBy = (key: string) => (operation: Operation) => (subject: string, input?: object, options?: CallOptions) =>
    method(operation)({ ...input, [key]: subject }, options)
  const [byName, byId] = [keyedBy('name'), keyedBy('id')]
  return {
    async callTool(name, args = {}, { timeoutMs, idempotencyKey, signal } = {}) {
      const { result } = await backend.call(toolCall, { name, arguments: args, timeoutMs, idempotencyKey }, { signal })
      return result as never
    },
    async listTools(options) {
      const { tools } = await backend.call(toolList, {}, options)
      return tools.map(({ definition, server }) => ({ ...(definition as ListedTool), server }))
    },
    searchTools: keyedBy('query')(toolSearch),
    query: keyedBy('query')(queryRun),
    resources: {
      list: method(resourceList),
      read: keyedBy('uri')(resources.resourceRead),
      gather: method(resources.resourceGather),
      resolve: byName(resources.resourceResolve),
    },
    prompts: { list: method(promptList), get: byName(resources.promptGet) },
    status: method(clusterStatus),
    nodes: { list: method(nodeList) },
    state: stateOver(backend),
    servers: {
      list: method(servers.serverList),
      show: byName(servers.serverShow),
      add: byName(servers.serverAdd),
      update: byName(servers.serverUpdate),
      remove: byName(servers.serverRemove),
      restart: byName(servers.serverRestart),
      history: byName(serverHistory),
      rollback: byName(servers.serverRollback),
      logs: byName(servers.serverLogs),
    },
    workflows: {
      async apply(name, given, options) {
        const definition = typeof given === 'string' ? given : JSON.stringify(given)
        return backend.call(workflows.workflowApply, { name, definition }, options)
      },
      run: (name, inputs, options) => method(workflows.workflowRun)({ name, inputs, wait: true }, options),
      start: (name, inputs, options) => backend.call(workflows.workflowRun, { name, inputs }, options),
      list: method(workflows.workflowList),
      show: byName(workflows.workflowShow),
      plan: byName(workflows.workflowPlan),
      delete: byName(workflows.workflowDelete),
    },
    runs: {
      list: method(workflows.runList),
      show: byId(workflows.runShow),
      report: byId(workflows.runReport),
      pause: byId(workflows.runPause),
      resume: byId(workflows.runResume),
      cancel: byId(workflows.runCancel),
      retry: byId(workflows.runRetry),
      approve: byId(workflows.runApprove),
      reject: byId(workflows.runReject),
      resolve: byId(workflows.runResolve),
    },
  }
}
