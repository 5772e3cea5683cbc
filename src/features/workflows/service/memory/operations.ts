/** The operations on the memory of a workflow. */
import { z } from 'zod'
import { confirm, consistency, timestamp } from '../../../../operations/fields.ts'
import { defineOperation } from '../../../../operations/operation.ts'
import { workflowApply } from '../../api/operations.ts'

const { name } = workflowApply.input.shape

export const workflowMemory = defineOperation({
  name: 'workflow.memory',
  summary: "Show a workflow's remembered values, and count its keys",
  method: 'GET',
  path: '/v1/workflows/{name}/memory',
  input: () => z.strictObject({ name, consistency }),
  output: () =>
    z.object({
      values: z.record(z.string(), z.unknown()),
      storedBy: z.string().optional().describe('The id of the run.'),
      storedAt: timestamp.optional(),
      keys: z.int(),
      steps: z.array(z.object({ step: z.string(), keys: z.int(), failed: z.int() })),
      failed: z
        .array(
          z.object({
            run: z.string(),
            task: z.string(),
            at: timestamp,
            retry: z.string().optional().describe('The run to retry, if one can be.'),
          }),
        )
        .describe('The 100 newest keys that a failure has kept.'),
    }),
  permission: 'read',
  mutates: false,
  exactNumbers: true,
})

export const workflowForget = defineOperation({
  name: 'workflow.forget',
  summary: "Drop a workflow's keys and remembered values",
  description: 'With `step`, `key` or `run`, it drops only those keys, and no value.',
  method: 'POST',
  path: '/v1/workflows/{name}/memory/forget',
  input: () =>
    z.strictObject({
      name,
      step: z.string().min(1).max(256).optional(),
      key: z.string().min(1).optional().describe('A list is written as JSON.'),
      run: z.string().min(1).max(256).optional().describe('Only the keys that a failure of this run has kept.'),
      accept: z.boolean().optional().describe('Drop nothing, and count the failed keys as done.'),
      confirm,
    }),
  output: () =>
    z.object({
      keys: z.int(),
      inUse: z.int().describe('Keys that stay, because a run is working on them.'),
      warnings: z.array(z.string()).optional(),
    }),
  permission: 'operate',
  mutates: true,
})
