/**
 * Applies the policies on `workflows__NAME` to the ways of starting that workflow other than its tool.
 *
 * The operation `workflow.run` sends a stand-in call through the pipeline, so it is denied, checked, held and audited
 * as a call of the tool would be. The stage that follows the policies starts the run. A `workflow` step and a trigger
 * start their runs within one decision of the engine and cannot wait, so any policy that applies to them denies.
 *
 * The policies on `quorate__execute_workflow` bind the operation `run.execute` in the same way.
 *
 * A workflow that no policy names starts as it does without policies.
 */
import { setImmediate as afterIo } from 'node:timers/promises'
import type { Call, Calls, Outcome } from '../../../mcp/calls/call.ts'
import { textAt } from '../../../mcp/protocol/modern.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import type { CallId, ServerName } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { refusingOverBudget } from '../../../model/over-budget.ts'
import { isGuardCall, type RequestContext } from '../../../model/identity/principal.ts'
import { builtinServerName, workflowServerName, oneOffTool } from '../../../model/server/builtin-server.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import { operationContext } from '../../../operations/registry.ts'
import { parseExact } from '../../../std/json/exact-json.ts'
import { stringifyJson } from '../../../std/json/json-budget.ts'
import { asJsonText, jsonScalarAt, toJsonText } from '../../../std/json/json-text.ts'
import { keyMember } from '../../clients/idempotency/key.ts'
import { denialAmong, evaluatePolicies, policyDenial } from './core/evaluate.ts'
import { PolicySet, type ToolRules } from './core/policy-set.ts'
import type { DeclaredPolicies } from './declared-policies.ts'
import type { PolicyDecision } from './enforcer.ts'

export type RunStartsOptions = {
  readonly declared: Pick<DeclaredPolicies, 'current'>
  readonly catalog: () => Catalog
  readonly calls: Calls
  /** Whether a held call of the tool may be waiting for its caller to repeat it. */
  readonly hasUncollected: (tool: string) => boolean
  /** Throws unless the workflow exists and accepts the inputs. */
  readonly validate: (workflow: string, inputs: unknown, context: OperationContext) => Promise<void>
  /** Resolves to the id of the run. */
  readonly start: (workflow: string, inputs: unknown, context: OperationContext) => Promise<string>
  readonly validateOneOff: (oneOff: OneOffStart, context: OperationContext) => Promise<void>
  readonly execute: (oneOff: OneOffStart, context: OperationContext) => Promise<StartedOneOff>
  readonly onDecision: (decision: PolicyDecision) => void
  readonly nextCallId: () => CallId
}

type OneOffStart = { readonly definition: string | Readonly<Record<string, unknown>>; readonly inputs?: unknown }
type StartedOneOff = { readonly id: string; readonly workflow: string; readonly warnings: string[] }

/** The tool whose policies bind a start. */
type Tool = { readonly server: ServerName; readonly own: string }

const toolOf = (workflow: string): Tool => ({ server: workflowServerName, own: workflow })
const executeTool: Tool = { server: builtinServerName, own: oneOffTool }

/** An exposed workflow's result has this member too, so a repeat may collect a held call that was made either way. */
const runMember = 'quorate/runId'

export class RunStarts {
  readonly #options: RunStartsOptions

  constructor(options: RunStartsOptions) {
    this.#options = options
  }

  /** For the operation. Resolves to the id of the run. */
  async start(workflow: string, inputs: unknown, context: OperationContext): Promise<string> {
    const { validate, start } = this.#options
    const tool = toolOf(workflow)
    if (this.#passesAtOnce(tool, context.request)) return start(workflow, inputs, context)
    // Nobody is asked to approve a run that cannot start.
    await validate(workflow, inputs, context)
    const outcome = await this.#send(tool, inputs, context)
    const run = outcome.kind === 'result' ? jsonScalarAt(outcome.result, '_meta', runMember) : undefined
    if (typeof run === 'string') return run
    throw failureOf(`workflow ${workflow}`, outcome)
  }

  /** For the operation that starts a one-off run. A call of its built-in tool has passed the policies already. */
  async execute(oneOff: OneOffStart, context: OperationContext): Promise<StartedOneOff> {
    const { validateOneOff, execute } = this.#options
    const given = oneOff.inputs === undefined ? { definition: oneOff.definition } : oneOff
    if (context.mcp !== undefined || this.#passesAtOnce(executeTool, context.request)) return execute(oneOff, context)
    await validateOneOff(oneOff, context)
    const outcome = await this.#send(executeTool, given, context)
    const text = outcome.kind === 'result' ? textAt(outcome.result, 'structuredContent') : undefined
    const { id, workflow, warnings = [] } = JSON.parse(text ?? '{}') as Partial<StartedOneOff>
    if (id !== undefined && workflow !== undefined) return { id, workflow, warnings }
    throw failureOf('the one-off run', outcome)
  }

  /** For a start that cannot wait. Throws `denied`. */
  admit(workflow: string, inputs: unknown, context: RequestContext): void {
    const tool = toolOf(workflow)
    if (!this.#isBound(tool, context)) return
    const rules = this.#rulesOf(tool)
    const call = this.#callOf(tool, inputs, context, null)
    const findings = evaluatePolicies(rules, call.params, context.principal)
    const denial = denialAmong(findings)
    for (const finding of findings)
      if (finding === denial || (finding.effect === 'deny' && finding.policy.mode === 'report'))
        this.#options.onDecision({ call, tool: rules.tool, policy: finding.policy, decision: 'deny' })
    if (denial !== undefined) throw policyDenial(denial.policy, rules.tool, denial.reason)
  }

  /** Whether a policy denies the operation to this caller, whatever the inputs are. It records no decision. */
  isAlwaysDenied(workflow: string, { principal }: RequestContext): boolean {
    const all = this.#rulesOf(toolOf(workflow), { canWait: true })
    const rules = all.rules.filter(
      ({ condition }) => condition instanceof Error || !condition?.variables.has('arguments'),
    )
    return denialAmong(evaluatePolicies({ ...all, rules }, toJsonText({ name: workflow }), principal)) !== undefined
  }

  /** Whether the start needs no stand-in call. */
  #passesAtOnce(tool: Tool, request: RequestContext): boolean {
    return !this.#isBound(tool, request) && !this.#options.hasUncollected(`${tool.server}__${tool.own}`)
  }

  async #send(tool: Tool, given: unknown, context: OperationContext): Promise<Outcome> {
    const { request, signal, idempotencyKey, timeoutMs, mcp } = context
    const call: Call = {
      ...this.#callOf(tool, given, request, idempotencyKey),
      timeoutMs: mcp === undefined ? timeoutMs : null,
      ...(request.workflow !== undefined && idempotencyKey !== null && { inheritsKey: true }),
    }
    await yieldIfLarge(call)
    return this.#options.calls.call(call, { onEvent: () => undefined, cancelled: signal, left: null })
  }

  /** Serves a stand-in call that has passed the policies. */
  async serve(call: Call): Promise<Outcome> {
    const { params, context } = call
    await yieldIfLarge(call)
    const key = jsonScalarAt(params, '_meta', keyMember)
    const request = context ?? { principal: null }
    const started = operationContext({ request, via: 'http', idempotencyKey: typeof key === 'string' ? key : null })
    try {
      const inputs = parseExact(textAt(params, 'arguments') ?? '{}')
      await yieldIfLarge(call)
      if (call.server === builtinServerName) {
        const structuredContent = await this.#options.execute(inputs as OneOffStart, started)
        const text = JSON.stringify(structuredContent)
        return { kind: 'result', result: toJsonText({ content: [{ type: 'text', text }], structuredContent }) }
      }
      const run = await this.#options.start(String(jsonScalarAt(params, 'name')), inputs, started)
      const content = [{ type: 'text', text: `run ${run} has started` }]
      return { kind: 'result', result: toJsonText({ content, _meta: { [runMember]: run } }) }
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error
      return { kind: error.code === 'outcome-unknown' ? 'unknown' : 'rejected', error }
    }
  }

  #isBound(tool: Tool, context: RequestContext): boolean {
    return this.#options.declared.current.length > 0 && !isGuardCall(context) && this.#rulesOf(tool).rules.length > 0
  }

  #rulesOf({ server, own }: Tool, { canWait = false } = {}): ToolRules {
    const { declared, catalog } = this.#options
    const listing = catalog().servers.get(server)?.tools
    return PolicySet.of(declared.current).forStart(own, listing, { canWait, server })
  }

  #callOf({ server, own }: Tool, inputs: unknown, context: RequestContext, key: string | null): Call {
    const given = refusingOverBudget('inputs', () => stringifyJson(inputs))
    const meta = key === null ? '' : `,"_meta":${toJsonText({ [keyMember]: key })}`
    return {
      id: this.#options.nextCallId(),
      server,
      method: 'tools/call',
      params: asJsonText(`{"name":${toJsonText(own)},"arguments":${given}${meta}}`),
      timeoutMs: null,
      origin: null,
      context,
      startsRun: true,
      isMediated: true,
    }
  }
}

/** Printing, evaluating and parsing large inputs each take an event loop tick. */
function yieldIfLarge({ params }: Call): Promise<void> | undefined {
  return params.length > 256 * 1024 ? afterIo() : undefined
}

function failureOf(subject: string, outcome: Outcome): OperatingError {
  if (outcome.kind === 'cancelled' || outcome.kind === 'left')
    return new OperatingError('cancelled', `the client stopped waiting for the start of ${subject}`)
  if (outcome.kind !== 'result' && outcome.kind !== 'error') return outcome.error
  const text = outcome.kind === 'result' ? outcome.result : outcome.error
  return new OperatingError('conflict', `${subject} has not started: ${text.slice(0, 1000)}`)
}
