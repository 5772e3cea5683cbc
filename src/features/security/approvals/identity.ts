/** What makes two requests the same held call. */
import type { Call } from '../../../mcp/calls/call.ts'
import type { Delivery } from '../../../mcp/calls/stages.ts'
import { emptyObject, objectAt } from '../../../mcp/protocol/modern.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { sha256Hex } from '../../../std/hash.ts'
import { normalizedJson } from '../../../std/json-normalize.ts'
import { callKeyOf } from '../../clients/idempotency/key.ts'
import type { CallIdentity } from './core/approval.ts'

export function identityOf(call: Call, tool: string, { only }: Pick<Delivery, 'only'>): CallIdentity | OperatingError {
  // All rounds of a call share one approval.
  const { continuation: _, ...firstRound } = call
  const keyed = callKeyOf(firstRound)
  if (keyed instanceof OperatingError) return keyed
  const { principal, workflow } = call.context ?? {}
  const isStep = workflow !== undefined && keyed !== null && (only !== null || call.inheritsKey === true)
  // A step gets a new key when its arguments change, but `step.dir` and `step.url` differ between its attempts.
  const given = isStep ? '' : normalizedJson(objectAt(call.params, 'arguments') ?? emptyObject)
  return {
    principal: principal?.id ?? null,
    fingerprint: sha256Hex(JSON.stringify([call.server, tool]) + given),
    key: keyed?.key ?? null,
    step: isStep ? { run: workflow.run, step: workflow.step } : null,
  }
}
