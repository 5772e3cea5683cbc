/**
 * The operations on workflows and runs: their routes, inputs and outputs. schemas.ts has the shapes that they return.
 *
 * These are only declarations. The CLI and the dashboard use them without loading the engine, and ../handlers.ts
 * connects them to service/. A subject with operations of its own, such as memory or files, declares them in its
 * folder.
 */
import { z } from 'zod'
import { confirm, consistency, managingOwner, timeInput } from '../../../operations/fields.ts'
import { defineOperation, type Operation } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'
import { limits } from '../base/limits.ts'
import { plan, repeat, report, run, runStatus, runSummary, taskDetail, validation, workflowSummary } from './schemas.ts'

const name = z.string().max(256).describe('The name of the workflow.')
const id = z.string().max(256).describe('The id of the run.')
const definition = z.string().describe('YAML or JSON.')
const step = z.string().max(256).optional().describe('May be left out if only one step qualifies.')
const trigger = z.enum(['schedule', 'webhook']).optional().describe('Only this one. Default: both.')
const comment = z.string().max(1000).optional()
const output = z.unknown().optional()
const data = z.unknown().optional().describe('Any JSON value that satisfies the `schema` of the step.')

export const workflowApply = defineOperation({
  name: 'workflow.apply',
  summary: 'Create or replace a workflow',
  method: 'PUT',
  path: '/v1/workflows/{name}',
  input: () =>
    z.strictObject({
      name,
      definition,
      ifDigest: z
        .string()
        .min(1)
        .max(256)
        .optional()
        .describe('Apply only if the stored workflow has this `digest`; `none` means that it must not exist.'),
      owner: managingOwner,
      confirm,
    }),
  output: () => workflowSummary.extend({ warnings: z.array(z.string()) }),
  permission: 'operate',
  mutates: true,
  body: { field: 'definition', format: 'text' },
})

export const workflowValidate = defineOperation({
  name: 'workflow.validate',
  summary: "Check a definition against the cluster's tools and workflows, and store nothing",
  method: 'POST',
  path: '/v1/workflows/{name}/validate',
  input: () => z.strictObject({ name, definition }),
  output: validation,
  permission: 'operate',
  mutates: false,
  body: { field: 'definition', format: 'text' },
})

export const workflowList = defineOperation({
  name: 'workflow.list',
  summary: 'List workflows',
  method: 'GET',
  path: '/v1/workflows',
  input: () => z.strictObject({ ...pageInput, consistency }),
  output: () => z.object({ workflows: z.array(workflowSummary), ...pageOutput }),
  permission: 'read',
  mutates: false,
  description: 'These are the stored ones. plan_workflow shows the inputs of one, and run_workflow starts it.',
  tool: { name: 'list_workflows', tier: 'read', isPlanning: true },
})

export const workflowStartable = defineOperation({
  name: 'workflow.startable',
  summary: 'List the workflows that the caller may start',
  method: 'GET',
  path: '/v1/startable-workflows',
  input: () =>
    z.strictObject({
      name: name.optional().describe('Only this one, with the schema of its `inputs`.'),
      ...pageInput,
    }),
  output: () =>
    z.object({
      workflows: z.array(z.object({ name: z.string(), description: z.string(), inputs: z.unknown().optional() })),
      ...pageOutput,
    }),
  permission: 'use',
  mutates: false,
})

export const workflowShow = defineOperation({
  name: 'workflow.show',
  summary: 'Show a workflow and its definition',
  method: 'GET',
  path: '/v1/workflows/{name}',
  input: () =>
    z.strictObject({
      name,
      yaml: z.boolean().optional().describe('Also return the definition as YAML.'),
      consistency,
    }),
  output: () => workflowSummary.extend({ definition: z.record(z.string(), z.unknown()), yaml: z.string().optional() }),
  permission: 'read',
  mutates: false,
})

export const workflowDelete = defineOperation({
  name: 'workflow.delete',
  summary: 'Delete a workflow with its schedule and webhook; its runs continue',
  method: 'DELETE',
  path: '/v1/workflows/{name}',
  input: () => z.strictObject({ name, confirm }),
  output: () => z.object({ deleted: z.boolean(), warnings: z.array(z.string()).optional() }),
  permission: 'operate',
  mutates: true,
  proposes: (input) => ({ workflows: { [input.name]: null } }),
})

export const workflowPlan = defineOperation({
  name: 'workflow.plan',
  summary: 'Show the stages, critical path and estimated duration',
  method: 'GET',
  path: '/v1/workflows/{name}/plan',
  input: () => z.strictObject({ name, consistency }),
  output: plan,
  permission: 'read',
  mutates: false,
})

export const workflowSchema = defineOperation({
  name: 'workflow.schema',
  summary: 'Get the JSON Schema of workflow definitions',
  method: 'GET',
  path: '/v1/schemas/workflow.json',
  input: () => z.strictObject({}),
  output: () => z.record(z.string(), z.unknown()),
  permission: 'discover',
  mutates: false,
})

export const workflowPause = defineOperation({
  name: 'workflow.pause',
  summary: 'Pause the schedule and the webhook of a workflow',
  method: 'POST',
  path: '/v1/workflows/{name}/pause',
  input: () => z.strictObject({ name, trigger }),
  output: workflowSummary,
  permission: 'operate',
  mutates: true,
})

export const workflowResume = defineOperation({
  name: 'workflow.resume',
  summary: 'Resume the schedule and the webhook of a workflow',
  method: 'POST',
  path: '/v1/workflows/{name}/resume',
  input: () => z.strictObject({ name, trigger }),
  output: workflowSummary,
  permission: 'operate',
  mutates: true,
})

export const workflowRun = defineOperation({
  name: 'workflow.run',
  summary: 'Start a run of a workflow',
  method: 'POST',
  path: '/v1/workflows/{name}/runs',
  input: () =>
    z.strictObject({
      name,
      inputs: z.unknown().optional().describe('The inputs of the run, usually an object.'),
      wait: z
        .boolean()
        .default(false)
        .describe(
          'Wait until the run ends, pauses or reaches an approval step. A call that a policy holds is waited for.',
        ),
    }),
  output: () => run.partial({ steps: true }),
  permission: 'use',
  mutates: true,
  audit: { fields: (_, run) => ({ run: (run as { id: string } | undefined)?.id }) },
  tool: { name: 'run_workflow', tier: 'all' },
  idempotencyKey: true,
  exactNumbers: true,
  query: ['wait'],
  bodyBytesMax: limits.valueBytes,
  status: 202,
  statusOf: (_, { wait }) => (wait ? 200 : 202),
})

/** Every operation on one run includes this. */
export const onRun: Pick<Operation, 'audit' | 'owned' | 'exactNumbers'> = {
  exactNumbers: true,
  audit: { fields: ({ id }) => ({ run: id }) },
  owned: { kind: 'run', field: 'id' },
}

export const runList = defineOperation({
  name: 'run.list',
  summary: 'List runs, newest first',
  method: 'GET',
  path: '/v1/runs',
  input: () =>
    z.strictObject({
      workflow: name.optional(),
      status: runStatus.optional(),
      attention: z
        .enum(['approval', 'failure'])
        .optional()
        .describe('Only runs that are held up by an approval, or that failed in the last 24 hours.'),
      key: z.string().min(1).max(256).optional().describe('The Idempotency-Key of the start.'),
      since: timeInput
        .optional()
        .describe('Only runs created from then on: an age such as 6h, an ISO 8601 or a Unix time.'),
      until: timeInput.optional().describe('Only runs created up to then.'),
      ...pageInput,
      consistency,
    }),
  output: () => z.object({ runs: z.array(runSummary), ...pageOutput }),
  description: 'Without the `read` permission, a principal sees only its own runs.',
  permission: 'discover',
  mutates: false,
  owned: { kind: 'run' },
})

export const runShow = defineOperation({
  name: 'run.show',
  summary: 'Show a run with the status, input and output of each step',
  method: 'GET',
  path: '/v1/runs/{id}',
  input: () =>
    z.strictObject({ id, values: z.boolean().default(true).describe('Include inputs and outputs.'), consistency }),
  output: run,
  permission: 'discover',
  mutates: false,
  ...onRun,
  description: 'Without the `read` permission, a principal sees only its own runs.',
  tool: { name: 'get_run', tier: 'read' },
})

export const runStep = defineOperation({
  name: 'run.step',
  summary: 'Show one step of a run with its whole result',
  method: 'GET',
  path: '/v1/runs/{id}/steps/{step}',
  input: () => z.strictObject({ id, step: z.string(), consistency }),
  output: taskDetail,
  permission: 'discover',
  mutates: false,
  ...onRun,
})

export const runReport = defineOperation({
  name: 'run.report',
  summary: 'Report the calls, time and efficiency of a run',
  method: 'GET',
  path: '/v1/runs/{id}/report',
  input: () => z.strictObject({ id, consistency }),
  output: report,
  permission: 'discover',
  mutates: false,
  ...onRun,
})

export const runDelete = defineOperation({
  name: 'run.delete',
  summary: 'Delete a finished run and its data',
  method: 'DELETE',
  path: '/v1/runs/{id}',
  input: () => z.strictObject({ id }),
  output: () => z.object({ deleted: z.boolean() }),
  permission: 'operate',
  mutates: true,
  ...onRun,
})

function control<Input extends z.ZodType>(verb: string, summary: string, input: Input): Operation<Input, typeof run> {
  const path = `/v1/runs/{id}/${verb}`
  return {
    name: `run.${verb}`,
    summary,
    method: 'POST',
    path,
    input,
    output: run,
    permission: 'operate',
    mutates: true,
    ...onRun,
  }
}

const byId = z.strictObject({ id })

export const runPause = control('pause', 'Start no further steps of a run', byId)
export const runResume = control('resume', 'Continue a paused run', byId)
export const runTerminate = control('terminate', 'End a run at once, without a rollback or finally steps', byId)

const retryInput = z.strictObject({
  id,
  version: z.literal('latest').optional().describe('Continue on the latest definition of the workflow.'),
  keep: z.array(z.string().max(256)).max(limits.steps).optional().describe('Finished steps that must not run again.'),
  dryRun: z.boolean().optional().describe('Only list the steps that would run again.'),
  confirm,
})

export const runRetry = defineOperation({
  ...control('retry', 'Retry a run from its failed step or failed compensation', retryInput),
  output: () =>
    run.extend({
      rerun: z.array(z.string()).describe('The steps or compensations that run again.'),
      repeats: z.array(repeat).optional().describe('The writes that were not undone, and can be made a second time.'),
      warnings: z
        .array(z.string())
        .optional()
        .describe('The entries of `repeats` as sentences, and then any other warnings.'),
    }),
})

export const runApprove = defineOperation({
  ...control('approve', 'Approve a waiting step', z.strictObject({ id, step, comment, data })),
  output: () =>
    run.extend({
      warnings: z
        .array(z.string())
        .optional()
        .describe('Names the fields that `data` left out, and that got their prefilled value.'),
    }),
})

export const runReject = control(
  'reject',
  'Reject a waiting step, which fails it',
  z.strictObject({ id, step, comment }),
)

export const runResolve = defineOperation({
  ...control(
    'resolve',
    'Settle a step whose outcome is unknown',
    z.strictObject({
      id,
      step,
      outcome: z.enum(['succeeded', 'failed', 'retry']),
      output,
      all: z.boolean().optional().describe('Resolve every item of the step that has an unknown outcome.'),
    }),
  ),
  output: () => run.extend({ warnings: z.array(z.string()).optional().describe('The items that `all` has resolved.') }),
})

export const runCancel = defineOperation({
  ...control('cancel', 'Cancel a run and roll back its finished steps', byId),
  output: () => run.extend({ notice: z.string().optional().describe('Why the run does not end at once.') }),
  description: 'Without the `operate` permission, a principal may cancel only its own runs.',
  permission: 'use',
  tool: { name: 'cancel_run', tier: 'all' },
})

export const runSignal = defineOperation({
  ...control('signal', 'Send data to a signal step', z.strictObject({ id, step, data })),
  description:
    'A step takes one signal, and keeps it if it arrives early. A repeat with the same data changes nothing. Without the `operate` permission, a principal may signal only its own runs.',
  permission: 'use',
})

export const signalReceive = defineOperation({
  name: 'signal.receive',
  summary: 'Send data to a signal step through the URL from signalUrl()',
  description: 'The body is the data. The token in the path replaces a key.',
  method: 'POST',
  path: '/v1/signals/{id}/{step}/{token}',
  input: () =>
    z.strictObject({
      id,
      step: z.string().max(256),
      token: z.string().max(256),
      body: z.string().describe('JSON, or empty.'),
    }),
  output: () => z.object({ accepted: z.literal(true), repeated: z.boolean() }),
  permission: 'public',
  mutates: true,
  audit: { fields: ({ id }) => ({ run: id }) },
  body: { field: 'body', format: 'text' },
  ignoresQuery: true,
})
