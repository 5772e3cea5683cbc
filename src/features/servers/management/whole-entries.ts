/** Handles the operations that write and read a server's entry as a whole, as a file has it. */
import type { z } from 'zod'
import { commandOf, parseServerEntry } from '../../../config/server-entry.ts'
import { withKeptDefaults } from '../../../model/server/kept-defaults.ts'
import { OperatingError } from '../../../model/operating-error.ts'
import { keptSecret } from '../../../model/cluster/settings.ts'
import type { RequestContext } from '../../../model/identity/principal.ts'
import { redacted } from '../../../model/secrets.ts'
import {
  isCommand,
  newServerDefaults,
  newTeamVolumeNotes,
  suitsDefaultInstall,
  uploadKeysOf,
  withInstallKey,
  type ClusterFacts,
} from '../../../model/server/server-defaults.ts'
import type { OperationContext, View } from '../../../operations/operation.ts'
import type { OperationRegistry } from '../../../operations/registry.ts'
import type { RegistryChanges } from '../registry/changes.ts'
import { checkInput } from '../registry/entry-patch.ts'
import { withPlaceholders, withSecrets } from '../registry/kept-secrets.ts'
import { maskDefinition, withoutArguments } from '../registry/masking.ts'
import { openEntry } from '../registry/registration.ts'
import type { Registry } from '../registry/registry.ts'
import { changedPaths, valueAt } from '../rollout/core/differences.ts'
import type { AffectedUsers } from './affected-users.ts'
import { serverApply, serverExport } from './operations.ts'
import type { ServerQueries } from './queries.ts'
import type { Revision } from '../registry/revisions.ts'
import { withKeptDigest, withoutDownloadedDigest } from '../registry/api-document.ts'

export type WholeEntryParts = {
  readonly seesArguments: (request: RequestContext, server: string) => boolean
  readonly registry: Registry
  readonly changes: RegistryChanges
  readonly queries: ServerQueries
  readonly affected: AffectedUsers
  readonly facts: () => ClusterFacts
}

type Entry = Readonly<Record<string, unknown>>
type Given = z.output<typeof serverApply.input>
type Applied = View<typeof serverApply.output>

const nothing = { action: 'none', revision: null, rolloutId: null, plan: null, defaults: [], warnings: [] } as const

export function handleWholeEntries(operations: OperationRegistry, parts: WholeEntryParts): void {
  const { registry, changes } = parts
  operations.register(serverApply, async (given, context) => {
    const { name, entry, state, ifRevision } = given
    checkInput(entry, { takesPlaceholders: true })
    if (state !== undefined && !isCommand(entry)) throw mistake(name, 'is for a command; for a URL, set isolation')
    if (state !== undefined && entry['isolation'] !== undefined)
      throw mistake(name, 'chooses the isolation, which the entry sets too; keep one')
    await registry.state.barrier(context.timeoutMs)
    const present = registry.entries.get(name)
    if (present !== undefined && present.source !== 'api') return compareWithFile(parts, given)
    if (ifRevision !== undefined && ifRevision !== (present?.revision ?? 0))
      throw new OperatingError('revision-mismatch', `server "${name}" is not at revision ${ifRevision}; read it again`)
    return present === undefined ? add(parts, given, context) : replace(parts, given, context)
  })
  operations.register(serverExport, async ({ name }, { request, timeoutMs }) => {
    await registry.state.barrier(timeoutMs)
    const { disabled } = changes.registered(name)
    const entry = withDeclinedInstall(withPlaceholders(name, withoutDownloadedDigest(storedEntry(registry, name))))
    return {
      name,
      entry: {
        ...(parts.seesArguments(request, name) ? entry : withoutArguments(entry, keptSecret)),
        ...(disabled && { disabled }),
      },
    }
  })
}

const installOf = (entry: Entry): unknown => uploadKeysOf(entry)?.['install']

/** The stored entry only lacks the key. As the entry of a new server, `apply` would give it the default. */
function withDeclinedInstall(entry: Entry): Entry {
  const isDeclined = suitsDefaultInstall({ ...entry, ...commandOf(entry) })
  return isDeclined ? withInstallKey(entry, false) : entry
}

async function add({ changes, facts }: WholeEntryParts, given: Given, context: OperationContext): Promise<Applied> {
  const { name, state = 'unknown', dryRun } = given
  const { entry } = withSecrets(name, given.entry, null)
  const { keys, notes } = newServerDefaults({ ...entry, ...commandOf(entry) }, state, facts())
  const warnings = await changes[dryRun ? 'previewAddition' : 'add'](name, { ...entry, ...keys }, context)
  return { ...nothing, action: 'add', revision: 0, defaults: notes, warnings }
}

/** The next version of a registered server, if it had this entry. */
export function previewEntry(
  { registry, changes, facts }: Pick<WholeEntryParts, 'registry' | 'changes' | 'facts'>,
  { name, entry: given, state }: Pick<Given, 'name' | 'entry' | 'state'>,
  context: OperationContext,
): Promise<Revision> {
  const { revision } = changes.registered(name)
  const stored = storedEntry(registry, name)
  const { entry, supplied } = withSecrets(name, { ...given, ...commandOf(given) }, stored)
  const completed = withKeptDefaults({ entry: withKeptDigest(entry, stored), stored, state }, facts())
  return changes.previewReplacement(name, { entry: completed, supplied, ifRevision: revision }, context)
}

async function replace(parts: WholeEntryParts, given: Given, context: OperationContext): Promise<Applied> {
  const { changes, affected } = parts
  const { name, entry, state, dryRun } = given
  const next = await previewEntry(parts, given, context)
  const { revision, disabled: wasDisabled } = next.entry
  const isSame = changedPaths(next.stored, next.written).length === 0
  const isSharedUnasked =
    next.written['isolation'] === 'shared' && entry['isolation'] === undefined && state === undefined
  const notes = isSharedUnasked ? ['all principals still share its process; to say so, add "state: stateless"'] : []
  if (isSame && next.isDisabled === wasDisabled) return { ...nothing, revision, warnings: notes }
  const { plan, warnings } = await affected.forecast(next)
  const isInstallDropped =
    installOf(next.stored) === true &&
    uploadKeysOf(entry) !== null &&
    (installOf(entry) ?? installOf(next.written)) === undefined
  const defaults = isInstallDropped
    ? [
        'no longer has its dependencies installed once, because the new command does not get that default; to keep it, write "install: true"',
      ]
    : []
  defaults.push(...newTeamVolumeNotes(next.stored, next.written))
  const outcome = { ...nothing, action: 'change', revision, plan, defaults } as const
  if (dryRun) return { ...outcome, warnings: [...next.warnings, ...warnings, ...notes] }
  const changed = await (isSame
    ? changes.update(name, { disabled: next.isDisabled, ifRevision: revision }, context)
    : changes.replace(next, context))
  return { ...outcome, rolloutId: changed.rolloutId, warnings: [...changed.warnings, ...notes] }
}

/** A node's file wins. Only that node knows its secrets, so they are not compared. */
async function compareWithFile({ registry, queries }: WholeEntryParts, { name, entry }: Given): Promise<Applied> {
  const nodes = registry.state.tables.declared.get(name)?.flatMap((variant) => variant.nodes) ?? []
  const file = `the configuration file of ${nodes.length === 0 ? 'a node' : nodes.join(', ')}`
  const shown = (await queries.show(name))?.definition ?? null
  const same = asInFile(registry, name, entry)
  const isHidden = (path: readonly string[]): boolean =>
    valueAt(shown, path) === redacted && valueAt(same, path) !== undefined
  if (shown === null || same === null || !changedPaths(shown, same).every(isHidden))
    throw new OperatingError(
      'conflict',
      `server "${name}" is defined in ${file}, which wins; change or remove it there`,
    )
  const caveat = JSON.stringify(shown).includes(redacted) ? '; its secrets were not compared' : ''
  return { ...nothing, warnings: [`${file} defines it too, and wins${caveat}`] }
}

/** The entry as `server show` would give it for a file. Null if only a file could hold it, or nothing. */
function asInFile({ config, env }: Registry, name: string, entry: Entry): Entry | null {
  try {
    const options = { env, allowEnv: config.registry.allowEnv, orchestration: config.orchestration, mayNameFiles: true }
    return maskDefinition(name, parseServerEntry(name, entry, options).config)
  } catch (error) {
    if (error instanceof OperatingError) return null
    throw error
  }
}

function storedEntry(registry: Registry, name: string): Entry {
  const registration = registry.state.tables.registered.get(name)
  return registration === undefined ? {} : openEntry(name, registration, registry)
}

function mistake(name: string, text: string): OperatingError {
  return new OperatingError('bad-request', `server "${name}": state: ${text}`, {
    details: { problems: [`state: ${text}`] },
  })
}
