/** The operation that reads a node's recent log. */
import { z } from 'zod'
import { integerBetween, nodeId, timestamp } from '../../../operations/fields.ts'
import { defineOperation, type View } from '../../../operations/operation.ts'
import { logLevels } from '../../../std/log/recent-lines.ts'

const level = z.enum(logLevels)
const line = z.object({ time: timestamp, level, event: z.string(), fields: z.record(z.string(), z.unknown()) })
export type NodeLogLine = View<typeof line>

export const nodeLogs = defineOperation({
  name: 'node.logs',
  summary: "Read a node's recent log, oldest line first",
  description:
    "Lines may quote any principal's errors, so a role needs the `operate` permission itself. Works without a quorum.",
  method: 'GET',
  path: '/v1/nodes/{id}/logs',
  input: () =>
    z.strictObject({
      id: nodeId,
      level: level.default('debug').describe("The lowest level. Lines below the node's `log.level` are not kept."),
      match: z.string().max(200).optional().describe('Only lines that contain this text, in any letter case.'),
      limit: integerBetween(0, 1000).default(100).describe('How many of the newest lines to return.'),
      after: z
        .string()
        .regex(/^\d{1,16}\.\d{1,16}$/, 'expected the "cursor" of an earlier answer')
        .optional()
        .describe('The `cursor` of an earlier answer, to get only newer lines.'),
    }),
  output: () =>
    z.object({
      node: z.string(),
      lines: z.array(line),
      cursor: z.string(),
      hasGap: z.boolean().describe('Lines between `after` and the first line are missing.'),
    }),
  permission: 'operate',
  mutates: false,
})
