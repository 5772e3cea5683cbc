/** Operations that report the health of a node and its cluster. */
import { z } from 'zod'
import {
  autopilotSchema,
  memberSchema,
  quarantineSchema,
  sandboxSupportSchema,
} from '../../cluster/membership/schemas.ts'
import { defineOperation } from '../../../operations/operation.ts'
import type { View } from '../../../operations/operation.ts'
import { eventStream } from '../../../operations/streams.ts'
import { nodeId, timestamp } from '../../../operations/fields.ts'
import { alertSchema } from '../alerts/operations.ts'

const stateCheck = z.lazy(() =>
  z.object({
    index: z.int().describe('The index at which the voters last compared their state digests, or 0.'),
    agreed: z.array(z.string()).describe('The majority that has the same digest.'),
    diverged: z.array(z.string()).describe('The other voters that reported a digest.'),
  }),
)

const link = z.object({
  from: z.string(),
  to: z.string(),
  port: z.enum(['peer', 'raft']),
  relay: z.string().nullable().describe('The member that carries the link. Null: the two have no link.'),
  message: z.string(),
})

const topologyLink = z.lazy(() =>
  z.object({
    from: z.string(),
    to: z.string(),
    roundTripMs: z
      .number()
      .nullable()
      .describe('The lowest recent one. Null if it is not measured, or the link is broken.'),
    callsPerSecond: z.number().describe('Forwarded in either direction, in the last seconds.'),
  }),
)
export type TopologyLink = View<typeof topologyLink>

const status = z.object({
  node: z.string(),
  leader: z.string().nullable(),
  term: z.int(),
  commitIndex: z.int(),
  appliedIndex: z.int(),
  version: z.string(),
  featureLevel: z.int(),
  waitingFor: z.string().nullable().describe('Why this node has no leader, if it can tell.'),
  stateCheck,
  quarantine: quarantineSchema.nullable(),
  diskFull: z.boolean(),
  blobs: z.object({
    missingCopies: z.int().describe('Copies of stored values that members lack, or that are on unreachable voters.'),
  }),
  sandbox: sandboxSupportSchema,
  autopilot: autopilotSchema
    .nullable()
    .describe("The leader's plan for the voters. Null if this node does not know it."),
  links: z
    .array(link)
    .describe('The links between live members that cannot be made directly, once for each pair and port.'),
  warnings: z.array(z.string()),
})
export type StatusView = View<typeof status>

const problem = z.lazy(() =>
  z.object({
    kind: z.enum(['node', 'link', 'cluster', 'server']),
    subject: z.string().describe('A node id, FROM/TO/PORT, `cluster` or a server name.'),
    severity: z.enum(['critical', 'warning']).describe('A cluster that has only warnings is healthy.'),
    message: z.string(),
    advice: z.string().describe('The next step.'),
    since: timestamp.nullable().describe('Null if this node does not know when it began.'),
  }),
)
export type Problem = View<typeof problem>

const verdict = z.lazy(() =>
  z.object({
    summary: z.string().describe('For people. It begins with `Healthy`, `Degraded` or `Unavailable`.'),
    state: z
      .enum(['healthy', 'degraded', 'unavailable'])
      .describe(
        '`unavailable`: writes through this node fail. `degraded`: something is down, or makes correct requests fail.',
      ),
    failureTolerance: z
      .int()
      .nullable()
      .describe(
        'How many more nodes may fail before writes stop, or stored data may have no copy left. Null without a leader.',
      ),
    problems: z.array(problem).describe('Up to 100. Critical ones come first, and causes before their consequences.'),
  }),
)
export type Verdict = View<typeof verdict>

const caller = z.lazy(() =>
  z.object({
    caller: z.string().describe('A principal, or the address of a client without one.'),
    requestsPerSecond: z.number(),
    refusedPerSecond: z.number().describe('Those that the node has refused because it was overloaded.'),
  }),
)
export type CallerView = View<typeof caller>

const readiness = z.object({ ready: z.boolean(), reasons: z.array(z.string()) })
export type Readiness = View<typeof readiness>

export const clusterStatus = defineOperation({
  name: 'cluster.status',
  summary: 'Show the health of the cluster, with its problems, leader and members',
  method: 'GET',
  path: '/v1/status',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      verdict,
      ...status.shape,
      members: z.array(memberSchema),
      topology: z
        .array(topologyLink)
        .describe('Each pair of live members. At most 120: broken links first, then the busiest.'),
      alerts: z.array(alertSchema).describe('The firing alerts whose condition still holds.'),
      callers: z
        .array(caller)
        .describe('Who has sent this node the most work in the last 10 to 20 seconds. At most ten.'),
    }),
  permission: 'read',
  mutates: false,
  tool: { name: 'cluster_status', tier: 'read' },
})

export const clusterEvents = defineOperation({
  name: 'cluster.events',
  summary: 'Stream cluster events as this node sees them',
  method: 'GET',
  path: '/v1/events',
  input: () => z.strictObject({}),
  output: eventStream,
  permission: 'read',
  mutates: false,
  description: 'Sends `open` first. Past events are not replayed, so read the current state after `open`.',
})

export const nodeReady = defineOperation({
  name: 'node.ready',
  summary: 'Check whether this node is ready to serve',
  method: 'GET',
  path: '/readyz',
  input: () => z.strictObject({}),
  output: readiness,
  permission: 'public',
  mutates: false,
  description: 'Returns 503, with the same body, while the node is not ready.',
  statusOf: ({ ready }) => (ready ? 200 : 503),
  failingStatus: 503,
  ignoresQuery: true,
})

export const metricsScrape = defineOperation({
  name: 'metrics.scrape',
  summary: "Read this node's metrics in Prometheus format",
  method: 'GET',
  path: '/metrics',
  input: () => z.strictObject({}),
  output: () => z.string(),
  permission: 'read',
  mutates: false,
  contentType: 'text/plain; version=0.0.4; charset=utf-8',
  ignoresQuery: true,
})

export const nodeMetrics = defineOperation({
  name: 'node.metrics',
  summary: 'Read the current metrics of a node, such as CPU, memory, calls and Raft',
  method: 'GET',
  path: '/v1/metrics',
  input: () =>
    z.strictObject({
      node: nodeId.optional().describe('Default: the node that receives the request.'),
      match: z
        .string()
        .max(200)
        .optional()
        .describe('Return only series that contain this text, for example "memory".'),
    }),
  output: () =>
    z.object({
      node: z.string(),
      metrics: z.record(z.string(), z.number()).describe('By Prometheus series, without histogram buckets.'),
    }),
  permission: 'read',
  mutates: false,
  tool: { name: 'node_metrics', tier: 'read' },
})
