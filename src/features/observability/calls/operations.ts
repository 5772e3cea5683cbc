/** The operations that read the recent calls of all nodes. */
import { z } from 'zod'
import { namesOutput, nodeId, timestamp } from '../../../operations/fields.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'
import { eventStream } from '../../../operations/streams.ts'
import { cancelledCountMax, gapTexts, type GapReason } from './gaps.ts'

const outcome = z.enum(['ok', 'error', 'denied', 'rate-limited', 'cancelled', 'unknown'])
const code = z.string().nullable().describe('An error code, `tool-error`, or the JSON-RPC code of the server.')
const error = z.string().nullable().describe('Masked. Null without an error, or if `isRestricted`.')

const attempt = z.lazy(() =>
  z.object({
    replica: z.string(),
    server: z.string().optional().describe('Set at a fallback.'),
    reason: z
      .string()
      .optional()
      .describe('Why this replica was chosen, in words that may change. Absent if not recorded.'),
    outcome,
    code,
    error,
  }),
)
export type AttemptView = View<typeof attempt>

const callSchema = z.object({
  id: z.string(),
  time: timestamp.describe('When the call ended.'),
  node: z.string().describe('The node that received the call.'),
  principal: z.string().nullable(),
  client: z.string().optional().describe('The name and version that an MCP client has declared.'),
  server: z.string().describe('Empty for an unknown or denied name without a prefix.'),
  answeredBy: z.string().optional().describe('The fallback that answered in place of `server`.'),
  method: z.string(),
  tool: z.string().nullable().describe("The server's own name of the tool; null for other methods."),
  target: z.string().nullable().describe('The tool or prompt as SERVER__NAME, or the URI of the resource.'),
  replica: z.string().nullable().describe('The node of the last attempt; null if there was none.'),
  outcome,
  code,
  error,
  durationMs: z.number(),
  traceId: z.string().describe('The id of the call, if it was not traced.'),
  run: z.string().nullable(),
  step: z.string().nullable(),
  attempts: z.array(attempt),
  isRestricted: z.boolean().describe("Another principal's call, whose error text, URI and payloads need `operate`."),
})
export type CallView = View<typeof callSchema>

const payload = z.object({
  text: z.string().describe('JSON, unless it is truncated or hidden.'),
  isExact: z.boolean().describe('Nothing was masked or left out.'),
})
export type Payload = View<typeof payload>

const callDetail = callSchema.extend({
  arguments: payload.nullable().describe('Needs `calls.payloads`.'),
  result: payload.nullable().describe('The result or the JSON-RPC error. Needs `calls.payloads`.'),
})
export type CallDetail = View<typeof callDetail>

const pattern = z.string().max(512).optional()
export const callFilter = z.strictObject({
  server: pattern,
  tool: pattern.describe('With or without the prefix SERVER__.'),
  outcome: z
    .enum([...outcome.options, 'failed'])
    .optional()
    .describe('`failed` is every outcome except `ok` and `cancelled`.'),
  principal: pattern,
  node: nodeId.optional().describe('The node that received the call.'),
  run: z.string().max(512).optional(),
  traceId: z.string().max(512).optional(),
})
export type CallFilter = View<typeof callFilter>

const gap = z.object({
  node: z.string(),
  reason: z.enum(Object.keys(gapTexts) as GapReason[]),
  message: z.string(),
  from: timestamp.optional(),
  to: timestamp.optional(),
})
export type GapView = View<typeof gap>

const rights =
  'Callers see their own calls. Those of others need `read`, and their error text and payloads `operate`. Once they have left memory, they need `admin`.'
const time = z.union([z.number(), z.string().max(64)]).optional()

export const callList = defineOperation({
  name: 'call.list',
  summary: 'List the recent calls of all nodes, newest first',
  description: `${rights} The filters \`server\`, \`tool\` and \`principal\` accept \`*\`. Works without a quorum.`,
  method: 'GET',
  path: '/v1/calls',
  input: () =>
    callFilter.extend({
      from: time.describe('An age such as 15m, an ISO 8601 time or a Unix time.'),
      to: time,
      ...pageInput,
    }),
  output: () =>
    z.object({
      calls: z.array(callSchema),
      unreachable: z.array(z.string()).describe('Nodes that did not answer.'),
      disabled: z.array(z.string()).describe('Nodes with `calls.enabled: false`.'),
      gaps: z.array(gap).describe('Where, when and why calls may be missing from this page. Empty if it is complete.'),
      cancelled: z
        .number()
        .optional()
        .describe(
          `With \`outcome=failed\`: how many cancelled calls the whole list omits, up to ${cancelledCountMax}.`,
        ),
      ...namesOutput,
      ...pageOutput,
    }),
  principals: { field: 'principal', shownIn: ({ calls }) => calls.map(({ principal }) => principal) },
  permission: 'discover',
  mutates: false,
})

export const callWatch = defineOperation({
  name: 'call.watch',
  summary: 'Stream the calls of all nodes as they end',
  description:
    'Sends `open`, then a `call` event for each call. A `gap` event names a node whose calls are incomplete.',
  method: 'GET',
  path: '/v1/calls',
  selectedBy: 'follow',
  input: () => callFilter.extend({ follow: z.boolean().refine((follow) => follow, 'must be true or left out') }),
  output: eventStream,
  principals: { field: 'principal' },
  permission: 'discover',
  mutates: false,
})

export const callShow = defineOperation({
  name: 'call.show',
  summary: 'Show a recent call with its error, attempts and payloads',
  description: rights,
  method: 'GET',
  path: '/v1/calls/{id}',
  input: () =>
    z.strictObject({
      id: z
        .string()
        .max(512)
        .describe('A call id, or a trace id for the latest failed or else the latest call of that trace.'),
    }),
  output: () => callDetail.extend(namesOutput),
  principals: { shownIn: ({ principal }) => [principal] },
  permission: 'discover',
  mutates: false,
})
