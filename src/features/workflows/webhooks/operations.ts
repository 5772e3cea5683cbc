/** The operations on webhooks. */
import { z } from 'zod'
import { timestamp } from '../../../operations/fields.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { rawRequest } from '../../../operations/raw-request.ts'
import { limits } from '../base/limits.ts'
import { webhookSummary } from '../api/schemas.ts'

const name = z.string().max(256).describe('The name of the workflow.')

const delivery = z.lazy(() =>
  z.object({
    at: timestamp,
    node: z.string(),
    address: z.string(),
    outcome: z.enum(['started', 'repeated', 'ignored', 'refused', 'unknown', 'unverified']),
    status: z.int().describe('The HTTP status of the answer.'),
    id: z.string().optional().describe("The sender's id of a verified delivery."),
    run: z.string().optional(),
    reason: z.string().optional(),
  }),
)
export type DeliveryView = View<typeof delivery>

/** `accepted`: 202, or 204 without a run. `ok`: 200. `empty`: 200 without a body, unless there is a challenge. */
export type AnswerForm = 'accepted' | 'ok' | 'empty'

/** A symbol, so that it is no part of the answer's JSON. */
export const answerForm = Symbol('the form of the answer')

const answer = z.object({
  id: z.string().optional(),
  repeated: z.boolean().optional(),
  challenge: z.string().optional().describe("The answer to Slack's test of the URL."),
})

/** It has no id if the delivery was ignored. */
export type DeliveryAnswer = View<typeof answer> & { readonly [answerForm]?: AnswerForm }

export function statusOfAnswer({ id, [answerForm]: form }: DeliveryAnswer): number {
  if (form !== 'accepted') return 200
  return id === undefined ? 204 : 202
}

export const webhookReceive = defineOperation({
  name: 'webhook.receive',
  summary: "Start a run through a workflow's webhook",
  description:
    "The body is JSON or a form, and the webhook's secret replaces a key. It answers 202 with the run's id, also to a repeat, and 204 if `when` is false. Schemes other than `github`, `standard` and `token` get 200 instead. A wrong signature and an unknown name both get 401.",
  method: 'POST',
  path: '/v1/hooks/{name}',
  input: () => z.strictObject({ name: z.string(), request: rawRequest }),
  output: answer,
  permission: 'public',
  mutates: true,
  audit: { fields: (_, output) => ({ run: (output as { id?: string } | undefined)?.id }) },
  body: { field: 'request', format: 'raw' },
  bodyBytesMax: limits.deliveryBytes,
  idempotencyKey: true,
  ignoresQuery: true,
  status: 202,
  statusOf: statusOfAnswer,
  isEmpty: ({ challenge, [answerForm]: form }: DeliveryAnswer) => form === 'empty' && challenge === undefined,
  answersHead: true,
})

export const webhookShow = defineOperation({
  name: 'workflow.webhook',
  summary: "Show the URL and the recent deliveries of a workflow's webhook",
  method: 'GET',
  path: '/v1/workflows/{name}/webhook',
  input: () => z.strictObject({ name }),
  output: () =>
    webhookSummary.extend({
      deliveries: z.array(delivery).describe('Newest first. A node forgets its deliveries when it restarts.'),
      unreachable: z.array(z.string()).describe('The nodes whose deliveries are missing.'),
    }),
  permission: 'operate',
  mutates: false,
})

export const webhookRotate = defineOperation({
  name: 'workflow.webhook-secret',
  summary: "Set the secret of a workflow's webhook, and show it once",
  description: 'Only the principal that applied the workflow, or an admin, may. The previous secret ends at once.',
  method: 'POST',
  path: '/v1/workflows/{name}/webhook-secret',
  input: () => z.strictObject({ name, secret: z.string().optional().describe('Default: a random one.') }),
  output: () => webhookSummary.extend({ secret: z.string() }),
  permission: 'operate',
  mutates: true,
})
