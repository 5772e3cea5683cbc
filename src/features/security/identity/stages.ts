/** The stages that copy parts of the client's request into a call, for the servers that ask for them. */
import type { Receive } from '../../../mcp/calls/stages.ts'
import { forwardedNames } from '../../../model/identity/caller-headers.ts'
import type { PolicyLookup } from '../../../model/server/server-policy.ts'
import type { Stage } from '../../../std/stage.ts'
import { forwardable, inboundOf } from './inbound.ts'
import { sealSubjectToken, type SubjectSealer } from './subject-token.ts'

/** An approved call keeps the headers with which it was held. */
export function attachForwardedHeaders(policyOf: PolicyLookup): Stage<Receive> {
  return (next) => (call, caller, delivery) => {
    const names = policyOf(call.server)?.forwardHeaders
    const inbound = names && call.approval === undefined ? inboundOf(call.context) : undefined
    return next(
      names && inbound ? { ...call, forwardedHeaders: forwardable(inbound, forwardedNames(names)) } : call,
      caller,
      delivery,
    )
  }
}

export function attachSubjectToken(policyOf: PolicyLookup, sealer: SubjectSealer): Stage<Receive> {
  return (next) => (call, caller, delivery) =>
    policyOf(call.server)?.credentials?.hasTokenExchange
      ? next({ ...call, subjectToken: sealSubjectToken(sealer, call) }, caller, delivery)
      : next(call, caller, delivery)
}
