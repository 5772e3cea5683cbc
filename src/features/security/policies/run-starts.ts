/**
 * Applies the policies on `workflows__NAME` to the ways of starting that workflow other than its tool.
 *
 * The operation `workflow.run` sends a stand-in call through the pipeline, so it is denied, checked, held and audited as a call
 * of the tool would be. The stage that follows the policies starts the run. A `workflow` step and a schedule start their runs
 * within one decision of the engine and cannot wait, so any policy that applies to them denies.
 *
 * A workflow that no policy names starts as it does without policies.
 */
import { setImmediate as afterIo } from 'node:timers/promises'
import type { Call, Calls, Outcome } from '../../../mcp/calls/call.ts'
import { textAt } from '../../../mcp/protocol/modern.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import { levelOf } from '../../../model/feature-level.ts'
import type { CallId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { refusingOverBudget } from '../../../model/over-budget.ts'
import { isGuardCall, type RequestContext } from '../../../model/principal.ts'
import { workflowServerName } from '../../../model/builtin-server.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import { operationContext } from '../../../operations/registry.ts'
import { parseExact } from '../../../std/exact-json.ts'
import { stringifyJson } from '../../../std/json-budget.ts'
import { asJsonText, jsonScalarAt, toJsonText } from '../../../std/json-text.ts'
import { keyMember } from '../../clients/idempotency/key.ts'
import { denialAmong, judge, policyDenial } from './core/judge.ts'
import { PolicySet, type ToolRules } from './core/policy-set.ts'
import type { DeclaredPolicies } from './declared-policies.ts'
import type { PolicyDecision } from './enforcer.ts'

export type RunStartsOptions = {
  readonly declared: Pick<DeclaredPolicies, 'current' | 'state'>
  readonly catalog: () => Catalog
  readonly calls: Calls
  /** Whether a held call of the tool may be waiting for its caller to repeat it. */
  readonly hasUncollected: (tool: string) => boolean
  /** Throws unless the workflow exists and accepts the inputs. */
  readonly validate: (workflow: string, inputs: unknown, context: OperationContext) => Promise<void>
  /** Resolves to the id of the run. */
  readonly start: (workflow: string, inputs: unknown, context: OperationContext) => Promise<string>
  readonly onDecision: (decision: PolicyDecision) => void
  readonly nextCallId: () => CallId
}

/** An exposed workflow's result has this member too, so a repeat may collect a held call that was made either way. */
const runMember = 'quorate/runId'

export class RunStarts {
  readonly #options: RunStartsOptions

  constructor(options: RunStartsOptions) {
    this.#options = options
  }

  /** For the operation. Resolves to the id of the run. */
  async start(workflow: string, inputs: unknown, context: OperationContext): Promise<string> {
    const { declared, calls, hasUncollected, validate, start } = this.#options
    const { request, signal, idempotencyKey, timeoutMs, mcp } = context
    if (!this.#isBound(workflow, request) && !hasUncollected(`${workflowServerName}__${workflow}`))
      return start(workflow, inputs, context)
    // An older node would send an approved stand-in call to a server.
    if (declared.state.featureLevel < levelOf.heldRunStarts) {
      this.admit(workflow, inputs, request)
      return start(workflow, inputs, context)
    }
    // Nobody is asked to approve a run that cannot start.
    await validate(workflow, inputs, context)
    const call: Call = {
      ...this.#callOf(workflow, inputs, request, idempotencyKey),
      timeoutMs: mcp === undefined ? timeoutMs : null,
      ...(request.workflow !== undefined && idempotencyKey !== null && { inheritsKey: true }),
    }
    await yieldIfLarge(call)
    const outcome = await calls.call(call, { onEvent: () => undefined, cancelled: signal, left: null })
    const run = outcome.kind === 'result' ? jsonScalarAt(outcome.result, '_meta', runMember) : undefined
    if (typeof run === 'string') return run
    throw failureOf(workflow, outcome)
  }

  /** For a start that cannot wait. Throws `denied`. */
  admit(workflow: string, inputs: unknown, context: RequestContext): void {
    if (!this.#isBound(workflow, context)) return
    const rules = this.#rulesOf(workflow)
    const call = this.#callOf(workflow, inputs, context, null)
    const findings = judge(rules, call.params, context.principal)
    const denial = denialAmong(findings)
    for (const finding of findings)
      if (finding === denial || (finding.effect === 'deny' && finding.policy.mode === 'report'))
        this.#options.onDecision({ call, tool: rules.tool, policy: finding.policy, decision: 'deny' })
    if (denial !== undefined) throw policyDenial(denial.policy, rules.tool, denial.reason)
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
      const run = await this.#options.start(String(jsonScalarAt(params, 'name')), inputs, started)
      const content = [{ type: 'text', text: `run ${run} has started` }]
      return { kind: 'result', result: toJsonText({ content, _meta: { [runMember]: run } }) }
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error
      return { kind: error.code === 'outcome-unknown' ? 'unknown' : 'rejected', error }
    }
  }

  #isBound(workflow: string, context: RequestContext): boolean {
    return (
      this.#options.declared.current.length > 0 && !isGuardCall(context) && this.#rulesOf(workflow).rules.length > 0
    )
  }

  #rulesOf(workflow: string): ToolRules {
    const { declared, catalog } = this.#options
    const listing = catalog().servers.get(workflowServerName)?.tools
    return PolicySet.of(declared.current).forStart(workflow, listing, { canWait: false })
  }

  #callOf(workflow: string, inputs: unknown, context: RequestContext, key: string | null): Call {
    const given = refusingOverBudget('inputs', () => stringifyJson(inputs))
    const meta = key === null ? '' : `,"_meta":${toJsonText({ [keyMember]: key })}`
    return {
      id: this.#options.nextCallId(),
      server: workflowServerName,
      method: 'tools/call',
      params: asJsonText(`{"name":${toJsonText(workflow)},"arguments":${given}${meta}}`),
      timeoutMs: null,
      origin: null,
      context,
      startsRun: true,
      isMediated: true,
    }
  }
}

/** Printing, judging and parsing large inputs each take a turn of the event loop. */
function yieldIfLarge({ params }: Call): Promise<void> | undefined {
  return params.length > 256 * 1024 ? afterIo() : undefined
}

function failureOf(workflow: string, outcome: Outcome): OperatingError {
  if (outcome.kind === 'cancelled' || outcome.kind === 'left')
    return new OperatingError('cancelled', `the client stopped waiting for the start of workflow ${workflow}`)
  if (outcome.kind !== 'result' && outcome.kind !== 'error') return outcome.error
  const text = outcome.kind === 'result' ? outcome.result : outcome.error
  return new OperatingError('conflict', `workflow ${workflow} has not started: ${text.slice(0, 1000)}`)
}
