/** What the API shows of workflows and runs. */
import { z } from 'zod'
import { timestamp } from '../../../operations/fields.ts'
import type { View } from '../../../operations/operation.ts'
import { runStatuses } from '../state/records.ts'
import { schemeNames } from '../base/verification.ts'
import { shownKinds } from '../base/step-kinds.ts'
import { workflowRecord } from './record-schema.ts'

export const runStatus = z.enum(runStatuses)
const stepKind = z.enum(shownKinds)
const failure = z.object({ code: z.string(), message: z.string(), step: z.string().optional() })

export const webhookSummary = z.object({
  url: z.string(),
  verify: z.enum([...schemeNames, 'hmac']),
  paused: z.boolean(),
  isOrphaned: z
    .boolean()
    .optional()
    .describe('Its principal was removed. Apply the workflow again with "quorate workflow apply".'),
  runsAs: z.string().optional().describe('The principal of its runs. Absent without authentication.'),
  hasSecret: z.boolean().describe('Without a secret, it refuses every delivery.'),
  secretSetAt: timestamp.optional(),
})

export const workflowSummary = z.object({
  name: z.string(),
  description: z.string(),
  version: z.int(),
  digest: z.string(),
  updatedAt: timestamp,
  steps: z.int(),
  concurrencyMax: z.int(),
  expose: z.boolean(),
  waitMs: z.int().optional().describe('Its `expose.waitMs`.'),
  webhook: webhookSummary.optional(),
  record: workflowRecord.optional().describe('In list and show, for a caller who may read all runs.'),
  schedule: z
    .object({
      paused: z.boolean(),
      isOrphaned: z
        .boolean()
        .optional()
        .describe('Its principal was removed, so it is paused until the workflow is applied again.'),
      runsAs: z.string().optional().describe('The principal of its runs. Absent without authentication.'),
      deferred: z
        .boolean()
        .optional()
        .describe('The tick at nextAt waits because the cluster has too many unfinished runs.'),
      blockedBy: z.string().optional().describe('Ticks are skipped until this run ends.'),
      nextAt: timestamp.nullable(),
      upcoming: z.array(timestamp).optional().describe('The next three ticks, in the response to an apply.'),
      lastRun: z.string().nullable(),
    })
    .optional(),
})

const stepOutline = z.object({
  kind: stepKind,
  tool: z.string().optional(),
  workflow: z.string().optional(),
  dependsOn: z.array(z.string()),
  finally: z.boolean(),
  within: z.string().optional().describe('The block, the step with pages or the model step that it is a part of.'),
})

export const plan = z.object({
  name: z.string(),
  stages: z.array(z.array(z.string())).describe('The steps of a stage can run in parallel.'),
  criticalPath: z.array(z.string()),
  estimateMs: z.number().describe('Steps without an estimate count as zero.'),
  steps: z.record(z.string(), stepOutline.extend({ estimateMs: z.number().nullable() })),
  warnings: z.array(z.string()),
})

export const validation = z.lazy(() =>
  z.object({
    valid: z.boolean(),
    problems: z.array(z.object({ line: z.int(), path: z.string(), message: z.string() })).describe('The first 20.'),
    warnings: z.array(z.string()).describe('Probable mistakes in a valid definition. Each starts with its line.'),
    steps: plan.shape.steps.describe('Empty unless the definition is valid.'),
  }),
)

const task = z.object({
  key: z.string().describe('Names it in approve, reject and resolve, for example `upload[2]:compensate`.'),
  status: z.enum([
    'pending',
    'running',
    'waiting',
    'unknown',
    'succeeded',
    'failed',
    'skipped',
    'cancelled',
    'compensating',
    'compensated',
    'compensation-failed',
  ]),
  attempts: z.int(),
  polls: z.int().optional(),
  pages: z.int().optional().describe('How many pages a step with `pages` has read.'),
  node: z.string().optional(),
  server: z.string().optional(),
  tool: z.string().optional().describe('The tool that a model has chosen.'),
  childRun: z.string().optional(),
  startedAt: timestamp.optional(),
  finishedAt: timestamp.optional(),
  wakeAt: timestamp.optional(),
  message: z.string().optional().describe('What an approval or a signal step asks.'),
  progress: z
    .object({ progress: z.number().optional(), total: z.number().optional(), message: z.string().optional() })
    .optional()
    .describe('What a running tool has last reported.'),
  known: z.boolean().optional().describe('`once` has skipped it, because another run or item has its key.'),
  signalled: z.boolean().optional().describe('A signal has arrived early, and waits for the step to start.'),
  files: z
    .array(z.object({ name: z.string(), bytes: z.int(), sha256: z.string(), id: z.string() }))
    .optional()
    .describe('Its output files.'),
  input: z.unknown().optional(),
  output: z.unknown().optional(),
  valuesOmitted: z.boolean().optional().describe('The input or output is too large for this response, or unavailable.'),
  error: failure.optional(),
})
const undoableTask = task.extend({ compensation: task.optional() })
const step = undoableTask.extend({
  ...stepOutline.shape,
  schema: z
    .record(z.string(), z.unknown())
    .optional()
    .describe('The JSON Schema for the data of a signal or an approval.'),
  items: z.array(undoableTask).optional(),
})
export const taskDetail = task.extend({ result: z.unknown().optional() })

/** Stands for a value that the reader may not see. */
export const withheld = '[withheld: needs the "operate" permission]'

export const runSummary = z.object({
  id: z.string(),
  workflow: z.string(),
  version: z.int(),
  status: runStatus,
  owner: z.string().nullable().describe('The node that drives the run.'),
  traceId: z.string(),
  startedBy: z.string().optional(),
  parent: z.string().optional(),
  scheduledAt: timestamp.optional(),
  fromWebhook: z.boolean().optional(),
  createdAt: timestamp,
  updatedAt: timestamp,
  finishedAt: timestamp.optional(),
  error: failure.optional(),
  toleratedFailures: z.int().optional().describe('The failed steps and items of a run that has succeeded.'),
  terminated: z.boolean().optional().describe('It was ended without a rollback; see `leftUndone`.'),
  deleted: z.boolean().optional().describe('A repeated start found its run, but retention has deleted its values.'),
})

const undone = z.lazy(() =>
  z.object({
    step: z.string(),
    reason: z.enum(['not-compensated', 'outcome-unknown', 'not-run']),
    tool: z.string().optional().describe("Set for a model's call from before a retry, which the step no longer shows."),
    childRun: z.string().optional(),
  }),
)

export const run = runSummary.extend({
  inputs: z.unknown().optional(),
  steps: z.record(z.string(), step),
  outputs: z.unknown().optional(),
  memory: z
    .object({
      before: z.unknown().optional(),
      after: z.unknown().optional(),
      stored: z.boolean(),
      notice: z.string().optional().describe('Why a run that succeeded has stored nothing.'),
    })
    .optional()
    .describe('The values of `remember`.'),
  leftUndone: z
    .array(undone)
    .optional()
    .describe('What a terminated run left to an operator, and the calls of a model that a rollback did not undo.'),
  warning: z
    .string()
    .optional()
    .describe(
      'A step has read a result in which a value was masked. For a declared secret, a step has also written the placeholder.',
    ),
})

export const repeat = z.lazy(() =>
  z.object({
    step: z.string(),
    tool: z.string(),
    effect: z.enum(['certain', 'possible']).describe('Whether the earlier calls took effect.'),
    calls: z.int(),
    tasks: z.array(z.string()).describe('The first ten. `order/notify` is a step of the child run of `order`.'),
    canKeep: z.boolean().describe('Naming the step in `keep` prevents the repetition.'),
  }),
)

const usage = z.object({
  calls: z.int(),
  retries: z.int(),
  bytesSent: z.int().describe('Arguments and input files.'),
  bytesReceived: z.int().describe('Results and output files.'),
  fileBytesSent: z.int().describe('The input files that steps were given.'),
  fileBytesReceived: z.int().describe('The output files that steps stored.'),
  callMs: z.number(),
  resourceSeconds: z
    .record(z.string(), z.number())
    .describe('Each declared amount, such as gpu, times the seconds that calls held it.'),
})

export const report = runSummary.extend({
  ...usage.shape,
  servers: z.array(usage.extend({ name: z.string() })),
  durationMs: z.number(),
  criticalPath: z.array(z.string()),
  criticalPathMs: z.number().describe('The duration with free coordination and no queueing.'),
  overheadMs: z.number().describe('durationMs minus criticalPathMs.'),
  parallelEfficiency: z.number().describe('criticalPathMs divided by durationMs.'),
  speedup: z
    .number()
    .describe('The time of all steps in sequence divided by durationMs. Calls that overlap at one server count once.'),
})

export type WorkflowView = View<typeof workflowSummary>
export type StepOutline = View<typeof stepOutline>
export type Validation = View<typeof validation>
export type PlanView = View<typeof plan>
export type TaskView = View<typeof undoableTask>
export type StepView = View<typeof step>
export type RunSummary = View<typeof runSummary>
export type RunView = View<typeof run>
export type ReportView = View<typeof report>
export type Repeat = View<typeof repeat>
