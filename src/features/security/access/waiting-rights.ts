/**
 * Refuses a call whose rights have ended since it was authorized. It may have waited for a guard, a replica, a slot, a
 * volume or a process. So the executing node checks twice: when the call leaves the queue, before anything is started
 * for it, and when its connection is ready. The link may still hold it, behind a full pipe or for a socket or a token,
 * so the connection checks its unsent calls again whenever rights change.
 *
 * That node may be behind the one that authorized the call, and a new key then looks like a revoked one. It therefore
 * catches up before it refuses. A call that passes waits for nothing.
 */
import type { Call, Outcome } from '../../../mcp/calls/call.ts'
import type { Execute, Receive } from '../../../mcp/calls/stages.ts'
import { describeRequest } from '../../../mcp/upstream/connection/call-params.ts'
import type { CallerRights } from '../../../mcp/upstream/connection/caller-rights.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { incompleteEntryRefusal } from '../../../model/server/incomplete-entry.ts'
import type { Stage } from '../../../std/stage.ts'
import type { Authorizer } from './authorizer.ts'
import { subjectOf } from './core/catalog-view.ts'
import type { Policy } from './core/policy.ts'
import { denial, freeMethods } from './enforcement.ts'
import type { RightsChanges } from './rights-changes.ts'
import type { RunBounds } from './run-bounds.ts'

const catchUpMs = 2000

export class WaitingRights implements CallerRights {
  readonly onChanged: CallerRights['onChanged']
  readonly #access: Authorizer
  readonly #bounds: RunBounds
  /** The last rules of this node that were found replicated. */
  #published: Policy | undefined

  constructor(access: Authorizer, bounds: RunBounds, changes: RightsChanges) {
    this.onChanged = changes.onChanged
    this.#access = access
    this.#bounds = bounds
  }

  /**
   * Marks a call with `hasLocalRules` while this node's `auth` section is not replicated yet. The section already
   * applies here, but another node could not check what it has allowed.
   */
  readonly markLocalRules: Stage<Receive> = (next) => (call, caller, delivery) => {
    const { policies } = this.#access
    const { current } = policies
    if (current !== this.#published && policies.isPublished) this.#published = current
    return next(current === this.#published ? call : { ...call, hasLocalRules: true }, caller, delivery)
  }

  /**
   * Removes that mark if the executing node's rules allow the call too. That node can then notice if the rights end.
   */
  readonly unmarkKnown: Stage<Execute> = (send) => (call, listener, cancelled) => {
    if (!call.hasLocalRules || this.#refusalOf(call) !== null) return send(call, listener, cancelled)
    const { hasLocalRules: _isMarked, ...unmarked } = call
    return send(unmarked, listener, cancelled)
  }

  readonly refuseEnded: Stage<Execute> = (send) => (call, listener, cancelled) => {
    const checking = this.check(call)
    if (checking === null) return send(call, listener, cancelled)
    return checking.then((refusal) => refusal ?? send(call, listener, cancelled))
  }

  /** Null, at once or later, if the call may be sent. */
  readonly check = (call: Call): Promise<Outcome | null> | null => {
    const refusal = this.recheck(call)
    if (refusal === null) return null
    const isCertain = this.#access.policies.current.isRemoved(call.context?.principal)
    return isCertain ? Promise.resolve(refusal) : this.#confirm(call)
  }

  recheck(call: Call): Outcome | null {
    const principal = call.context?.principal
    if (!principal) return null
    if (this.#access.policies.current.isRemoved(principal)) {
      const error = new OperatingError('denied', `${principal.id} has been removed`)
      return { kind: 'rejected', error }
    }
    const error = call.hasLocalRules ? null : this.#refusalOf(call)
    return error && { kind: 'rejected', error }
  }

  /** For the node that authorized the call, and so has the rules that are not replicated yet. */
  readonly checkAtReceiver = ({ hasLocalRules: _isMarked, ...call }: Call): Promise<Outcome | null> | null =>
    this.check(call)

  async #confirm(call: Call): Promise<Outcome | null> {
    try {
      await this.#access.policies.state.barrier(catchUpMs)
    } catch (cause) {
      if (this.#refusalOf(call) === null) return null
      const message = `the node of server ${call.server} cannot reach the leader to confirm the caller's rights; try again`
      return { kind: 'rejected', error: new OperatingError('no-leader', message, { retry: 'elsewhere', cause }) }
    }
    const error = this.#refusalOf(call)
    return error && { kind: 'rejected', error }
  }

  #refusalOf(call: Call): OperatingError | null {
    const { context, method, params } = call
    if (context === undefined || freeMethods.has(method)) return null
    if (context.workflow === undefined && this.#bounds.hasRequestEnded(context))
      return new OperatingError('denied', "the caller's access was revoked or expired before the call could be sent")
    // This node's own file counts at once, also if the receiving node has not heard of it.
    if (this.#access.isOnlyForAdmins(context, call.server))
      return new OperatingError('denied', incompleteEntryRefusal(call.server))
    const ended = this.#bounds.refuseEndedSteps(call)
    if (ended !== null || this.#hasRole(call)) return ended
    return denial(context, `use ${describeRequest(method, params)} any more`)
  }

  /** A matching pattern suffices, because this node's catalog may lack a server that is just starting. */
  #hasRole(call: Call): boolean {
    const whole = this.#access.grantsOf(call.context)
    const grants = whole.within(call.context?.group) ?? whole
    if (grants.isUnrestricted) return true
    const subject = subjectOf(call)
    if (!subject) return !grants.isEmpty
    const { list, name } = subject
    const isMatched =
      list === 'tools' || list === 'prompts' ? grants.allowsName(list, call.server, name, true) : grants.allowsUri(name)
    return isMatched || this.#access.mayCall(call)
  }
}
