/** Operations on the MCP servers behind the cluster. */
import { stateAnswers } from '../../../model/server/server-defaults.ts'
import { z } from 'zod'
import { causes, phases } from '../../../model/server/replica.ts'
import { refusalKinds } from '../../../model/server/refusal.ts'
import { integerBetween, managingOwner, nodeId, timestamp } from '../../../operations/fields.ts'
import { eventStream } from '../../../operations/streams.ts'
import { defineOperation } from '../../../operations/operation.ts'
import type { AuditRule, View } from '../../../operations/operation.ts'
import { installView, packageView } from '../packages/operations.ts'
import { replacementView, rolloutView, updatePlan } from '../rollout/operations.ts'
import { userVolumesSummary, volumeSummary } from '../volumes/operations.ts'
import { isObject } from '../../../std/is-object.ts'

export const upstreamStates = ['starting', 'ready', 'failed'] as const

const replicaStates = [...upstreamStates, 'sleeping'] as const
const health = z.enum(['healthy', 'unhealthy', 'unknown', 'disconnected'])
const jsonMap = z.record(z.string(), z.unknown())

const replica = z.lazy(() =>
  z.object({
    node: z.string(),
    transport: z.enum(['stdio', 'http']),
    status: z
      .enum([...replicaStates, 'drained', 'stopped'])
      .describe(
        '`drained` and `stopped` are the states of its node. On a node that is unreachable otherwise, it counts as failed.',
      ),
    phase: z
      .enum([...phases, 'stopped'])
      .describe(
        'Where the replica is in its life. The phase `trial`, in which a new version must stay healthy, does not appear in a list of servers.',
      ),
    cause: z
      .enum([...causes, 'unreachable'])
      .nullable()
      .describe('Why it is not simply serving. Unlike `reason`, it is for programs.'),
    isServing: z.boolean().describe('Whether the replica would accept a call now.'),
    reason: z.string().describe('Why the replica is not ready, or does not serve.'),
    priority: z.number(),
    health,
    breaker: z.enum(['closed', 'open', 'half-open']).describe("The answering node's circuit breaker for the replica."),
    placement: z.string().describe('Why the replica is on this node.'),
    stderr: z.array(z.string()).optional().describe('The last distinct stderr lines of a failed replica.'),
  }),
)

const hiddenEntry = z.object({
  path: z.string(),
  list: z.string(),
  name: z.string(),
  own: z.string().describe("The server's own name for the entry."),
  shown: z.string().describe('The server whose entry is shown instead.'),
})

const refusal = z.lazy(() =>
  z.object({
    kind: z.enum(refusalKinds),
    host: z
      .string()
      .nullable()
      .describe('As `allowHosts` would name it. Null if it is unknown, or only for operators.'),
    path: z.string().nullable(),
    count: z.int(),
    lastAt: timestamp,
    failedCalls: z.int().describe('The calls that failed with this refusal.'),
    isAllowable: z.boolean().describe('Whether `server allow` ends it.'),
    isHarmless: z.boolean().describe('A host without which the server works so far, such as one for telemetry.'),
    message: z.string().describe('The cause and the way out.'),
  }),
)
export type RefusalView = View<typeof refusal>

const serverHealth = z.enum([...health.options, 'degraded'])

const server = z.object({
  name: z.string(),
  status: z.enum([...replicaStates, 'pending', 'disabled']).describe('The best status of any replica, if it has one.'),
  isServing: z.boolean().describe('Whether a call would be accepted now, if need be by waking the server.'),
  problem: z.string().nullable().describe("Why the server does not serve, in the server's own words if it has any."),
  replicas: z.array(replica),
  tools: z.int(),
  resources: z.int(),
  resourceTemplates: z.int(),
  prompts: z.int(),
  hidden: z.array(hiddenEntry).describe('Up to 100 entries that are hidden by a name collision.'),
  source: z.enum(['file', 'api', 'mounted']),
  disabled: z.boolean(),
  health: serverHealth.describe(
    'The best health of any replica, or `degraded` while its sandbox makes calls fail or hides a path that its entry names.',
  ),
  callsFailingSince: timestamp
    .nullable()
    .describe('Set while all recent tool calls have failed, although the server runs: about when that began.'),
  refusals: z.array(refusal).describe('What the sandbox of the running version has refused: up to 32, or 3 in a list.'),
  desiredReplicas: z.int().nullable().describe('Null if every eligible node runs the server.'),
  pending: z
    .object({ count: z.int(), reason: z.string(), blocked: z.boolean().describe('No node can take them now.') })
    .nullable()
    .describe('Replicas that are wanted and not started.'),
  domains: z.array(z.string()),
  capabilities: z.union([z.array(z.string()), jsonMap]),
  metadata: jsonMap,
  version: z.int().nullable().describe('Null unless the server was registered through the API.'),
  rollout: rolloutView.describe('The latest update or rolling restart.'),
  load: z
    .object({ cpuCores: z.number(), memoryBytes: z.int(), diskBytes: z.int() })
    .optional()
    .describe('What a command uses on the nodes of its replicas that answer. Only Linux measures CPU and memory.'),
})
export type ServerView = View<typeof server>

export const serverList = defineOperation({
  name: 'server.list',
  summary: 'List the MCP servers and their replicas',
  method: 'GET',
  path: '/v1/servers',
  input: () =>
    z.strictObject({
      tool: z.string().optional().describe('A tool name, with or without the server prefix.'),
      domain: z.string().optional(),
      capability: z.string().optional().describe('A configured capability: NAME or NAME=VALUE.'),
      health: serverHealth.optional(),
      all: z.boolean().optional().describe('Also list servers that are disabled in their files.'),
    }),
  output: () => z.object({ servers: z.array(server) }),
  permission: 'read',
  mutates: false,
  tool: { name: 'list_servers', tier: 'read' },
})

export const serverShow = defineOperation({
  name: 'server.show',
  summary: 'Show one MCP server',
  method: 'GET',
  path: '/v1/servers/{name}',
  input: () => z.strictObject({ name: z.string() }),
  output: () =>
    server.extend({
      definition: jsonMap.nullable().describe('The entry with its secrets masked.'),
      uploadFingerprint: z
        .string()
        .optional()
        .describe('That of the upload which `definition` names, unless it was sent before feature level 13.'),
      revision: z.int().nullable().describe('Changes with the definition. Null unless the server was registered.'),
      problems: z
        .array(z.object({ node: z.string(), message: z.string() }))
        .describe('Failed lists of up to five replicas, and entries that were omitted or repaired.'),
      updating: z
        .boolean()
        .describe('A rollout is running, or a replica that is shown as ready or failed is being replaced.'),
      replacements: z.array(replacementView).describe('The nodes that are replacing their process, or have failed to.'),
      processes: z
        .object({
          running: z.int(),
          memoryBytes: z.int().describe('With their children.'),
          evictions: z.int().describe("Users' processes that were ended to free capacity, since their nodes started."),
        })
        .nullable()
        .describe('Of a command, on all reachable nodes. Null for other servers.'),
      volume: volumeSummary.nullable().describe('Null if the server has no volume that all its callers share.'),
      userVolumes: userVolumesSummary.nullable().describe('Null if the server has no volumes of users.'),
      package: packageView.nullable().describe('What the server runs. Null without a package, or before its install.'),
      install: installView.nullable().describe('An install that is under way, or the latest one if it has failed.'),
      warnings: z.array(z.string()).describe('Risks of the definition, such as replicas that may disagree.'),
      notes: z
        .array(z.string())
        .describe('What follows from the definition, such as that the server cannot ask its users.'),
      ineligible: z
        .array(z.object({ node: z.string(), reason: z.string() }))
        .describe('The nodes that cannot take a replica.'),
    }),
  permission: 'read',
  mutates: false,
})

/**
 * The most used keys of an `mcpServers` entry, for readers of the schema. The configuration's own rules validate them.
 */
const entryKey = (type: string, description: string): z.ZodOptional =>
  z.unknown().meta({ type, description }).optional()

const disabled = z.boolean().optional()
const changedServer = serverShow.output
const rolloutId = z.int().nullable().describe('The rollout that this request started or ended, if any.')
const liftedRules = z
  .array(z.string())
  .optional()
  .describe("Those of `warnings` that name a restriction which the server's new tools escape.")
const dryRun = z.boolean().optional().describe('Change nothing, and return the `plan`.')
const ifRevision = z.int().min(1).optional().describe('Apply only if the definition still has this `revision`.')
/** The record of a dry run must not read as a change. */
const marksDryRun: AuditRule = {
  fields: ({ name, dryRun }) => (dryRun === true ? { target: `${String(name)} (dry run)` } : {}),
}
const named = z.strictObject({ name: z.string() })

/** The node may download and compile an OpenAPI document before it answers. */
const documentWorkMs = (entry: unknown): number => (isObject(entry) && isObject(entry['api']) ? 180_000 : 0)

export const serverAdd = defineOperation({
  name: 'server.add',
  summary: 'Register an MCP server in the whole cluster',
  description: 'Takes a name and the keys of an `mcpServers` entry, with either `url`, `endpoints` or `command`.',
  method: 'POST',
  path: '/v1/servers',
  input: () =>
    z.looseObject({
      name: z.string().min(1).max(200),
      url: entryKey('string', 'The URL of an HTTP server.'),
      headers: entryKey('object', 'Headers to send to the URL.'),
      api: z.unknown().meta({ description: 'true if the URL is a plain HTTP API, or {"openapi": URL}.' }).optional(),
      command: entryKey('string', 'The program of a stdio server. Needs registry.allowCommands.'),
      args: entryKey('array', 'Arguments of the command.').meta({ items: { type: 'string' } }),
      env: entryKey('object', 'Environment variables of the command.'),
      sandbox: z.unknown().meta({ description: 'true, or a map with read, write, allowHosts and memory.' }).optional(),
      package: z.unknown().meta({ description: 'true installs what npx or uvx names once, for all nodes.' }).optional(),
      placement: entryKey('object', 'For example {"replicas": 2, "where": {"pool": "gpu"}, "spread": "zone"}.'),
      disabled,
      state: z
        .enum(stateAnswers)
        .optional()
        .describe(
          '`stateless` if a command keeps no data; otherwise each user gets a process and a volume. Without this field, an entry that sets `isolation` or `volume` gets no other defaults either, except in a tool call.',
        ),
    }),
  output: () =>
    changedServer.extend({
      defaults: z.array(z.string()).describe('What the node has chosen for the entry, and how to choose otherwise.'),
      hostNotes: z.array(z.string()).describe('Those of `defaults` that say which hosts of the entry it may reach.'),
    }),
  status: 201,
  permission: 'operate',
  mutates: true,
  audit: { hidesArguments: true },
  idempotencyKey: true,
  workMs: documentWorkMs,
  tool: { name: 'register_server', tier: 'all' },
})

export const serverUpdate = defineOperation({
  name: 'server.update',
  summary: 'Change, enable or disable a server',
  description:
    'The body is a JSON merge patch of the entry. A server from a file accepts only `disabled`. The response does not wait for the rollout.',
  method: 'PATCH',
  workMs: documentWorkMs,
  path: '/v1/servers/{name}',
  query: ['dryRun', 'force', 'quick', 'ifRevision', 'allowNamedHosts'],
  audit: marksDryRun,
  input: () =>
    z.looseObject({
      name: z.string(),
      disabled,
      dryRun,
      ifRevision,
      force: z.boolean().optional().describe('Replace all replicas at once, with no health gate and no rollback.'),
      quick: z
        .boolean()
        .optional()
        .describe('Update all nodes at once, without `healthyMs` and `drainMs`, and roll back after a failure.'),
      allowNamedHosts: z
        .boolean()
        .optional()
        .describe('Add the hosts that `args` and `env` newly name to `sandbox.allowHosts`.'),
    }),
  output: () => changedServer.extend({ rolloutId: rolloutId.optional(), plan: updatePlan.optional(), liftedRules }),
  permission: 'operate',
  mutates: true,
  proposes(input) {
    const { name, dryRun: _, ...patch } = input
    return { servers: { [name]: { patch } } }
  },
})

export const serverApply = defineOperation({
  name: 'server.apply',
  summary: 'Register a server, or replace its whole entry',
  description:
    'A new server gets the defaults of `server add`, and a replacement keeps them. `[stored]` in place of a secret keeps the stored one. An equal entry changes nothing. The response does not wait for the rollout.',
  method: 'PUT',
  path: '/v1/servers/{name}',
  query: ['dryRun', 'ifRevision', 'owner'],
  audit: { ...marksDryRun, hidesArguments: true },
  input: () =>
    z.strictObject({
      name: z.string().min(1).max(200),
      entry: jsonMap.describe('An `mcpServers` entry.'),
      state: z
        .enum(['stateless', 'stateful'])
        .optional()
        .describe('Whether a command remembers anything between calls.'),
      dryRun,
      ifRevision: z.int().min(0).optional().describe('Applies only at this revision; 0 if the server must not exist.'),
      owner: managingOwner,
    }),
  output: () =>
    z.object({
      action: z.enum(['add', 'change', 'none']),
      revision: z
        .int()
        .nullable()
        .describe("Before this request, for `ifRevision`. Null if a node's file has the server."),
      rolloutId,
      plan: updatePlan.nullable().describe('For `change`.'),
      defaults: z.array(z.string()).describe('What the node has chosen for a new server.'),
      warnings: z.array(z.string()),
      liftedRules,
    }),
  permission: 'operate',
  mutates: true,
  workMs: ({ entry }) => documentWorkMs(entry),
  proposes: ({ name, entry, state }) => ({ servers: { [name]: { entry: { ...entry, state } } } }),
})

export const serverExport = defineOperation({
  name: 'server.export',
  summary: "Read a registered server's entry, with `[stored]` in place of each secret",
  method: 'GET',
  path: '/v1/servers/{name}/entry',
  input: named,
  output: () => z.object({ name: z.string(), entry: jsonMap }),
  permission: 'read',
  mutates: false,
})

const allowed = (what: string): z.ZodOptional<z.ZodArray<z.ZodString>> =>
  z.array(z.string().min(1).max(4096)).max(256).optional().describe(what)

export const serverAllow = defineOperation({
  name: 'server.allow',
  summary: "Add hosts or paths to a registered server's sandbox",
  description: 'It is an update, with the same rules. The response does not wait for the rollout.',
  method: 'POST',
  path: '/v1/servers/{name}/allow',
  input: () =>
    named.extend({
      hosts: allowed('Added to `sandbox.allowHosts`.'),
      denyHosts: allowed('Added to `sandbox.denyHosts`, so that they are refused without a report.'),
      read: allowed('Added to `sandbox.read`.'),
      write: allowed('Added to `sandbox.write`.'),
    }),
  output: () => changedServer.extend({ rolloutId }),
  permission: 'operate',
  mutates: true,
})

export const serverRollback = defineOperation({
  name: 'server.rollback',
  summary: 'Return a registered server to an earlier version',
  method: 'POST',
  path: '/v1/servers/{name}/rollback',
  query: ['dryRun', 'ifRevision'],
  audit: marksDryRun,
  input: () =>
    named.extend({
      version: integerBetween(1, 1_000_000_000).optional().describe('By default, the last healthy earlier version.'),
      dryRun,
      ifRevision,
    }),
  output: () =>
    changedServer.extend({
      rolloutId,
      restored: z.int().describe('The version whose definition is used.'),
      plan: updatePlan.optional(),
      liftedRules,
    }),
  permission: 'operate',
  mutates: true,
  proposes: ({ name, version }) => ({ servers: { [name]: { version } } }),
})

export const serverRemove = defineOperation({
  name: 'server.remove',
  summary: 'Stop and remove a server that was registered through the API',
  method: 'DELETE',
  path: '/v1/servers/{name}',
  input: named,
  output: () => z.object({ name: z.string(), removed: z.boolean(), warnings: z.array(z.string()).optional() }),
  permission: 'operate',
  mutates: true,
  idempotencyKey: true,
  tool: { name: 'unregister_server', tier: 'all' },
  proposes: ({ name }) => ({ servers: { [name]: null } }),
})

export const serverRestart = defineOperation({
  name: 'server.restart',
  summary: 'Restart every replica of a server',
  method: 'POST',
  path: '/v1/servers/{name}/restart',
  input: () =>
    named.extend({
      rolling: z.boolean().optional().describe('Replace one replica at a time. Resumes a paused rollout.'),
    }),
  output: () =>
    z.object({
      name: z.string(),
      restarting: z.boolean(),
      rolloutId: rolloutId.optional(),
      resolving: z.boolean().optional().describe('For a package: a node installs it, or looks for a newer one.'),
      warnings: z.array(z.string()).readonly().optional(),
    }),
  permission: 'operate',
  mutates: true,
  idempotencyKey: true,
})

const logLine = z.object({ node: z.string(), time: timestamp, text: z.string() })
export type LogLine = View<typeof logLine>

export const serverLogs = defineOperation({
  name: 'server.logs',
  summary: "Read a server's recent stderr from all nodes that run it",
  method: 'GET',
  path: '/v1/servers/{name}/logs',
  input: () => named.extend({ node: nodeId.optional(), limit: integerBetween(0, 1000).default(100) }),
  output: () =>
    z.object({
      lines: z.array(logLine),
      unreachable: z.array(z.string()).describe('Nodes that did not answer.'),
    }),
  permission: 'read',
  mutates: false,
})

export const serverFollow = defineOperation({
  name: 'server.follow',
  summary: "Stream a server's stderr as `line` events",
  method: 'GET',
  path: '/v1/servers/{name}/logs',
  selectedBy: 'follow',
  input: () => serverLogs.input.extend({ follow: z.boolean().refine((follow) => follow, 'must be true or left out') }),
  output: eventStream,
  permission: 'read',
  mutates: false,
})

export const serverMatrix = defineOperation({
  name: 'server.matrix',
  summary: 'Show which servers offer which tools, and which tools require others',
  method: 'GET',
  path: '/v1/capabilities',
  input: () => z.strictObject({}),
  output: () =>
    z.object({
      servers: z.array(
        server
          .pick({ name: true, health: true, domains: true, capabilities: true })
          .extend({ tools: z.array(z.string()) }),
      ),
      tools: z.array(z.object({ name: z.string(), servers: z.array(z.string()) })),
      requires: z.array(z.object({ tool: z.string(), requires: z.string(), available: z.boolean() })),
    }),
  permission: 'read',
  mutates: false,
})

/** Whether the server has finished starting, successfully or not. */
export function isSettled({ replicas, pending }: ServerView): boolean {
  return pending?.blocked !== false && replicas.every(({ status }) => status !== 'starting')
}
