/**
 * A client asks for the result of a held call by sending the same call again. That must find the existing approval, and
 * never the approval of another caller. This file computes the identity by which calls are matched.
 */
import type { Call } from '../../../mcp/calls/call.ts'
import type { Delivery } from '../../../mcp/calls/stages.ts'
import { emptyObject, objectAt } from '../../../mcp/protocol/modern.ts'
import {
  callerKeys,
  callerOf,
  credentialIn,
  credentialKey,
  nameOf,
  type CallerIdentity,
} from '../../../model/identity/caller.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { differInSubjectClaim } from '../../../model/identity/approvers.ts'
import type { Sealer } from '../../../state/sealer.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { normalizedJson } from '../../../std/json/json-normalize.ts'
import { callKeyOf } from '../../clients/idempotency/key.ts'
import type { Approval, CallIdentity } from './core/approval.ts'
import { openCall } from './stored-call.ts'

/**
 * `byName` leaves out the credential and the headers. Approvals from before feature level 4 have that
 * identity.
 */
export type Identities = { readonly byCaller: CallIdentity; readonly byName: CallIdentity }

type Opener = Pick<Sealer, 'open'>

export function identitiesOf(call: Call, tool: string, { only }: Pick<Delivery, 'only'>): Identities | OperatingError {
  // All rounds of a call share one approval.
  const { continuation: _, ...firstRound } = call
  const callKey = callKeyOf(firstRound)
  if (callKey instanceof OperatingError) return callKey
  const caller = callerOf(call)
  const workflow = call.context?.workflow
  const isStep = workflow !== undefined && callKey !== null && (only !== null || call.inheritsKey === true)
  // A step gets a new key when its arguments change, but `step.dir` and `step.url` differ between its attempts.
  const given = isStep ? '' : normalizedJson(objectAt(call.params, 'arguments') ?? emptyObject)
  const fingerprint = sha256Hex(JSON.stringify([call.server, tool]) + given)
  const common = { principal: nameOf(caller), step: isStep ? { run: workflow.run, step: workflow.step } : null }
  return {
    byName: { ...common, fingerprint, key: callKey?.keyByName ?? null },
    byCaller: {
      ...common,
      fingerprint: sha256Hex(JSON.stringify([callerKeys.heldCall(caller), fingerprint])),
      key: callKey?.key ?? null,
    },
  }
}

/** The `callerKeys.heldCall` of whoever made the call. Undefined if it is neither recorded nor in a readable call. */
export function callerKeyOf(sealer: Opener, approval: Approval, assumedIssuer?: string): string | null | undefined {
  if (approval.caller !== undefined) return approval.caller
  const call = openCall(sealer, approval)
  if (call === null) return undefined
  const { principal, forwardedHeaders } = callerOf(call)
  const issuer = principal?.issuer ?? assumedIssuer
  const withIssuer = principal && issuer !== undefined ? { ...principal, issuer } : principal
  return callerKeys.heldCall({ principal: withIssuer, forwardedHeaders })
}

/** Whether the caller made the call, with the same forwarded headers. */
export function isCallOf(sealer: Opener, approval: Approval, caller: CallerIdentity): boolean {
  return matches(sealer, approval, caller, (key) => key === callerKeys.heldCall(caller))
}

/** Whether the caller's credential made the call, with whichever headers. */
export function belongsTo(sealer: Opener, approval: Approval, caller: CallerIdentity): boolean {
  const credential = callerKeys.task(caller)
  return matches(sealer, approval, caller, (key) => credential === null || credentialIn(key ?? '') === credential)
}

/** Whether another subject claim named the user who made the call. Their ids then do not show who is who. */
export function hasOtherSubjectClaim(sealer: Opener, approval: Approval, { principal }: CallerIdentity): boolean {
  const id = approval.principal
  const realm = principal?.issuer
  if (realm === undefined || !id?.startsWith('jwt:')) return false
  // The usual case needs no decryption.
  if (credentialIn(approval.caller ?? '') === credentialKey({ id, issuer: realm, roles: [] })) return false
  const earlier = openCall(sealer, approval)?.context?.principal?.issuer ?? ''
  return differInSubjectClaim(earlier, realm)
}

function matches(
  sealer: Opener,
  approval: Approval,
  caller: CallerIdentity,
  test: (key: string | null) => boolean,
): boolean {
  if (approval.principal !== nameOf(caller)) return false
  const key = callerKeyOf(sealer, approval, caller.principal?.issuer)
  return key === undefined || test(key)
}
