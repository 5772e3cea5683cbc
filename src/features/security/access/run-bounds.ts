/**
 * The limits that a workflow run takes from the request that started it. They are part of its context, which every
 * step, compensation, retry and child run inherits, so one check in the call pipeline covers them all.
 *
 * A run that was started with a token of the cluster ends with that token's OAuth grant. If the token is for one group,
 * what it does through a built-in tool stays within that group (`Authorizer.mayCall`).
 *
 * A one-off run, whose workflow is not stored, ends when its key ends or its secret is declared leaked. The run of a
 * stored workflow belongs to the key's name (`Policy.refresh`), but keeps the credential that it started with.
 *
 * Every run ends when its principal is removed, and schedules and webhooks then start no more runs for it.
 */
import type { Call } from '../../../mcp/calls/call.ts'
import { scopeOfPath } from '../../../mcp/gateway/shared/scope.ts'
import { credentialKey, credentialKeyOf } from '../../../model/identity/caller.ts'
import { isMachineKey } from '../../../model/identity/machine-key.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { keyNameOf, type Principal, type RequestContext } from '../../../model/identity/principal.ts'
import { isInRealm } from '../../../model/identity/realm.ts'
import type { ModuleHandle } from '../../../state/module-handle.ts'
import type { Clock } from '../../../std/clock.ts'
import type { authorizationState } from '../authorization-server/state.ts'
import { principalOf } from './core/policy.ts'
import type { PolicyStore } from './policy-store.ts'
import type { Origin } from '../../../model/identity/holding.ts'

export type RunBoundsPorts = {
  readonly policies: Pick<PolicyStore, 'current'>
  readonly authorization: ModuleHandle<typeof authorizationState>
  /** Whether a one-off run is this run, or has started it. */
  readonly stemsFromOneOff: (run: string) => boolean
  /** Whether a volume of this very credential holds a file. */
  readonly hasFiles: (principal: Principal) => boolean
  readonly clock: Clock
}

export class RunBounds {
  readonly #ports: RunBoundsPorts

  constructor(ports: RunBoundsPorts) {
    this.#ports = ports
  }

  /**
   * The context in which a built-in tool acts. The author of a stored workflow has chosen its steps, so those gain no
   * bound.
   */
  confine(context: RequestContext): RequestContext {
    if (context.grant === undefined || context.workflow !== undefined) return context
    const grant = this.#ports.authorization.tables.grants.get(context.grant)
    if (grant === undefined) throw new OperatingError('denied', "the token's grant has ended; connect the client again")
    const group = scopeOfPath(grant.endpoint)?.group
    return group ? { ...context, confinedTo: group } : context
  }

  /** What has ended that a run with this context depends on, or null. */
  endOf(context: RequestContext): 'person' | 'key' | 'grant' | null {
    if (this.isRemoved(context.principal)) return 'person'
    const isKeyInvalid = this.hasKeyEnded(context.principal) || this.#ports.policies.current.isLeaked(context.principal)
    if (isKeyInvalid && this.#isOneOff(context)) return 'key'
    return this.#hasGrantEnded(context) ? 'grant' : null
  }

  /** Whether the credential of a request that is no step has ended. The expiry of a token does not count. */
  hasRequestEnded({ principal, grant }: RequestContext): boolean {
    const policy = this.#ports.policies.current
    if (this.hasKeyEnded(principal) || (policy.isLeaked(principal) && !policy.isInOverlap(principal))) return true
    if (principal?.issuer !== undefined && !isInRealm(principal, policy.jwt)) return true
    return grant !== undefined && this.#hasGrantEnded({ principal, grant, isOneOff: true })
  }

  /** The context of a new run of a schedule or a webhook, which was applied in the context `applier`. */
  contextOfTrigger(applier: RequestContext): RequestContext {
    const { principal, isOneOff } = applier
    if (principal === null || isOneOff) return applier
    const policy = this.#ports.policies.current
    const successor = policy.successorOf(principal)
    if (successor === undefined) return applier
    // The successor's volumes are empty until a transfer. `key create` pauses the triggers for that, but no command
    // brings in the key of a node's file. So the runs stay with the key that has the files.
    const isOfFile = policy.keys.some((key) => key.source === 'file' && principalOf(key).keyId === successor.keyId)
    return isOfFile && this.#ports.hasFiles(principal) ? applier : { ...applier, principal: successor }
  }

  isRemoved(principal: Principal | null): boolean {
    return this.#ports.policies.current.isRemoved(principal)
  }

  hasLeaked(principal: string, origin: Origin): boolean {
    return this.#ports.policies.current.hasLeaked(principal, origin)
  }

  /** A key that has left the files lives on in another file key of its name, unless it was revoked. */
  hasKeyEnded(principal: Principal | null): boolean {
    if (this.isRemoved(principal)) return true
    const { activeKeys, keys, isEnabled } = this.#ports.policies.current
    const credential = credentialKeyOf({ principal }) ?? ''
    if (!isEnabled || principal?.keyId === undefined || activeKeys.has(credential)) return false
    const named = keys.filter((key) => principalOf(key).id === principal.id)
    if (named.some((key) => credentialKey(principalOf(key)) === credential)) return true
    return !named.some(({ source, status }) => source === 'file' && status === 'active')
  }

  /** Following or cancelling a server's task starts nothing new. */
  readonly refuseEndedSteps = ({ context, method }: Call): OperatingError | null =>
    context?.workflow === undefined || method.startsWith('tasks/') ? null : this.refusalOfStep(context)

  /** Null unless whoever started the run is gone. `isStarterGone` recognizes these messages. */
  refusalOfStep(context: RequestContext): OperatingError | null {
    const ended = this.endOf(context)
    if (ended === 'person') return new OperatingError('denied', 'the person who started this run has been removed')
    if (ended !== null) return new OperatingError('denied', `the ${ended} that started this run is no longer valid`)
    // The run of a stored workflow is not cancelled, because a new key of the same name would let it continue.
    const { principal } = context
    const policy = this.#ports.policies.current
    if (!principal || !policy.hasEnded(principal) || !policy.grantsOf(principal).isEmpty) return null
    const cause = isMachineKey(keyNameOf(principal.id))
      ? 'has ended with its node, or was revoked'
      : 'was revoked, or has expired'
    return new OperatingError(
      'denied',
      `the key that started this run is no longer valid: ${principal.id} ${cause}; start a new run, and if a schedule or webhook started this one, apply the workflow again`,
    )
  }

  /** The context of a run that began below feature level 5 has no mark, so the stored run must tell. */
  #isOneOff({ isOneOff, workflow }: RequestContext): boolean {
    return isOneOff === true || (workflow !== undefined && this.#ports.stemsFromOneOff(workflow.run))
  }

  #hasGrantEnded(context: RequestContext): boolean {
    const { grant: id, principal } = context
    const { authorization, policies, clock } = this.#ports
    if (id === undefined) return false
    const grant = authorization.tables.grants.get(id)
    if (grant !== undefined)
      return grant.login === undefined && policies.current.grantor(grant.owner, grant.createdAt) === undefined
    // A grant may lapse with the issuer's token, and the run of a stored workflow outlasts that token.
    return this.#isOneOff(context) || (principal?.expiresAt ?? Infinity) > clock.now()
  }
}
