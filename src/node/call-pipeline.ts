/**
 * Everything that happens to a call or an operation, in order. Each list is outermost first, and is composed once.
 *
 * Both MCP eras, the HTTP API, built-in tools, queries and workflow steps make their calls through `receiving`. Its
 * last step routes each attempt to this node or to one other node, where the attempt passes `executing`. A request is
 * authenticated before it gets here (api/http/authentication.ts).
 */
import { countCalls, drainOperations } from '../features/cluster/drain/stages.ts'
import type { Deduplicator } from '../features/clients/idempotency/deduplicator.ts'
import { traceAttempts, traceCalls, traceOperations } from '../features/observability/tracing/call-spans.ts'
import { refreshRoles } from '../features/security/access/current-roles.ts'
import { authorizeCalls, authorizeOperations, limitServers } from '../features/security/access/enforcement.ts'
import { checkOwnership } from '../features/security/access/ownership.ts'
import type { RateLimiter } from '../features/security/access/rate-limiter.ts'
import { recheckAfterCatchUp } from '../features/security/access/start-gate.ts'
import { checkTaskOwnership } from '../features/security/access/task-ownership.ts'
import type { WaitingRights } from '../features/security/access/waiting-rights.ts'
import type { AuditRecorder } from '../features/security/audit/recorder.ts'
import { addConnectLinks } from '../features/security/credentials/personal/connect-links.ts'
import { attachForwardedHeaders, attachSubjectToken } from '../features/security/identity/stages.ts'
import { translateNames } from '../features/security/people/names.ts'
import { batchOutcomes } from '../mcp/calls/batched-outcomes.ts'
import { continueEarlierSessions } from '../mcp/calls/earlier-sessions.ts'
import { fallBack, isListed } from '../mcp/calls/fallback.ts'
import { guarding, observing, type CallEnd, type Execute, type Receive } from '../mcp/calls/stages.ts'
import type { Invoke } from '../operations/registry.ts'
import type { Stage } from '../std/stage.ts'
import type { Parts } from './parts.ts'
import { connectLinkPorts, loadListingsFirst } from './security/stored-credentials.ts'
import { runBoundsOf } from './security/run-bounds.ts'
import type { CallRecords } from './observability/recent-calls.ts'
import { addCallMetrics } from '../features/observability/metrics/call-metrics.ts'
import { serveSessionServers } from '../mcp/calls/session-servers.ts'
import { refuseSlowReaders } from '../mcp/calls/transit-limit.ts'
import { SubscriptionOwners } from '../features/clients/events/subscription-owners.ts'
import { subscriptionsState } from '../features/clients/events/state.ts'

/** The objects that exist only to provide stages. */
type StageProviders = {
  readonly audit: AuditRecorder
  readonly records: CallRecords
  readonly limiter: RateLimiter
  readonly rights: WaitingRights
  readonly deduplicator: Deduplicator
  readonly countUsage: Stage<Receive>
  readonly sendReceipts: Stage<Receive>
  readonly serveBuiltinTools: Stage<Receive>
  readonly storeVolumeChanges: Stage<Execute>
  readonly recordToolOutcomes: Stage<Execute>
  readonly noteAuthors: Stage<Invoke>
  readonly watchManaged: Stage<Invoke>
}

type PipelineParts = Parts<
  | 'access'
  | 'calls'
  | 'catalog'
  | 'catchUp'
  | 'cluster'
  | 'consensus'
  | 'consequences'
  | 'draining'
  | 'history'
  | 'listingLoader'
  | 'ownListings'
  | 'metrics'
  | 'nextCallId'
  | 'operations'
  | 'peers'
  | 'people'
  | 'reloader'
  | 'revocations'
  | 'policies'
  | 'servers'
  | 'sessions'
  | 'storedCredentials'
  | 'sessionSettings'
  | 'tracer'
  | 'traffic'
  | 'transit'
  | 'trust'
  | 'waiting'
>

/** Must run before any feature starts, so that nothing acts unchecked. */
export function declarePipelines(parts: PipelineParts, providers: StageProviders): void {
  const { node, access, calls, catchUp, draining, metrics, operations, servers, sessionSettings, traffic, waiting } =
    parts
  const { audit, records, limiter, deduplicator, serveBuiltinTools, storeVolumeChanges, noteAuthors } = providers
  const subscriptions = parts.cluster.module(subscriptionsState)
  const owners = new SubscriptionOwners((server) => servers.upstreams.definition(server), parts.clock, subscriptions)
  parts.revocations.onRevoked(owners.releaseEnded)
  const countCall = addCallMetrics(metrics)
  const record = (end: CallEnd): void => {
    records.callEnded(end)
    countCall(end)
    parts.history.recorder.callEnded(end)
  }

  const receiving: Stage<Receive>[] = [
    // First, so that every later record has the trace id.
    traceCalls(parts),
    // Before everything that can wait, because it adds to the head of the response.
    continueEarlierSessions(servers.policyOf),
    // Before every stage that may replace an outcome, or outlive the client.
    providers.sendReceipts,
    // Before everything that reads roles.
    refreshRoles(access.policies),
    // Before every record, so that it shows a refusal even if the client gets a URL elicitation.
    addConnectLinks(connectLinkPorts(parts)),
    // Metrics, recent calls and audit precede every refusal, so that they see it.
    observing(record, parts),
    records.noteBeginning,
    records.noteClient,
    audit.recordStreams,
    // If so configured, no call runs while the audit log cannot be written.
    guarding(audit.refuseIfUnrecordable, waiting),
    // A drain also waits for a call that a later stage is holding.
    countCalls(traffic),
    // A call that is refused here uses up no rate limit.
    guarding(sessionSettings.refuseUnmounted, waiting),
    guarding(refuseSlowReaders(parts.transit), waiting),
    // A step of a run whose key or grant has ended.
    guarding(runBoundsOf(parts).refuseEndedSteps, waiting),
    // Roles, then their rate limits. Before deduplication, so that an answer is replayed only to a caller who is
    // still allowed.
    guarding(authorizeCalls(access, limiter), waiting),
    // A guard's call passes no policy, so it must reach only the servers that the policy's author chose.
    parts.trust.guardCalls,
    // Before policies, so that a call that is held for approval keeps its headers.
    attachForwardedHeaders(servers.policyOf),
    // After roles, so that no guard or approver sees a forbidden call. Before deduplication, so that a held call claims
    // no key and a replayed answer is checked too.
    parts.policies.enforce,
    // The start of a workflow comes this way only to pass the policies. A run has its own idempotency.
    parts.policies.serveRunStarts,
    // After approvals, so that a held call counts once, when it is sent.
    guarding(limitServers(access, limiter, servers.policyOf), waiting),
    // Before routing, so that all attempts share one claim of the idempotency key.
    deduplicator.deduplicate,
    // After approvals and deduplication, and before fallbacks and routing, so that a call counts once.
    providers.countUsage,
    // The node's own tools have no replicas. Each invokes an operation.
    serveBuiltinTools,
    // Nor have the servers that a program has mounted for one session.
    serveSessionServers(servers.ofSessions),
    // After deduplication, so that one key covers every server. The call to a fallback passes this list again.
    fallBack({
      policyOf: (server) => calls.router.of(server).policy,
      offers: (call) => isListed(parts.storedCredentials.listings.catalogOf(call.context), call),
      receive: calls.receive,
      clock: parts.clock,
    }),
    // After approvals, so that no held call keeps the mark.
    providers.rights.markLocalRules,
    // Last, so that no stage that records or holds a call sees the token.
    attachSubjectToken(servers.policyOf, parts.consensus.sealer),
  ]
  // Routing follows: it chooses a replica, and retries where that is safe.
  calls.routeAfter(receiving)
  calls.recheckWith(providers.rights.checkAtReceiver)

  // An attempt is first made resumable, so that these stages continue when the client disconnects.
  const executing: Stage<Execute>[] = [
    // Before admission, so that a call keeps its slot while a stateless client fetches input.
    servers.suspended.suspendForInput,
    // Before admission, because rights may end while the call is queued.
    providers.rights.unmarkKnown,
    servers.admission.admit,
    // After admission, so that it also stops a call that was queued. The connection checks once more.
    providers.rights.refuseEnded,
    // Passes on the outcomes of one event loop tick together, which saves CPU.
    batchOutcomes(),
    // After admission, so that a queued call does not count as writing. It frees the slot before the checkpoint.
    storeVolumeChanges,
    // After admission, so that time in the queue is not attributed to the server.
    servers.measurements.measure,
    // After the stages that replace an answer, so that only the server's own count.
    providers.recordToolOutcomes,
    traceAttempts(parts),
    // A server cannot tell principals apart, so the node hides each principal's tasks and subscriptions.
    checkTaskOwnership(),
    owners.keepApart,
    servers.bindings.keepNearFiles,
  ]
  // The server's replica follows (replica/calls.ts). docs/internals/processes.md leads from there to the process.
  servers.executeAfter(executing)

  // Operations declare how they are audited, charged and drained; see `Operation`. Their calls pass `receiving` as
  // well.
  const invoking: Stage<Invoke>[] = [
    traceOperations(parts),
    // Before authorization, to record denials.
    audit.recordOperations,
    records.unrouted.recordOperations,
    authorizeOperations(access, limiter),
    // A request that was admitted before the node had caught up must also pass the current rules.
    recheckAfterCatchUp(access, () => catchUp.isDone),
    // After authorization, because the refusal of an ambiguous name lists people.
    translateNames(parts),
    // After authorization: a right to the operation covers only the caller's own objects.
    checkOwnership(access, operations),
    // The right to change a workflow must not yield the rights that it runs with.
    parts.trust.operations,
    // Last, so that only an authorized request learns of a drain or delays it.
    drainOperations(node, draining, traffic),
    // A drain waits for the note too.
    noteAuthors,
    // Only an authorized request may end the claim of `apply` on the name that it creates, or learn of one.
    providers.watchManaged,
    // Only an authorized request may have the nodes search their disks.
    parts.consequences.addToChanges,
    // Only an authorized request may open a connection to a personal server.
    loadListingsFirst(parts),
  ]
  // The operation's handler follows.
  operations.handleAfter(invoking)
}
