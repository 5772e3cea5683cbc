/** The operations that answer a question with a language model, and test that model. */
import { z } from 'zod'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { rawJson } from '../../../operations/raw-json.ts'
import { gatherFailures, gatherScope, resolution } from '../resources/operations.ts'

const tracedCall = z.lazy(() =>
  z.object({
    round: z.int(),
    tool: z.string(),
    arguments: rawJson.describe('A string if the model did not produce a JSON object.'),
    status: z.enum(['succeeded', 'failed', 'rejected', 'unknown']).describe('A rejected call was never sent.'),
    output: z.string().describe('The result or error as the model saw it.'),
    durationMs: z.number(),
  }),
)
export type TracedCall = View<typeof tracedCall>

export const queryRun = defineOperation({
  name: 'query.run',
  readsCatalog: { lists: ['tools', 'resources'] },
  summary: 'Answer a question from the resources and tools of the servers',
  description: 'A language model chooses the tool calls. The result lists the entities and calls behind the answer.',
  method: 'POST',
  path: '/v1/query',
  input: () => z.strictObject({ query: z.string().trim().min(1, 'the question is empty').max(10_000), ...gatherScope }),
  output: () =>
    z.object({
      answer: z.string(),
      entities: z.array(resolution.extend({ mention: z.string() })),
      calls: z.array(tracedCall),
      rounds: z.int(),
      failures: gatherFailures,
      warnings: z
        .array(z.string())
        .describe('What the model did not see: tools that were left out, and text cut to fit a limit.'),
    }),
  permission: 'use',
  // The operator may allow tools that write.
  mutates: true,
  drain: 'wait',
  reportsProgress: true,
  tool: { name: 'process_query', tier: 'all' },
})

export const queryCheck = defineOperation({
  name: 'query.check',
  summary: "Test this node's model with a two-round tool call",
  description: 'Sends generated data only, and calls no server.',
  method: 'POST',
  path: '/v1/query/check',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      ok: z.boolean(),
      checks: z
        .array(
          z.object({
            name: z.enum(['request', 'context', 'tool-call', 'tool-result']),
            ok: z.boolean(),
            detail: z.string(),
          }),
        )
        .describe('A check is absent if an earlier failure prevented it.'),
    }),
  permission: 'operate',
  mutates: false,
  drain: 'wait',
  reportsProgress: true,
})
