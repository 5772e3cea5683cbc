import type { Completions } from '../../../../model/server/incomplete-entry.ts'
import type { ServerPolicy } from '../../../../model/server/server-policy.ts'
import { defineModule, table, type ApplyContext, type Tables } from '../../../../state/machine/module.ts'
import { sameValue } from '../../../../std/same-value.ts'
import type { PackageReference } from '../core/package-status.ts'
import type { Guards, Requirements } from '../core/guards.ts'
import {
  applyDecision,
  applyReport,
  change,
  firstVersion,
  markHealthy,
  restartRolling,
  skipRollout,
  versionKey,
  versionSpecs,
} from './versions.ts'
import type { Change, Decided, RolloutReport } from './versions.ts'
import { keepRemoved, registerAgain, removedCommands, removedKey, removedSpecs, type RemovalId } from './removed.ts'
import { levelOf } from '../../../../model/cluster/feature-level.ts'
import { recordTools, toolSpecs } from './tools.ts'

/** The replicated registry: servers added through the API, and what each node says about its own servers. */

export type Registration = {
  /** The `mcpServers` entry as written, encrypted. */
  readonly sealed: string
  readonly policy: ServerPolicy
  /** The routing settings that the entry sets itself. Each node applies them over its own defaults. */
  readonly overrides: Readonly<Record<'loadBalancing' | 'circuitBreaker' | 'retry', object>>
  readonly requirements: Requirements
  readonly package?: PackageReference | undefined
  /**
   * Tells a command from an earlier server of its name. All its versions have the same. Absent if it was added below
   * level 4.
   */
  readonly incarnation?: string | undefined
}

/** What the cluster knows about a server that a node's file or program defines. */
export type Declaration = {
  readonly source: 'file' | 'mounted'
  readonly policy: ServerPolicy
  readonly disabled: boolean
  /** Set if the entry in the file is incomplete. Release 0.13.0 ignores it. */
  readonly completions?: Completions
}

/** Nodes usually declare a server alike, and then share one variant. */
export type Variant = { readonly declaration: Declaration; readonly nodes: readonly string[] }

/** A node publishes its profile after its declarations, so a current profile means that they are complete. */
export type NodeProfile = {
  readonly generation: number
  readonly guards: Guards
  /** Why the node cannot run sandboxes, or null if it can. Absent below feature level 3. */
  readonly sandboxProblem?: string | null
  /** What its sandboxes do not enforce. Absent if there is nothing, and below feature level 4. */
  readonly sandboxLimitations?: readonly string[]
  readonly capacity: Readonly<Record<string, number>>
}

export const registrationsMax = 10_000

const specs = {
  ...versionSpecs,
  ...removedSpecs,
  ...toolSpecs,
  declared: table<readonly Variant[]>(),
  /** An operator's choice, which overrides `disabled` in files. */
  disabled: table<boolean>(),
  /** The log index of the last requested restart. */
  restarts: table<number>(),
  profiles: table<NodeProfile>(),
}

type Named = { readonly name: string }
type Put = Named & { readonly registration: Registration; readonly disabled: boolean | null }
type Update = Change & Pick<Put, 'disabled'>
type Declare = {
  readonly node: string
  readonly servers: readonly (readonly [name: string, declaration: Declaration | null])[]
  readonly profile: NodeProfile | null
}

export const registryState = defineModule({
  name: 'servers',
  level: 2,
  tables: specs,
  commands: {
    add: ({ tables, index }, input: Put) => add(tables, index, input),
    update({ tables, index }, { name, registration, disabled, revision }: Put & { readonly revision: number }) {
      if (tables.registered.get(name)?.revision !== revision) return 'stale'
      tables.registered.set(name, { ...registration, revision: index })
      if (disabled !== null) setDisabled(tables, name, disabled)
      return 'done'
    },
    remove: ({ tables }, { name }: Named) => remove(tables, name),
    /** `remove`, with a record from which the server can be restored. */
    removeAndKeep(context, { name, by }: Named & Pick<Change, 'by'>) {
      keepRemoved(context, { name, by, disabled: context.tables.disabled.get(name) ?? false })
      return remove(context.tables, name)
    },
    /** May be repeated. */
    restore(context, removal: RemovalId) {
      const { tables } = context
      const removed = tables.removed.get(removedKey(removal))
      if (removed === undefined) return 'not-found'
      if (removed.restored === 'server') return 'done'
      if (exists(tables, removed.name)) return 'taken'
      if (tables.registered.size >= registrationsMax) return 'full'
      registerAgain(context, removed)
      setDisabled(tables, removed.name, removed.disabled)
      return 'done'
    },
    ...removedCommands,
    recordTools,
    setDisabled({ tables }, { name, disabled }: Named & { readonly disabled: boolean }) {
      if (!exists(tables, name)) return 'not-found'
      setDisabled(tables, name, disabled)
      return 'done'
    },
    restart({ tables, index }, { name }: Named) {
      const obstacle = obstacleToRestart(tables, name)
      if (obstacle !== null) return obstacle
      tables.restarts.set(name, index)
      return 'done'
    },
    declare({ tables }, { node, servers, profile }: Declare) {
      for (const [name, declaration] of servers) declare(tables, name, { node, declaration })
      if (profile !== null) tables.profiles.set(node, profile)
      return 'done'
    },
    forgetNode({ tables }, { node }: { readonly node: string }) {
      for (const [name, variants] of tables.declared.entries())
        if (declarationOf(variants, node) !== undefined) declare(tables, name, { node, declaration: null })
      tables.profiles.delete(node)
      return 'done'
    },
    /** `add`, with the first entry of the server's history. */
    register({ tables, index, time }, input: Put & Pick<Change, 'by'>) {
      const { name, registration, by } = input
      const result = add(tables, index, input)
      if (result === 'done') tables.versions.set(versionKey(name, 1), firstVersion(registration, { by, at: time }))
      return result
    },
    /** `update`, with a version and a rollout. */
    change: (context, input: Update) => applyUpdate(context, input),
    /** `change`, for a server whose current version has never run. */
    repair: (context, input: Update & { readonly lastRun: number }) => applyUpdate(context, input, input.lastRun),
    markHealthy,
    restartRolling: (context, { name }: Named) =>
      obstacleToRestart(context.tables, name) ?? restartRolling(context, name),
    decideRollouts: (context, decided: readonly Decided[]) => decided.map((each) => applyDecision(context, each)),
    skipRollout,
    reportSteps(context, reports: readonly RolloutReport[]) {
      for (const report of reports) applyReport(context, report)
      return null
    },
  },
  commandLevels: {
    register: 3,
    change: 3,
    restartRolling: 3,
    decideRollouts: 3,
    reportSteps: 3,
    skipRollout: 4,
    recordTools: levelOf.toolHistory,
    removeAndKeep: levelOf.keptFiles,
    restore: levelOf.keptFiles,
    describeRemoved: levelOf.keptFiles,
    passOnRemoved: levelOf.keptFiles,
    discardRemoved: levelOf.keptFiles,
    repair: levelOf.provenVersions,
    markHealthy: levelOf.provenVersions,
  },
  onRestore({ tables }) {
    tables.declared.clear()
    tables.profiles.clear()
  },
})

export function declarationOf(variants: readonly Variant[] | undefined, node: string): Declaration | undefined {
  return variants?.find(({ nodes }) => nodes.includes(node))?.declaration
}

type RegistryTables = Tables<typeof specs>

function add(tables: RegistryTables, index: number, { name, registration, disabled }: Put): 'taken' | 'full' | 'done' {
  if (exists(tables, name)) return 'taken'
  if (tables.registered.size >= registrationsMax) return 'full'
  tables.registered.set(name, { ...registration, revision: index })
  setDisabled(tables, name, disabled === true)
  return 'done'
}

function applyUpdate(context: ApplyContext<typeof specs>, input: Update, lastRun?: number): number | null | 'stale' {
  const result = change(context, input, lastRun)
  if (result !== 'stale' && input.disabled !== null) setDisabled(context.tables, input.name, input.disabled)
  return result
}

function remove(tables: RegistryTables, name: string): 'declared' | 'not-found' | 'done' {
  if (!tables.registered.delete(name)) return tables.declared.has(name) ? 'declared' : 'not-found'
  tables.tools.delete(name)
  tables.versions.clear({ prefix: `${name}/` })
  tables.rollouts.delete(name)
  forgetIfGone(tables, name)
  return 'done'
}

function obstacleToRestart(tables: RegistryTables, name: string): 'not-found' | 'disabled' | null {
  if (!exists(tables, name)) return 'not-found'
  return (tables.disabled.get(name) ?? isDisabledInFiles(tables, name)) ? 'disabled' : null
}

function declare(tables: RegistryTables, name: string, by: { node: string; declaration: Declaration | null }): void {
  const { node, declaration } = by
  const variants = (tables.declared.get(name) ?? [])
    .map((variant) => ({ ...variant, nodes: variant.nodes.filter((other) => other !== node) }))
    .filter(({ nodes }) => nodes.length > 0)
  const same = variants.find((variant) => sameValue(variant.declaration, declaration))
  if (same !== undefined) same.nodes.push(node)
  else if (declaration !== null) variants.push({ declaration, nodes: [node] })
  if (variants.length > 0) tables.declared.set(name, variants)
  else tables.declared.delete(name)
  // Once a file enables the server, the files decide again.
  if (declaration?.disabled === false && tables.disabled.get(name) === false) tables.disabled.delete(name)
  forgetIfGone(tables, name)
}

/** Stores the choice only if it differs from the files, so that enabling does not override a single node's opt-out. */
function setDisabled(tables: RegistryTables, name: string, disabled: boolean): void {
  if (disabled === isDisabledInFiles(tables, name)) tables.disabled.delete(name)
  else tables.disabled.set(name, disabled)
}

function isDisabledInFiles(tables: RegistryTables, name: string): boolean {
  return tables.declared.get(name)?.every(({ declaration }) => declaration.disabled) ?? false
}

function exists(tables: RegistryTables, name: string): boolean {
  return tables.registered.has(name) || tables.declared.has(name)
}

function forgetIfGone(tables: RegistryTables, name: string): void {
  if (exists(tables, name)) return
  tables.disabled.delete(name)
  tables.restarts.delete(name)
  tables.rollouts.delete(name)
}
