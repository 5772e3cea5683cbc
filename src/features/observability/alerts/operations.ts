/** The operation that lists alerts. */
import { z } from 'zod'
import { timestamp } from '../../../operations/fields.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { workflowRules } from '../../../model/workflow-rules.ts'

const rule = z.enum([
  'no_quorum',
  'node_down',
  'server_down',
  'resource_exhaustion',
  'high_latency',
  'run_stuck',
  'volume_full',
  'volume_failing',
  'approval_pending',
  'compensation_failed',
  'run_failed',
  'data_at_risk',
  'reload_failed',
  'clock_skew',
  'processes_evicted',
  'node_overloaded',
  'certificate_expiring',
  'disk_slow',
  'link_down',
  ...workflowRules,
  'backup_failed',
  'server_calls_failing',
])

export const alertSchema = z.object({
  rule,
  subject: z
    .string()
    .describe(
      'The cluster name, a node id, a server name, NODE/RESOURCE[/SERVER], FROM/TO/PORT, a workflow name or a run id.',
    ),
  state: z.enum(['pending', 'firing', 'resolved']),
  severity: z.enum(['critical', 'warning']),
  message: z.string(),
  since: timestamp.describe('When this node first saw the condition. For `node_down`, when the node went down.'),
  resolvedAt: timestamp.nullable(),
})
export type Alert = View<typeof alertSchema>

export const alertList = defineOperation({
  name: 'alert.list',
  summary: 'List the alerts of the cluster as this node sees them',
  description: 'Works without a quorum. `/v1/events` sends `alert-firing` and `alert-resolved`.',
  method: 'GET',
  path: '/v1/alerts',
  input: () =>
    z.strictObject({
      state: z.enum([...alertSchema.shape.state.options, 'all']).default('firing'),
      rule: rule.optional(),
    }),
  output: () => z.object({ alerts: z.array(alertSchema) }),
  permission: 'read',
  mutates: false,
})

export const alertTest = defineOperation({
  name: 'alert.test',
  summary: "Send a test notification to this node's alert webhook",
  method: 'POST',
  path: '/v1/alerts/test',
  input: () => z.strictObject({}),
  output: () => z.object({ delivered: z.literal(true) }),
  permission: 'operate',
  mutates: true,
})
