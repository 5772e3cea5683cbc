/** Wires authentication, authorization and rate limits. */
import type { AuthenticationOptions } from '../../api/http/authentication.ts'
import { Authenticator } from '../../features/security/access/authenticator.ts'
import { Authorizer } from '../../features/security/access/authorizer.ts'
import { chargedDenial } from '../../features/security/access/enforcement.ts'
import { handleAccess } from '../../features/security/access/handlers.ts'
import type { Authenticate } from '../../features/security/access/hook.ts'
import { IssuerWatch } from '../../features/security/access/issuer-watch.ts'
import { issuerFinding } from '../../features/observability/status/core/findings.ts'
import { OpenResponses } from '../../features/security/access/open-responses.ts'
import { PolicyStore } from '../../features/security/access/policy-store.ts'
import { RateLimiter } from '../../features/security/access/rate-limiter.ts'
import { KeyRevocations } from '../../features/security/access/revocations.ts'
import { RightsChanges } from '../../features/security/access/rights-changes.ts'
import { WaitingRights } from '../../features/security/access/waiting-rights.ts'
import { authorizationState } from '../../features/security/authorization-server/state.ts'
import { runBoundsOf } from './run-bounds.ts'
import { StalenessGate } from '../../features/security/access/staleness-gate.ts'
import { StartGate } from '../../features/security/access/start-gate.ts'
import { accessState } from '../../features/security/access/state.ts'
import { handleSignIn } from '../../features/security/sign-in/handlers.ts'
import type { NodeId } from '../../model/ids.ts'
import type { Principal } from '../../model/identity/principal.ts'
import { wireAuthorizationServer } from './authorization-server.ts'
import { wireFileSection } from '../cluster/file-sections.ts'
import type { NodeBase, Parts } from '../parts.ts'
import type { AuditRecorder } from '../../features/security/audit/recorder.ts'

export function makeAuthorizer(
  parts: Pick<
    NodeBase,
    | 'node'
    | 'config'
    | 'consensus'
    | 'cluster'
    | 'catalog'
    | 'operations'
    | 'clock'
    | 'random'
    | 'storedSettings'
    | 'newDisk'
  >,
  hasHook: boolean,
): Authorizer {
  const { node, config, cluster, catalog, operations, clock } = parts
  const { sealer } = parts.consensus
  const policies = new PolicyStore({
    node,
    auth: config.auth,
    hasHook,
    state: cluster.module(accessState),
    stored: parts.storedSettings,
    isHeld: parts.newDisk.kind !== null,
    sealer,
    clock,
  })
  return new Authorizer(policies, () => catalog.current(), { operations, random: parts.random })
}

export function makeRevocations(
  parts: Pick<NodeBase, 'access' | 'catchUp' | 'dataOwners' | 'stops' | 'clock' | 'random' | 'log'>,
): KeyRevocations {
  const { access, catchUp, stops, clock, random, log } = parts
  const isCaughtUp = (): boolean => catchUp.isDone
  const revocations = new KeyRevocations({ policies: access.policies, isCaughtUp, clock, random, log })
  parts.dataOwners.onReleased(() => revocations.repeat())
  stops.add('revocations', () => revocations.stop())
  return revocations
}

export function startAccess(
  parts: Parts<
    | 'consensus'
    | 'cluster'
    | 'catchUp'
    | 'reloader'
    | 'events'
    | 'fetchJson'
    | 'tracer'
    | 'operations'
    | 'access'
    | 'peers'
    | 'selfChecks'
    | 'people'
    | 'policies'
    | 'gateway'
    | 'revocations'
    | 'servers'
    | 'storedSettings'
  >,
  audit: AuditRecorder,
  hook: Authenticate | undefined,
): { limiter: RateLimiter; rights: WaitingRights; authentication: AuthenticationOptions } {
  const { node, access, cluster, operations, peers, gateway, stops, clock, log } = parts
  const { policies } = access
  const { rpc } = peers
  const members = (): NodeId[] => cluster.state.members().map((member) => member.node)
  const voters = (): readonly NodeId[] => cluster.position?.configuration.voters ?? [node]
  const limiter = new RateLimiter({ node, members, voters, isReachable: (other) => peers.reachable(other), rpc, clock })
  const startGate = wireStartGate(parts)
  access.onDenied((context, action, target) => {
    void chargedDenial(access, limiter, context, action).then(({ code }) => audit.denied(context, action, target, code))
  })
  handleAccess(operations, access, rpc)
  replicateSettings(parts)
  const staleness = new StalenessGate(policies, { clock, log })
  stops.add('access-staleness', () => staleness.stop())
  const changes = new RightsChanges(policies, cluster.module(authorizationState), clock)
  stops.add('rights-changes', () => changes.stop())
  const rights = new WaitingRights(access, runBoundsOf(parts), changes)
  const responses = new OpenResponses(policies, changes, staleness, clock)
  stops.add('open-responses', () => responses.stop())
  const { publicUrl } = parts.config.http
  const verify = (token: string): Promise<Principal> => authenticator.verifyToken(token)
  const issuers = new IssuerWatch({ ...parts, policies, gossip: (key, value) => peers.gossip.setState(key, value) })
  parts.selfChecks.add('issuer', () => (issuers.problem === '' ? null : issuerFinding(parts.node, issuers.problem)))
  stops.add('issuer-watch', () => issuers.stop())
  const signerPorts = { clock, log, onUnavailable: () => issuers.noteUnavailable() }
  const { holders: issued, oauth } = wireAuthorizationServer(parts, audit, {
    verify,
    signerPorts,
    onIgnoredScopes: () => issuers.noteIgnoredScopes(),
  })
  const authenticator = new Authenticator({ policies, publicUrl, issued, hook, ...signerPorts })
  const { sealer } = parts.consensus
  handleSignIn(operations, policies, { sealer, clock, verify })
  const authentication: AuthenticationOptions = {
    access,
    tracer: parts.tracer,
    authenticator,
    publicUrl,
    startGate: { wait: () => startGate.wait()?.then(() => staleness.wait() ?? undefined) ?? staleness.wait() },
    responses,
    oauth,
    gateway,
    onAdmitted: (identity) => parts.people.noteUse(identity),
    onRefused: (context, ...denial) => audit.denied(context, 'authenticate', ...denial),
    log,
  }
  return { limiter, rights, authentication }
}

function wireStartGate(parts: Parts<'consensus' | 'catchUp' | 'access' | 'peers' | 'policies'>): StartGate {
  const { config, access, consensus, catchUp, peers, stops, clock } = parts
  return new StartGate({
    start: consensus.hadState ? 'restart' : config.cluster.bootstrapExpect === null ? 'join' : 'bootstrap',
    isCaughtUp: () => catchUp.isDone,
    isStopped: () => stops.isRunning,
    // Policies are rules too: a node must not serve calls before it has those of its peers.
    isEnabled: () => access.isEnabled || parts.policies.declared.current.length > 0,
    isDialing: () => peers.isDialing(),
    awaitsLinks: () => peers.awaitedLinks().length > 0,
    peers: () => peers.linked().map(({ node }) => node),
    leader: () => consensus.status().raft?.leader ?? null,
    rpc: peers.rpc,
    clock,
  })
}

function replicateSettings(
  parts: Parts<'consensus' | 'catchUp' | 'reloader' | 'events' | 'access' | 'storedSettings'>,
): void {
  const { access, consensus, reloader, events } = parts
  const replicateAgain = wireFileSection(parts, 'auth', access.policies)
  consensus.sealer.onUnlocked(replicateAgain)
  const announce = (): void => {
    if (access.isEnabled) events.publish('access-changed', {})
  }
  access.policies.state.watch(announce)
  parts.storedSettings.onChanged(['auth.roles', 'auth.jwt', 'auth.login'], announce)
  reloader.handle(['auth'], () => announce)
}
