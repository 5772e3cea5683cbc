/** The workflow file format. The published JSON Schema is generated from it. */
import { z } from 'zod'
import { limits } from '../base/limits.ts'
import { duration, durationHint } from './duration.ts'
import { accessNamePattern } from '../../../model/identity/principal.ts'
import { schemeNames } from '../base/verification.ts'
import { parseDuration } from '../../../std/text/duration.ts'

export const workflowName = z
  .string()
  .regex(
    /^[A-Za-z0-9][\w.-]{0,63}$/,
    'expected 1 to 64 letters, digits, "_", "." or "-", starting with a letter or digit',
  )
const stepName = z.string().regex(/^(?!__)\w[\w-]{0,63}$/, 'a step name has 1 to 64 letters, digits, "_" or "-"')
const expression = z.string().min(1)
const values = z.union([z.record(z.string(), z.unknown()), expression], 'expected a map or an expression')

const retry = z.strictObject({
  maxAttempts: z.int().min(1).max(1000).optional().describe('Includes the first attempt. Default: 3.'),
  delayMs: duration(0).optional().describe('Delay before the second attempt. Default: 200.'),
  factor: z.number().min(1).max(100).optional().describe('Growth of the delay. Default: 2.'),
  delayMaxMs: duration(0).optional().describe('Default: the larger of 30000 and delayMs.'),
  when: expression.optional().describe('Retries only if this is true. It sees `error` and `attempt`.'),
})

const call = z.strictObject({
  tool: z.string().min(1).max(256).describe('The public name of the tool, such as data__sql_query.'),
  arguments: values.optional(),
  retry: retry.optional(),
  timeoutMs: duration(1).optional(),
  resources: z.record(z.string(), z.union([z.number().min(0), z.string()])).optional(),
  idempotent: z.boolean().optional().describe('The call may be repeated after an unknown outcome.'),
  onUnknown: z.enum(['pause', 'fail']).optional(),
  failWhen: expression
    .optional()
    .describe('If true, the result counts as an error. It sees `text`, `output` and `result`.'),
})

const poll = z.strictObject({
  condition: expression,
  intervalMs: duration(0).optional().describe('Default: 1000.'),
  maxPolls: z.int().min(1).optional(),
})

const dataSchema = z.record(z.string(), z.unknown()).optional().describe('A JSON Schema for the data.')
const sleep = z
  .union([z.number(), expression], `expected an expression, ${durationHint}`)
  .transform((given) => (typeof given === 'string' ? (parseDuration(given) ?? given) : given))
  .refine(
    (ms) => typeof ms === 'string' || (Number.isInteger(ms) && ms >= 0 && ms <= limits.durationMs),
    `expected a whole number of milliseconds from 0 to ${limits.durationMs} (366d)`,
  )

const wholeExpression = z.string().includes('${{', 'expected a list, or an expression inside "${{ }}"')
const files = z.strictObject({
  in: z
    .union(
      [z.record(z.string(), z.string()), z.array(z.string()), expression],
      'expected a map from names to files, or a list of files',
    )
    .optional()
    .describe('Files of earlier steps, by the name under which the tool finds them.'),
  out: z
    .union([z.array(z.string()), wholeExpression], 'expected a list of names')
    .optional()
    .describe('The files that the tool writes.'),
})

const pages = z.strictObject({
  items: expression.optional().describe("The list in one page. Default: the page's output is one item."),
  while: expression.describe('Whether another page follows. It sees `output`, `text`, `result` and `page`.'),
  next: values.describe('The arguments that change for the next page. Each replaces that argument whole.'),
  max: z.int().min(1).max(limits.pages).optional().describe('The step fails if there are more pages. Default: 1000.'),
})

const model = z.strictObject({
  prompt: z.string().min(1),
  system: z.string().optional().describe('Instructions for the model.'),
  schema: z.record(z.string(), z.unknown()).optional().describe('A JSON Schema for the answer.'),
  tools: z
    .array(call.shape.tool)
    .max(limits.modelTools)
    .optional()
    .describe('The tools that it may call. Default: none.'),
  turnsMax: z.int().min(1).max(limits.modelTurns).optional().describe('Requests to the model. Default: 10.'),
  truncate: z.boolean().optional().describe('Shorten tool results that do not fit. Default: the step fails.'),
})

const approval = z.strictObject({
  message: z.string().optional(),
  schema: dataSchema,
  data: z
    .union([z.record(z.string(), z.unknown()), z.string()], 'expected a map of fields, or an expression')
    .optional()
    .describe("Values that prefill the approver's form. An approval without data submits them."),
  roles: z
    .array(
      z.string().refine((role) => accessNamePattern.test(role), 'expected the name of a role, without an expression'),
    )
    .optional()
    .describe('Who may approve. Default: whoever has the `operate` permission.'),
  allowSelf: z.boolean().optional().describe("Whether the run's own principal may approve. Default: true."),
})

const once = z.strictObject({
  key: expression,
  keepMs: duration(1)
    .optional()
    .describe(
      'A key expires this long after a run has last met it. Default: 30d, or twice the longest gap of the schedule.',
    ),
})

const flatStep = call.partial().extend({
  description: z.string().optional(),
  approval: approval.optional(),
  signal: z
    .strictObject({ message: z.string().optional(), schema: dataSchema })
    .optional()
    .describe('Waits for data from a person or a webhook.'),
  value: z.unknown().optional().describe('A named value, which becomes the output of the step.'),
  sleepMs: sleep.optional(),
  workflow: workflowName.optional().describe('Runs another workflow and returns its outputs.'),
  inputs: values.optional().describe('The inputs of the other workflow.'),
  dependsOn: z.union([z.array(z.string()), z.string()], 'expected a list of step names').optional(),
  when: z.union([z.boolean(), expression], 'expected an expression').optional(),
  once: z
    .union([expression, once], 'expected an expression or {key, keepMs}')
    .optional()
    .describe('Skips the step or the item if any run of this workflow has done it with this key.'),
  forEach: z.union([z.array(z.unknown()).max(limits.items), expression], 'expected a list or an expression').optional(),
  concurrencyMax: z.int().min(1).max(limits.items).optional().describe('Items in progress at once. Default: 256.'),
  until: z.union([expression, poll], 'expected an expression or {condition, intervalMs, maxPolls}').optional(),
  files: files.optional().describe('Files that the tool reads and writes in step.dir or at step.url.'),
  continueOnError: z.boolean().optional().describe('A failure of the step, or of an item, does not fail the run.'),
  compensate: call.optional().describe('The call that undoes this step.'),
  pages: pages.optional().describe('Calls the tool for one page after another, and collects the items.'),
  model: model.optional().describe("Asks the cluster's language model."),
  as: z
    .string()
    .regex(/^[A-Za-z]\w{0,63}$/, 'expected a name of letters, digits and "_"')
    .optional()
    .describe('Another name for the item of forEach.'),
  outputs: values.optional().describe('The output of a block, for one item.'),
})

export type StepDefinition = z.output<typeof flatStep> & { steps?: Record<string, StepDefinition> | undefined }
export type WrittenStep = z.input<typeof flatStep> & { steps?: Record<string, WrittenStep> | undefined }

const block: z.ZodType<Record<string, StepDefinition>, Record<string, WrittenStep>> = z.lazy(() =>
  z.record(stepName, step),
)
const step = flatStep.extend({ steps: block.optional().describe('A block of steps, under forEach or when.') })

const schedule = z.strictObject({
  cron: z.string().max(256),
  timezone: z.string().optional().describe('An IANA time zone. Default: UTC.'),
  inputs: z.record(z.string(), z.unknown()).optional(),
  overlap: z.enum(['allow', 'skip']).optional().describe('Whether to fire while the previous run is unfinished.'),
  paused: z.boolean().optional().describe('Pauses or resumes the schedule. Without it, a pause by hand stays.'),
})

const header = z.string().regex(/^[\w-]{1,128}$/, 'expected the name of a header')

const bodySignature = z.strictObject({
  header,
  algorithm: z.enum(['sha1', 'sha256', 'sha384', 'sha512']).optional().describe('Default: sha256.'),
  encoding: z.enum(['hex', 'base64', 'base64url']).optional().describe('Default: hex.'),
  prefix: z.string().max(64).optional().describe('The text before the signature, such as `sha256=`.'),
})

const tokenPlace = z.union(
  [
    z.strictObject({ header }),
    z.strictObject({ query: z.string().regex(/^[\w-]{1,128}$/, 'expected the name of a query parameter') }),
    z.strictObject({ basic: z.literal(true) }),
  ],
  'expected {header: NAME}, {query: NAME} or {basic: true}',
)

const webhook = z.strictObject({
  verify: z
    .union(
      [z.enum(schemeNames), z.strictObject({ hmac: bodySignature }), z.strictObject({ token: tokenPlace })],
      `expected ${schemeNames.join(', ')}, {hmac: {header, algorithm, encoding, prefix}}, or {token} with header, query or basic`,
    )
    .describe('The sender, another signature of the body, or where a plain secret comes.'),
  key: expression
    .optional()
    .describe('Identifies an event, so that a repeat starts no run. It sees `body` and `headers`.'),
  when: z
    .union([z.boolean(), expression], 'expected an expression')
    .optional()
    .describe('Starts a run only if this is true. It sees `body` and `headers`.'),
  inputs: values.optional().describe('The inputs of the run. They see `body` and `headers`. Default: the body.'),
})

const exposure = z.strictObject({
  waitMs: duration(0).describe('After this time the call returns the id of the run, which goes on.'),
})

export const definitionSchema = z.strictObject({
  $schema: z.string().optional(),
  name: workflowName,
  description: z.string().max(8192).optional(),
  inputs: z.record(z.string(), z.unknown()).optional().describe('A JSON Schema for the inputs.'),
  steps: z.record(stepName, step),
  finally: z.record(stepName, step).optional().describe('Steps that run last, however the run ends.'),
  outputs: values.optional(),
  remember: z
    .record(z.string().regex(/^[A-Za-z]\w{0,63}$/, 'expected a name of letters, digits and "_"'), z.unknown())
    .optional()
    .describe('Values that a successful run stores. The next run reads them as `memory.NAME`.'),
  schedule: z.union([z.string().max(256), schedule], 'expected a cron pattern or {cron, timezone, inputs}').optional(),
  webhook: webhook.optional().describe('Starts a run for each verified POST to /v1/hooks/NAME.'),
  timeoutMs: duration(1).optional().describe('The run fails and rolls back after this time.'),
  concurrencyMax: z.int().min(1).max(limits.unfinishedRuns).optional().describe('Runs at once. Default: 1000.'),
  concurrency: z
    .strictObject({
      max: z.int().min(1).max(limits.unfinishedRuns),
      key: expression.optional().describe('Runs with different keys do not wait for each other. It sees `inputs`.'),
    })
    .optional()
    .describe('Runs at once, counted from start to end.'),
  expose: z
    .union([z.boolean(), exposure], 'expected true, false or {waitMs}')
    .optional()
    .describe('Publishes the workflow as an MCP tool.'),
  ownSession: z.boolean().optional().describe('Each run gets its own process of servers with `isolation: session`.'),
})

export type Definition = z.infer<typeof definitionSchema>
export type Schedule = z.infer<typeof schedule>

export function definitionJsonSchema(): Record<string, unknown> {
  return { title: 'Quorate workflow', ...z.toJSONSchema(definitionSchema, { io: 'input' }) }
}
