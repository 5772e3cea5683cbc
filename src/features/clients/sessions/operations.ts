/** Operations on MCP client sessions. Every node serves every session. */
import { z } from 'zod'
import { namesOutput, timestamp } from '../../../operations/fields.ts'
import { defineOperation } from '../../../operations/operation.ts'
import type { View } from '../../../operations/operation.ts'

const session = z.lazy(() =>
  z.object({
    id: z.string(),
    client: z.string().describe('The name and version that the client reported.'),
    protocolVersion: z.string(),
    path: z.string().describe('`/mcp`, `/mcp/{server}` or `/mcp/group/{group}`.'),
    startedAt: timestamp,
    lastUsedAt: timestamp.describe(
      'Its last request. If no running node has handled one, it may be off by a quarter of the idle timeout.',
    ),
    principal: z
      .string()
      .optional()
      .describe('Who opened it. Absent without authentication, or if that was not recorded.'),
  }),
)
export type SessionView = View<typeof session>

export const sessionList = defineOperation({
  name: 'session.list',
  summary: 'List the MCP client sessions, oldest first',
  method: 'GET',
  path: '/v1/sessions',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      sessions: z.array(session),
      unreachable: z
        .array(z.string())
        .optional()
        .describe('Nodes that did not answer, if any. Their requests may be missing from `lastUsedAt`.'),
      ...namesOutput,
    }),
  principals: { shownIn: ({ sessions }) => sessions.map(({ principal = null }) => principal) },
  permission: 'read',
  mutates: false,
  owned: { kind: 'session' },
})

export const sessionClose = defineOperation({
  name: 'session.close',
  summary: 'Close an MCP client session',
  method: 'DELETE',
  path: '/v1/sessions/{id}',
  input: () => z.strictObject({ id: z.string() }),
  output: () => z.object({ id: z.string() }),
  permission: 'operate',
  mutates: true,
  owned: { kind: 'session', field: 'id' },
})

export const sessionUnmount = defineOperation({
  name: 'session.unmount',
  summary: 'Hide a server from one session',
  method: 'DELETE',
  path: '/v1/sessions/{id}/servers/{server}',
  input: () => z.strictObject({ id: z.string(), server: z.string() }),
  output: () => z.object({ id: z.string(), unmounted: z.array(z.string()) }),
  permission: 'operate',
  mutates: true,
  owned: { kind: 'session', field: 'id' },
})

export const sessionMount = defineOperation({
  ...sessionUnmount,
  name: 'session.mount',
  summary: 'Show an unmounted server to its session again',
  method: 'PUT',
})
