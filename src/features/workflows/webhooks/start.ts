/** Starts the run of a verified delivery. */
import { hashOf } from '../../../blobs/keys.ts'
import { holderOf } from '../../../model/caller.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import type { OperationContext } from '../../../operations/operation.ts'
import type { RawRequest } from '../../../operations/raw-request.ts'
import { assert } from '../../../std/assert.ts'
import type { PreparedRun } from '../driver/definitions.ts'
import type { WorkflowServices } from '../service/index.ts'
import { checkValue } from '../service/runs.ts'
import type { WebhookState } from '../state/records.ts'
import type { DeliveryAnswer } from './operations.ts'
import { inputsOf } from './payload.ts'
import type { Proof } from './schemes.ts'

/** `webhook` is the record against which the request was verified. */
export type VerifiedDelivery = Proof & {
  readonly workflow: string
  readonly webhook: WebhookState
  readonly request: RawRequest
}

/** It reads this node's state, so the caller passes the read barrier first. */
export async function startDelivery(
  { runtime, runs }: WorkflowServices,
  { workflow, webhook, request, identity }: VerifiedDelivery,
  context: OperationContext,
): Promise<DeliveryAnswer> {
  const { tables, definitions, pacer, options } = runtime
  // The keys of other starts are hashes of three parts, so no caller can take this one.
  const key = identity === null ? undefined : hashOf(JSON.stringify([workflow, identity]))
  const earlier = key && (tables.runKeys.get(key) ?? tables.expiredRuns.get(key)?.id)
  if (earlier !== undefined) return { id: earlier, repeated: true }
  if (webhook.isPaused)
    throw new OperatingError('conflict', `the webhook is paused; start it with "quorate workflow resume ${workflow}"`)

  // The principal and the definition are read together. Otherwise, one author's steps could get another's rights.
  function prepare(): PreparedRun | undefined {
    if (tables.webhooks.get(workflow) !== webhook) throw changedMeanwhile()
    const compiled = definitions.compiled(definitions.find(workflow)).webhook
    assert(compiled !== null, 'a webhook is stored with its definition')
    const given = inputsOf(compiled, webhook.verify, request, options.clock.now())
    if (given === undefined) return undefined
    checkValue('inputs', given)
    const { spec, inputs } = definitions.prepareRun(workflow, given, 'trigger')
    options.admitStart?.(workflow, given, context.request)
    return { spec: { ...spec, isFromWebhook: true }, inputs }
  }
  const prepared = await pacer.run(prepare)
  if (prepared === undefined) return {}

  // The inputs of a repeat may differ, because they can read the time and unsigned headers.
  const idempotency = key === undefined ? undefined : { key, inputsHash: '', holder: holderOf(context.request) }
  const start = (id: string): Promise<string> =>
    runs.startPrepared({ ...prepared, spec: { ...prepared.spec, id } }, idempotency, context)
  const [firstId, secondId] = [prepared.spec.id, options.newRunId()]
  const id = await start(firstId).catch((error: unknown) => {
    const { code } = error as OperatingError
    // The leader was lost. The key makes a second try safe, but if that fails too, the first one's outcome is still
    // open.
    if (code === 'outcome-unknown' && key !== undefined) return start(secondId).catch(() => Promise.reject(error))
    throw code === 'conflict' ? changedMeanwhile() : error
  })
  return { id, repeated: id !== firstId && id !== secondId }
}

function changedMeanwhile(): OperatingError {
  return new OperatingError('change-under-way', 'the workflow has just changed; send the delivery again', {
    retry: 'after',
  })
}
