/** What the API shows of a workflow's record. */
import { z } from 'zod'
import { workflowRules } from '../../../model/workflow-rules.ts'
import { timestamp } from '../../../operations/fields.ts'
import type { View } from '../../../operations/operation.ts'
import { undoneKinds } from '../state/record/record.ts'

const cause = z.object({ run: z.string(), runDeleted: z.boolean(), step: z.string(), code: z.string() }).partial()
const ending = cause.extend({ at: timestamp, toleratedFailures: z.int().optional() }).optional()

export const workflowRecord = z.lazy(() =>
  z.object({
    lastSuccess: ending,
    lastFailure: ending,
    failedKeys: z.int(),
    undone: z.array(
      cause.extend({
        kind: z.enum(undoneKinds),
        description: z.string(),
        count: z.int(),
        isAtLeast: z.boolean().optional(),
        settled: z.int().optional().describe('How many were retried or delivered again.'),
        firstAt: timestamp,
        lastAt: timestamp,
      }),
    ),
    problems: z.array(z.object({ rule: z.enum(['run_failed', ...workflowRules]), message: z.string() })),
    warning: z
      .string()
      .optional()
      .describe('A run of the last week has read a result in which a value is still masked.'),
  }),
)

export type RecordView = View<typeof workflowRecord>
export type ProblemRule = RecordView['problems'][number]['rule']
