/** Starts what enforces policies and runs approved calls, on a node's parts. */
import type { z } from 'zod'
import { RunOnceClaims } from '../../features/clients/run-once/claims.ts'
import { ApprovalAnswers } from '../../features/security/approvals/answers.ts'
import type { Approval } from '../../features/security/approvals/core/approval.ts'
import { HeldCalls } from '../../features/security/approvals/held-calls.ts'
import { callerKeyOf } from '../../features/security/approvals/identity.ts'
import type { OpenApprovals } from '../../features/security/approvals/open-approvals.ts'
import type { DeclaredPolicies } from '../../features/security/policies/declared-policies.ts'
import { Runner } from '../../features/security/approvals/runner.ts'
import { Sender, type SenderOptions } from '../../features/security/approvals/sender.ts'
import type { approvalsState } from '../../features/security/approvals/state.ts'
import { holdsClaim, Sweeper } from '../../features/security/approvals/sweeper.ts'
import { awaitedApprovals, Waiters } from '../../features/security/approvals/waiters.ts'
import { openRoutesOf } from '../../features/security/policies/core/open-routes.ts'
import { PolicySet } from '../../features/security/policies/core/policy-set.ts'
import { Enforcer, type EnforcerOptions } from '../../features/security/policies/enforcer.ts'
import { explain, testedPrincipal, toolCounts, type Visibility } from '../../features/security/policies/explain.ts'
import { openCall } from '../../features/security/approvals/stored-call.ts'
import { authorizationState } from '../../features/security/authorization-server/state.ts'
import { PolicyThreads } from '../../features/security/policies/threads.ts'
import { Guards } from '../../features/security/policies/guards.ts'
import type { policyList, policyTest } from '../../features/security/policies/operations.ts'
import { policyWarnings } from '../../features/security/rules/core/policy-lint.ts'
import type { Subject } from '../../features/security/rules/core/subject.ts'
import { createdTask, followTask } from '../../features/workflows/executor/tool-tasks.ts'
import { workflowState } from '../../features/workflows/state/module.ts'
import type { Catalog } from '../../mcp/routing/catalog.ts'
import type { RequestContext } from '../../model/identity/principal.ts'
import type { View } from '../../operations/operation.ts'
import type { ModuleHandle } from '../../state/module-handle.ts'
import type { Clock } from '../../std/clock.ts'
import { toJsonText } from '../../std/json/json-text.ts'
import type { Parts } from '../parts.ts'
import { accessTo, contextOf, whyUnknown } from '../../features/security/policies/visibility.ts'
import { ApiLookup } from '../../features/security/policies/api-lookup.ts'
import { apisState, digestOf } from '../../features/servers/apis/state.ts'
import { findQualifiedTool } from '../../mcp/routing/name-lookup.ts'
import { assert } from '../../std/assert.ts'

export type PolicyEngineParts = Parts<
  | 'access'
  | 'blobs'
  | 'calls'
  | 'catalog'
  | 'storedCredentials'
  | 'cluster'
  | 'consensus'
  | 'draining'
  | 'isLeader'
  | 'listingLoader'
  | 'nextCallId'
  | 'operations'
  | 'peers'
  | 'people'
  | 'servers'
  | 'sessions'
  | 'traffic'
  | 'waiting'
>

export type PolicyEnginePorts = Pick<EnforcerOptions, 'onDecision'> & {
  readonly state: ModuleHandle<typeof approvalsState>
  readonly approvals: OpenApprovals
  readonly declared: DeclaredPolicies
}

export type PolicyEngine = {
  readonly enforcer: Enforcer
  list(): View<typeof policyList.output>['policies']
  test(input: z.output<typeof policyTest.input>, request: RequestContext): Promise<View<typeof policyTest.output>>
  readonly warnings: (subject: Subject) => Iterable<string>
}

export function startPolicyEngine(parts: PolicyEngineParts, ports: PolicyEnginePorts): PolicyEngine {
  const { onDecision } = ports
  const { node, access, calls, listingLoader, servers, waiting, nextCallId, clock, log } = parts
  const catalog = (context?: RequestContext): Catalog => parts.storedCredentials.listings.catalogOf(context)
  const policies = (): PolicySet => PolicySet.of(ports.declared.current)
  const { workflows } = parts.cluster.module(workflowState).tables
  const guards = new Guards({ calls, catalog, nextCallId, clock, log })
  const held = startApprovals(parts, ports)
  const { resumableCalls } = servers
  const { sources: documentSources } = parts.cluster.module(apisState).tables
  const apis = new ApiLookup({
    clock,
    entries: () => servers.registry.entries,
    digestOf: (policy) => digestOf(policy, documentSources),
    tableOf(digest) {
      assert(servers.registry.documents !== undefined, 'a node reads documents')
      return servers.registry.documents().tableOf(digest)
    },
  })
  const threads = new PolicyThreads()
  return {
    enforcer: new Enforcer({
      node,
      policies,
      catalog,
      apis,
      threads,
      listingLoader,
      guards,
      held,
      resumableCalls,
      waiting,
      onDecision,
    }),
    list() {
      const counts = toolCounts(policies(), catalog(), workflows.keys())
      return ports.declared.current.map((policy) => ({ ...policy, toolCount: counts.get(policy.name) ?? 0 }))
    },
    async test({ principal, ...input }, request) {
      const entry = findQualifiedTool(catalog(request), input.tool)
      // If it cannot be read, the answer names the policies that need it.
      if (entry !== undefined) await apis.readDocuments(entry.server)
      const { keys } = access.policies.current
      const rolesOfUser = (id: string): readonly string[] =>
        access.policies.current.isBarred(id) ? [] : (parts.people.find(id)?.roles ?? [])
      const tested = principal ? testedPrincipal(principal, keys, rolesOfUser) : null
      const hasGivenRoles = typeof principal === 'object' && principal.roles !== undefined
      const context = tested === null ? { principal: request.principal } : contextOf(access, tested, hasGivenRoles)
      const sources = { access, registry: servers.registry, catalog }
      const visibility: Visibility = {
        accessTo: (tool) => accessTo(sources, context, tool),
        whyUnknown: (name) => whyUnknown(sources, request, context, name),
      }
      return explain(
        policies(),
        {
          catalog: catalog(request),
          workflows: workflows.keys(),
          apiOf: (server, tool) => apis.factsOf(server, tool),
          threads,
          routes: openRoutesOf(parts.operations.list()),
          visibility: access.allows(request, 'admin') ? visibility : undefined,
        },
        input,
        tested ?? request.principal,
      )
    },
    warnings: (subject) => policyWarnings(policies(), subject),
  }
}

function startApprovals(parts: PolicyEngineParts, { state, approvals: open }: PolicyEnginePorts): HeldCalls {
  const { node, blobs, calls, consensus, draining, sessions, traffic, waiting } = parts
  const { isLeader, nextCallId, stops, clock, log } = parts
  const { sealer } = consensus
  const { rpc } = parts.peers
  const stopped = new AbortController()
  if (stops.isRunning) stopped.abort()
  else stops.add('approvals', () => stopped.abort())
  const isDraining = (): boolean => stopped.signal.aborted || draining.phase !== 'serving'
  const answers = new ApprovalAnswers({ sealer, blobs, log })
  const claims = new RunOnceClaims({
    during: (work) => traffic.during(work),
    stopped: stopped.signal,
    clock,
    random: parts.random,
    log,
  })
  const isRevoked = revocationTest(parts)
  const runner = new Runner({ node, state, claims, answers, isRevoked, log })
  rpc.handle(holdsClaim, ({ token }) => runner.holds(token))
  const waiters = new Waiters({ state, open, waiting, stopped: stopped.signal, clock })
  rpc.handle(awaitedApprovals, () => waiters.awaited)
  const sender = new Sender({
    calls,
    sealer,
    hasSession: (session) => sessions.find(session) !== undefined,
    refresh: (principal) => parts.access.policies.current.refresh(principal),
    timeoutOf: (server) => calls.router.of(server).policy.timeoutMs,
    finishTask: taskFinisher(stopped.signal, clock),
    nextCallId,
    stopped: stopped.signal,
  })
  const { unfinished, tasks } = parts.cluster.module(workflowState).tables
  const hasStepEnded = (run: string, step: string): boolean =>
    !unfinished.has(run) || ['cancelled', 'failed', 'skipped'].includes(tasks.get(`${run}/${step}`)?.status ?? '')
  const mayRun = (): boolean => !isDraining() && !sealer.isLocked
  const common = { state, open, runner, sender, clock }
  void new Sweeper({ ...common, rpc, isLeader, mayRun, hasStepEnded, isRevoked, stopped: stopped.signal, log }).run()
  const hasLeader = (): boolean => (consensus.status().raft?.leader ?? null) !== null
  return new HeldCalls({ ...common, answers, sealer, waiting, waiters, isDraining, hasLeader, random: parts.random })
}

/**
 * Returns a test of whether a held call must no longer run, because an approver's key has leaked or the caller's access
 * has ended. For a workflow step it checks only the approvers: a step follows the rules of its run, which outlives the
 * rotation of a key.
 */
function revocationTest({
  access,
  cluster,
  consensus: { sealer },
}: PolicyEngineParts): (approval: Approval) => boolean {
  const { grants } = cluster.module(authorizationState).tables
  const proofs = new WeakMap<Approval, { readonly key: string; readonly context: RequestContext | undefined }>()
  return (approval) => {
    const policy = access.policies.current
    if (approval.decisions.some(({ by, at }) => by !== null && policy.hasLeaked(by, { at }))) return true
    if (approval.step !== null) return false
    const proof = proofs.get(approval) ?? {
      key: callerKeyOf(sealer, approval) ?? '',
      context: openCall(sealer, approval)?.context,
    }
    if (!sealer.isLocked) proofs.set(approval, proof)
    const { grant, principal, workflow } = proof.context ?? {}
    if (grant !== undefined && !grants.has(grant)) return true
    if (workflow === undefined && policy.isLeaked(principal)) return true
    return policy.isRemoved(principal) || policy.hasCredentialEnded(proof.key)
  }
}

/** Follows a server's task as a workflow step does. */
function taskFinisher(cancelled: AbortSignal, clock: Clock): SenderOptions['finishTask'] {
  const observer = { progress: () => undefined, taskStarted: () => undefined, isFollowedElsewhere: () => false }
  return (outcome, send) => {
    const task = createdTask(outcome)
    if (task === null) return Promise.resolve(outcome)
    const about = { params: toJsonText({ taskId: task.id }), continuation: { endpoint: task.endpoint } }
    return followTask(task, null, {
      request: (method, timeoutMs, signal) => send({ ...about, method, timeoutMs }, signal),
      observer,
      cancelled,
      clock,
    })
  }
}
