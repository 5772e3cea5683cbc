/**
 * The configuration schema, which drives parsing, error messages, overrides and `config show`. To add a section,
 * declare it in sections/, list it below and run "npm run docs".
 */
import { z } from 'zod'
import { noteOf, type KeyNote } from './keys.ts'
import { auditSection } from './sections/audit.ts'
import { authSection } from './sections/auth.ts'
import { autopilotSection } from './sections/autopilot.ts'
import { backupSection } from './sections/backup.ts'
import { callsSection } from './sections/calls.ts'
import { clusterSection } from './sections/cluster.ts'
import { consensusSection } from './sections/consensus.ts'
import { gossipSection } from './sections/gossip.ts'
import { groupsSection } from './sections/groups.ts'
import { httpSection } from './sections/http.ts'
import { advertiseSection, listenSection } from './sections/listen.ts'
import { logSection } from './sections/log.ts'
import { mcpSection } from './sections/mcp.ts'
import { nodeSection } from './sections/node.ts'
import { orchestrationSection } from './sections/orchestration.ts'
import { policiesSection } from './sections/policies.ts'
import { registrySection } from './sections/registry.ts'
import { serverSchema } from './server-schema.ts'
import { workflowsSection } from './sections/workflows.ts'
import { tlsSection } from './sections/tls.ts'
import { gatherSection, llmSection, querySection } from './sections/query.ts'
import { alertsSection } from './sections/alerts.ts'
import { tracingSection } from './sections/tracing.ts'

export const configSchema = z.strictObject({
  cluster: clusterSection.prefault({}),
  node: nodeSection.prefault({}),
  listen: listenSection.prefault({}),
  advertise: advertiseSection.prefault({}),
  http: httpSection.prefault({}),
  auth: authSection.prefault({}),
  policies: policiesSection,
  audit: auditSection.prefault({}),
  backup: backupSection.prefault({}),
  tls: tlsSection.prefault({}),
  consensus: consensusSection.prefault({}),
  gossip: gossipSection.prefault({}),
  autopilot: autopilotSection.prefault({}),
  mcp: mcpSection.prefault({}),
  registry: registrySection.prefault({}),
  orchestration: orchestrationSection.prefault({}),
  workflows: workflowsSection.prefault({}),
  gather: gatherSection.prefault({}),
  llm: llmSection.prefault({}),
  query: querySection.prefault({}),
  calls: callsSection.prefault({}),
  alerts: alertsSection.prefault({}),
  tracing: tracingSection.prefault({}),
  groups: groupsSection,
  mcpServers: z.record(z.string(), serverSchema).default({}),
  log: logSection.prefault({}),
})

/**
 * A complete configuration with defaults applied. After `loadConfig`, `cluster.secret` is null only for a node that
 * joins or has joined with a token, and `cluster.bootstrapExpect` only for one that joins an existing cluster.
 */
export type Config = z.output<typeof configSchema>

export type Key = { readonly path: readonly string[]; readonly note: KeyNote }

/** Every key in file order. A server's keys are under the path `mcpServers.*`. */
export const configKeys: readonly Key[] = keysUnder(configSchema, [])

/** The schema at a path, looking through defaults and maps. Undefined if the path is not in the schema. */
export function schemaAt(path: readonly PropertyKey[]): z.ZodType | undefined {
  let at: z.ZodType | undefined = configSchema
  for (const step of path) at = at === undefined ? undefined : childOf(at, String(step))
  return at
}

/** The names allowed in a section. Empty for maps and leaf keys. */
export function namesUnder(path: readonly PropertyKey[]): string[] {
  const schema = schemaAt(path)
  const bare = schema === undefined ? undefined : unwrap(schema)
  return bare instanceof z.ZodObject ? Object.keys(bare.shape) : []
}

/** Like `namesUnder`, and also for a map that is transformed after it has been read, such as `package`. */
export function writableNamesUnder(path: readonly PropertyKey[]): string[] {
  const schema = schemaAt(path)
  const bare = schema === undefined ? undefined : unwrap(schema, 'in')
  return bare instanceof z.ZodObject ? Object.keys(bare.shape) : []
}

function keysUnder(schema: z.ZodType, path: readonly string[]): Key[] {
  const note = noteOf(schema)
  if (note !== undefined) return [{ path, note }]
  const bare = unwrap(schema)
  if (bare instanceof z.ZodRecord) return keysUnder(bare.valueType as z.ZodType, [...path, '*'])
  if (!(bare instanceof z.ZodObject)) return []
  return Object.entries(bare.shape).flatMap(([name, child]) => keysUnder(child as z.ZodType, [...path, name]))
}

function childOf(schema: z.ZodType, step: string): z.ZodType | undefined {
  const bare = unwrap(schema)
  if (bare instanceof z.ZodRecord) return bare.valueType as z.ZodType
  if (bare instanceof z.ZodArray) return bare.element as z.ZodType
  if (!(bare instanceof z.ZodObject)) return undefined
  return (Object.hasOwn(bare.shape, step) ? bare.shape[step] : bare.def.catchall) as z.ZodType | undefined
}

/** `side` chooses between the input of a transform and the transform itself. */
function unwrap(schema: z.ZodType, side: 'in' | 'out' = 'out'): z.ZodType {
  if (schema instanceof z.ZodPipe)
    return unwrap((schema.out instanceof z.ZodTransform ? schema[side] : schema.out) as z.ZodType, side)
  const isWrapper =
    schema instanceof z.ZodDefault ||
    schema instanceof z.ZodPrefault ||
    schema instanceof z.ZodNullable ||
    schema instanceof z.ZodOptional
  return isWrapper ? unwrap(schema.unwrap() as z.ZodType, side) : schema
}
