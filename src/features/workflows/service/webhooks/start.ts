/** Starts the run of a verified delivery. */
import { quotaOwnerOf } from '../../../../model/identity/caller.ts'
import { OperatingError } from '../../../../model/operating-error.ts'
import type { OperationContext } from '../../../../operations/operation.ts'
import type { RawRequest } from '../../../../operations/raw-request.ts'
import { assert } from '../../../../std/assert.ts'
import type { PreparedRun } from '../../runtime/definitions.ts'
import type { WorkflowServices } from '../index.ts'
import { checkValue } from '../runs.ts'
import type { WebhookState } from '../../state/records.ts'
import type { DeliveryAnswer } from '../../webhooks/operations.ts'
import { eventOf, payloadOf } from '../../webhooks/payload.ts'
import { deliveryKey, schemeOf, type Proof } from '../../webhooks/schemes.ts'
import type { CompiledWebhook } from '../../definition/webhook.ts'

/** `webhook` is the record against which the request was verified. */
export type VerifiedDelivery = Omit<Proof, 'identity'> & {
  /** `webhook.key` replaces that of the scheme, once it has been evaluated. */
  identity: Proof['identity']
  readonly workflow: string
  readonly webhook: WebhookState
  readonly request: RawRequest
}

/** It reads this node's state, so the caller passes the read barrier first. */
export async function startDelivery(
  { runtime, runs }: WorkflowServices,
  delivery: VerifiedDelivery,
  context: OperationContext,
): Promise<DeliveryAnswer> {
  const { tables, definitions, pacer, options } = runtime
  const { workflow, webhook, request } = delivery
  // The principal and the definition are read together. Otherwise, one author's steps could get another's rights.
  function compiled(): CompiledWebhook {
    if (tables.webhooks.get(workflow) !== webhook) throw changedMeanwhile()
    const { webhook: expressions } = definitions.compiled(definitions.find(workflow))
    assert(expressions !== null, 'a webhook is stored with its definition')
    return expressions
  }
  function asRepeat(): DeliveryAnswer | undefined {
    const known = deliveryKey(workflow, delivery.identity)
    const id = known && (tables.runKeys.get(known) ?? tables.expiredRuns.get(known)?.id)
    return id === undefined ? undefined : { id, repeated: true }
  }

  const earlier = (await pacer.run(compiled)).key === null ? asRepeat() : undefined
  if (earlier !== undefined) return earlier
  if (webhook.isPaused)
    throw new OperatingError('conflict', `the webhook is paused; start it with "quorate workflow resume ${workflow}"`)

  const payload = await payloadOf(schemeOf(webhook.verify), request)
  function prepare(): PreparedRun | DeliveryAnswer {
    const now = options.clock.now()
    const event = eventOf(compiled(), payload, { now: () => now, refusesNull: definitions.find(workflow).refusesNull })
    if (event === undefined) return {}
    // No header can have a line break, so this equals no identity of a scheme.
    if (event.key !== undefined) delivery.identity = `key\n${event.key}`
    const repeat = asRepeat()
    if (repeat !== undefined) return repeat
    const given = event.inputs()
    checkValue('inputs', given)
    const { spec, inputs } = definitions.prepareRun(workflow, given, 'trigger')
    options.admitStart?.(workflow, given, context.request)
    return { spec: { ...spec, isFromWebhook: true }, inputs }
  }
  const prepared = await pacer.run(prepare)
  if (!('spec' in prepared)) return prepared
  const key = deliveryKey(workflow, delivery.identity)

  // The inputs of a repeat may differ, because they can read the time and unsigned headers.
  const idempotency = key === undefined ? undefined : { key, inputsHash: '', holder: quotaOwnerOf(context.request) }
  const start = (id: string): Promise<string> =>
    runs.startPrepared({ ...prepared, spec: { ...prepared.spec, id } }, idempotency, context)
  const firstId = prepared.spec.id
  const secondId = options.newRunId()
  const id = await start(firstId).catch((error: unknown) => {
    const { code } = error as OperatingError
    // The leader was lost. The idempotency key makes a second try safe. If that fails too, report the first error,
    // because the first try may still have started the run.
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
