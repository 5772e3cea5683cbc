/** Operations that search and verify the audit logs of all nodes. */
import { z } from 'zod'
import { namesOutput, nodeId, timestamp } from '../../../operations/fields.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { pageInput, pageOutput } from '../../../operations/paging.ts'

const kind = z.enum(['call', 'step', 'change', 'denial', 'policy', 'gap'])
const outcome = z.enum(['ok', 'error', 'denied', 'rate-limited', 'cancelled', 'unknown', 'held'])
const optionalText = z.string().max(1024).optional()

const record = z.lazy(() =>
  z.object({
    seq: z.number().describe("Counts from 1 in each node's log."),
    node: z.string(),
    time: timestamp,
    kind,
    principal: z.string().nullable(),
    address: optionalText.describe('The remote address of the client connection.'),
    action: z.string().describe('An MCP method or an operation name.'),
    target: optionalText,
    server: optionalText,
    replica: optionalText.describe('The node that ran the call.'),
    run: optionalText,
    step: optionalText,
    outcome,
    code: optionalText,
    policy: optionalText.describe('The policy that denied, held or changed the call.'),
    approval: optionalText.describe('The approval of a held call.'),
    durationMs: z.number().optional(),
    traceId: optionalText,
    call: optionalText.describe('The id of the call, for `call show`.'),
    client: optionalText.describe('The name and version that an MCP client has declared.'),
    caller: optionalText.describe('An opaque value that tells a credential from others of the same name.'),
    route: optionalText.describe('Why the last attempt went to `replica`.'),
    answeredBy: optionalText.describe('The fallback that answered in place of `server`.'),
    fallbackFor: optionalText.describe('The server in whose place `server` was called.'),
    roles: z.array(z.string()).optional().describe('The roles of a new key.'),
    arguments: z.string().optional(),
    count: z.number().optional().describe('How many events a gap stands for.'),
    hash: z.string(),
  }),
)

export const auditList = defineOperation({
  name: 'audit.list',
  summary: 'Search the audit logs of all nodes, newest first',
  description: 'Text filters match the whole value and accept `*` as a wildcard.',
  method: 'GET',
  path: '/v1/audit',
  input: () =>
    z.strictObject({
      node: nodeId.optional(),
      kind: kind.optional(),
      outcome: outcome.optional(),
      principal: optionalText,
      action: optionalText,
      target: optionalText,
      server: optionalText,
      run: optionalText,
      traceId: optionalText,
      from: timestamp.optional(),
      to: timestamp.optional(),
      ...pageInput,
    }),
  output: () =>
    z.object({
      enabled: z.boolean().describe('Whether the answering node records events.'),
      records: z.array(record),
      unreachable: z.array(z.string()).describe('Nodes whose records are missing from this page.'),
      ...namesOutput,
      ...pageOutput,
    }),
  principals: { field: 'principal', shownIn: ({ records }) => records.map(({ principal }) => principal) },
  permission: 'admin',
  mutates: false,
})

const verdict = z.lazy(() =>
  z.object({
    node: z.string(),
    status: z.enum(['ok', 'altered', 'missing', 'unreachable']),
    records: z.number().describe('How many records passed.'),
    seq: z.number().optional().describe('The first altered or missing record.'),
    lost: z.number().optional().describe('How many records could not be written, according to gap records.'),
    message: z.string().optional(),
  }),
)

const lostLog = z.object({
  node: z.string(),
  firstSeq: z.number(),
  lastSeq: z.number().describe('The last checkpoint. Later records may have existed.'),
  removedAt: timestamp.nullable(),
})

export const auditVerify = defineOperation({
  name: 'audit.verify',
  summary: "Check each node's hash chain against its checkpoints in Raft",
  method: 'GET',
  path: '/v1/audit/verify',
  input: () => z.strictObject({ node: nodeId.optional() }),
  output: () =>
    z.object({
      ok: z.boolean(),
      nodes: z.array(verdict),
      lostLogs: z
        .array(lostLog.extend({ message: z.string() }))
        .describe('Records that left with a removed or replaced node. They do not affect `ok`.'),
    }),
  permission: 'admin',
  mutates: false,
})

export type AuditRecord = View<typeof record>
export type AuditEvent = Omit<AuditRecord, 'seq' | 'node' | 'hash'>
export type AuditFilter = Omit<View<typeof auditList.input>, 'node' | 'limit' | 'after'>
export type LostLog = View<typeof lostLog>
export type Verdict = Omit<View<typeof verdict>, 'node'>
