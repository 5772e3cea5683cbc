/** Wires policies and approvals. What enforces them loads when the first policy or held call appears. */
import type { AuditRecorder } from '../../features/security/audit/recorder.ts'
import { registerApprovalBlobs } from '../../features/security/approvals/answers.ts'
import { approvalsState } from '../../features/security/approvals/state.ts'
import { OpenApprovals } from '../../features/security/approvals/open-approvals.ts'
import { DeclaredPolicies } from '../../features/security/policies/declared-policies.ts'
import { policiesState } from '../../features/security/policies/state.ts'
import { policyList, policyTest } from '../../features/security/policies/operations.ts'
import type { Call, Outcome } from '../../mcp/calls/call.ts'
import type { Receive } from '../../mcp/calls/stages.ts'
import type { Stage } from '../../std/stage.ts'
import { configuredMembers, wireFileSection } from '../cluster/file-sections.ts'
import type { Parts } from '../parts.ts'
import type { PolicyEngine, PolicyEngineParts, PolicyEnginePorts } from './policy-engine.ts'
import { watchRules } from './rule-warnings.ts'

export type Policies = {
  readonly declared: DeclaredPolicies
  readonly approvals: OpenApprovals
  readonly enforce: Stage<Receive>
  readonly serveRunStarts: Stage<Receive>
  /** Says what serves the calls with `startsRun`. */
  startRunsWith(serve: (call: Call) => Promise<Outcome>): void
  readonly onDecision: PolicyEnginePorts['onDecision']
  warnings(): string[]
}

export function wirePolicies(
  parts: PolicyEngineParts &
    Parts<'catchUp' | 'events' | 'metrics' | 'operations' | 'reloader' | 'storedSettings' | 'newDisk'>,
  audit: AuditRecorder,
): Policies {
  const { node, config, cluster, operations, events, metrics, stops, log } = parts
  const state = cluster.module(approvalsState)
  const approvals = new OpenApprovals(state)
  const policies = new DeclaredPolicies(node, config.policies, cluster.module(policiesState), {
    stored: parts.storedSettings,
    isHeld: parts.newDisk.kind !== null,
  })
  const decisions = metrics.eventCounter(
    'quorate_policy_decisions_total',
    'Calls that a policy denied, held or checked on this node.',
    ['policy', 'mode', 'decision'],
  )
  metrics.gauge(
    'quorate_approvals_pending',
    'Held calls in the cluster that wait for a decision.',
    () => approvals.all.filter(({ status }) => status === 'pending').length,
  )
  const onDecision: PolicyEnginePorts['onDecision'] = ({ call, tool, policy: { name, mode }, decision }) => {
    decisions.inc({ policy: name, mode, decision })
    // An enforced denial is recorded as the end of its call, which the start of a run may not have.
    if (decision !== 'allow' && (decision !== 'deny' || mode === 'report' || call.startsRun))
      audit.policyApplied(call, tool, name, mode === 'report' ? `would-${decision}` : decision)
  }

  let engine: PolicyEngine | undefined
  let loading: Promise<PolicyEngine> | undefined
  const load = (): Promise<PolicyEngine> =>
    (loading ??= import('./policy-engine.ts').then(
      ({ startPolicyEngine }) =>
        (engine = startPolicyEngine(parts, { state, approvals, declared: policies, onDecision })),
    ))
  const isUsed = (): boolean => policies.current.length > 0 || state.tables.approvals.size > 0
  const loadIfUsed = (): void => {
    if (loading === undefined && isUsed())
      load().catch((error: unknown) => log.error('policy-engine-failed', { error }))
  }
  let hadPolicies = policies.current.length > 0
  policies.onChanged(() => {
    loadIfUsed()
    const hasPolicies = policies.current.length > 0
    if (hasPolicies || hadPolicies) events.publish('policies-changed', {})
    hadPolicies = hasPolicies
  })
  wireFileSection(parts, 'policies', policies)
  stops.add('approval-blobs', registerApprovalBlobs(parts.blobs, state))
  state.watch(({ keys }) => {
    loadIfUsed()
    for (const id of keys.approvals) {
      const approval = state.tables.approvals.get(id)
      if (approval !== undefined) events.publish('approval-changed', { id, status: approval.status })
    }
  })
  loadIfUsed()

  const ruleWarnings = watchRules(parts, () => engine && { policies: policies.current, find: engine.warnings })
  const warnings = (): string[] => [...policies.warnings(configuredMembers(parts)), ...ruleWarnings()]
  operations.register(policyList, async () => ({
    policies: policies.current.length === 0 ? [] : (await load()).list(),
    warnings: warnings(),
  }))
  operations.register(policyTest, async (input, { request }) => (await load()).test(input, request))

  const receiveOnceLoaded: PolicyEngine['enforcer']['receive'] = async (...received) =>
    (await load()).enforcer.receive(...received)
  const enforce: Stage<Receive> = (next) => (call, caller, delivery) => {
    if (!isUsed()) return next(call, caller, delivery)
    if (engine !== undefined) return engine.enforcer.receive(next, call, caller, delivery)
    return receiveOnceLoaded(next, call, caller, delivery)
  }
  const runStarter = Promise.withResolvers<(call: Call) => Promise<Outcome>>()
  const serveRunStarts: Stage<Receive> = (next) => (call, caller, delivery) =>
    call.startsRun ? runStarter.promise.then((serve) => serve(call)) : next(call, caller, delivery)
  return {
    declared: policies,
    approvals,
    enforce,
    serveRunStarts,
    startRunsWith: runStarter.resolve,
    onDecision,
    warnings,
  }
}
