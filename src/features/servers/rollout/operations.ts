/** Operations on the versions of a server, and the views of a rollout. */
import { z } from 'zod'
import { namesOutput, timestamp } from '../../../operations/fields.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { packageView } from '../packages/operations.ts'

export const rolloutView = z.lazy(() =>
  z.object({
    status: z.enum(['none', 'running', 'paused', 'complete', 'rolled-back', 'failed']),
    reason: z.string().describe('What the rollout is waiting for, or why it failed.'),
    id: z.int().nullable().describe('Null for the reload of a file.'),
    version: z.int().nullable().describe('The version that it rolls out. Null for a restart or a reload.'),
    updated: z.int().describe('Replicas that run the new process.'),
    total: z.int(),
    stderr: z.array(z.string()).optional().describe('The last lines of the process that failed.'),
    unconfirmed: z
      .array(z.string())
      .optional()
      .describe(
        'Nodes that ran the server, and that a complete rollout could not reach. They may still have the old process.',
      ),
  }),
)
export type RolloutView = View<typeof rolloutView>

export const replacementView = z.object({
  node: z.string(),
  state: z.enum(['none', 'starting', 'draining', 'failed']),
  failure: z.object({ reason: z.string(), stderr: z.array(z.string()).readonly() }).nullable(),
})

export const updatePlan = z.lazy(() =>
  z.object({
    changes: z
      .array(z.object({ key: z.string(), from: z.unknown(), to: z.unknown() }))
      .describe('Masked; null means unset.'),
    strategy: z
      .enum(['none', 'rolling', 'stop-first', 'immediate'])
      .describe('`none` replaces no process. `immediate` has no health gate and no rollback.'),
    start: z.array(z.string()).describe('Nodes that would get a replica.'),
    replace: z.array(z.string()),
    stop: z.array(z.string()),
    users: z.int().nullable().optional().describe('How many users would lose their own process, and get a new one.'),
    problem: z.string().nullable().describe('Why no node could run the new version.'),
  }),
)
export type UpdatePlan = View<typeof updatePlan>

const toolChange = z.lazy(() =>
  z.object({
    version: z.int(),
    isUpdate: z.boolean().describe('False if the list changed while the version stayed.'),
    at: timestamp,
    removed: z.array(z.string()),
    added: z.array(z.string()),
    usedBy: z
      .object({
        days: z.int().describe('The length of the period before the change.'),
        users: z.array(z.object({ principal: z.string(), calls: z.int() })).describe('The 20 with the most calls.'),
        total: z.int().describe('The number of users.'),
        isComplete: z.boolean().describe("False if a node's usage is missing or condensed."),
      })
      .optional()
      .describe('Who has called the removed tools. For admins, and for the five latest removals.'),
  }),
)
export type ToolChangeView = View<typeof toolChange>

export const serverHistory = defineOperation({
  name: 'server.history',
  summary: 'List the last ten versions of a registered server, oldest first',
  method: 'GET',
  path: '/v1/servers/{name}/versions',
  input: () =>
    z.strictObject({
      name: z.string(),
      packagesOf: z.int().min(1).optional().describe('A version, for which the answer then has `packageChanges`.'),
    }),
  output: () =>
    z.object({
      versions: z.array(
        z.object({
          version: z.int(),
          status: z.enum(['healthy', 'rolling', 'failed', 'superseded', 'unverified']),
          current: z.boolean(),
          by: z.string().nullable().describe('The principal. Null without authentication.'),
          at: timestamp.nullable().describe('Null for a version from before feature level 3.'),
          reason: z.string().describe('Why the version failed.'),
          changed: z.array(z.string()).describe('The keys that differ from the version that it replaced.'),
          package: packageView.nullable().describe('Null without a package, or if it was never installed.'),
          definition: z.record(z.string(), z.unknown()).nullable().describe('The entry with its secrets masked.'),
        }),
      ),
      packageChanges: z
        .array(z.object({ name: z.string(), from: z.string().nullable(), to: z.string().nullable() }))
        .optional()
        .describe(
          'The npm or PyPI packages whose versions differ from those of the version that `packagesOf` replaced.',
        ),
      toolChanges: z.array(toolChange).optional().describe('Oldest first.'),
      toolsNote: z.string().optional().describe('Why changes of the tools are not recorded or not shown.'),
      toolsVersion: z.int().nullable().optional().describe('The version whose tools were recorded last.'),
      ...namesOutput,
    }),
  principals: {
    shownIn: ({ toolChanges = [] }) =>
      toolChanges.flatMap(({ usedBy }) => usedBy?.users.map(({ principal }) => principal) ?? []),
  },
  permission: 'read',
  mutates: false,
})
