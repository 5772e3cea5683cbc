/** The shapes in which the API reports members, Raft and join tokens. */
import { z } from 'zod'
import { timestamp } from '../../../operations/fields.ts'
import type { View } from '../../../operations/operation.ts'

const ids = z.array(z.string())
const amount = z.number().nullable()

export const sandboxSupportSchema = z.lazy(() =>
  z
    .object({
      supported: z.boolean(),
      reason: z.string().nullable().describe('What the node lacks.'),
      limitations: z.array(z.string()).describe('What its sandboxes do not enforce, with the remedy.').optional(),
    })
    .describe('Whether the node can run sandboxed servers.'),
)

const affectedServer = z.object({ server: z.string(), reason: z.string() })

export const drainPlanSchema = z.object({
  moves: z.array(affectedServer).describe('The servers that get a replica on another node.'),
  unavailable: z.array(affectedServer).describe('The servers that would have no replica left.'),
  losesData: z.array(affectedServer).describe('The servers whose data would stay behind on the node.'),
})
export type DrainPlan = View<typeof drainPlanSchema>

export const memberSchema = z.lazy(() =>
  z.object({
    id: z.string(),
    addresses: z.object({ http: z.string(), peer: z.string(), raft: z.string() }),
    status: z.enum(['alive', 'suspect', 'dead', 'left', 'unknown']).describe('Liveness according to gossip.'),
    downSince: timestamp.optional().describe('When the node went down. Absent unless it is known to be down.'),
    lastServers: ids.optional().describe('The servers that it ran when it went down. Absent unless it is down.'),
    roundTripMs: z
      .number()
      .optional()
      .describe('The lowest recent round trip from the answering node. Absent without a measured link.'),
    incarnation: z.int().describe('Rises each time the process refutes a suspicion.'),
    generation: z.int().describe('Rises each time the node starts.'),
    draining: z
      .enum(['no', 'wanted', 'draining', 'drained'])
      .describe('`wanted`: requested, but not yet confirmed by the node.'),
    leaveWaitsFor: z.string().optional().describe('Why a drained node cannot leave yet: the others lack stored data.'),
    drainWaitsFor: z
      .array(affectedServer.extend({ isStuck: z.boolean().describe('Nothing is under way that would end the wait.') }))
      .optional()
      .describe('The servers that keep a requested drain from finishing. Absent if there are none.'),
    raft: z.enum(['leader', 'voter', 'learner', 'none']),
    disagrees: z.string().nullable().describe('How gossip and Raft differ about this member.'),
    labels: z.record(z.string(), z.string()),
    capacity: z.object({ cpu: amount, gpu: amount, memoryBytes: amount }).nullable(),
    metrics: z.record(z.string(), z.number()).describe('The gauges that the node last reported.'),
    version: z.string(),
    startedAt: timestamp,
    sandbox: sandboxSupportSchema.optional(),
  }),
)
export type MemberView = View<typeof memberSchema>

export const quarantineSchema = z.lazy(() =>
  z
    .object({
      why: z.string(),
      lostUpTo: z.int().describe('The last index that the damaged log is known to have held, or 0.'),
      verified: z.boolean().nullable().describe('Whether the repaired log matches the hash chain; null if unknown.'),
      over: z.boolean().describe('Until this is true, the node neither votes nor counts toward a quorum.'),
    })
    .describe("Damage to this node's log. Reported until the next restart."),
)
export type QuarantineView = View<typeof quarantineSchema>

export const raftRoles = ['follower', 'pre-candidate', 'candidate', 'leader'] as const

const recovering = z.boolean().describe('The node lost data or is joining, and does not count toward a quorum.')

const followerProgress = z.lazy(() =>
  z.object({
    id: z.string(),
    matchIndex: z.int().describe('The highest index known to be durable on the follower.'),
    state: z.enum(['probe', 'replicate', 'snapshot']),
    active: z.boolean().describe('The follower responded within the last election timeout.'),
    recovering,
    diskFull: z.boolean(),
  }),
)

export const raftSchema = z.lazy(() =>
  z.object({
    id: z.string(),
    clusterId: z.string().nullable(),
    role: z.enum(raftRoles),
    term: z.int(),
    leader: z.string().nullable(),
    commitIndex: z.int(),
    appliedIndex: z.int(),
    lastIndex: z.int(),
    snapshotIndex: z.int().describe('The last index in the newest snapshot, or 0.'),
    firstIndex: z.int().describe('The first index that the log still holds.'),
    voters: ids,
    learners: ids,
    promotable: ids.describe('Learners that become voters once they have caught up.'),
    votersOutgoing: ids.describe('The previous voters, during joint consensus.'),
    configurationCommitted: z.boolean(),
    recovering,
    quarantine: quarantineSchema.nullable(),
    progress: z.array(followerProgress).describe('Empty except on the leader.'),
    get autopilot() {
      return autopilotSchema
        .nullable()
        .describe("The leader's plan for the voters. Null if this node does not know it.")
    },
  }),
)
export type RaftView = View<typeof raftSchema>

export const autopilotSchema = z.lazy(() =>
  z.object({
    voterTarget: z.int(),
    failureTolerance: z.int().describe('How many healthy voters or relays can fail before the quorum is lost.'),
    next: z.object({ kind: z.enum(['promote', 'demote', 'remove']), node: z.string(), why: z.string() }).nullable(),
    holds: z.array(z.string()).describe('Why the autopilot is holding back a change.'),
  }),
)
export type AutopilotView = View<typeof autopilotSchema>

export const tokenSchema = z.object({
  id: z.string(),
  createdAt: timestamp,
  expiresAt: timestamp,
  usesMax: z.int(),
  uses: z.int(),
  usedBy: ids,
  status: z.enum(['usable', 'expired', 'used-up', 'revoked']),
  note: z.string(),
})
export type TokenView = View<typeof tokenSchema>
export type TokenStatus = TokenView['status']

export const createdTokenSchema = z.lazy(() =>
  z.object({
    token: z.string().describe('The secret. It is shown only once.'),
    link: z.string().optional().describe('For `quorate join`, in a cluster from `quorate create`. It holds the token.'),
    id: z.string(),
    expiresAt: timestamp,
    usesMax: z.int(),
  }),
)
export type CreatedToken = View<typeof createdTokenSchema>
