/** The operation that reads usage. */
import { z } from 'zod'
import { integerBetween, namesOutput, timeInput, timestamp } from '../../../operations/fields.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'

const sums = z.object({
  calls: z.int(),
  failures: z.int().describe('Errors, and results with `isError`.'),
  durationMs: z.int(),
  resultBytes: z.int(),
})
const names = z.array(z.string())

export const usageShow = defineOperation({
  name: 'usage.show',
  summary: 'Sum up calls by principal, server or tool',
  description: 'Anyone but an admin gets the sums of their own calls. Days are in UTC. Works without a quorum.',
  method: 'GET',
  path: '/v1/usage',
  input: () =>
    z.strictObject({
      by: z.enum(['principal', 'server', 'tool']).default('principal'),
      since: timeInput
        .default('30d')
        .describe('An age such as 7d, an ISO 8601 time or a Unix time. Its whole day counts.'),
      until: timeInput.default('now').describe('Its whole day counts.'),
      principal: z.string().min(1).max(1024).optional().describe("Only this principal's calls."),
      server: z.string().min(1).max(256).optional().describe("Only this server's calls."),
      sort: sums.keyof().default('calls').describe('The largest come first.'),
      unused: z.boolean().default(false).describe('Also list what has had no call.'),
      ...pageInput,
      limit: integerBetween(1, 100_000).default(10_000).describe('The maximum number of rows to return.'),
    }),
  output: () =>
    z.object({
      from: timestamp,
      to: timestamp.describe('The end of the last day.'),
      rows: z.array(sums.extend({ key: z.string().describe('A principal, a server, or a tool as SERVER__NAME.') })),
      total: sums.describe('Includes reads of resources and prompts, which have no row by tool.'),
      days: z.array(sums.extend({ time: timestamp })).describe('The days that have calls, oldest first.'),
      unused: z.object({ servers: names, tools: names, keys: names }).optional(),
      missingNodes: names.describe('Nodes whose calls are missing, in whole or in part.'),
      countedSince: timestamp.nullable().describe('When the first node began to count.'),
      isCondensed: z.boolean().describe('Some days no longer say who used what, and this query needed that.'),
      isOwn: z.boolean().describe("The sums cover only the caller's calls."),
      ...namesOutput,
      ...pageOutput,
    }),
  principals: { field: 'principal', keepsUnknown: true, shownIn: ({ rows }) => rows.map(({ key }) => key) },
  permission: 'discover',
  mutates: false,
})

export type UsageInput = z.output<typeof usageShow.input>
export type UsageView = View<typeof usageShow.output>
