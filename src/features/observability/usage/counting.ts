/**
 * The stage of the call pipeline that counts calls for usage reports. Because of its place in the pipeline, it sees no
 * refusals by earlier stages, replayed answers or waits for an approval, and sees all attempts of a call as one. A call
 * can still pass it several times, so `isPartOfAnother` and `goesOn` make sure that it counts once.
 */
import type { Call, Caller, Outcome } from '../../../mcp/calls/call.ts'
import { errorTypeOf } from '../../../mcp/calls/error-type.ts'
import type { Delivery, Receive } from '../../../mcp/calls/stages.ts'
import { refusalOf } from '../../../mcp/gateway/shared/resource-search.ts'
import { awaitsRetry } from '../../../mcp/protocol/modern.ts'
import { resultOutline } from '../../../mcp/protocol/results.ts'
import { isWork } from '../../../mcp/routing/demand.ts'
import { builtinServerName } from '../../../model/server/builtin-server.ts'
import { callerKeys, nameOf } from '../../../model/identity/caller.ts'
import type { Principal } from '../../../model/identity/principal.ts'
import type { Clock } from '../../../std/clock.ts'
import type { Stage } from '../../../std/stage.ts'
import { toolCall } from '../../clients/tools/operations.ts'
import { anonymous } from './core/share.ts'
import { joined, other } from './core/sums.ts'
import type { UsageStore } from './store.ts'

export type CountingPorts = {
  readonly store: Pick<UsageStore, 'add'>
  /** Whether the call's server lists its tool. */
  readonly isListed: (call: Call) => boolean
  readonly clock: Pick<Clock, 'monotonic'>
}

const nameLengthMax = 1024

export function countUsage({ store, isListed, clock }: CountingPorts): Stage<Receive> {
  return (next) => (call, caller, delivery) => {
    if (!isWork(call.method) || isPartOfAnother(call, delivery)) return next(call, caller, delivery)
    return next(call, caller, delivery).then((outcome) => {
      if (goesOn(call, caller, outcome)) return outcome
      const { tool, startedAt, answeredBy = call.server } = delivery
      const isFailure = errorTypeOf(outcome) !== null
      // A caller can invent any number of names.
      const isInvented = tool !== null && (tool.length > nameLengthMax || (isFailure && !isListed(call)))
      store.add(userOf(call.context), joined(answeredBy, isInvented ? other : tool), {
        calls: 1,
        failures: isFailure ? 1 : 0,
        durationMs: clock.monotonic() - startedAt,
        resultBytes: outcome.kind === 'result' ? (outcome.large?.size ?? Buffer.byteLength(outcome.result)) : 0,
      })
      return outcome
    })
  }
}

const users = new WeakMap<Principal, string>()

/** The same string for each call of a principal is hashed only once. */
function userOf(context: Call['context']): string {
  if (!context?.principal) return anonymous
  let user = users.get(context.principal)
  if (user === undefined)
    users.set(context.principal, (user = joined(callerKeys.usage(context) ?? '', nameOf(context))))
  return user
}

/** `call_tool` counts as the call that it makes, and a fallback as the call that caused it. */
function isPartOfAnother({ server, fallbackFor }: Call, { tool }: Delivery): boolean {
  return fallbackFor !== undefined || (server === builtinServerName && tool === toolCall.tool?.name)
}

/** Whether a later request will continue the same call, and be counted in its place. */
function goesOn({ approval, context, continuation }: Call, { isProbe }: Caller, outcome: Outcome): boolean {
  if (isProbe) return outcome.kind === 'cancelled' || refusalOf(outcome) !== null
  if (outcome.kind === 'result') return awaitsRetry(resultOutline(outcome))
  if (outcome.kind !== 'not-sent' && outcome.kind !== 'rejected') return false
  const { code, retry, said } = outcome.error
  // This node is stopping, so the client goes to another one.
  if (code === 'stopped') return true
  const isRepeatedByNode = (approval ?? context?.workflow ?? continuation?.node) !== undefined
  return isRepeatedByNode && said === undefined && (outcome.kind === 'not-sent' || retry !== 'never')
}
