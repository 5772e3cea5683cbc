/** The operations with which an author goes back to an earlier version, and works with the data of a run. */
import { z } from 'zod'
import { confirm, consistency, timestamp } from '../../../../operations/fields.ts'
import { defineOperation, type View } from '../../../../operations/operation.ts'
import { onRun, runShow, workflowApply } from '../../api/operations.ts'

const { name } = workflowApply.input.shape
const { id } = runShow.input.shape

const versionView = z.lazy(() =>
  z.object({
    version: z.int(),
    digest: z.string(),
    current: z.boolean(),
    by: z.string().nullable(),
    at: timestamp,
    changed: z
      .array(z.string())
      .describe('The steps and keys that differ from the version before it, if that is kept.'),
  }),
)
export type VersionView = View<typeof versionView>

export const workflowHistory = defineOperation({
  name: 'workflow.history',
  summary: 'List the last ten versions of a workflow',
  method: 'GET',
  path: '/v1/workflows/{name}/history',
  input: () =>
    z.strictObject({
      name,
      version: z
        .int()
        .min(1)
        .optional()
        .describe('Also return this version as `yaml`. Needs the rights to `workflow.show` and `workflow.apply`.'),
      consistency,
    }),
  output: () => z.object({ versions: z.array(versionView), yaml: z.string().optional() }),
  permission: 'read',
  mutates: false,
})

export const workflowRollback = defineOperation({
  name: 'workflow.rollback',
  summary: 'Apply an earlier version of a workflow again',
  description: 'It is a `workflow.apply` by the caller, and needs that right too.',
  method: 'POST',
  path: '/v1/workflows/{name}/rollback',
  input: () =>
    z.strictObject({
      name,
      version: z.int().min(1).optional().describe('Default: the one before the current one.'),
      dryRun: z
        .boolean()
        .optional()
        .describe('Change nothing, and return the current workflow with the warnings of `workflow.validate`.'),
      confirm,
    }),
  output: () => workflowApply.output.extend({ restored: z.int() }),
  permission: 'operate',
  mutates: true,
})

export const runEval = defineOperation({
  name: 'run.eval',
  summary: 'Evaluate an expression on the data of a run',
  description: 'The expression sees the values as `run.step` shows them to the caller, with secrets masked.',
  method: 'POST',
  path: '/v1/runs/{id}/eval',
  input: () =>
    z.strictObject({
      id,
      expression: z.string().min(1).max(65_536).describe('An expression, or text with `${{ }}`.'),
      step: z.string().max(256).optional().describe('Evaluate it within this step, such as `each[2].save`.'),
    }),
  output: () => z.object({ value: z.unknown() }),
  permission: 'discover',
  mutates: false,
  ...onRun,
})

export const runRecord = defineOperation({
  name: 'run.record',
  summary: 'Write a finished run as a workflow test, with its secrets masked',
  method: 'GET',
  path: '/v1/runs/{id}/test',
  input: () => z.strictObject({ id }),
  output: () => z.object({ workflow: z.string(), test: z.record(z.string(), z.unknown()) }),
  permission: 'discover',
  mutates: false,
  ...onRun,
})
