/** Operations that show how calls are routed and what each node has in use. */
import { z } from 'zod'
import { endpointTiers } from '../../../model/server/configured-server.ts'
import { defineOperation } from '../../../operations/operation.ts'

const observed = {
  health: z.enum(['healthy', 'unhealthy', 'unknown', 'disconnected']),
  reason: z.string().describe('Why it is not healthy.'),
  breaker: z.enum(['closed', 'open', 'half-open']),
  active: z.number().describe('Calls in flight.'),
  attempts: z.number().describe('Attempts made so far.'),
  latencyMs: z.number().nullable().describe('Moving average.'),
  latencyAgeMs: z.number().optional().describe('The time since the last call that counted in the average.'),
}
const endpoint = z.object({
  index: z.number().describe('Position in `endpoints`, from 0.'),
  tier: z.enum(endpointTiers),
  weight: z.number(),
  ...observed,
})
const amounts = z.record(z.string(), z.number())

export const routingShow = defineOperation({
  name: 'routing.show',
  summary: "Show the health, breakers and latency of a server's replicas and endpoints",
  description: 'Replicas are shown as the answering node sees them, and endpoints as the node of their replica does.',
  method: 'GET',
  path: '/v1/routing/servers/{name}',
  input: () => z.strictObject({ name: z.string() }),
  output: () =>
    z.object({
      server: z.string(),
      measuredBy: z.string().optional().describe('The answering node. The figures of replicas cover only its calls.'),
      strategy: z.string(),
      prefers: z
        .enum(['local', 'near', 'none'])
        .optional()
        .describe("Which replicas get calls first: the answering node's own, the nearest ones, or all alike."),
      affinity: z
        .enum(['auto', 'principal', 'none'])
        .optional()
        .describe('The affinity in force, which outranks the strategy.'),
      isolation: z.string().optional().describe('A caller with a connection of its own stays with that connection.'),
      replicas: z.array(
        z.object({
          node: z.string(),
          isServing: z.boolean(),
          ...observed,
          distanceMs: z.number().optional().describe('The round trip from the answering node. Absent until measured.'),
          endpoints: z.array(endpoint),
        }),
      ),
    }),
  permission: 'read',
  mutates: false,
})

export const routingUsage = defineOperation({
  name: 'routing.usage',
  summary: 'Show the calls and resources in use on each node',
  method: 'GET',
  path: '/v1/routing/usage',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      nodes: z.array(
        z.object({
          node: z.string(),
          capacity: amounts,
          inUse: amounts,
          active: z.number(),
          queued: z.number(),
          refused: z.number(),
        }),
      ),
      unreachable: z.array(z.string()).describe('Nodes that did not answer.'),
    }),
  permission: 'read',
  mutates: false,
})
