/**
 * The stage of the call pipeline that applies policies. A policy can deny a call, have a guard tool check it, or hold
 * it for approval. The order is: denials, checks of the arguments, approval, the call itself, and checks of the result.
 * core/evaluate.ts says which policies apply, and this file acts on that.
 */
import { setImmediate as afterIo } from 'node:timers/promises'
import type { PolicyConfig } from '../../../config/sections/policies.ts'
import type { Call, Caller, Outcome } from '../../../mcp/calls/call.ts'
import type { ResumableCalls } from '../../../mcp/calls/resumable-calls.ts'
import type { Delivery, Receive } from '../../../mcp/calls/stages.ts'
import type { WaitingCalls } from '../../../mcp/calls/waiting-calls.ts'
import { patched } from '../../../mcp/protocol/modern.ts'
import type { Catalog } from '../../../mcp/routing/catalog.ts'
import type { NodeId } from '../../../model/ids.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { isGuardCall } from '../../../model/identity/principal.ts'
import { jsonMembersNamed, jsonScalar } from '../../../std/json/json-text.ts'
import type { HeldCalls } from '../approvals/held-calls.ts'
import type { ListingLoader } from '../credentials/personal/listing-loader.ts'
import { foldCase } from './core/ambiguity.ts'
import { denialAmong, enforced, evaluateBriefly, lacksDocument, policyDenial, type Finding } from './core/evaluate.ts'
import type { PolicySet, ToolRules } from './core/policy-set.ts'
import type { Checked, Guards, GuardVerdict } from './guards.ts'
import { checkOutcome } from './result-checks.ts'
import { withWholeParams } from '../../../mcp/calls/large-params.ts'
import type { ApiLookup } from './api-lookup.ts'
import type { PolicyThreads } from './threads.ts'

export type PolicyDecision = {
  readonly call: Call
  readonly tool: string
  readonly policy: PolicyConfig
  readonly decision: 'deny' | 'approval' | 'allow' | 'redact' | 'withhold'
}

export type EnforcerOptions = {
  readonly node: NodeId
  readonly policies: () => PolicySet
  /** The caller's own, because a personal server lists its tools and annotations only there. */
  readonly catalog: (context: Call['context']) => Catalog
  readonly apis: Pick<ApiLookup, 'factsOf' | 'readDocuments'>
  readonly listingLoader: Pick<ListingLoader, 'lacks' | 'require'>
  readonly threads: Pick<PolicyThreads, 'evaluate'>
  readonly guards: Pick<Guards, 'ask'>
  readonly held: Pick<HeldCalls, 'hold' | 'hasUncollected' | 'covers' | 'serveTask' | 'withdrawEarlier'>
  readonly resumableCalls: Pick<ResumableCalls, 'call'>
  readonly waiting: WaitingCalls
  readonly onDecision: (decision: PolicyDecision) => void
}

/** A call on its way through the policies of its tool. */
type Evaluated = { readonly call: Call; readonly rules: ToolRules; readonly findings: readonly Finding[] }

const allowed: GuardVerdict = { decision: 'allow' }
const largeLength = 64 * 1024
const neverCancelled = new AbortController().signal
const isNameMember = (name: string): boolean => name.length === 4 && foldCase(name) === 'name'

export class Enforcer {
  readonly #options: EnforcerOptions

  constructor(options: EnforcerOptions) {
    this.#options = options
  }

  receive(next: Receive, call: Call, caller: Caller, delivery: Delivery): Promise<Outcome> {
    if (isGuardCall(call.context)) return next(call, caller, delivery)
    if (call.method !== 'tools/call') return this.#receiveOther(next, call, caller, delivery)
    const { policies, listingLoader } = this.#options
    if (listingLoader.lacks(call) && policies().mayBind(call.server))
      return this.#evaluateOnceListed(next, call, caller, delivery)
    return this.#evaluate(next, call, caller, delivery)
  }

  /** Annotations, argument types and similar names all come from the caller's list. */
  async #evaluateOnceListed(next: Receive, call: Call, caller: Caller, delivery: Delivery): Promise<Outcome> {
    const { listingLoader } = this.#options
    const refusal = await this.#waitBeforeHold(call, caller, delivery, (signal) => listingLoader.require(call, signal))
    return refusal ?? this.#evaluate(next, call, caller, delivery)
  }

  #evaluate(next: Receive, given: Call, caller: Caller, delivery: Delivery, mayWait = true): Promise<Outcome> {
    const { held } = this.#options
    const rules = this.#rulesOf(given)
    if (rules instanceof OperatingError) return Promise.resolve({ kind: 'rejected', error: rules })
    if (rules.rules.length === 0 && given.approval === undefined && !held.hasUncollected(rules.tool))
      return next(given, caller, delivery)
    const call = withWholeParams(given)
    // An unchanged call keeps its large arguments as bytes, which later stages need not scan.
    const pass: Receive = (sent, ...rest) => next(sent === call ? given : sent, ...rest)
    const evaluated = evaluatedBriefly(call, rules)
    if (evaluated !== null) return this.#apply(pass, evaluated, caller, delivery, mayWait)
    return this.#waitBeforeHold(call, caller, delivery, (signal) => this.#evaluateOffThread(call, rules, signal)).then(
      (result) => ('kind' in result ? result : this.#apply(pass, result, caller, delivery, mayWait)),
    )
  }

  async #evaluateOffThread(call: Call, rules: ToolRules, signal: AbortSignal): Promise<Evaluated | Outcome> {
    const findings = await this.#options.threads.evaluate(rules, call.params, call.context?.principal, signal)
    if (findings === 'cancelled') return { kind: 'cancelled' }
    return findings instanceof OperatingError ? { kind: 'rejected', error: findings } : { call, rules, findings }
  }

  #apply(next: Receive, evaluated: Evaluated, caller: Caller, delivery: Delivery, mayWait: boolean): Promise<Outcome> {
    const { call, rules } = evaluated
    // A guard may change the arguments, which are then evaluated without a wait.
    const needsDocument = (each: Finding): boolean => lacksDocument(each) || each.effect === 'check'
    if (mayWait && rules.api?.operations === null && evaluated.findings.some(needsDocument))
      return this.#evaluateWithDocument(next, evaluated, caller, delivery)
    if (call.approval !== undefined) return this.#release(next, evaluated, caller, delivery)
    this.#report(evaluated)
    const denial = this.#denial(evaluated)
    if (denial !== null) return Promise.resolve(denial)
    const mayAttach = this.#options.held.hasUncollected(rules.tool)
    if (!mayAttach && evaluated.findings.every(({ effect }) => effect === 'none')) return next(call, caller, delivery)
    return this.#proceed(next, evaluated, caller, delivery)
  }

  async #evaluateWithDocument(next: Receive, first: Evaluated, caller: Caller, delivery: Delivery): Promise<Outcome> {
    const { call, findings } = first
    const error = await this.#waitBeforeHold(call, caller, delivery, async (signal) => {
      const failure = await this.#options.apis.readDocuments(call.server, signal)
      return signal.aborted ? 'cancelled' : failure
    })
    if (error === 'cancelled') return { kind: 'cancelled' }
    const isUndecided = findings.some((each) => lacksDocument(each) && each.policy.mode === 'enforce')
    if (error !== null && isUndecided) return { kind: 'rejected', error }
    return this.#evaluate(next, call, caller, delivery, false)
  }

  /** An approved call must pass the policies as they are now. Its result is checked on the way to each caller. */
  async #release(next: Receive, first: Evaluated, caller: Caller, delivery: Delivery): Promise<Outcome> {
    const evaluated = this.#denial(first) ?? (await this.#checkArguments(first, caller.cancelled))
    if ('kind' in evaluated) return evaluated
    const { call, rules, findings } = evaluated
    const added = enforced(findings, 'approval').find(({ name }) => !this.#options.held.covers(call, name))
    if (added !== undefined) return denied(added, rules.tool, 'it began to apply after the call was held; call again')
    const outcome = await next(call, caller, delivery)
    // Deduplication reports its own node, but a task must be followed on the node that created it.
    if (delivery.node !== null) caller.routed?.(delivery.node)
    return outcome
  }

  /**
   * The policies of the called tool. If the params repeat `name`, a server may choose any of the values. So this takes
   * the first that has an enforced policy, which then denies the call for its repeated key.
   */
  #rulesOf({ server, params, context, startsRun }: Call): ToolRules | OperatingError {
    const { policies, catalog } = this.#options
    const listing = catalog(context).servers.get(server)?.tools
    let rules: ToolRules | undefined
    const names = jsonMembersNamed(params, isNameMember)
    if (names.length > namesMax) return nameLimitError
    for (const range of names) {
      const name = jsonScalar(params, range)
      if (typeof name !== 'string') return nameError
      if (name.length > nameLengthMax) return nameLimitError
      rules = startsRun
        ? policies().forStart(name, listing, { canWait: true, server })
        : policies().forTool(server, name, listing)
      if (rules.rules.some(({ policy }) => policy.mode === 'enforce')) break
    }
    if (rules === undefined) return nameError
    if (rules.rules.length === 0) return rules
    return { ...rules, api: this.#options.apis.factsOf(server, rules.tool.slice(`${server}__`.length)) }
  }

  /**
   * Continues a call that no policy has denied outright: checks its arguments, holds it if it needs an approval or
   * repeats a held call, and checks its result.
   */
  async #proceed(next: Receive, first: Evaluated, caller: Caller, delivery: Delivery): Promise<Outcome> {
    const { held, onDecision } = this.#options
    const evaluated = await this.#waitBeforeHold(first.call, caller, delivery, (signal) =>
      this.#checkArguments(first, signal),
    )
    if ('kind' in evaluated) return evaluated
    const { call, rules, findings } = evaluated
    const { tool, inputSchema } = rules
    const approvals = enforced(findings, 'approval')
    // Its caller would repeat the call at the first server, so a held fallback could run in addition to it.
    if (call.fallbackFor !== undefined && approvals[0] !== undefined)
      return denied(approvals[0], tool, 'a call that needs an approval cannot serve as a fallback')
    if (approvals.length > 0 || (held.hasUncollected(tool) && call.fallbackFor === undefined)) {
      const onHeld = (): void => approvals.forEach((policy) => onDecision({ call, tool, policy, decision: 'approval' }))
      const hold = { call, original: first.call, tool, inputSchema, approvals, onHeld }
      const outcome = await held.hold(hold, caller, delivery)
      if (outcome !== null)
        return this.#checkResult(
          { call, tool },
          outcome,
          await this.#resultChecksNow(call, caller.cancelled),
          caller.cancelled,
        )
    }
    const checks = resultChecks(findings)
    if (checks.length === 0) return next(call, caller, delivery)
    return this.#callAndCheck({ call, tool }, checks, caller, (...inner) => next(...inner, delivery))
  }

  /** Cancelling the retry of a held call withdraws that call, even if the retry has not found its record yet. */
  #waitBeforeHold<T>(
    call: Call,
    caller: Caller,
    delivery: Delivery,
    wait: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const { held, waiting } = this.#options
    const mayBeRetry = call.approval === undefined && call.fallbackFor === undefined
    return waiting.during(call, caller, async (signal) => {
      const result = await wait(signal)
      if (!signal.aborted || !mayBeRetry) return result
      const rules = this.#rulesOf(call)
      if (!(rules instanceof OperatingError) && held.hasUncollected(rules.tool))
        held.withdrawEarlier(withWholeParams(call), rules.tool, delivery, signal)
      return result
    })
  }

  /** The policies may have changed while the call was held. */
  async #resultChecksNow(call: Call, signal: AbortSignal): Promise<PolicyConfig[]> {
    const rules = this.#rulesOf(call)
    if (rules instanceof OperatingError) return []
    const evaluated = evaluatedBriefly(call, rules) ?? (await this.#evaluateOffThread(call, rules, signal))
    // The call has run, so it can no longer be refused. Without findings, every check applies.
    return resultChecks(
      'kind' in evaluated ? rules.rules.map(({ policy }) => ({ policy, effect: 'check' })) : evaluated.findings,
    )
  }

  /** A redaction changes what the server will receive, so every policy evaluates the call again. */
  async #checkArguments(first: Evaluated, signal: AbortSignal): Promise<Evaluated | Outcome> {
    const asked = new Set<PolicyConfig>()
    for (let evaluated = first; ;) {
      const { call, rules, findings } = evaluated
      const policy = findings.find(
        (each) => each.effect === 'check' && each.policy.check?.on === 'arguments' && !asked.has(each.policy),
      )?.policy
      if (policy === undefined) return evaluated
      asked.add(policy)
      const verdict = await this.#ask(policy, { call, tool: rules.tool }, signal)
      if (signal.aborted) return { kind: 'cancelled' }
      if (verdict.decision === 'deny') return denied(policy, rules.tool, verdict.reason)
      if (verdict.decision === 'allow') continue
      // The headers mirror the old arguments. The executing node derives them anew.
      const params = patched(call.params, { arguments: verdict.replacement })
      const redacted = { ...call, params, paramHeaders: undefined }
      const again = evaluatedBriefly(redacted, rules) ?? (await this.#evaluateOffThread(redacted, rules, signal))
      if ('kind' in again) return again
      evaluated = again
      const denial = this.#denial(evaluated)
      if (denial !== null) return denial
    }
  }

  #receiveOther(next: Receive, call: Call, caller: Caller, delivery: Delivery): Promise<Outcome> {
    const { policies, catalog, held } = this.#options
    const { server, method } = call
    const folded = foldCase(method).trim()
    if (folded !== method && (folded === 'tools/call' || folded.startsWith('tasks/'))) {
      const error = new OperatingError('bad-request', `the method must be written as ${folded.slice(0, 100)}`)
      return Promise.resolve({ kind: 'rejected', error })
    }
    if (!method.startsWith('tasks/') || call.approval !== undefined) return next(call, caller, delivery)
    // A task does not say which tool it belongs to, so every check of the server applies.
    const checksNow = (): readonly PolicyConfig[] =>
      policies().resultChecksOf(server, catalog(call.context).servers.get(server)?.tools)
    const checked = { call, tool: null }
    const served = held.serveTask(call, caller)
    delivery.wasHeld = served !== null
    if (served !== null)
      return served.then((outcome) => this.#checkResult(checked, outcome, checksNow(), caller.cancelled))
    const checks = checksNow()
    if (checks.length === 0) return next(call, caller, delivery)
    return this.#callAndCheck(checked, checks, caller, (...inner) => next(...inner, delivery))
  }

  /** A client that reconnects resumes here, after the checks. No node retains the unchecked answer for it. */
  #callAndCheck(
    checked: Checked,
    checks: readonly PolicyConfig[],
    caller: Caller,
    send: (call: Call, caller: Caller) => Promise<Outcome>,
  ): Promise<Outcome> {
    const { node, resumableCalls } = this.#options
    caller.routed?.(node)
    return resumableCalls.call(checked.call, caller, {
      call: async (call, listener, cancelled) => {
        const outcome = await send(
          { ...call, isUnresumable: true },
          { onEvent: ({ message }, flow) => listener.onEvent(message, flow), cancelled, left: null },
        )
        return this.#checkResult(checked, outcome, checks, cancelled)
      },
    })
  }

  #checkResult(
    checked: Checked,
    outcome: Outcome,
    checks: readonly PolicyConfig[],
    signal: AbortSignal,
  ): Promise<Outcome> {
    if (checks.length === 0) return Promise.resolve(outcome)
    return checkOutcome(checked.call, outcome, checks, (policy, result) =>
      this.#ask(policy, { ...checked, result }, signal),
    )
  }

  /** The call does not wait for a guard that only reports. */
  #ask(policy: PolicyConfig, checked: Checked, signal: AbortSignal): Promise<GuardVerdict> {
    const { guards, onDecision } = this.#options
    const { call, tool, result } = checked
    const isEnforced = policy.mode === 'enforce'
    const asked = guards.ask(policy, checked, isEnforced ? signal : neverCancelled).then((verdict) => {
      const decision = verdict.decision === 'deny' && result !== undefined ? 'withhold' : verdict.decision
      if (!isEnforced || !signal.aborted) onDecision({ call, tool: tool ?? `${call.server}__*`, policy, decision })
      return verdict
    })
    if (isEnforced) return asked
    // Each request copies what it checks, so the next one waits for an event loop tick if that is large.
    return call.params.length + (result?.length ?? 0) > largeLength ? afterIo(allowed) : Promise.resolve(allowed)
  }

  #report({ call, rules: { tool }, findings }: Evaluated): void {
    for (const { policy, effect } of findings)
      if (policy.mode === 'report' && (effect === 'deny' || effect === 'approval'))
        this.#options.onDecision({ call, tool, policy, decision: effect })
  }

  #denial({ call, rules: { tool }, findings }: Evaluated): Outcome | null {
    const denial = denialAmong(findings)
    if (denial === undefined) return null
    this.#options.onDecision({ call, tool, policy: denial.policy, decision: 'deny' })
    return denied(denial.policy, tool, denial.reason)
  }
}

const nameError = new OperatingError('bad-request', 'params.name must be a string')
/** A name that no server lists is compared with every pattern of every policy. */
const namesMax = 4
const nameLengthMax = 1024
const nameLimitError = new OperatingError(
  'bad-request',
  `params.name exceeds the limit of ${nameLengthMax} characters, or is repeated more than ${namesMax} times`,
)

/** Null if the call must be evaluated off the main thread. */
function evaluatedBriefly(call: Call, rules: ToolRules): Evaluated | null {
  const findings = rules.rules.length === 0 ? [] : evaluateBriefly(rules, call.params, call.context?.principal)
  return findings && { call, rules, findings }
}

/** A check whose condition cannot be evaluated applies. */
function resultChecks(findings: readonly Finding[]): PolicyConfig[] {
  return findings
    .filter(({ effect, policy }) => effect === 'check' || (effect === 'deny' && policy.mode === 'enforce'))
    .map(({ policy }) => policy)
    .filter(({ check }) => check?.on === 'result')
}

function denied(policy: PolicyConfig, tool: string, reason: string): Outcome {
  return { kind: 'rejected', error: policyDenial(policy, tool, reason) }
}
