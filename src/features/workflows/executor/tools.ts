/**
 * The workflow engine reaches tools only through the port `Tools`. This file implements it with the node's catalog and
 * call pipeline, so a step's call passes the same routing, circuit breakers and admission as a client's.
 */
import type { Admission } from '../../../mcp/calls/admission.ts'
import type { Call, CallEvent, Outcome, Upstreams } from '../../../mcp/calls/call.ts'
import type { Dispatch } from '../../../mcp/calls/dispatch.ts'
import type { StepFiles } from '../../../mcp/calls/step-files.ts'
import { emptyObject, tasksExtension, type ClientEnvelope } from '../../../mcp/protocol/modern.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { isRepeatable } from '../../../mcp/routing/demand.ts'
import { findTool } from '../../../mcp/routing/name-lookup.ts'
import { builtinServerName } from '../../../model/server/builtin-server.ts'
import { callerKeys } from '../../../model/identity/caller.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { ToolPolicy } from '../../../model/server/configured-server.ts'
import { hasDocument } from '../../../model/server/http-api.ts'
import type { CallId, NodeId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { asJsonText, jsonScalarAt, toJsonText, mayContain } from '../../../std/json/json-text.ts'
import type { AttemptOutcome, StepCall } from '../core/ports.ts'
import { limits } from '../base/limits.ts'
import type { ToolTask } from '../state/records.ts'
import type { CallObserver, PacedTarget, Reservation, RuntimeOptions, ToolCall, Tools } from '../runtime/options.ts'
import { callEndOf, notSent } from '../runtime/outcomes.ts'
import { requiredTools, type RegisteredServers } from './required-tools.ts'
import { progressOf } from './tool-progress.ts'
import { createdTask, followTask, needsTasksExtension, type TaskPorts } from './tool-tasks.ts'
import { unknownTool } from './unknown-tool.ts'

export type ToolsOptions = Pick<RuntimeOptions, 'self' | 'members' | 'isDraining' | 'refusesSteps' | 'clock'> & {
  /** With a context, it also has that caller's listings of personal servers. */
  readonly catalog: (context?: RequestContext) => Catalog
  readonly registered: () => RegisteredServers
  readonly calls: Dispatch
  readonly admission: Admission
  /** This node's servers, without the stages of a call. */
  readonly upstreams: Upstreams
  readonly nextCallId: () => CallId
  /** Whether the server is at a URL, so that every node reaches the same one. */
  readonly isRemote: (server: ServerName) => boolean
  readonly statePolicyOf: Tools['statePolicyOf']
  readonly maskedValues: Tools['maskedValues']
  /** Whether the server publishes the exposed workflows. */
  readonly isWorkflowServer: (server: string) => boolean
}

/** A hosted model works on many requests at once, and a local one queues them. */
const modelRequestsMin = 8

export function makeTools(options: ToolsOptions): Tools {
  const { self, members, isDraining, refusesSteps = isDraining, catalog, calls, admission, nextCallId } = options
  const find = (tool: string): { server: ServerName; own: string } | undefined => findTool(catalog(), tool)

  function toolPolicy(tool: string): ToolPolicy | undefined {
    const entry = find(tool)
    return entry && calls.router.of(entry.server).policy.tools.get(entry.own)
  }

  /** `rest` holds further members of the params. */
  function callOf(
    { tool, timeoutMs, resources }: Pick<StepCall, 'tool' | 'timeoutMs' | 'resources'>,
    rest = '',
  ): Call | null {
    const entry = find(tool)
    if (entry === undefined) return null
    const params = asJsonText(`{"name":${JSON.stringify(entry.own)}${rest}}`)
    const call = { id: nextCallId(), server: entry.server, method: 'tools/call', params, timeoutMs, origin: null }
    return resources === undefined ? call : { ...call, resources }
  }

  /**
   * A node that runs one of the server's fallbacks. The call is sent there, and that node falls back as for any call.
   */
  function nodeOfFallback(call: Call): NodeId | undefined {
    for (const server of calls.router.of(call.server).policy.fallback) {
      const node = calls.choose({ ...call, server }, { isOfRun: true })
      if (!(node instanceof OperatingError)) return node
    }
    return undefined
  }

  async function reserve(step: ToolCall, signal: AbortSignal): Promise<Reservation | Outcome> {
    const call = callOf(step)
    const release =
      call === null ? notListedHere(step) : await admission.reserve({ ...call, context: step.context }, signal)
    return typeof release === 'function' ? { kind: 'reserved', release } : release
  }

  function pacedTarget({ tool, timeoutMs, context, model }: ToolCall): PacedTarget | null {
    if (model !== undefined)
      return { key: 'model', timeoutMs: Infinity, windowMin: modelRequestsMin, callsMax: Infinity, ping: null }
    const server = find(tool)?.server
    if (server === undefined || server === builtinServerName) return null
    const limitMs = timeoutMs ?? toolPolicy(tool)?.timeoutMs ?? calls.router.of(server).policy.timeoutMs
    const ping = { server, method: 'ping', params: emptyObject, timeoutMs: limitMs, origin: null, context }
    return {
      key: `${tool} ${callerKeys.process(context)} ${context.workflow?.hasOwnSession ? context.workflow.run : ''}`,
      timeoutMs: limitMs,
      windowMin: 1,
      callsMax: calls.router.of(server).policy.concurrencyMax,
      async ping(cancelled) {
        const listener = { onEvent: () => undefined, hasCaller: true }
        const outcome = await options.upstreams.call(
          { ...ping, id: nextCallId(), probesProcess: true },
          listener,
          cancelled,
        )
        return callEndOf(outcome)
      },
    }
  }

  /**
   * With `era`, it asks the server to run the call as an MCP task. A task or a polled call has reserved its resources
   * already, so it asks for none.
   */
  function callTool(
    step: ToolCall,
    { argumentsText, cancelled, observer, stepFiles }: Attempt,
    era?: ToolTask['era'],
  ): Promise<Outcome> {
    const { tool, timeoutMs } = step
    const isReserved = step.isPolled || era !== undefined
    const resources = isReserved ? zeroed({ ...toolPolicy(tool)?.resources, ...step.resources }) : step.resources
    const meta = `{"quorate/idempotencyKey":${JSON.stringify(step.idempotencyKey)},"progressToken":1}`
    const task = era === 'legacy' ? `,"task":{"ttl":${timeoutMs ?? limits.toolTaskMs}}` : ''
    const call = callOf({ tool, timeoutMs, resources }, `,"arguments":${argumentsText}${task},"_meta":${meta}`)
    if (call === null) return Promise.resolve(notListedHere(step))
    const onEvent = ({ message }: CallEvent): void => {
      const progress = progressOf(message)
      if (progress !== null) observer.progress(progress)
    }
    const { context, isSealed } = step
    const isBound = isReserved || step.files !== undefined
    const sent = {
      context: isSealed ? { ...context, hasRunSecrets: isSealed } : context,
      ...call,
      ...(isBound && { isBound }),
      ...(stepFiles && calls.router.of(call.server).policy.api && { stepFiles }),
    }
    return calls.callOn(self.node, era === 'modern' ? { ...sent, client: taskClient } : sent, {
      onEvent,
      cancelled,
      left: null,
    })
  }

  /** Starts the step's task unless an earlier attempt did, and holds the step's resources until the task ends. */
  async function callAsTask(
    step: ToolCall,
    server: ServerName,
    era: ToolTask['era'],
    attempt: Attempt,
  ): Promise<Outcome> {
    const { cancelled, observer } = attempt
    const reservation = step.isPolled ? undefined : await reserve(step, cancelled)
    if (reservation !== undefined && reservation.kind !== 'reserved') return reservation
    try {
      let task = step.toolTask ?? null
      if (task === null) {
        if (cancelled.aborted) return { kind: 'cancelled' }
        // This call cannot be cancelled, because only its answer has the id with which the task can be stopped.
        const outcome = await callTool(step, { ...attempt, cancelled: new AbortController().signal }, era)
        task = createdTask(outcome)
        if (task === null) return outcome
        // Only a remote server's task can be followed from another node. A local server's tasks end with their node.
        if (options.isRemote(server)) observer.taskStarted(task)
      }
      const call = {
        server,
        params: toJsonText({ taskId: task.id }),
        origin: null,
        context: step.context,
        continuation: { endpoint: task.endpoint },
        ...(task.era === 'modern' && { client: taskClient }),
      }
      const request: TaskPorts['request'] = (method, timeoutMs, signal) =>
        calls.callOn(
          self.node,
          { ...call, id: nextCallId(), method, timeoutMs },
          { onEvent: () => undefined, cancelled: signal, left: null },
        )
      return await followTask(task, step.timeoutMs, { request, observer, cancelled, clock: options.clock })
    } finally {
      reservation?.release()
    }
  }

  return {
    has: (tool) => find(tool) !== undefined,
    serverOf: (tool) => find(tool)?.server,
    statePolicyOf: options.statePolicyOf,
    isIdempotent: (tool) => isRepeatable(toolPolicy(tool)),
    isReadOnly(tool, caller) {
      const entry = findTool(catalog(caller), tool)
      const hasHint = entry !== undefined && jsonScalarAt(entry.text, 'annotations', 'readOnlyHint') === true
      return hasHint || toolPolicy(tool)?.readOnly === true
    },
    maskedValues: options.maskedValues,
    textBodiesOf(tool, caller) {
      const entry = findTool(catalog(caller), tool)
      // A server that is still starting lists nothing yet.
      const { api } = calls.router.of(entry?.server ?? (tool.split('__')[0] as ServerName)).policy
      if (!hasDocument(api)) return api ? ['body', 'text'] : []
      const format = entry && jsonScalarAt(entry.text, 'inputSchema', 'properties', 'body', 'format')
      return format === 'byte' ? [] : ['body']
    },
    requires: (tool) => requiredTools(tool, catalog().all.tools, options.registered()),
    latencyOf(tool) {
      const entry = find(tool)
      return entry === undefined ? null : calls.router.of(entry.server).latencyOf(entry.own)
    },
    route(action, prefer, mayStay, affinity, isLoneRun) {
      if (action.model !== undefined) return { kind: 'node', target: self }
      const call = callOf(action)
      if (call === null) {
        calls.hurryStart(action.tool.split('__')[0] as ServerName)
        return notSent(unknownTool(catalog(), action.tool))
      }
      if (options.isWorkflowServer(call.server))
        return notSent(
          new OperatingError('bad-request', `"${action.tool}" is a workflow; run it with a "workflow" step`),
        )
      const route = calls.router.of(call.server)
      const run = route.affinity === 'auto' || route.followsRun ? affinity.of(call.server) : undefined
      const planned = { context: affinity.context, ...call }
      const own = calls.choose(planned, { prefer, run, mayStay, isLoneRun, isOfRun: true })
      const mayFallBack = own instanceof OperatingError && !action.until && !action.files
      const node = (mayFallBack ? nodeOfFallback(planned) : undefined) ?? own
      if (node instanceof OperatingError) return notSent(node)
      const member = members().find((each) => each.node === node)
      if (member === undefined || refusesSteps(node))
        return notSent(new OperatingError('draining', `server ${call.server} runs only on draining nodes`))
      if (run !== undefined && prefer === undefined && node === own) affinity.used(call.server, node)
      return { kind: 'node', target: { node, generation: member.generation }, server: call.server }
    },
    track(node, step) {
      const call = node === self.node ? null : callOf(step)
      const end = call && calls.track(node, call)
      return (outcome) => end?.(toCallOutcome(outcome))
    },
    hasResponsiveReplica(step, run) {
      const call = step.isPolled ? null : callOf(step)
      return call !== null && calls.hasResponsiveReplica({ ...call, context: step.context }, run)
    },
    pacedTarget,
    reserve,
    async call(step, argumentsText, cancelled, observer, stepFiles) {
      const entry = findTool(catalog(step.context), step.tool)
      if (entry === undefined) return notListedHere(step)
      const attempt = { argumentsText, cancelled, observer, stepFiles }
      const { text } = entry
      const isTask = mayContain(text, '"taskSupport"') && jsonScalarAt(text, 'execution', 'taskSupport') === 'required'
      if (step.toolTask !== undefined) return callAsTask(step, entry.server, step.toolTask.era, attempt)
      const outcome = await (isTask ? callAsTask(step, entry.server, 'legacy', attempt) : callTool(step, attempt))
      return needsTasksExtension(outcome) ? callAsTask(step, entry.server, 'modern', attempt) : outcome
    },
  }
}

type Attempt = {
  readonly argumentsText: string
  readonly cancelled: AbortSignal
  readonly observer: CallObserver
  readonly stepFiles: StepFiles | undefined
}

/** Declared only to a server that demands it, because a stateless envelope changes how other servers are reached. */
const taskClient: ClientEnvelope = { capabilities: toJsonText({ extensions: { [tasksExtension]: {} } }) }

function zeroed(amounts: Record<string, number>): Record<string, number> {
  return Object.fromEntries(Object.keys(amounts).map((name) => [name, 0]))
}

function notListedHere({ tool }: StepCall): Outcome {
  return { kind: 'not-sent', error: new OperatingError('not-here', `the chosen node does not list the tool "${tool}"`) }
}

/** Translates an attempt's outcome into the form that load balancing and the circuit breakers read. */
function toCallOutcome(outcome: AttemptOutcome | null): Outcome {
  if (outcome === null) return { kind: 'cancelled' }
  if ('rpcCode' in outcome) return { kind: 'error', error: toJsonText({ code: outcome.rpcCode }) }
  if (outcome.kind === 'result' || outcome.kind === 'error') return { kind: 'result', result: asJsonText('{}') }
  const { message } = outcome.error
  if (outcome.kind !== 'not-sent') {
    const details = outcome.kind === 'unknown' ? { limit: outcome.limit, httpStatus: outcome.httpStatus } : {}
    return { kind: 'unknown', error: new OperatingError('outcome-unknown', message, { details }) }
  }
  // A step that is held for approval has not been refused by its server.
  const code =
    outcome.cause === 'unavailable' && outcome.error.code !== 'approval-pending' ? 'server-unavailable' : 'overloaded'
  return { kind: 'not-sent', error: new OperatingError(code, message) }
}
