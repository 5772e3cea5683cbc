/**
 * The operations with which an agent drafts, plans and runs a workflow of its own. Their descriptions are its only
 * manual.
 */
import { z } from 'zod'
import { defineOperation } from '../../../../operations/operation.ts'
import { limits } from '../../base/limits.ts'
import { plan, run } from '../../api/schemas.ts'

const definition = z
  .union([z.record(z.string(), z.unknown()), z.string()], 'expected an object, or YAML or JSON text')
  .describe('A workflow, as an object or as YAML or JSON text.')

const example = {
  inputs: { type: 'object', properties: { city: { type: 'string' } }, required: ['city'] },
  steps: {
    find: { tool: 'maps__search', arguments: { query: '${{ inputs.city }}' } },
    tell: { tool: 'chat__send', arguments: { text: 'Found ${{ steps.find.output.name }}' } },
  },
  outputs: { place: '${{ steps.find.output }}' },
}

const format = [
  `A definition has "steps", and optionally "name", "inputs" (a JSON Schema), "outputs", "finally" (steps that always run last) and "timeoutMs". Example: ${JSON.stringify(example)}`,
  '"tool" is a name as search_tools shows it. ${{ }} holds a CEL expression over inputs, run.id and steps.NAME.output, which is the structured content of the result, or else its text, parsed if it is JSON. A string that is one expression keeps the type of its value.',
  'Steps run in parallel, except that a step waits for the steps that it reads or lists in "dependsOn".',
  'A step may also have: "when" (a condition); "forEach" (a list, whose element is item); "until" (a condition on output; the call repeats until it holds); "retry": {"maxAttempts": 3}; "timeoutMs"; "continueOnError": true; "compensate": {"tool", "arguments"} (undoes the step if the run fails, and can read output); "idempotent": true (the call may be repeated if its outcome is lost; otherwise the run pauses for an operator, or fails with "onUnknown": "fail").',
  'Instead of "tool", a step may have "value", "sleepMs", or "workflow" (the name of a stored one) with "inputs".',
].join('\n')

export const runExecute = defineOperation({
  name: 'run.execute',
  summary: 'Run a workflow definition once, without storing it',
  description: `The run survives the loss of a node, and its steps have the caller's rights. Read it later with get_run.\n${format}`,
  method: 'POST',
  path: '/v1/runs',
  input: () =>
    z.strictObject({
      definition,
      inputs: z.unknown().optional().describe('The inputs of the run, usually an object.'),
      wait: z.boolean().default(false).describe('Wait until the run ends, pauses or needs an approval.'),
    }),
  output: () => run.partial({ steps: true }).extend({ warnings: z.array(z.string()) }),
  permission: 'use',
  mutates: true,
  readsCatalog: { namedIn: 'definition' },
  audit: { hidesArguments: true, fields: (_, started) => ({ run: (started as { id: string } | undefined)?.id }) },
  tool: { name: 'execute_workflow', tier: 'all', isPlanning: true },
  idempotencyKey: true,
  exactNumbers: true,
  bodyBytesMax: limits.valueBytes,
  status: 202,
  statusOf: (_, { wait }) => (wait ? 200 : 202),
})

export const workflowPreview = defineOperation({
  name: 'workflow.preview',
  summary: 'Check a definition or a stored workflow, and show its stages and estimated duration',
  description:
    'Nothing runs. Give "definition" (see execute_workflow for the format) or "name". An invalid definition is an error that lists its problems; "warnings" lists probable mistakes, such as an unknown tool or argument.',
  method: 'POST',
  path: '/v1/workflow-plans',
  input: () =>
    z.strictObject({
      definition: definition.optional(),
      name: z.string().max(256).optional().describe('The name of a stored workflow. It needs the `read` permission.'),
    }),
  output: () => plan.extend({ inputs: z.unknown().optional().describe('The JSON Schema of its inputs.') }),
  permission: 'discover',
  mutates: false,
  readsCatalog: true,
  audit: { hidesArguments: true },
  tool: { name: 'plan_workflow', tier: 'read', isPlanning: true },
  exactNumbers: true,
})

export const workflowDraft = defineOperation({
  name: 'workflow.draft',
  summary: 'Write a workflow that calls a tool after all the tools that it requires',
  description:
    'Outputs are wired to arguments of the same name and type, and the other arguments become "inputs". Nothing runs or is stored. Read "warnings", then pass "definition" to plan_workflow or execute_workflow.',
  method: 'POST',
  path: '/v1/workflow-drafts',
  input: () =>
    z.strictObject({ goal: z.string().min(1).max(256).describe('The name of the last tool, as SERVER__TOOL.') }),
  output: () => z.object({ definition: z.record(z.string(), z.unknown()), warnings: z.array(z.string()) }),
  permission: 'discover',
  mutates: false,
  readsCatalog: true,
  tool: { name: 'draft_workflow', tier: 'read', isPlanning: true },
})
