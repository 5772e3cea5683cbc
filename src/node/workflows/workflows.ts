/** Wires workflows into a node. The engine loads on first use, so a cluster without workflows does not pay for it. */
import { handleAuthoring } from '../../features/workflows/service/authoring/handlers.ts'
import { registerRunBlobs } from '../../features/workflows/runtime/run-blobs.ts'
import { serveWorkflowRpc } from '../../features/workflows/runtime/messages.ts'
import { registerFileBlobs } from '../../features/workflows/runtime/files/file-blobs.ts'
import { handleWorkflowFiles } from '../../features/workflows/service/files/handlers.ts'
import { handleWorkflows } from '../../features/workflows/handlers.ts'
import { workflowRun, workflowStartable } from '../../features/workflows/api/operations.ts'
import type { WorkflowServices } from '../../features/workflows/service/index.ts'
import { workflowState } from '../../features/workflows/state/module.ts'
import { publishWorkflowEvents, workflowMetrics } from '../../features/workflows/telemetry.ts'
import { OperatingError } from '../../model/operating-error.ts'
import type { Parts } from '../parts.ts'
import type { WorkflowEngine } from './workflow-engine.ts'
import { wireStepModel } from './workflow-model.ts'
import { wireWebhooks } from './webhooks.ts'

/** Returns the function that loads the engine. */
export function wireWorkflows(
  parts: Parts<
    | 'blobs'
    | 'consensus'
    | 'cluster'
    | 'catalog'
    | 'storedCredentials'
    | 'storedLimits'
    | 'isLeader'
    | 'listingLoader'
    | 'nextCallId'
    | 'traffic'
    | 'drainingMembers'
    | 'events'
    | 'metrics'
    | 'tracer'
    | 'operations'
    | 'access'
    | 'draining'
    | 'servers'
    | 'peers'
    | 'selfChecks'
    | 'calls'
    | 'policies'
    | 'model'
    | 'reloader'
    | 'settings'
    | 'trust'
  >,
): () => Promise<WorkflowServices> {
  const { cluster, operations, peers, metrics, events, stops, clock, log } = parts
  const state = cluster.module(workflowState)
  const committed = workflowMetrics(metrics, state.tables, clock)
  const askModel = wireStepModel(parts)
  let loading: Promise<WorkflowEngine> | undefined
  let stopEngine: (() => void) | undefined
  const loadEngine = (): Promise<WorkflowEngine> =>
    (loading ??= Promise.all([import('./workflow-engine.ts'), parts.trust.load()]).then(
      ([{ startWorkflowEngine }, trust]) => {
        if (stops.isRunning) throw new OperatingError('stopped', 'this node is stopping', { retry: 'elsewhere' })
        const engine = startWorkflowEngine(parts, { state, committed, askModel }, trust)
        stopEngine = engine.stop
        return engine
      },
    ))
  const load = async (): Promise<WorkflowServices> => (await loadEngine()).services
  function loadIfUsed(): void {
    if (loading !== undefined || state.tables.definitions.size === 0) return
    load().catch((error: unknown) => stops.isRunning || log.error('workflow-engine-failed', { error }))
  }

  handleWorkflows(operations, state, load, async () => (await loadEngine()).starts)
  operations.register(workflowStartable, async (input, { request, timeoutMs }) => {
    await state.barrier(timeoutMs)
    return state.tables.workflows.size === 0 ? { workflows: [] } : (await loadEngine()).listStartable(input, request)
  })
  parts.access.openToEveryRole(workflowStartable, (request) => parts.access.mayInvoke(request, workflowRun))
  parts.policies.startRunsWith(async (call) => (await loadEngine()).starts.serve(call))
  handleAuthoring(operations, state, load)
  handleWorkflowFiles({ operations, rpc: peers.rpc }, state, load)
  wireWebhooks(parts, load)
  serveWorkflowRpc(peers.rpc, async () => (await load()).runtime)
  stops.add('run-blobs', registerRunBlobs(parts.blobs, state))
  stops.add('run-files', registerFileBlobs(parts.blobs, state))
  stops.add('workflow-events', publishWorkflowEvents(state, events, parts))
  stops.add('workflows', () => stopEngine?.())
  state.watch(loadIfUsed)
  loadIfUsed()
  return load
}
