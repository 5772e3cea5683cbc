/** The inbox of held calls and waiting workflow steps. None of these is a built-in tool, so an agent cannot decide. */
import { z } from 'zod'
import { namesOutput, timestamp } from '../../../operations/fields.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'
import { rawJson } from '../../../operations/raw-json.ts'
import { approvalStatuses } from './core/approval.ts'

const status = z.enum(approvalStatuses)
const id = z.string().max(1024)
const comment = z.string().max(1000).optional()

const approval = z.object({
  id,
  kind: z.enum(['call', 'step']).describe('A call that a policy holds, or an approval step of a workflow.'),
  status,
  policy: z.string().nullable().describe('The first of `requirements`.'),
  principal: z.string().nullable(),
  tool: z.string().nullable(),
  arguments: rawJson.describe(
    'With secrets masked. Null in a list if they exceed 64 KiB, and after the end if they exceed about 2 KiB.',
  ),
  headers: z.record(z.string(), z.string()).optional().describe("The caller's headers that the server receives."),
  otherParams: rawJson
    .optional()
    .describe('What the server receives besides the name and the arguments, such as `_meta`.'),
  isCallerWaiting: z
    .boolean()
    .nullable()
    .describe('Whether a request or a run waits for the outcome now. Null after the end, or if a node did not answer.'),
  isOwn: z.boolean().describe("Whether the reader's own credential made the call or started the run."),
  workflow: z.string().optional(),
  run: z.string().optional(),
  step: z.string().optional(),
  message: z.string().optional().describe('The question of an approval step.'),
  roles: z.array(z.string()).optional().describe('Who may approve a step. Absent: an operator.'),
  allowSelf: z.boolean().optional().describe("False if the run's own principal may not approve the step."),
  schema: z.record(z.string(), z.unknown()).optional().describe('The JSON Schema for the data that a step asks for.'),
  prefill: z
    .unknown()
    .optional()
    .describe("A waiting step's `approval.data`, with `[redacted]` for each secret. Absent in a list."),
  data: z.unknown().optional().describe('What the approver of a step has submitted. Absent in a list.'),
  requirements: z.array(z.object({ policy: z.string(), roles: z.array(z.string()), met: z.boolean() })),
  decisions: z.array(
    z.object({
      verdict: z.enum(['approve', 'reject', 'cancel']),
      by: z.string().nullable(),
      comment: z.string().nullable(),
      at: timestamp,
    }),
  ),
  createdAt: timestamp,
  expiresAt: timestamp.nullable(),
  finishedAt: timestamp.nullable(),
  mayApprove: z.boolean().describe('Whether the caller may approve it now.'),
  mayReject: z.boolean(),
})
export type ApprovalView = View<typeof approval>

export const approvalList = defineOperation({
  name: 'approval.list',
  summary: 'List held calls and approval steps, newest first',
  description: 'Without the `read` permission, a principal sees its own and those that it may decide.',
  method: 'GET',
  path: '/v1/approvals',
  input: () =>
    z.strictObject({
      status: z
        .enum([...approvalStatuses, 'all'])
        .optional()
        .describe('Default: all held calls, and the steps that wait.'),
      ...pageInput,
    }),
  output: () => z.object({ approvals: z.array(approval), ...namesOutput, ...pageOutput }),
  principals: {
    shownIn: ({ approvals }) =>
      approvals.flatMap(({ principal, decisions }) => [principal, ...decisions.map(({ by }) => by)]),
  },
  permission: 'discover',
  mutates: false,
  exactNumbers: true,
})

export const approvalShow = defineOperation({
  name: 'approval.show',
  summary: 'Show an approval with its arguments',
  method: 'GET',
  path: '/v1/approvals/{id}',
  input: () => z.strictObject({ id }),
  output: () => approval.extend(namesOutput),
  principals: { shownIn: ({ principal, decisions }) => [principal, ...decisions.map(({ by }) => by)] },
  permission: 'discover',
  mutates: false,
  exactNumbers: true,
})

export const approvalApprove = defineOperation({
  name: 'approval.approve',
  summary: 'Approve a held call or a waiting step',
  description:
    'It takes one of the roles of the policy or the step, or else `operate`. Nobody may approve their own call.',
  method: 'POST',
  path: '/v1/approvals/{id}/approve',
  input: () => z.strictObject({ id, comment, data: z.unknown().optional().describe('For a step that asks for data.') }),
  output: () =>
    approval.extend({
      warnings: z
        .array(z.string())
        .optional()
        .describe('Names the fields that `data` left out, and that got their prefilled value.'),
    }),
  permission: 'use',
  mutates: true,
  exactNumbers: true,
})

export const approvalReject = defineOperation({
  name: 'approval.reject',
  summary: 'Reject a held call or a waiting step',
  description: 'A principal that rejects its own call withdraws it.',
  method: 'POST',
  path: '/v1/approvals/{id}/reject',
  input: () => z.strictObject({ id, comment }),
  output: approval,
  permission: 'use',
  mutates: true,
  exactNumbers: true,
})
